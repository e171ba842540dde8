//! Certificates and private keys in PEM.
//!
//! Line continuations in a properties file put a whole PEM text on one line, which strict parsers refuse.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::cipher::decrypt_key;
use crate::tls::asn1::Value;

pub(in crate::tls) const BEGIN: &str = "-----BEGIN ";
const CONVERT: &str = "convert it with `openssl pkcs8 -topk8 -v2 aes256`";

pub(in crate::tls) fn certificates(text: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let mut found = Vec::new();
    for (label, body) in blocks(text)? {
        if ["CERTIFICATE", "X509 CERTIFICATE", "TRUSTED CERTIFICATE"].contains(&label) {
            let mut der = decode(body)?;
            // OpenSSL's trust settings may follow.
            der.truncate(Value::parse(&der).map_or(der.len(), |it| it.encoded.len()));
            found.push(der.into());
        }
    }
    Ok(found)
}

/// Extracts the single private key in `text`, decrypting it if necessary. `password_key` is the name of
/// the password setting, for error messages.
pub(in crate::tls) fn private_key(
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
            let key = decrypt_key(&der, password).ok();
            let failed = || format!("cannot decrypt the key; check {password_key}, or {CONVERT}");
            Ok(PrivateKeyDer::Pkcs8(key.ok_or_else(failed)?.into()))
        }
        _ => Ok(PrivateKeyDer::Pkcs8(der.into())),
    }
}

/// Splits PEM text into the label and body of each block.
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
