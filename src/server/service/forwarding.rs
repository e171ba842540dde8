//! Forwards a change to the active controller together with the metadata by which it was allowed.
//!
//! Invariant (INV-38): no change is committed after its caller has lost the right to it. The controller refuses a call whose
//! [`Authorization`] is outdated. This node then catches up and decides again, or passes the refusal on.

use std::time::Duration;

use super::revocation::REVOKED;
use super::{RequestContext, Service};
use crate::controller::{ControllerCall, ControllerReply, Refusal};
use crate::metadata::security::Authorization;
use crate::protocol::{ErrorCode, RefusalReason};
use crate::quorum::Quorum;
use crate::types::tasks::timeout;
use crate::types::time;

/// How long a request waits for this node's metadata, before its client is told to try another node. An election
/// takes less.
const CATCH_UP_MAX: Duration = Duration::from_secs(3);

impl Service {
    /// Takes the state of the metadata before a decision about the caller, and fails if its credential is deleted.
    /// `None` if no metadata decides the caller's access.
    pub(super) fn authorization_of(
        &self,
        context: &RequestContext,
    ) -> Result<Option<Authorization>, Refusal> {
        let Some(quorum) = &self.policy.quorum else { return Ok(None) };
        let batch_index = quorum.image().batch_index;
        context.require_credential()?;
        let mut principals =
            self.policy.authorizer.as_ref().map(|it| it.relied_on(context)).unwrap_or_default();
        if context.stored_login().is_some() {
            principals.push(context.principal().as_str().to_owned());
        }
        Ok((!principals.is_empty()).then_some(Authorization { batch_index, principals }))
    }

    /// Fails unless the caller's stored credential exists in the controller's metadata. The node that takes an HTTP
    /// request calls it before a change, because a broker that it asks on the caller's behalf knows only the principal.
    pub async fn require_current_credential(
        &self,
        context: &RequestContext,
    ) -> Result<(), Refusal> {
        if let (Some(quorum), Some(_)) = (&self.policy.quorum, context.stored_login())
            && !catches_up(quorum, CATCH_UP_MAX).await
        {
            let message = "nothing was changed: this node cannot get the active controller's metadata, so it cannot \
                tell whether the login is still valid; try again, or use another node";
            return Err(Refusal::new(ErrorCode::LeaderNotAvailable, message));
        }
        context.require_credential()
    }

    /// Forwards an admitted call. If the caller's access has changed meanwhile, one denied item refuses all of it.
    pub(super) async fn forward_authorized(
        &self,
        context: &RequestContext,
        mut call: ControllerCall,
        within: Duration,
    ) -> Result<ControllerReply, Refusal> {
        let (Some(quorum), Some(_)) = (&self.policy.quorum, &call.authorization) else {
            return self.node.forward(call, within).await;
        };
        let deadline = time::now() + within;
        let left = || deadline.saturating_duration_since(time::now());
        loop {
            let outdated = match self.node.forward(call.clone(), left()).await {
                Err(it) if it.reason.as_deref() == Some(&RefusalReason::OutdatedAccess) => it,
                reply => return reply,
            };
            if !catches_up(quorum, left().min(CATCH_UP_MAX)).await {
                return Err(outdated);
            }
            call.authorization = self.authorization_of(context)?;
            if let Some((_, denial)) =
                self.admit(context, &mut call.request.clone())?.items().first()
            {
                return Err(denial.clone());
            }
        }
    }
}

impl RequestContext {
    /// Fails if this node knows that the credential of the caller's login is deleted.
    pub fn require_credential(&self) -> Result<(), Refusal> {
        if !self.has_deleted_credential() {
            return Ok(());
        }
        let message = format!("the login has ended: {REVOKED}");
        Err(Refusal::new(ErrorCode::ClusterAuthorizationFailed, message))
    }
}

async fn catches_up(quorum: &Quorum, within: Duration) -> bool {
    matches!(timeout(within, Box::pin(quorum.catch_up(within))).await, Ok(Ok(())))
}
