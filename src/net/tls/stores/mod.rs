//! Reads key stores and trust stores: PEM (a file or inline), PKCS#12, JKS and JCEKS.

mod cipher;
pub(super) mod inline;
mod java;
pub(super) mod pem;
mod pkcs12;

use std::fs::File;
use std::io::{self, Read};

use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::settings::*;
use crate::types::text_file;

const STORE_SIZE_MAX: u64 = 16 << 20;

/// CA bundles of operating systems, which stand in for the JVM's default trust store.
const SYSTEM_BUNDLES: &[&str] = &[
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

pub(super) type Certificates = Vec<CertificateDer<'static>>;

pub(super) struct KeyEntry {
    pub(super) key: PrivateKeyDer<'static>,
    pub(super) chain: Certificates,
}

enum Store {
    Pem(String),
    Pkcs12(Vec<u8>),
    Java(Vec<u8>),
}

/// Loads the private key and certificate chain from the key store. `None` if no key store is
/// configured.
pub(super) fn key_entry(settings: &Settings) -> Result<Option<KeyEntry>, String> {
    let from_pem = |(key, key_source): (&str, &str), (chain, chain_source): (&str, &str)| {
        let key = pem::private_key(key, settings.get(KEY_PASSWORD), settings.key(KEY_PASSWORD));
        Ok(Some(KeyEntry {
            key: key.map_err(|reason| settings.problem(key_source, reason))?,
            chain: pem::certificates(chain).map_err(|it| settings.problem(chain_source, it))?,
        }))
    };
    let needs = |key, other: &str| Err(settings.problem(key, format!("also set {other}")));
    let inline = [KEYSTORE_KEY, KEYSTORE_CHAIN];
    let entry = match open(settings, KEYSTORE_LOCATION, KEYSTORE_TYPE, &inline)? {
        None => {
            return match inline.map(|key| settings.get(key)) {
                [Some(key), Some(chain)] => from_pem((key, KEYSTORE_KEY), (chain, KEYSTORE_CHAIN)),
                [Some(_), None] => needs(KEYSTORE_KEY, KEYSTORE_CHAIN),
                [None, Some(_)] => needs(KEYSTORE_CHAIN, KEYSTORE_KEY),
                _ if settings.get(KEYSTORE_PASSWORD).is_some() => {
                    needs(KEYSTORE_PASSWORD, KEYSTORE_LOCATION)
                }
                _ => Ok(None),
            };
        }
        Some(Store::Pem(text)) => {
            return from_pem((&text, KEYSTORE_LOCATION), (&text, KEYSTORE_LOCATION));
        }
        Some(Store::Pkcs12(bytes)) => pkcs12::key_entry(&bytes, settings),
        Some(Store::Java(bytes)) => java::key_entry(&bytes, settings),
    };
    entry.map(Some).map_err(|reason| settings.problem(KEYSTORE_LOCATION, reason))
}

/// Loads the certificates of the trust store. `None` if no trust store is configured.
pub(super) fn trusted(settings: &Settings) -> Result<Option<Certificates>, String> {
    let found =
        match open(settings, TRUSTSTORE_LOCATION, TRUSTSTORE_TYPE, &[TRUSTSTORE_CERTIFICATES])? {
            Some(Store::Pem(text)) => pem::certificates(&text),
            Some(Store::Pkcs12(bytes)) => pkcs12::trusted(&bytes, settings),
            Some(Store::Java(bytes)) => java::trusted(&bytes, settings),
            None => match settings.get(TRUSTSTORE_CERTIFICATES) {
                Some(text) => pem::certificates(text),
                None if settings.get(TRUSTSTORE_PASSWORD).is_some() => {
                    Err(format!("must be set with {}", settings.key(TRUSTSTORE_PASSWORD)))
                }
                None => return Ok(None),
            },
        };
    found.map(Some).map_err(|reason| settings.problem(trust_source(settings), reason))
}

pub(super) fn system_trusted() -> Option<Certificates> {
    let bundle = SYSTEM_BUNDLES.iter().find_map(|path| read(path).ok())?;
    pem::certificates(&String::from_utf8_lossy(&bundle)).ok()
}

/// The setting that the certificate chain comes from.
pub(super) fn key_source(settings: &Settings) -> &'static str {
    settings.get(KEYSTORE_CHAIN).map_or(KEYSTORE_LOCATION, |_| KEYSTORE_CHAIN)
}

pub(super) fn trust_source(settings: &Settings) -> &'static str {
    settings.get(TRUSTSTORE_CERTIFICATES).map_or(TRUSTSTORE_LOCATION, |_| TRUSTSTORE_CERTIFICATES)
}

/// The hashes of the key store file and the trust store file. `None` for a file that is not
/// configured or not readable.
pub(super) type Fingerprint = [Option<u64>; 2];

pub(super) fn fingerprint(settings: &Settings) -> Fingerprint {
    [KEYSTORE_LOCATION, TRUSTSTORE_LOCATION]
        .map(|key| Some(xxhash_rust::xxh3::xxh3_64(&read(settings.get(key)?).ok()?)))
}

fn read(path: &str) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(STORE_SIZE_MAX).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Reads the store file named by the setting `location` and detects its format. As in Java, any
/// declared binary type accepts all binary formats.
fn open(
    settings: &Settings,
    location: &str,
    type_key: &str,
    inline: &[&str],
) -> Result<Option<Store>, String> {
    let declared = settings.choice(type_key, &["JKS", "PKCS12", "PEM", "JCEKS"])?;
    let Some(path) = settings.get(location) else { return Ok(None) };
    let problem = |reason: String| settings.problem(location, reason);
    if let Some(key) = inline.iter().find(|key| settings.get(key).is_some()) {
        return Err(problem(format!("{} is set too; use only one", settings.key(key))));
    }
    let bytes = read(path).map_err(|error| problem(format!("cannot read the file: {error}")))?;
    let text = text_file::decode_lossy(&bytes).into_owned();
    let (found, store) = if let Some(format) = java::format(&bytes) {
        (format, Store::Java(bytes))
    } else if text.contains(pem::BEGIN) {
        ("PEM", Store::Pem(text))
    } else if bytes.starts_with(&[0x30]) {
        ("PKCS12", Store::Pkcs12(bytes))
    } else {
        return Err(problem(
            "not a PEM, PKCS12 or JKS file; convert it to one of these".to_owned(),
        ));
    };
    match declared {
        Some(declared) if (declared == "PEM") != (found == "PEM") => {
            Err(problem(format!("the file is {found}, but {}={declared}", settings.key(type_key))))
        }
        _ => Ok(Some(store)),
    }
}

const NO_KEY: &str = "contains no private key with a certificate; is it a trust store?";

fn wrong_password(settings: &Settings, key: &str) -> String {
    match settings.get(key) {
        Some(_) => format!("{} is wrong, or the file is damaged", settings.key(key)),
        None => format!("the store has a password; set {key}"),
    }
}

fn wrong_key_password(settings: &Settings) -> String {
    format!("cannot decrypt the key; check {}", settings.key(KEY_PASSWORD))
}

/// Fuzz target: parses `bytes` as each binary store format.
#[cfg(any(test, feature = "testing", fuzzing))]
pub(super) fn fuzz(bytes: &[u8], settings: &Settings) {
    let _ = pkcs12::trusted(bytes, settings);
    let _ = pkcs12::key_entry(bytes, settings);
    let _ = java::key_entry(bytes, settings);
}
