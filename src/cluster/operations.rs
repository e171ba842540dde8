//! Lists, throttles and cancels long-running cluster operations, such as a balance or a
//! decommission, and configures continuous balancing.

use std::num::{NonZeroU32, NonZeroU64};
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::move_progress::waiting_for_space;
use super::{ClusterService, Result, blockers, refused};
use crate::client::{ClusterView, unexpected};
use crate::controller::{ControllerReply, ControllerRequest, OperationReply, OperationRequest};
use crate::metadata::operations::{
    Balancer, Operation, OperationGoal, OperationState, PlannedMove,
};
use crate::protocol::ErrorCode;
use crate::service::wording::state_name;
use crate::service::{AclOperation, RequestContext, Resource};
use crate::types::text::nodes;
use crate::types::{TimestampMs, TopicId};

/// The timeout for asking brokers how many bytes they have copied. Without an answer, progress
/// counts only completed moves.
const SAMPLE_TIMEOUT: Duration = Duration::from_secs(1);
const DEFAULT_INTERVAL: NonZeroU32 = NonZeroU32::new(300).expect("not zero");

#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "Operation")]
pub struct OperationView {
    pub id: u64,
    /// `balance`, `decommission`, `replication-factor` or `reassignment`.
    kind: &'static str,
    pub description: String,
    /// `running`, `done`, `cancelled` or `failed`.
    pub state: &'static str,
    pub principal: String,
    pub started_ms: TimestampMs,
    pub ended_ms: Option<TimestampMs>,
    /// The replication throttle per broker, in bytes per second.
    pub throttle: Option<u64>,
    pub moves_total: usize,
    pub moves_done: usize,
    /// The number of moves skipped because their partition was deleted, or reassigned by another request.
    pub moves_skipped: usize,
    pub moves_active: usize,
    /// The total bytes to copy, based on the partition sizes when the moves were planned.
    pub bytes_total: u64,
    pub bytes_left: u64,
    /// What the operation is waiting for, why it failed, or which moves its cancellation could not revert.
    pub detail: Option<String>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct BalancerSettings {
    enabled: bool,
    pub interval_seconds: Option<u32>,
    /// The replication throttle per broker, in bytes per second.
    pub throttle: Option<u64>,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct BalancerChange {
    /// Whether the active controller balances the cluster automatically.
    pub enabled: bool,
    /// The number of seconds between balance checks. Default: 300.
    pub interval_seconds: Option<NonZeroU32>,
    /// The replication throttle per broker, in bytes per second or as a string such as `50MB`. Default: no limit.
    #[serde(default, deserialize_with = "crate::types::units::throttle")]
    #[schemars(extend("type" = ["integer", "string", "null"]))]
    pub throttle: Option<NonZeroU64>,
}

impl From<Option<Balancer>> for BalancerSettings {
    fn from(balancer: Option<Balancer>) -> Self {
        Self {
            enabled: balancer.is_some(),
            interval_seconds: balancer.map(|it| it.interval_seconds),
            throttle: balancer.and_then(|it| it.throttle),
        }
    }
}

impl ClusterService {
    pub(super) async fn operate(
        &self,
        context: &RequestContext,
        request: OperationRequest,
    ) -> Result<OperationReply> {
        let needed =
            if request.is_describe() { AclOperation::Describe } else { AclOperation::Alter };
        self.policy.authorize(context, needed, Resource::Cluster)?;
        match self.source.submit(context, ControllerRequest::Operation(request)).await? {
            ControllerReply::Operation { reply, .. } => Ok(reply),
            _ => Err(unexpected()),
        }
    }

    /// Lists the running and past cluster operations, newest first.
    pub async fn list_operations(&self, context: &RequestContext) -> Result<Vec<OperationView>> {
        let OperationReply::List { operations, waits_for, .. } =
            self.operate(context, OperationRequest::List).await?
        else {
            return Err(unexpected());
        };
        let names_topic = |it: &Operation| {
            matches!(it.goal, OperationGoal::ReplicationFactor { .. }) || !it.active.is_empty()
        };
        let cluster = match waits_for.is_some() || operations.iter().any(names_topic) {
            true => self.visible_metadata(context).await?,
            false => ClusterView::default(),
        };
        let mut views: Vec<_> = operations.iter().map(|it| view(it, &cluster)).collect();
        if let Some(running) = operations.first().filter(|it| it.state == OperationState::Running) {
            let mut copied = 0;
            let _ = timeout(SAMPLE_TIMEOUT, self.sample_copied(&running.active, &mut copied)).await;
            views[0].bytes_left = running.bytes_left.saturating_sub(copied);
            views[0].detail =
                waits_for.map(|reason| match blockers::of_running(&cluster, running) {
                    Some(names) => format!("{reason}: {names}"),
                    None => reason,
                });
            if let Some(shortage) = Box::pin(self.shortage(&cluster)).await {
                let other = views[0].detail.take().map(|it| format!("; {it}")).unwrap_or_default();
                views[0].detail = Some(shortage + &other);
            }
        }
        Ok(views)
    }

    /// Describes the reassignments that are waiting for free disk space. `None` if there are none.
    async fn shortage(&self, cluster: &ClusterView) -> Option<String> {
        let shortages = self.shortages(cluster).await;
        let waiting = blockers::moving(cluster)
            .filter(|(topic, view)| shortages.contains_key(&(topic.name.clone(), view.partition)));
        let names = blockers::list(&waiting.collect::<Vec<_>>())?;
        Some(format!(
            "{}: {names}",
            waiting_for_space(&shortages.into_values().flatten().collect())
        ))
    }

    async fn sample_copied(&self, active: &[PlannedMove], copied: &mut u64) -> Result<()> {
        for planned in active.iter().filter(|it| it.size > 0) {
            let admin = self.source.admin().await?;
            for node in planned.adding() {
                let state = admin.replica_state(node, planned.partition).await;
                *copied += state.map_or(0, |it| it.size.min(planned.size));
            }
        }
        Ok(())
    }

    /// Describes the operation `id`, or the newest one if `id` is `None`.
    pub async fn describe_operation(
        &self,
        context: &RequestContext,
        id: Option<u64>,
    ) -> Result<OperationView> {
        let found = self
            .list_operations(context)
            .await?
            .into_iter()
            .find(|it| id.is_none_or(|id| it.id == id));
        found.ok_or_else(|| {
            let message = id.map_or_else(
                || "no operation has run".to_owned(),
                |id| format!("there is no operation {id}"),
            );
            refused(ErrorCode::ResourceNotFound, message)
        })
    }

    pub async fn cancel_operation(
        &self,
        context: &RequestContext,
        id: u64,
        dry_run: bool,
    ) -> Result<OperationView> {
        self.operate(context, OperationRequest::Cancel { id, validate_only: dry_run }).await?;
        self.describe_operation(context, Some(id)).await
    }

    pub async fn throttle_operation(
        &self,
        context: &RequestContext,
        id: u64,
        throttle: Option<NonZeroU64>,
        dry_run: bool,
    ) -> Result<OperationView> {
        let throttle = throttle.map(NonZeroU64::get);
        self.operate(
            context,
            OperationRequest::SetThrottle { id, throttle, validate_only: dry_run },
        )
        .await?;
        self.describe_operation(context, Some(id)).await
    }

    pub async fn balancer(&self, context: &RequestContext) -> Result<BalancerSettings> {
        match self.operate(context, OperationRequest::List).await? {
            OperationReply::List { balancer, .. } => Ok(balancer.into()),
            _ => Err(unexpected()),
        }
    }

    pub async fn set_balancer(
        &self,
        context: &RequestContext,
        change: BalancerChange,
        dry_run: bool,
    ) -> Result<BalancerSettings> {
        let BalancerChange { enabled, interval_seconds, throttle } = change;
        if !enabled && (interval_seconds.is_some() || throttle.is_some()) {
            let message = "an interval or a throttle needs continuous balancing to be on";
            return Err(refused(ErrorCode::InvalidRequest, message));
        }
        let balancer = enabled.then(|| Balancer {
            interval_seconds: interval_seconds.unwrap_or(DEFAULT_INTERVAL).get(),
            throttle: throttle.map(NonZeroU64::get),
        });
        self.operate(context, OperationRequest::SetBalancer { balancer, validate_only: dry_run })
            .await?;
        Ok(balancer.into())
    }
}

/// A placeholder name for a topic that is deleted, or hidden from the caller.
pub(super) fn unnamed(topic_id: TopicId) -> String {
    format!("(topic id {topic_id})")
}

fn view(operation: &Operation, cluster: &ClusterView) -> OperationView {
    let (kind, description) = match &operation.goal {
        OperationGoal::Balance => ("balance", "balance the cluster".to_owned()),
        OperationGoal::Decommission { brokers } => {
            ("decommission", format!("decommission broker {}", nodes(brokers)))
        }
        OperationGoal::ReplicationFactor { topic_id, factor } => {
            let topic = cluster.topics.values().find(|it| it.topic_id == *topic_id);
            let name = topic.map_or_else(|| unnamed(*topic_id), |it| it.name.clone());
            ("replication-factor", format!("set the replication factor of {name} to {factor}"))
        }
        OperationGoal::Reassignment => ("reassignment", "apply a reassignment plan".to_owned()),
    };
    OperationView {
        id: operation.id,
        kind,
        description,
        state: state_name(&operation.state),
        principal: operation.principal.clone(),
        started_ms: operation.started_ms,
        ended_ms: operation.ended_ms,
        throttle: operation.throttle,
        moves_total: operation.moves_total,
        moves_done: operation.moves_done,
        moves_skipped: operation.moves_skipped,
        moves_active: operation.active.len(),
        bytes_total: operation.bytes_total,
        bytes_left: operation.bytes_left,
        detail: match &operation.state {
            OperationState::Failed { reason } => Some(reason.clone()),
            OperationState::Cancelled => blockers::of_cancelled(cluster, operation),
            OperationState::Running | OperationState::Done => None,
        },
    }
}
