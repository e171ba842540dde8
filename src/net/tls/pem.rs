//! Certificates and private keys in PEM.
//!
//! Line continuations in a properties file put a whole PEM text on one line, which strict parsers refuse.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use p12_keystore::Pkcs12Archive;
use pkcs8::der::{Encode, Length};
use pkcs8::{EncryptedPrivateKeyInfoRef, ObjectIdentifier};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};

pub(super) const BEGIN: &str = "-----BEGIN ";
const CONVERT: &str = "convert it with `openssl pkcs8 -topk8 -v2 aes256`";

pub(super) fn certificates(text: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let blocks = blocks(text)?.into_iter().filter(|(label, _)| *label == "CERTIFICATE");
    blocks.map(|(_, body)| decode(body).map(Into::into)).collect()
}

/// `password_key` names the setting that `password` is from.
pub(super) fn private_key(
    text: &str,
    password: Option<&str>,
    password_key: &str,
) -> Result<PrivateKeyDer<'static>, String> {
    let mut keys = blocks(text)?;
    keys.retain(|(label, _)| label.ends_with("PRIVATE KEY"));
    let [(label, body)] = keys[..] else {
        return Err(format!("expected one PEM private key, found {}", keys.len()));
    };
    if body.contains("Proc-Type:") {
        return Err(format!("the key has OpenSSL's legacy encryption; {CONVERT}"));
    }
    let der = decode(body)?;
    match label {
        "RSA PRIVATE KEY" => Ok(PrivateKeyDer::Pkcs1(der.into())),
        "EC PRIVATE KEY" => Ok(PrivateKeyDer::Sec1(der.into())),
        "ENCRYPTED PRIVATE KEY" => {
            let password =
                password.ok_or_else(|| format!("the key is encrypted; set {password_key}"))?;
            let key = decrypt(&der, password).or_else(|| decrypt_as_pkcs12(&der, password));
            let failed = || format!("cannot decrypt the key; check {password_key}, or {CONVERT}");
            Ok(PrivateKeyDer::Pkcs8(key.ok_or_else(failed)?.into()))
        }
        _ => Ok(PrivateKeyDer::Pkcs8(der.into())),
    }
}

/// The label and body of each block.
fn blocks(text: &str) -> Result<Vec<(&str, &str)>, String> {
    let blocks = text.split(BEGIN).skip(1).map(|block| {
        let (label, rest) = block.split_once("-----")?;
        Some((label, rest.split_once(&format!("-----END {label}-----"))?.0))
    });
    blocks.collect::<Option<_>>().ok_or_else(|| "a PEM block has no END line".to_owned())
}

fn decode(body: &str) -> Result<Vec<u8>, String> {
    // Environment variables often carry line breaks as the two characters \n.
    let body: String = body.replace("\\n", "").split_whitespace().collect();
    STANDARD.decode(body).map_err(|_| "a PEM block is not valid Base64".to_owned())
}

fn decrypt(der: &[u8], password: &str) -> Option<Vec<u8>> {
    let key = EncryptedPrivateKeyInfoRef::try_from(der).ok()?.decrypt(password).ok()?;
    Some(key.as_bytes().to_vec())
}

/// Keys for Kafka often use PBE-SHA1-3DES, which only the PKCS#12 library implements. It gets the key as the only bag of
/// an archive (RFC 7292, section 4).
fn decrypt_as_pkcs12(der: &[u8], password: &str) -> Option<Vec<u8>> {
    const DATA: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.7.1");
    const KEY_BAG: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.12.10.1.2");
    const VERSION_3: &[u8] = &[2, 1, 3];
    const OCTET_STRING: u8 = 0x04;
    const SEQUENCE: u8 = 0x30;
    const EXPLICIT_0: u8 = 0xa0;
    let tagged = |tag: u8, content: &[u8]| {
        let length = Length::try_from(content.len()).ok()?.to_der().ok()?;
        Some([&[tag][..], &length, content].concat())
    };
    let typed = |kind: ObjectIdentifier, content: &[u8]| {
        tagged(SEQUENCE, &[kind.to_der().ok()?, tagged(EXPLICIT_0, content)?].concat())
    };
    let list_of = |item: &[u8]| typed(DATA, &tagged(OCTET_STRING, &tagged(SEQUENCE, item)?)?);
    let safes = list_of(&list_of(&typed(KEY_BAG, der)?)?)?;
    let archive = tagged(SEQUENCE, &[VERSION_3, &safes].concat())?;
    Some(Pkcs12Archive::from_pkcs12(&archive, password).ok()?.keys.pop()?.key.as_der().to_vec())
}
