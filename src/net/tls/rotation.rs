//! Switches a listener to the key and trust stores named in its dynamic settings.
//!
//! In every function, `dynamic` holds all dynamic settings of the broker. A store that `dynamic`
//! does not name keeps its static setting.

use std::collections::BTreeMap;
use std::hint::black_box;

use tokio_rustls::rustls::pki_types::UnixTime;
use tokio_rustls::rustls::server::danger::ClientCertVerifier;

use super::Tls;
use super::context::Context;
use super::reload::check_names;
use super::settings::*;
use super::stores::{key_source, trust_source};
use crate::listener_prefix;
use crate::types::log::warn;

impl Tls {
    /// Returns true if the setting `key` starts with this listener's prefix, `listener.name.NAME.`.
    pub fn owns(&self, key: &str) -> bool {
        key.starts_with(&listener_prefix(&self.settings.name))
    }

    /// Returns true if `key` is a store password setting of this listener and its value is `value`. Call this only
    /// for users who may alter configs.
    pub fn has_password(&self, key: &str, value: &str) -> bool {
        let settings = &self.settings;
        let current = match key.strip_prefix(&listener_prefix(&settings.name)) {
            Some(KEY_PASSWORD) => settings.get(KEY_PASSWORD).or(settings.get(KEYSTORE_PASSWORD)),
            Some(name @ (KEYSTORE_PASSWORD | TRUSTSTORE_PASSWORD)) => settings.get(name),
            _ => return false,
        };
        let (current, value) = (current.unwrap_or_default(), value.trim());
        // No early exit: the duration must not reveal a matching prefix.
        let pairs = current.bytes().zip(value.bytes());
        let lengths = current.len() ^ value.len();
        pairs.fold(lengths, |difference, (a, b)| black_box(difference | usize::from(a ^ b))) == 0
    }

    /// Checks that the stores named in `dynamic` can replace the stores in use, without switching to them. Blocks.
    pub fn check_rotation(&self, dynamic: &BTreeMap<String, String>) -> Result<(), String> {
        let settings = self.settings.with_stores(dynamic);
        for key in [KEYSTORE_LOCATION, TRUSTSTORE_LOCATION] {
            // Opening a pipe would block this thread.
            let found = settings.get(key).and_then(|path| std::fs::metadata(path).ok());
            if found.is_some_and(|it| !it.is_file()) {
                return Err(settings.problem(key, "not a regular file"));
            }
        }
        let (old, new) = (self.context.load_full(), Context::load(&settings)?);
        // A return to the static key store may drop names that a rotation added.
        if dynamic.contains_key(&(listener_prefix(&settings.name) + KEYSTORE_LOCATION)) {
            check_names(&settings, &old, &new)?;
        }
        check_peers(&settings, &old, &new)
    }

    /// Switches new connections to the stores named in `dynamic`. If they cannot be loaded, the
    /// file watcher keeps retrying. Blocks.
    pub fn rotate(&self, dynamic: &BTreeMap<String, String>) {
        let settings = self.settings.with_stores(dynamic);
        let mut wanted = self.wanted.lock();
        if wanted.settings == settings {
            return;
        }
        let loaded = Context::load(&settings);
        (wanted.settings, wanted.is_loaded) = (settings, loaded.is_ok());
        match loaded {
            Ok(next) => self.install(next),
            Err(error) => {
                warn!(listener = %self.settings.name, %error, "cannot switch TLS stores; keeping the previous ones");
                self.metric(|all| &all.reload_failing).set(1);
            }
        }
    }
}

/// Checks that the new stores are compatible with the old ones, which other nodes presumably still use. A node that
/// is cut off from the other nodes could not undo the change.
fn check_peers(settings: &Settings, old: &Context, new: &Context) -> Result<(), String> {
    if settings.usage == Usage::Accept {
        return Ok(());
    }
    // A node that only dials may have a certificate from a CA that it does not trust itself.
    let trusts_itself = trusts(old, old);
    if (trusts_itself || settings.usage == Usage::Both) && !trusts(old, new) {
        let reason = "nodes with the current trust store would refuse the new certificate; \
                      add its CA to all trust stores first";
        return Err(settings.problem(key_source(settings), reason));
    }
    if trusts_itself && !trusts(new, old) {
        let reason = "the new trust store refuses the current certificate; \
                      replace all key stores before removing their CA";
        return Err(settings.problem(trust_source(settings), reason));
    }
    Ok(())
}

/// Whether the trust store of `verifying` accepts the certificate of `presenting`, on either side of a handshake.
fn trusts(verifying: &Context, presenting: &Context) -> bool {
    let (Some(verifier), Some(key)) = (&verifying.verifier, &presenting.key) else { return false };
    let (leaf, issuers, now) = (&key.cert[0], &key.cert[1..], UnixTime::now());
    verifier.verify_server_chain(leaf, issuers, now).is_ok()
        || verifier.verify_client_cert(leaf, issuers, now).is_ok()
}
