//! The routes for maintaining one broker: drains, the stop check and log directories.

use schemars::JsonSchema;
use serde::Deserialize;

use super::call::Call;
use super::input::{Body, Change, DryRun, Query};
use super::output::{Json, Reply};
use crate::controller::StopCheck;
use crate::cluster::log_dirs::{LogDirs, LogMoveRequest, LogMoves};
use crate::service::inventory::BrokerView;

#[derive(Deserialize, JsonSchema)]
pub(super) struct ForcedDrain {
    /// Drain even if partitions lose their leader or fall below `min.insync.replicas`.
    #[serde(default)]
    force: bool,
}

pub(super) async fn drain(call: Call, (Query(ForcedDrain { force }), Query(DryRun { dry_run })): (Query<ForcedDrain>, Query<DryRun>)) -> Reply<BrokerView> {
    call.node.broker_view(&call.context, &call.name)?;
    call.cluster.drain(&call.context, call.node_id()?, force, dry_run).await?;
    Ok(Json(call.node.broker_view(&call.context, &call.name)?))
}

pub(super) async fn undrain(call: Call, Query(DryRun { dry_run }): Query<DryRun>) -> Reply<BrokerView> {
    call.cluster.undrain(&call.context, call.node_id()?, dry_run).await?;
    Ok(Json(call.node.broker_view(&call.context, &call.name)?))
}

pub(super) async fn check_stop(call: Call, (): ()) -> Reply<StopCheck> {
    Ok(Json(call.cluster.check_stop(&call.context, call.node_id()?).await?))
}

pub(super) async fn log_dirs(call: Call, (): ()) -> Reply<LogDirs> {
    Ok(Json(call.cluster.log_dirs(&call.context, call.node_id()?).await?))
}

pub(super) async fn move_logs(call: Call, (Body(request), Query(DryRun { dry_run })): Change<LogMoveRequest>) -> Reply<LogMoves> {
    Ok(Json(call.cluster.move_logs(&call.context, call.node_id()?, request, dry_run).await?))
}

pub(super) async fn cancel_log_moves(call: Call, Query(DryRun { dry_run }): Query<DryRun>) -> Reply<LogMoves> {
    Ok(Json(call.cluster.cancel_log_moves(&call.context, call.node_id()?, dry_run).await?))
}
