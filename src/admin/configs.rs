//! The routes that change the configs of topics and brokers.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::call::{Answer, Call, json, no_content};
use super::problem::Problem;
use crate::controller::ConfigOperation;

/// The body of a change of configs. Null goes back to the default.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct AlterBody {
    configs: BTreeMap<String, Option<String>>,
    #[serde(default)]
    validate_only: bool,
}

fn operations(
    configs: BTreeMap<String, Option<String>>,
) -> Result<Vec<(String, ConfigOperation)>, Problem> {
    if configs.is_empty() {
        return Err(Problem::bad_request("`configs` is empty: there is nothing to change"));
    }
    Ok((configs.into_iter())
        .map(|(key, value)| (key, value.map_or(ConfigOperation::Delete, ConfigOperation::Set)))
        .collect())
}

pub(super) async fn alter_topic(call: Call) -> Answer {
    let AlterBody { configs, validate_only } = call.body.json()?;
    let operations = operations(configs)?;
    let topic = call.node.alter_topic(&call.context, &call.name, operations, validate_only).await?;
    Ok(topic.as_ref().map_or_else(no_content, json))
}

pub(super) async fn alter_brokers(call: &Call, id: Option<&str>) -> Answer {
    let AlterBody { configs, validate_only } = call.body.json()?;
    call.node.alter_brokers(&call.context, id, operations(configs)?, validate_only).await?;
    Ok(no_content())
}
