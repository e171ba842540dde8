//! Checks that a change which takes access away has reached every live broker.
//!
//! The node that takes a change waits for the others only briefly, and not at all for a demoted one.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{sleep, timeout};

use super::source::Source;
use super::{ClusterService, Error, Result, refused};
use crate::client::Admin;
use crate::controller::ControllerRequest;
use crate::protocol::ErrorCode;
use crate::protocol::envelope::Sealed;
use crate::service::RequestContext;
use crate::service::revocation::HasApplied;
use crate::types::text::nodes;
use crate::types::{HostPort, MetadataIndex, NodeId, time};

/// How long brokers are asked again. It suffices for one that has just died to be fenced.
const PATIENCE: Duration = Duration::from_secs(3);
const ANSWER_MAX: Duration = Duration::from_secs(8);
const RETRY: Duration = Duration::from_millis(100);

impl ClusterService {
    /// Fails unless every live broker confirms that it has applied all changes so far. Every operation that takes access
    /// away ends with it, also if it finds nothing left to change, so that repeating the operation repeats the check.
    pub async fn confirm_revocation(&self, context: &RequestContext) -> Result<()> {
        let cause = match Box::pin(self.unconfirming_brokers(context)).await {
            Ok(behind) if behind.is_empty() => return Ok(()),
            Ok(behind) => format!(
                "these brokers have not confirmed it, and may allow the old access until they have it: {}",
                nodes(&behind)
            ),
            Err(error) => format!("the brokers could not be asked whether they have it: {error}"),
        };
        let message = format!(
            "the change is stored, but {cause}; see `kontiki cluster status`, and repeat the command to check again"
        );
        Err(refused(ErrorCode::RequestTimedOut, message))
    }

    /// Passes on the `outcome` of a revocation once it is confirmed. What was not found may be gone by an earlier attempt.
    pub(super) async fn confirmed<T>(
        &self,
        context: &RequestContext,
        outcome: Result<T>,
    ) -> Result<T> {
        if outcome.as_ref().err().is_none_or(|it| it.code() == Some(ErrorCode::ResourceNotFound)) {
            self.confirm_revocation(context).await?;
        }
        outcome
    }

    async fn unconfirming_brokers(&self, context: &RequestContext) -> Result<Vec<NodeId>> {
        let admin = self.source.admin().await?;
        let index = match self.source.submit(context, ControllerRequest::read_barrier()).await {
            Ok(reply) => reply.index(),
            Err(error) if self.has_lost_login(&error) => None,
            Err(error) => return Err(error),
        };
        // A caller that has deleted itself gets no index. Only then does a refused login confirm: otherwise it can mean
        // that the broker lacks the caller's credential.
        let call = Sealed::new(&HasApplied { index: index.unwrap_or(MetadataIndex::MAX) });
        let mut behind = self.live_brokers(admin).await?;
        let deadline = time::now() + PATIENCE;
        loop {
            let ask =
                |address| timeout(ANSWER_MAX, Box::pin(admin.call_enveloped_at(address, &call)));
            let mut answers = join_all(behind.values().map(ask)).await.into_iter();
            behind.retain(|_, _| match answers.next() {
                Some(Ok(Ok(Ok(true)))) => false,
                Some(Ok(Err(error))) => index.is_some() || !self.has_lost_login(&error),
                _ => true,
            });
            if !behind.is_empty() {
                sleep(RETRY).await;
                let live = self.live_brokers(admin).await?;
                behind.retain(|id, _| live.contains_key(id));
            }
            if behind.is_empty() || time::now() >= deadline {
                return Ok(behind.into_keys().collect());
            }
        }
    }

    /// Logs in to the live brokers, so that a caller who changes its own password can still ask them afterwards.
    pub(super) async fn connect_for_confirmation(&self) -> Result<()> {
        if let Source::Remote(admin) = &self.source {
            let live = self.live_brokers(admin).await?;
            // The confirmation reports a broker that does not answer.
            join_all(live.values().map(|it| timeout(ANSWER_MAX, Box::pin(admin.ping(it))))).await;
        }
        Ok(())
    }

    async fn live_brokers(&self, admin: &Admin) -> Result<BTreeMap<NodeId, HostPort>> {
        let view = match admin.refresh().await {
            Err(error) if self.has_lost_login(&error) => admin.known_view(),
            view => view?,
        };
        let live = view.brokers.values().filter(|it| !it.fenced);
        Ok(live.map(|it| (it.node_id, it.endpoints.client.clone())).collect())
    }

    /// Whether a broker refuses the login with which the change was made, as it does once the credential is gone.
    fn has_lost_login(&self, error: &Error) -> bool {
        matches!(self.source, Source::Remote(_))
            && error.code() == Some(ErrorCode::SaslAuthenticationFailed)
    }
}
