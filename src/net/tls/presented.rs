//! The peer's verified certificate, used to decide whether a connection comes from a cluster node.

use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};

use super::certificate::{distinguished_name, parse};
use super::settings::CLIENT_AUTH;
use super::verifier::Verifier;
use super::{Session, Tls};

/// A certificate chain that a handshake has verified, leaf first.
#[derive(Debug)]
pub struct Presented(Vec<CertificateDer<'static>>);

impl Session {
    pub(crate) fn presented(&self) -> Option<Presented> {
        self.with(|tls| (*tls).get_ref().1.peer_certificates().map(|it| Presented(it.to_vec())))
    }
}

impl Tls {
    /// Whether `ssl.client.auth` is `required` or `requested`.
    pub fn asks_for_certificates(&self) -> bool {
        self.settings.get(CLIENT_AUTH).is_some_and(|mode| !mode.eq_ignore_ascii_case("none"))
    }

    pub fn verifies_host_names(&self) -> bool {
        self.settings.verifies_host_names().unwrap_or(true)
    }

    /// Returns the certificate chain in this listener's key store.
    pub fn own_certificate(&self) -> Option<Presented> {
        self.context.load().key.as_ref().map(|key| Presented(key.cert.clone()))
    }

    /// Returns true if the key store's certificate is known to be invalid for `host`. Needs no
    /// trust store.
    pub fn omits_host(&self, host: &str) -> bool {
        let context = self.context.load();
        let (Some(_), Some(key), Ok(name)) =
            (&context.server, &context.key, ServerName::try_from(host))
        else {
            return false;
        };
        Verifier::new(Vec::new())
            .is_ok_and(|it| it.verify_name(&key.cert[0], &key.cert[1..], &name).is_err())
    }

    /// Returns the user name of a certificate: its subject after `ssl.principal.mapping.rules`.
    pub fn user_of(&self, presented: &Presented) -> Option<String> {
        let subject = distinguished_name(&parse(presented.0.first()?).ok()?);
        self.context.load().rules.apply(&subject).ok()
    }

    /// Returns true if the certificate is valid for `host`, or if host name verification is off.
    pub fn is_valid_for(&self, presented: &Presented, host: &str) -> bool {
        if !self.verifies_host_names() {
            return true;
        }
        match (&self.context.load().verifier, &presented.0[..], ServerName::try_from(host)) {
            (Some(verifier), [leaf, issuers @ ..], Ok(name)) => {
                verifier.verify_name(leaf, issuers, &name).is_ok()
            }
            _ => false,
        }
    }
}
