//! Reads the listener of the built-in schema registry, which shares the admin listener's TLS and
//! authentication settings.

use super::address;
use crate::config::keys::{ADMIN_LISTENER, REGISTRY_LISTENERS};
use crate::config::tls::strip_https;
use crate::config::{Listener, Reader};
use crate::types::roles::Roles;

impl Reader<'_> {
    pub(super) fn registry_listener(&mut self, roles: Roles) -> Option<Listener> {
        let text = Some(self.text(REGISTRY_LISTENERS).trim()).filter(|it| !it.is_empty())?;
        let scheme =
            if strip_https(self.text(ADMIN_LISTENER)).is_some() { "https" } else { "http" };
        let bind = match text.split_once("://") {
            _ if roles == Roles::Controller => {
                Err("only brokers serve the schema registry".to_owned())
            }
            _ if text.contains(',') => Err("expected one address".to_owned()),
            Some((given, rest)) if given.eq_ignore_ascii_case(scheme) => {
                address::parse(rest.trim_end_matches('/')).map_err(|it| it.to_string())
            }
            _ => Err(format!(
                "expected {scheme}://HOST:PORT; the registry has TLS if {ADMIN_LISTENER} has"
            )),
        };
        let bind = bind
            .map_err(|it| self.problems.push(format!("{REGISTRY_LISTENERS}={text}: {it}")))
            .ok()?;
        Some(Listener { advertised: bind.clone(), bind })
    }
}
