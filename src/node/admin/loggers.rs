//! The routes of this node's log levels.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::call::Call;
use super::input::{Body, Change, DryRun, Query};
use super::output::{Json, NoContent, Reply};
use super::problem::Problem;

#[derive(Serialize, JsonSchema)]
pub(super) struct Loggers {
    /// The effective level of each logger.
    loggers: BTreeMap<String, String>,
}

pub(super) async fn list(call: Call, (): ()) -> Reply<Loggers> {
    Ok(Json(Loggers { loggers: call.node.loggers(&call.context)? }))
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct AlterLoggers {
    /// The new level of each logger: `OFF`, `ERROR`, `WARN`, `INFO`, `DEBUG` or `TRACE`. Null restores the level that
    /// the node started with.
    loggers: BTreeMap<String, Option<String>>,
}

pub(super) async fn alter(
    call: Call,
    (Body(body), Query(DryRun { dry_run })): Change<AlterLoggers>,
) -> Result<NoContent, Problem> {
    if body.loggers.is_empty() {
        return Err(Problem::bad_request("`loggers` is empty: there is nothing to change"));
    }
    call.node.alter_loggers(&call.context, body.loggers, dry_run)?;
    Ok(NoContent)
}
