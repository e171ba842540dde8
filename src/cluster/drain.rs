//! Drains and undrains brokers, and checks whether a node is safe to stop.

use futures_util::stream::{FuturesUnordered, StreamExt};
use schemars::JsonSchema;
use serde::Serialize;

use super::brokers::replica_counts;
use super::{ClusterService, Result};
use crate::client::unexpected;
use crate::controller::{
    ControllerCall, ControllerReply, ControllerRequest, OperationReply, OperationRequest, Refusal,
    StopCheck,
};
use crate::protocol::native::Kind;
use crate::service::{AclOperation, RequestContext, Resource, Service};
use crate::types::NodeId;

#[derive(Debug, Serialize, JsonSchema)]
pub struct Drain {
    id: NodeId,
    dry_run: bool,
    pub was_drained: bool,
    pub fenced: bool,
    /// The number of partitions that the broker led before the request.
    pub leaders: usize,
    pub replicas: usize,
}

impl ClusterService {
    pub async fn drain(
        &self,
        context: &RequestContext,
        node_id: NodeId,
        force: bool,
        dry_run: bool,
    ) -> Result<Drain> {
        let request = match force || dry_run {
            true => ControllerRequest::Operation(OperationRequest::Drain {
                node_id,
                force,
                validate_only: dry_run,
            }),
            false => ControllerRequest::Drain { node_id },
        };
        self.change_drain(context, node_id, request, dry_run).await
    }

    pub async fn undrain(
        &self,
        context: &RequestContext,
        node_id: NodeId,
        dry_run: bool,
    ) -> Result<Drain> {
        let request = OperationRequest::Undrain { node_id, validate_only: dry_run };
        self.change_drain(context, node_id, ControllerRequest::Operation(request), dry_run).await
    }

    async fn change_drain(
        &self,
        context: &RequestContext,
        id: NodeId,
        request: ControllerRequest,
        dry_run: bool,
    ) -> Result<Drain> {
        self.policy.authorize(context, AclOperation::Alter, Resource::Cluster)?;
        let before = self.visible_metadata(context).await?;
        let hidden = self.source.hidden_topics_if_told(context).await?.unwrap_or_default();
        self.source.submit(context, request).await?;
        let counts = replica_counts(&before, &hidden, id);
        Ok(Drain {
            id,
            dry_run,
            was_drained: before.brokers.get(&id).is_some_and(|it| it.in_controlled_shutdown),
            fenced: before.brokers.get(&id).is_some_and(|it| it.fenced),
            leaders: counts.leaders,
            replicas: counts.replicas,
        })
    }

    pub async fn check_stop(&self, context: &RequestContext, node_id: NodeId) -> Result<StopCheck> {
        match self.operate(context, OperationRequest::CheckStop { node_id }).await? {
            OperationReply::Stop(check) if check.reasons == [Service::METADATA_BEHIND] => {
                Ok(Box::pin(self.check_stop_elsewhere(node_id)).await.unwrap_or(check))
            }
            OperationReply::Stop(check) => Ok(check),
            _ => Err(unexpected()),
        }
    }

    /// Asks all live brokers whether `node_id` is safe to stop, and returns the first answer from
    /// one whose metadata is current.
    async fn check_stop_elsewhere(&self, node_id: NodeId) -> Option<StopCheck> {
        let admin = self.source.admin().await.ok()?;
        let view = admin.refresh().await.ok()?;
        let call = ControllerCall::new(
            "",
            ControllerRequest::Operation(OperationRequest::CheckStop { node_id }),
        );
        let mut answers = FuturesUnordered::new();
        for broker in view.brokers.values().filter(|it| !it.fenced) {
            answers.push(admin.ask_at::<_, Result<ControllerReply, Refusal>>(
                &broker.endpoints.client,
                Kind::Controller,
                &call,
            ));
        }
        while let Some(answer) = answers.next().await {
            if let Ok(Ok(ControllerReply::Operation { reply: OperationReply::Stop(check), .. })) =
                answer
                && check.reasons != [Service::METADATA_BEHIND]
            {
                return Some(check);
            }
        }
        None
    }
}
