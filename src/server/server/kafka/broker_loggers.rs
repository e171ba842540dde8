//! The BROKER_LOGGER resource of DescribeConfigs and IncrementalAlterConfigs: the log levels of this node.

use std::collections::BTreeMap;

use super::admin_call::AdminCall;
use crate::controller::{Refusal, invalid};
use crate::logging::ROOT;
use crate::protocol::kafka::{AlterConfigsResource, DescribeConfigsResource, DescribedConfig};

pub(super) const RESOURCE_BROKER_LOGGER: i8 = 8;
/// Kafka's config source `DYNAMIC_BROKER_LOGGER_CONFIG`.
const SOURCE: i8 = 6;
const SET: i8 = 0;
const DELETE: i8 = 1;

pub(super) fn describe(
    call: &AdminCall,
    asked: &DescribeConfigsResource,
) -> Result<Vec<DescribedConfig>, Refusal> {
    let loggers = call.service().loggers(&call.context)?;
    check_node(call, &asked.resource_name)?;
    let keys = asked.configuration_keys.as_deref().unwrap_or_default();
    let wanted = loggers
        .into_iter()
        .filter(|(name, _)| keys.is_empty() || keys.iter().any(|key| key.as_str() == name));
    let described = wanted.map(|(name, level)| DescribedConfig {
        name: name.into(),
        value: Some(level.into()),
        config_source: SOURCE,
        ..Default::default()
    });
    Ok(described.collect())
}

pub(super) fn alter(
    call: &AdminCall,
    asked: &AlterConfigsResource,
    validate_only: bool,
) -> Result<(), Refusal> {
    check_node(call, &asked.resource_name)?;
    let mut changes = BTreeMap::new();
    for config in &asked.configs {
        let name = config.name.as_str();
        let level = match (config.config_operation, &config.value) {
            (SET, Some(level)) => Some(level.to_string()),
            (SET, None) => return invalid(format!("logger {name:?} needs a level")),
            (DELETE, _) if name == ROOT => {
                return invalid("the level of the root logger cannot be removed");
            }
            (DELETE, _) => None,
            _ => return invalid(format!("the level of {name:?} can only be set or deleted")),
        };
        if changes.insert(name.to_owned(), level).is_some() {
            return invalid(format!("logger {name:?} is named twice"));
        }
    }
    call.service().alter_loggers(&call.context, changes, validate_only)
}

fn check_node(call: &AdminCall, name: &str) -> Result<(), Refusal> {
    let me = call.service().identity().node_id;
    match name.parse::<i32>() {
        Ok(id) if id == me.0 => Ok(()),
        Ok(id) => invalid(format!("ask broker {id} itself; this is broker {me}")),
        Err(_) => invalid(format!("{name:?} is not a broker id")),
    }
}
