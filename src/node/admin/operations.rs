//! The routes that start, monitor and cancel long-running cluster operations, such as a balance or a decommission.

use std::num::NonZeroU64;

use schemars::JsonSchema;
use serde::Deserialize;

use super::call::Call;
use super::input::{Body, Change, DryRun, Filtered, OptionalBody, Query};
use super::output::{Json, Reply, listing};
use super::problem::Problem;
use crate::cluster::operations::{BalancerChange, BalancerSettings, OperationView};
use crate::cluster::plans::{Goal, Plan, ReassignmentFile};
use crate::protocol::ErrorCode;
use crate::types::NodeId;

listing!(OperationList { operations: OperationView });

#[derive(Deserialize, JsonSchema)]
pub(super) struct OperationFilter {
    /// If true, lists only the running operation. If false, lists only operations that have ended.
    running: Option<bool>,
}

pub(super) async fn list(
    call: Call,
    (Query(filter), Query(page)): Filtered<OperationFilter>,
) -> Reply<OperationList> {
    let mut operations = call.cluster.list_operations(&call.context).await?;
    operations.retain(|it| filter.running.is_none_or(|running| running == it.ended_ms.is_none()));
    Ok(OperationList::page(operations, &page))
}

fn id(call: &Call) -> Result<u64, Problem> {
    call.name.parse().map_err(|_| {
        Problem::not_found(
            ErrorCode::ResourceNotFound,
            format!("there is no operation {:?}", call.name),
        )
    })
}

pub(super) async fn describe(call: Call, (): ()) -> Reply<OperationView> {
    Ok(Json(call.cluster.describe_operation(&call.context, Some(id(&call)?)).await?))
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Throttle {
    /// The replication throttle per broker, in bytes per second or as a string such as `50MB`. Default: no limit.
    #[serde(default, deserialize_with = "crate::types::units::throttle")]
    #[schemars(extend("type" = ["integer", "string", "null"]))]
    throttle: Option<NonZeroU64>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ThrottleChange {
    /// The new replication throttle per broker, in bytes per second. Null removes the limit. The field must be present.
    #[serde(deserialize_with = "crate::types::units::throttle")]
    #[schemars(extend("type" = ["integer", "string", "null"]))]
    throttle: Option<NonZeroU64>,
}

pub(super) async fn throttle(
    call: Call,
    (Body(ThrottleChange { throttle }), Query(DryRun { dry_run })): Change<ThrottleChange>,
) -> Reply<OperationView> {
    Ok(Json(call.cluster.throttle_operation(&call.context, id(&call)?, throttle, dry_run).await?))
}

pub(super) async fn cancel(
    call: Call,
    Query(DryRun { dry_run }): Query<DryRun>,
) -> Reply<OperationView> {
    Ok(Json(call.cluster.cancel_operation(&call.context, id(&call)?, dry_run).await?))
}

async fn start(
    call: &Call,
    goal: Goal,
    throttle: Option<NonZeroU64>,
    dry_run: bool,
) -> Reply<Plan> {
    Ok(Json(call.cluster.start_operation(&call.context, goal, throttle, dry_run).await?))
}

pub(super) async fn balance(
    call: Call,
    (OptionalBody(Throttle { throttle }), Query(DryRun { dry_run })): (
        OptionalBody<Throttle>,
        Query<DryRun>,
    ),
) -> Reply<Plan> {
    start(&call, Goal::Balance, throttle, dry_run).await
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Decommission {
    /// Other brokers to decommission in the same operation, so that no replica moves twice.
    #[serde(default)]
    together_with: Vec<NodeId>,
    /// The replication throttle per broker, in bytes per second or as a string such as `50MB`. Default: no limit.
    #[serde(default, deserialize_with = "crate::types::units::throttle")]
    #[schemars(extend("type" = ["integer", "string", "null"]))]
    throttle: Option<NonZeroU64>,
}

pub(super) async fn decommission(
    call: Call,
    (OptionalBody(body), Query(DryRun { dry_run })): (OptionalBody<Decommission>, Query<DryRun>),
) -> Reply<Plan> {
    let brokers = [vec![call.node_id()?], body.together_with].concat();
    start(&call, Goal::Decommission(brokers), body.throttle, dry_run).await
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ReplicationFactor {
    replication_factor: u16,
    /// The replication throttle per broker, in bytes per second or as a string such as `50MB`. Default: no limit.
    #[serde(default, deserialize_with = "crate::types::units::throttle")]
    #[schemars(extend("type" = ["integer", "string", "null"]))]
    throttle: Option<NonZeroU64>,
}

pub(super) async fn set_replication_factor(
    call: Call,
    (Body(body), Query(DryRun { dry_run })): Change<ReplicationFactor>,
) -> Reply<Plan> {
    let goal =
        Goal::ReplicationFactor { topic: call.name.clone(), factor: body.replication_factor };
    start(&call, goal, body.throttle, dry_run).await
}

/// Starts the reassignment in the body. The throttle is a query parameter, so that the body can be
/// Kafka's reassignment JSON file unchanged.
pub(super) async fn apply_plan(
    call: Call,
    ((Body(file), Query(DryRun { dry_run })), Query(Throttle { throttle })): (
        Change<ReassignmentFile>,
        Query<Throttle>,
    ),
) -> Reply<Plan> {
    start(&call, Goal::Reassignment(file), throttle, dry_run).await
}

pub(super) async fn balancer(call: Call, (): ()) -> Reply<BalancerSettings> {
    Ok(Json(call.cluster.balancer(&call.context).await?))
}

pub(super) async fn set_balancer(
    call: Call,
    (Body(settings), Query(DryRun { dry_run })): Change<BalancerChange>,
) -> Reply<BalancerSettings> {
    Ok(Json(call.cluster.set_balancer(&call.context, settings, dry_run).await?))
}
