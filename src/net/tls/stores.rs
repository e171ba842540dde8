//! Reads key stores and trust stores: PEM (a file or inline), PKCS#12 and JKS.

use std::fs::File;
use std::io::{self, Read};

use bytes::Buf;
use jks::common::{MAGIC, PRIVATE_KEY_TAG, VERSION_01, VERSION_02, WHITENER_MESSAGE};
use p12_keystore::{KeyStoreEntry, Pkcs12ImportPolicy};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::pem;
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
    Jks(Vec<u8>),
}

/// `None` if no key store is configured.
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
        Some(Store::Pkcs12(bytes)) => pkcs12_key(&bytes, settings),
        Some(Store::Jks(bytes)) => jks_key(&bytes, settings),
    };
    entry.map(Some).map_err(|reason| settings.problem(KEYSTORE_LOCATION, reason))
}

/// `None` if no trust store is configured.
pub(super) fn trusted(settings: &Settings) -> Result<Option<Certificates>, String> {
    let found =
        match open(settings, TRUSTSTORE_LOCATION, TRUSTSTORE_TYPE, &[TRUSTSTORE_CERTIFICATES])? {
            Some(Store::Pem(text)) => pem::certificates(&text),
            Some(Store::Pkcs12(bytes)) => pkcs12_trusted(&bytes, settings),
            Some(Store::Jks(bytes)) => jks_entries(&bytes, settings, TRUSTSTORE_PASSWORD)
                .map(|all| all.into_iter().filter_map(|it| it.chain.into_iter().next()).collect()),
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

/// Hashes of the store files; `None` for one that is not set or not readable.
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

/// Reads the file that `location` names. As in Java, the types JKS and PKCS12 each read both formats.
fn open(
    settings: &Settings,
    location: &str,
    type_key: &str,
    inline: &[&str],
) -> Result<Option<Store>, String> {
    let declared = settings.choice(type_key, &["JKS", "PKCS12", "PEM"])?;
    let Some(path) = settings.get(location) else { return Ok(None) };
    let problem = |reason: String| settings.problem(location, reason);
    if let Some(key) = inline.iter().find(|key| settings.get(key).is_some()) {
        return Err(problem(format!("{} is set too; use only one", settings.key(key))));
    }
    let bytes = read(path).map_err(|error| problem(format!("cannot read the file: {error}")))?;
    let text =
        text_file::decode(&bytes).unwrap_or_else(|_| String::from_utf8_lossy(&bytes).into_owned());
    let (found, store) = if bytes.starts_with(&MAGIC.to_be_bytes()) {
        ("JKS", Store::Jks(bytes))
    } else if text.contains(pem::BEGIN) {
        ("PEM", Store::Pem(text))
    } else if bytes.starts_with(&[0x30]) {
        ("PKCS12", Store::Pkcs12(bytes))
    } else {
        return Err(problem("not a PEM, PKCS12 or JKS file".to_owned()));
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

fn pkcs12(
    bytes: &[u8],
    settings: &Settings,
    password_key: &str,
    policy: Pkcs12ImportPolicy,
) -> Result<p12_keystore::KeyStore, String> {
    let password = settings.get(password_key).unwrap_or_default();
    p12_keystore::KeyStore::from_pkcs12(bytes, password, policy).map_err(|error| match error {
        p12_keystore::error::Error::MacError(_) => wrong_password(settings, password_key),
        error => format!("not a valid PKCS12 store: {error}"),
    })
}

fn pkcs12_key(bytes: &[u8], settings: &Settings) -> Result<KeyEntry, String> {
    let store = pkcs12(bytes, settings, KEYSTORE_PASSWORD, Pkcs12ImportPolicy::Strict)?;
    let (_, entry) = store.private_key_chain().ok_or(NO_KEY)?;
    let chain = entry.certs().iter().map(|it| it.as_der().to_vec().into()).collect();
    Ok(KeyEntry { key: PrivateKeyDer::Pkcs8(entry.key().as_der().to_vec().into()), chain })
}

/// As in Java, a key entry contributes its own certificate but not its issuers.
pub(super) fn pkcs12_trusted(bytes: &[u8], settings: &Settings) -> Result<Certificates, String> {
    let mut store = pkcs12(bytes, settings, TRUSTSTORE_PASSWORD, Pkcs12ImportPolicy::Relaxed)?;
    if store.entries_len() == 0 {
        // `openssl pkcs12 -export -nokeys` does not mark certificates as trusted.
        store = pkcs12(bytes, settings, TRUSTSTORE_PASSWORD, Pkcs12ImportPolicy::Raw)?;
    }
    let certificates = store.entries().filter_map(|(_, entry)| match entry {
        KeyStoreEntry::Certificate(certificate) => Some(certificate),
        KeyStoreEntry::PrivateKeyChain(entry) => entry.certs().first(),
        KeyStoreEntry::Secret(_) => None,
    });
    Ok(certificates.map(|it| it.as_der().to_vec().into()).collect())
}

struct JksEntry {
    encrypted_key: Option<Vec<u8>>,
    chain: Certificates,
}

pub(super) fn jks_key(bytes: &[u8], settings: &Settings) -> Result<KeyEntry, String> {
    let Some(store_password) = settings.get(KEYSTORE_PASSWORD) else {
        return Err(wrong_password(settings, KEYSTORE_PASSWORD));
    };
    let mut entries = jks_entries(bytes, settings, KEYSTORE_PASSWORD)?.into_iter();
    let (key, chain) = entries.find_map(|it| Some((it.encrypted_key?, it.chain))).ok_or(NO_KEY)?;
    let password = utf16(settings.get(KEY_PASSWORD).unwrap_or(store_password));
    let key = jks::keyprotector::decrypt(&key, &password, <[u8]>::to_vec)
        .map_err(|_| format!("cannot decrypt the key; check {}", settings.key(KEY_PASSWORD)))?;
    Ok(KeyEntry { key: PrivateKeyDer::Pkcs8(key.into()), chain })
}

/// Without a password the digest is not checked, as in Java.
fn jks_entries(
    bytes: &[u8],
    settings: &Settings,
    password_key: &str,
) -> Result<Vec<JksEntry>, String> {
    let mut rest = bytes;
    let entries = decode_jks(&mut rest).ok_or("the JKS store is truncated or damaged")?;
    if let Some(password) = settings.get(password_key) {
        let signed = [&utf16(password), WHITENER_MESSAGE, &bytes[..bytes.len() - rest.len()]];
        if !rest.starts_with(digest(&SHA1_FOR_LEGACY_USE_ONLY, &signed.concat()).as_ref()) {
            return Err(wrong_password(settings, password_key));
        }
    }
    Ok(entries)
}

/// Not the decoder of `jks`: that needs an ASCII password, and allocates by lengths that it has not checked.
fn decode_jks(rest: &mut &[u8]) -> Option<Vec<JksEntry>> {
    let skip_text = |rest: &mut &[u8]| {
        let size = usize::from(rest.try_get_u16().ok()?);
        rest.split_off(..size).map(drop)
    };
    let take_bytes = |rest: &mut &[u8]| {
        let size = rest.try_get_u32().ok()? as usize;
        rest.split_off(..size).map(<[u8]>::to_vec)
    };
    let _magic = rest.try_get_u32().ok()?;
    let version = rest.try_get_u32().ok().filter(|it| [VERSION_01, VERSION_02].contains(it))?;
    let mut entries = Vec::new();
    for _ in 0..rest.try_get_u32().ok()? {
        let tag = rest.try_get_u32().ok()?;
        let (_alias, _created) = (skip_text(rest)?, rest.try_get_u64().ok()?);
        let (encrypted_key, count) = match tag {
            PRIVATE_KEY_TAG => (Some(take_bytes(rest)?), rest.try_get_u32().ok()?),
            _ => (None, 1),
        };
        let mut chain = Vec::new();
        for _ in 0..count {
            if version == VERSION_02 {
                // The certificate's type.
                skip_text(rest)?;
            }
            chain.push(take_bytes(rest)?.into());
        }
        entries.push(JksEntry { encrypted_key, chain });
    }
    Some(entries)
}

fn utf16(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}
