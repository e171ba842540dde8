//! Decides whether a verified certificate belongs to a node, on listeners that authenticate by certificate.
//!
//! A trusted CA is not enough, because it may sign client certificates too. Nor is a host name, because clients may
//! run on a node's host. If the settings do not list the node principals, a principal is accepted if a known node's
//! address presents it in its server certificate.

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
    /// For each address that this node has connected to, the principal of the latest server certificate.
    served: Mutex<BTreeMap<HostPort, String>>,
}

impl NodeCertificates {
    pub(super) fn new(security: Arc<PeerSecurity>) -> Self {
        Self { security, served: Mutex::default() }
    }

    /// Returns true if `user` is a configured node principal, or this node's own. Controllers may connect to brokers
    /// with the controller listener's certificate, so its principal is accepted on every listener.
    pub(super) fn is_named(&self, tls: &Tls, user: &str) -> bool {
        let stores = [tls].into_iter().chain(self.security.to_controllers.tls.as_deref());
        let mut own = stores.filter_map(|it| tls.user_of(&it.own_certificate()?));
        self.security.principals.contains(user) || own.any(|it| it == user)
    }

    /// Returns true if node principals may be inferred from server certificates. False if the settings list them: in
    /// `peer.principals`, or in a `super.users` that includes this node.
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
