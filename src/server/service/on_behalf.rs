//! Lets a client connection that a node opens to serve an HTTP request act on behalf of that request's
//! caller.
//!
//! Invariant: the connection's claim to be that caller takes effect only after the connection has
//! authenticated with a node's principal. Stored users and delegation tokens never count as nodes,
//! because clients can create them.

use std::fmt;
use std::sync::Arc;

use super::{Authentication, Principal, RequestContext, Service};
use crate::net::PeerGate;
use crate::net::on_behalf::OnBehalf;
use crate::security::audit::Actor;

/// A listener's rule for deciding whether a principal is a node of this cluster.
#[derive(Clone)]
pub struct NodeRule(pub Arc<dyn PeerGate>);

/// A connection's unverified claim to act on behalf of `caller`, with the rule that decides whether the
/// sender is a node.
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
    /// Returns the context to use after a connection's login: that of the claimed caller if the
    /// connection authenticated as a node, otherwise the connection's `own` context.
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
                .in_groups(caller.groups.clone())
        } else {
            own
        }
    }
}
