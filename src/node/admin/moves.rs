//! The routes under `/v1/reassignments` and `/v1/elections`.

use std::mem::take;
use std::num::NonZeroU64;

use schemars::JsonSchema;
use serde::Deserialize;

use super::call::Call;
use super::cluster::TopicChoice;
use super::input::{Body, Change, DryRun, Query};
use super::output::{Json, Reply, Warned, warned};
use crate::cluster::move_progress::MoveProgress;
use crate::cluster::moves::{CancelledMove, Election, MovePlan, MoveRequest, MoveScope};
use crate::cluster::recovery::{RecoveryPlan, RecoveryRequest};
use crate::types::NodeId;

pub(super) async fn progress(call: Call, (): ()) -> Reply<MoveProgress> {
    Ok(Json(call.cluster.move_progress(&call.context, false, |_, _| ()).await?))
}

async fn start(
    call: &Call,
    scope: MoveScope,
    throttle: Option<NonZeroU64>,
    dry_run: bool,
) -> Reply<Warned<MovePlan>> {
    let request = MoveRequest { scope, throttle: throttle.map(NonZeroU64::get), dry_run };
    Ok(warned(call.cluster.move_partitions(&call.context, request).await?, |it| {
        take(&mut it.warnings)
    }))
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct MoveBroker {
    from: NodeId,
    to: NodeId,
    /// Moves only the replicas of this topic. Default: all topics.
    topic: Option<String>,
    /// The replication throttle per broker, in bytes per second or as a string such as `50MB`. Default: no limit.
    #[serde(default, deserialize_with = "crate::types::units::throttle")]
    #[schemars(extend("type" = ["integer", "string", "null"]))]
    throttle: Option<NonZeroU64>,
}

pub(super) async fn move_broker(
    call: Call,
    (Body(body), Query(DryRun { dry_run })): Change<MoveBroker>,
) -> Reply<Warned<MovePlan>> {
    let MoveBroker { from, to, topic, throttle } = body;
    start(&call, MoveScope::Broker { from, to, topic }, throttle, dry_run).await
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct MovePartition {
    /// The partition's new replicas, with the preferred leader first.
    replicas: Vec<NodeId>,
    /// The replication throttle per broker, in bytes per second or as a string such as `50MB`. Default: no limit.
    #[serde(default, deserialize_with = "crate::types::units::throttle")]
    #[schemars(extend("type" = ["integer", "string", "null"]))]
    throttle: Option<NonZeroU64>,
}

pub(super) async fn move_partition(
    call: Call,
    (Body(body), Query(DryRun { dry_run })): Change<MovePartition>,
) -> Reply<Warned<MovePlan>> {
    let (topic, partition) = (call.name.clone(), call.partition()?);
    let scope = MoveScope::Partition { topic, partition, to: body.replicas };
    start(&call, scope, body.throttle, dry_run).await
}

pub(super) async fn cancel(call: Call, (): ()) -> Reply<CancelledMove> {
    Ok(Json(call.cluster.cancel_move(&call.context, &call.name, call.partition()?).await?))
}

pub(super) async fn elect_preferred(
    call: Call,
    Query(TopicChoice { topic }): Query<TopicChoice>,
) -> Reply<Election> {
    Ok(Json(call.cluster.elect_preferred_leaders(&call.context, topic.as_deref()).await?))
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct UncleanElection {
    topic: String,
    partition: i32,
    /// The replica to elect. Default: the reachable replica with the most recent log.
    leader: Option<NodeId>,
}

pub(super) async fn elect_unclean(
    call: Call,
    (Body(body), Query(DryRun { dry_run })): Change<UncleanElection>,
) -> Reply<RecoveryPlan> {
    let UncleanElection { topic, partition, leader } = body;
    let request = RecoveryRequest { topic, partition, leader, dry_run };
    let plan = call.cluster.plan_recovery(&call.context, request).await?;
    call.cluster.recover(&call.context, &plan).await?;
    Ok(Json(plan))
}
