//! Reads JKS stores, and JCEKS stores, which have the same layout and another key cipher.

use bytes::Buf;
use jks::common::{
    MAGIC, PRIVATE_KEY_TAG, TRUSTED_CERT_TAG, VERSION_01, VERSION_02, WHITENER_MESSAGE,
};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use tokio_rustls::rustls::pki_types::PrivateKeyDer;

use super::cipher::{self, utf16};
use super::{Certificates, KeyEntry, NO_KEY, wrong_key_password, wrong_password};
use crate::tls::asn1::Value;
use crate::tls::settings::{KEY_PASSWORD, KEYSTORE_PASSWORD, Settings, TRUSTSTORE_PASSWORD};

const JCEKS_MAGIC: u32 = 0xcece_cece;
const SECRET_KEY_TAG: u32 = 3;
const JKS_CIPHER: &str = "1.3.6.1.4.1.42.2.17.1.1";

/// Returns "JKS" or "JCEKS" according to the file's magic number, or `None` for any other format.
pub(super) fn format(mut bytes: &[u8]) -> Option<&'static str> {
    match bytes.try_get_u32().ok()? {
        MAGIC => Some("JKS"),
        JCEKS_MAGIC => Some("JCEKS"),
        _ => None,
    }
}

pub(super) fn trusted(bytes: &[u8], settings: &Settings) -> Result<Certificates, String> {
    let entries = entries(bytes, settings, TRUSTSTORE_PASSWORD)?;
    Ok(entries.into_iter().filter_map(|it| it.chain.into_iter().next()).collect())
}

struct Entry {
    encrypted_key: Option<Vec<u8>>,
    chain: Certificates,
}

pub(super) fn key_entry(bytes: &[u8], settings: &Settings) -> Result<KeyEntry, String> {
    let Some(store_password) = settings.get(KEYSTORE_PASSWORD) else {
        return Err(wrong_password(settings, KEYSTORE_PASSWORD));
    };
    let mut entries = entries(bytes, settings, KEYSTORE_PASSWORD)?.into_iter();
    let (key, chain) = entries.find_map(|it| Some((it.encrypted_key?, it.chain))).ok_or(NO_KEY)?;
    let password = settings.get(KEY_PASSWORD).unwrap_or(store_password);
    let key = match Value::parse(&key).and_then(|it| it.item(0)?.item(0)?.oid()).as_deref() {
        Some(JKS_CIPHER) => jks::keyprotector::decrypt(&key, &utf16(password), <[u8]>::to_vec).ok(),
        _ => cipher::decrypt_key(&key, password).ok(),
    };
    let key = key.ok_or_else(|| wrong_key_password(settings))?;
    Ok(KeyEntry { key: PrivateKeyDer::Pkcs8(key.into()), chain })
}

/// Decodes the store's entries and verifies its integrity digest. As in Java, the digest is not
/// checked if no password is set.
fn entries(bytes: &[u8], settings: &Settings, password_key: &str) -> Result<Vec<Entry>, String> {
    let mut rest = bytes;
    let entries = decode(&mut rest).ok_or("the store is truncated or damaged")?;
    if let Some(password) = settings.get(password_key) {
        let signed = [&utf16(password), WHITENER_MESSAGE, &bytes[..bytes.len() - rest.len()]];
        if !rest.starts_with(digest(&SHA1_FOR_LEGACY_USE_ONLY, &signed.concat()).as_ref()) {
            return Err(wrong_password(settings, password_key));
        }
    }
    Ok(entries)
}

/// Decodes the entries of a JKS or JCEKS store. The `jks` crate's decoder is not used, because it needs an
/// ASCII password and allocates memory from unchecked lengths.
fn decode(rest: &mut &[u8]) -> Option<Vec<Entry>> {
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
            TRUSTED_CERT_TAG => (None, 1),
            SECRET_KEY_TAG => skip_secret_key(rest).map(|()| (None, 0))?,
            _ => return None,
        };
        let mut chain = Vec::new();
        for _ in 0..count {
            if version == VERSION_02 {
                // The certificate's type.
                skip_text(rest)?;
            }
            chain.push(take_bytes(rest)?.into());
        }
        entries.push(Entry { encrypted_key, chain });
    }
    Some(entries)
}

/// Skips a secret key entry. The entry is a serialized Java object without a length. It ends with the cipher's name,
/// followed by a copy of that name or a reference to it, so the end is found by searching for the name.
fn skip_secret_key(rest: &mut &[u8]) -> Option<()> {
    const NAME: &[u8] = b"t\x00\x16PBEWithMD5AndTripleDES";
    const REFERENCE_SIZE: usize = 5;
    let first = rest.windows(NAME.len()).position(|it| it == NAME)?;
    rest.split_off(..first + NAME.len())?;
    let second = if rest.starts_with(NAME) { NAME.len() } else { REFERENCE_SIZE };
    rest.split_off(..second).map(drop)
}
