//! Selects the TLS protocol versions and cipher suites, which settings specify by their Java names.

use std::sync::{Arc, LazyLock};

use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::version::{TLS12, TLS13};
use tokio_rustls::rustls::{
    CipherSuiteCommon, SignatureScheme, SupportedCipherSuite, SupportedProtocolVersion,
    Tls12CipherSuite,
};

use super::key_exchange::P521;
use super::settings::{CIPHER_SUITES, ENABLED_PROTOCOLS, PROTOCOL, Settings};

/// Substrings that identify cipher suites that Java supports and rustls does not.
const LEGACY_SUITES: &[&str] = &["_CBC_", "_DHE_", "_ECDH_", "TLS_RSA_", "_CCM", "_RC4_", "_SCSV"];

/// The cipher suites of `ring`, with Ed448 added to the signature schemes of the TLS 1.2 ECDSA
/// suites (RFC 8422).
static SUITES: LazyLock<Vec<SupportedCipherSuite>> = LazyLock::new(|| {
    let extend = |suite: &SupportedCipherSuite| match *suite {
        SupportedCipherSuite::Tls12(old) if old.sign.contains(&SignatureScheme::ED25519) => {
            let sign = [old.sign, &[SignatureScheme::ED448]].concat().leak();
            let common = CipherSuiteCommon { ..old.common };
            let extended = Tls12CipherSuite { common, sign, ..*old };
            SupportedCipherSuite::Tls12(Box::leak(Box::new(extended)))
        }
        other => other,
    };
    ring::ALL_CIPHER_SUITES.iter().map(extend).collect()
});

pub(super) struct Algorithms {
    pub(super) provider: Arc<CryptoProvider>,
    pub(super) accepted: Vec<&'static SupportedProtocolVersion>,
    pub(super) dialled: Vec<&'static SupportedProtocolVersion>,
    /// Warnings about configured protocols and cipher suites that are unsupported and were skipped.
    /// Offering fewer than configured is safe.
    pub(super) notes: Vec<String>,
}

impl Algorithms {
    pub(super) fn of(settings: &Settings) -> Result<Self, String> {
        let mut notes = Vec::new();
        let mut accepted = versions(settings, &mut notes)?;
        let mut cipher_suites = suites(settings, &mut notes)?;
        cipher_suites.retain(|suite| accepted.contains(&suite.version()));
        accepted.retain(|version| cipher_suites.iter().any(|suite| suite.version() == *version));
        if accepted.is_empty() {
            let reason = format!("no supported suite for {}", settings.key(ENABLED_PROTOCOLS));
            return Err(settings.problem(CIPHER_SUITES, reason));
        }
        let dialled = match settings.choice(PROTOCOL, &["TLSv1.3", "TLSv1.2", "TLS", "SSL"])? {
            Some("TLSv1.2") if accepted.contains(&&TLS12) => vec![&TLS12],
            _ => accepted.clone(),
        };
        #[expect(deprecated, reason = "ring has no post-quantum key exchange, but needs only cc")]
        let mut provider = CryptoProvider { cipher_suites, ..ring::default_provider() };
        provider.kx_groups.push(&P521);
        Ok(Self { provider: Arc::new(provider), accepted, dialled, notes })
    }
}

fn versions(
    settings: &Settings,
    notes: &mut Vec<String>,
) -> Result<Vec<&'static SupportedProtocolVersion>, String> {
    let problem = |reason: &str| settings.problem(ENABLED_PROTOCOLS, reason);
    let (names, mut versions) = (settings.list(ENABLED_PROTOCOLS), Vec::new());
    if names.is_empty() {
        return Ok(vec![&TLS13, &TLS12]);
    }
    for name in names {
        match name {
            "TLSv1.3" => versions.push(&TLS13),
            "TLSv1.2" => versions.push(&TLS12),
            "TLSv1.1" | "TLSv1" | "SSLv3" | "SSLv2Hello" => {
                notes.push(problem(&format!("{name} is not supported and is not offered")));
            }
            _ => return Err(problem(&format!("unknown protocol {name}; use TLSv1.3 or TLSv1.2"))),
        }
    }
    if versions.is_empty() { Err(problem("must include TLSv1.3 or TLSv1.2")) } else { Ok(versions) }
}

fn suites(
    settings: &Settings,
    notes: &mut Vec<String>,
) -> Result<Vec<SupportedCipherSuite>, String> {
    let problem = |reason: String| settings.problem(CIPHER_SUITES, reason);
    let (names, mut suites) = (settings.list(CIPHER_SUITES), Vec::new());
    if names.is_empty() {
        return Ok(SUITES.clone());
    }
    for name in names {
        if let Some(suite) = SUITES.iter().find(|suite| java_name(suite) == name) {
            suites.push(*suite);
        } else if LEGACY_SUITES.iter().any(|part| name.contains(part)) {
            notes.push(problem(format!("{name} is not supported and is not offered")));
        } else {
            let known: Vec<_> = SUITES.iter().map(java_name).collect();
            return Err(problem(format!("unknown suite {name}; supported: {}", known.join(", "))));
        }
    }
    Ok(suites)
}

fn java_name(suite: &SupportedCipherSuite) -> String {
    suite.suite().as_str().unwrap_or_default().replace("TLS13_", "TLS_")
}
