//! Decides whether a verified certificate belongs to a node, on listeners that authenticate by certificate.
//!
//! A trusted CA is not enough, because it may sign client certificates too. Nor is a host name, because clients may
//! run on a node's host. Where the settings do not name the nodes, a principal counts if a node's address serves it.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::config::PeerSecurity;
use crate::net::Route;
use crate::net::tls::{Presented, Tls};
use crate::types::HostPort;

#[derive(Debug)]
pub(super) struct NodeCertificates {
    security: Arc<PeerSecurity>,
    /// The principal that each dialled address presented last.
    served: Mutex<BTreeMap<HostPort, String>>,
}

impl NodeCertificates {
    pub(super) fn new(security: Arc<PeerSecurity>) -> Self {
        Self { security, served: Mutex::default() }
    }

    /// Whether `user` is listed, or is this node's own principal. Controllers may dial brokers with the certificate of
    /// the controller listener, so that one counts on every listener.
    pub(super) fn is_named(&self, tls: &Tls, user: &str) -> bool {
        let stores = [tls].into_iter().chain(self.security.to_controllers.tls.as_deref());
        let mut own = stores.filter_map(|it| tls.user_of(&it.own_certificate()?));
        self.security.principals.contains(user) || own.any(|it| it == user)
    }

    /// False if the settings name the nodes: in `peer.principals`, or in a `super.users` that has this node.
    pub(super) fn may_infer(&self, tls: &Tls) -> bool {
        let principals = &self.security.principals;
        let own = tls.own_certificate().and_then(|it| tls.user_of(&it));
        !principals.is_explicit() && !own.is_some_and(|it| principals.contains(&it))
    }

    pub(super) fn is_known(&self, tls: &Tls, user: &str) -> bool {
        self.is_named(tls, user)
            || (self.may_infer(tls) && self.served.lock().values().any(|it| it == user))
    }

    pub(super) fn is_served_at(&self, address: &HostPort, user: &str) -> bool {
        self.served.lock().get(address).is_some_and(|it| it == user)
    }

    pub(super) fn check_server(&self, route: &Route, presented: &Presented) -> io::Result<()> {
        let tls = route.dial.tls.as_deref();
        let Some(tls) = tls.filter(|it| route.dial.login.is_none() && it.asks_for_certificates())
        else {
            return Ok(());
        };
        let refusal = |reason| io::Error::new(io::ErrorKind::InvalidData, reason);
        let user = tls.user_of(presented).ok_or_else(|| {
            refusal("no rule in ssl.principal.mapping.rules matches its certificate".to_owned())
        })?;
        let is_inferred =
            || self.may_infer(tls) && tls.is_valid_for(presented, &route.address.host);
        if !self.is_named(tls, &user) && !is_inferred() {
            return Err(refusal(format!("its certificate was refused: {}", not_a_node(&user))));
        }
        self.served.lock().insert(route.address.clone(), user);
        Ok(())
    }
}

pub(super) fn not_a_node(user: &str) -> String {
    format!(
        "User:{} is not a node principal; if it belongs to a node, list the principals of all nodes in \
         peer.principals on every node",
        user.replace(char::is_control, " ")
    )
}
