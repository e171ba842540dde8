//! Builds the rustls configurations from one load of the key and trust stores, and checks that they are usable.
//!
//! Sessions are not resumed, so that every connection is checked against the current stores and date.

use std::sync::Arc;

use tokio_rustls::rustls::client::Resumption;
use tokio_rustls::rustls::pki_types::UnixTime;
use tokio_rustls::rustls::server::NoServerSessionStorage;
use tokio_rustls::rustls::server::danger::ClientCertVerifier;
use tokio_rustls::rustls::sign::{CertifiedKey, SigningKey, SingleCertAndKey};
use tokio_rustls::rustls::version::TLS13;
use tokio_rustls::rustls::{ClientConfig, Error, ServerConfig};

use super::algorithms::Algorithms;
use super::certificate::parse;
use super::chain::check_dates;
use super::failure;
use super::principal::MappingRules;
use super::refusal::Refusal;
use super::settings::*;
use super::signature::{KEY_TYPES, PublicKey};
use super::signer::Key;
use super::stores::{self, Fingerprint, KeyEntry};
use super::verifier::Verifier;

const INVALID: &str = "contains an invalid certificate, which is not X.509; export it again";

pub(super) struct Context {
    /// The configuration for accepting connections. `None` if there is no key store.
    pub(super) server: Option<Arc<ServerConfig>>,
    /// The configuration for outgoing connections. `None` for an accept-only listener without a trust store.
    pub(super) client: Option<Arc<ClientConfig>>,
    pub(super) key: Option<Arc<CertifiedKey>>,
    pub(super) verifier: Option<Arc<Verifier>>,
    /// The earliest expiry time in the key store's certificate chain, in Unix seconds.
    pub(super) expires_at: Option<i64>,
    pub(super) rules: MappingRules,
    pub(super) fingerprint: Fingerprint,
    pub(super) notes: Vec<String>,
}

impl Context {
    pub(super) fn load(settings: &Settings) -> Result<Self, String> {
        // Taken first, so that a file that changes during the load is loaded again.
        let fingerprint = stores::fingerprint(settings);
        let algorithms = Algorithms::of(settings)?;
        let rules = MappingRules::parse(settings.get(MAPPING_RULES).unwrap_or("DEFAULT"))
            .map_err(|reason| settings.problem(MAPPING_RULES, reason))?;
        let client_auth = settings.choice(CLIENT_AUTH, &["required", "requested", "none"])?;
        let client_auth = client_auth.filter(|it| *it != "none" && settings.usage != Usage::Dial);
        let key = load_key(settings, &algorithms)?;
        let verifier = load_verifier(settings, client_auth)?;
        if let (Usage::Both, Some(key), Some(verifier)) = (settings.usage, &key, &verifier) {
            check_own_trust(settings, key, verifier, client_auth.is_some())?;
        }
        let of_clients = client_auth.and(verifier.clone());
        let server = key.clone().map(|key| server_config(&algorithms, key, of_clients));
        let client =
            verifier.clone().map(|verifier| client_config(&algorithms, key.clone(), verifier));
        let unusable = |error: Error| settings.problem(CIPHER_SUITES, error);
        let chain = key.iter().flat_map(|key| &key.cert).filter_map(|der| parse(der).ok());
        Ok(Self {
            server: server.transpose().map_err(unusable)?,
            client: client.transpose().map_err(unusable)?,
            expires_at: chain.map(|it| it.validity().not_after.timestamp()).min(),
            key,
            verifier,
            rules,
            fingerprint,
            notes: algorithms.notes,
        })
    }
}

