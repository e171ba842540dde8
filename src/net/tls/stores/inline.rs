//! Converts a client's key and trust store files into inline PEM, for settings that are sent to
//! another machine.

use std::collections::BTreeMap;

use pem::{EncodeConfig, LineEnding, Pem};
use tokio_rustls::rustls::pki_types::PrivateKeyDer;

use super::{Certificates, key_entry, key_source, trust_source, trusted};
use crate::tls::settings::{
    KEY_PASSWORD, KEYSTORE_CHAIN, KEYSTORE_KEY, Settings, TRUSTSTORE_CERTIFICATES,
};

/// Replaces the key and trust store settings in `properties` with inline PEM. The resulting private
/// key is unencrypted.
pub fn inline_stores(properties: &mut BTreeMap<String, String>) -> Result<(), String> {
    let settings = Settings::of_client(properties)?;
    let (entry, trusted) = (key_entry(&settings)?, trusted(&settings)?);
    // An empty setting counts as absent, and the system's CAs would then be trusted.
    for (certificates, source) in [
        (entry.as_ref().map(|it| &it.chain), key_source(&settings)),
        (trusted.as_ref(), trust_source(&settings)),
    ] {
        if certificates.is_some_and(Vec::is_empty) {
            return Err(settings.problem(source, "contains no certificate"));
        }
    }
    let is_store =
        |key: &str| key.starts_with("ssl.keystore.") || key.starts_with("ssl.truststore.");
    properties.retain(|key, _| !is_store(key) && key != KEY_PASSWORD);
    if let Some(entry) = entry {
        let label = match entry.key {
            PrivateKeyDer::Pkcs1(_) => "RSA PRIVATE KEY",
            PrivateKeyDer::Sec1(_) => "EC PRIVATE KEY",
            _ => "PRIVATE KEY",
        };
        properties.insert(KEYSTORE_KEY.to_owned(), block(label, entry.key.secret_der()));
        properties.insert(KEYSTORE_CHAIN.to_owned(), blocks(&entry.chain));
    }
    properties.extend(trusted.map(|it| (TRUSTSTORE_CERTIFICATES.to_owned(), blocks(&it))));
    Ok(())
}

fn blocks(certificates: &Certificates) -> String {
    certificates.iter().map(|it| block("CERTIFICATE", it)).collect()
}

fn block(label: &str, der: &[u8]) -> String {
    pem::encode_config(&Pem::new(label, der), EncodeConfig::new().set_line_ending(LineEnding::LF))
}
