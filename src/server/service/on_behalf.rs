//! Lets a node's client connection run as the HTTP caller that it was opened for.
//!
//! Invariant: a claim takes effect only after the connection has authenticated with a node's principal.
//! Stored users and delegation tokens never count, because clients can create them.

use std::fmt;
use std::sync::Arc;

use super::{Authentication, Principal, RequestContext, Service};
use crate::net::PeerGate;
use crate::net::on_behalf::OnBehalf;
use crate::security::audit::Actor;

/// A listener's rule for which principals are nodes.
#[derive(Clone)]
pub struct NodeRule(pub Arc<dyn PeerGate>);

/// The caller that a connection has named.
#[derive(Debug)]
pub(crate) struct Claim {
    pub(crate) caller: OnBehalf,
    pub(crate) nodes: NodeRule,
}

impl fmt::Debug for NodeRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("NodeRule")
    }
}

impl Service {
    /// The context of a connection after its login. One that is not a node's keeps its own identity.
    pub(crate) async fn apply_claim(
        &self,
        own: RequestContext,
        claim: Option<Arc<Claim>>,
    ) -> RequestContext {
        let Some(Claim { caller, nodes }) = claim.as_deref() else { return own };
        let sender = own.principal().as_str();
        let is_node = match (own.authentication(), sender.strip_prefix("User:")) {
            (Authentication::Certificate | Authentication::Sasl(_), Some(user)) => {
                nodes.0.is_node(user).await
            }
            _ => false,
        };
        let principal = caller
            .user
            .as_deref()
            .map_or_else(|| Principal::own(Principal::BACKUP), Principal::user);
        let actor = Actor { principal: principal.as_str(), client_id: Some(sender), ..own.actor() };
        let result =
            if is_node { Ok(()) } else { Err("the sender is not a node; see peer.principals") };
        self.policy.audit.login(actor, "Forwarded", result);
        if is_node {
            RequestContext::new(principal, own.listener().clone(), caller.address)
        } else {
            own
        }
    }
}