fn load_key(
    settings: &Settings,
    algorithms: &Algorithms,
) -> Result<Option<Arc<CertifiedKey>>, String> {
    let problem = |reason: &str| settings.problem(stores::key_source(settings), reason);
    let accepts = settings.usage != Usage::Dial;
    let Some(KeyEntry { key, mut chain }) = stores::key_entry(settings)? else {
        let reason = format!("must be set for SSL, or else {KEYSTORE_KEY} and {KEYSTORE_CHAIN}");
        return if accepts { Err(problem(&reason)) } else { Ok(None) };
    };
    let parsed: Result<Vec<_>, _> = chain.iter().map(|der| parse(der)).collect();
    let parsed = parsed.map_err(|_| problem(INVALID))?;
    let first = parsed.first().ok_or_else(|| problem("contains no certificate"))?;
    let refuse = |refusal: Refusal| problem(&refusal.to_string());
    let load = |at: usize| Some((at, Key::load(&key, &PublicKey::of(&parsed[at]).ok()?)?));
    let Some((at, key)) = (0..parsed.len()).find_map(load) else {
        PublicKey::of(first).map_err(refuse)?;
        let reason = format!(
            "does not match the private key; store it with its own key, which must be {KEY_TYPES}"
        );
        return Err(refuse(Refusal::of(first, reason)));
    };
    check_dates(&parsed[at], UnixTime::now()).map_err(refuse)?;
    let versions =
        if settings.usage == Usage::Accept { &algorithms.accepted } else { &algorithms.dialled };
    if key.needs_tls13() && !versions.contains(&&TLS13) {
        let reason = "has an RSA-PSS key, which needs TLS 1.3; enable that, or use a plain RSA key";
        return Err(refuse(Refusal::of(&parsed[at], reason)));
    }
    let (kind, suites) = (key.algorithm(), &algorithms.provider.cipher_suites);
    if accepts && !suites.iter().any(|suite| suite.usable_for_signature_algorithm(kind)) {
        return Err(settings.problem(CIPHER_SUITES, format!("no suite works with an {kind:?} key")));
    }
    chain[..=at].rotate_right(1);
    Ok(Some(Arc::new(CertifiedKey::new(chain, Arc::new(key)))))
}

fn load_verifier(
    settings: &Settings,
    client_auth: Option<&str>,
) -> Result<Option<Arc<Verifier>>, String> {
    let problem = |reason: &str| settings.problem(stores::trust_source(settings), reason);
    let verifies_host_names = settings.verifies_host_names()?;
    let verifier = match (stores::trusted(settings)?, client_auth) {
        // With a trust store, any listener can be dialled: another broker may make it the inter-broker listener.
        (trusted, None)
            if settings.usage == Usage::Accept && trusted.as_ref().is_none_or(Vec::is_empty) =>
        {
            return Ok(None);
        }
        (Some(trusted), _) if trusted.is_empty() => return Err(problem("contains no certificate")),
        (Some(trusted), _) => Verifier::new(trusted),
        // With the system's CAs, any publicly issued certificate would authenticate.
        (None, Some(mode)) => {
            return Err(problem(&format!("must be set for {}={mode}", settings.key(CLIENT_AUTH))));
        }
        (None, None) => stores::system_trusted()
            .map(Verifier::of_system)
            .ok_or_else(|| problem("must be set, because this system has no CA bundle"))?,
    };
    let mut verifier = verifier.map_err(|_| problem(INVALID))?;
    verifier.verifies_host_names = verifies_host_names;
    verifier.requires_client_certificate = settings.requires_client_certificate();
    Ok(Some(Arc::new(verifier)))
}

/// Checks that the trust store accepts this node's own certificate, so that nodes with the same stores accept
/// each other. Kafka makes the same check for its inter-broker listener.
fn check_own_trust(
    settings: &Settings,
    key: &CertifiedKey,
    verifier: &Verifier,
    as_client_too: bool,
) -> Result<(), String> {
    let (leaf, issuers, now) = (&key.cert[0], &key.cert[1..], UnixTime::now());
    let mut checked = verifier.verify_server_chain(leaf, issuers, now);
    if checked.is_ok() && as_client_too {
        checked = verifier.verify_client_cert(leaf, issuers, now).map(drop);
    }
    checked.map_err(|error| {
        let (trust, why) =
            (settings.key(stores::trust_source(settings)), failure::describe(&error));
        let reason = format!("other nodes with this {trust} would refuse the certificate: {why}");
        settings.problem(stores::key_source(settings), reason)
    })
}

fn server_config(
    algorithms: &Algorithms,
    key: Arc<CertifiedKey>,
    clients: Option<Arc<Verifier>>,
) -> Result<Arc<ServerConfig>, Error> {
    let builder = ServerConfig::builder_with_provider(algorithms.provider.clone())
        .with_protocol_versions(&algorithms.accepted)?;
    let builder = match clients {
        Some(verifier) => builder.with_client_cert_verifier(verifier),
        None => builder.with_no_client_auth(),
    };
    let mut config = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(key)));
    config.ignore_client_order = true;
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}

fn client_config(
    algorithms: &Algorithms,
    key: Option<Arc<CertifiedKey>>,
    servers: Arc<Verifier>,
) -> Result<Arc<ClientConfig>, Error> {
    let builder = ClientConfig::builder_with_provider(algorithms.provider.clone())
        .with_protocol_versions(&algorithms.dialled)?
        .dangerous()
        .with_custom_certificate_verifier(servers);
    let mut config = match key {
        Some(key) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(key))),
        None => builder.with_no_client_auth(),
    };
    config.resumption = Resumption::disabled();
    Ok(Arc::new(config))
}
