//! IncrementalAlterConfigs.

use super::admin_call::AdminCall;
use super::broker_loggers::{self, RESOURCE_BROKER_LOGGER};
use super::describe_configs::resource;
use super::dispatch::Reply;
use super::refusal::{each, filled_in, outcome, results_of};
use crate::controller::{ConfigChange, ConfigOperation, ControllerRequest, Refusal};
use crate::metadata::config::{KEEP_THROTTLE, MIN_ISR, THROTTLED_REPLICAS};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    AlterConfigsResource, AlterConfigsResult, AlterableConfig, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse, RESOURCE_BROKER, RESOURCE_TOPIC, Text,
};
use crate::types::repeats::repeated;

/// The request has no timeout of its own.
const TIMEOUT_MS: i32 = 30_000;

pub(super) async fn handle(
    call: AdminCall,
    request: IncrementalAlterConfigsRequest,
) -> Reply<IncrementalAlterConfigsResponse> {
    let changes = request.resources.iter().map(|asked| {
        let change = change(asked).map(|it| call.service().without_vain_deletions(it));
        (asked.resource_type, asked.resource_name.clone(), change)
    });
    let mut responses =
        alter(&call, changes.collect::<Vec<_>>().into_iter(), request.validate_only).await;
    // Loggers are no configs of the controller, so `change` has refused them.
    let twice = repeated(request.resources.iter().map(key));
    for (asked, response) in request.resources.iter().zip(&mut responses) {
        if asked.resource_type == RESOURCE_BROKER_LOGGER && !twice.contains(&key(asked)) {
            let altered = broker_loggers::alter(&call, asked, request.validate_only);
            (response.error_code, response.error_message) = outcome(altered);
        }
    }
    IncrementalAlterConfigsResponse { responses, ..Default::default() }.into()
}

fn key(asked: &AlterConfigsResource) -> (i8, &str) {
    (asked.resource_type, asked.resource_name.as_str())
}

/// Makes the changes that could be read, of resources by type and name; the result of each, in their order.
pub(super) async fn alter(
    call: &AdminCall,
    asked: impl Iterator<Item = (i8, Text, Result<ConfigChange, Refusal>)>,
    validate_only: bool,
) -> Vec<AlterConfigsResult> {
    let (mut resources, mut checked) = (Vec::new(), Vec::new());
    for (resource_type, resource_name, change) in asked {
        let change = change.and_then(|it| match resource_type == RESOURCE_TOPIC && resource_name.is_empty() {
            true => Err(Refusal::new(ErrorCode::InvalidRequest, "the topic name must not be empty")),
            false => Ok(it),
        });
        // For brokers Kafka reports INVALID_REQUEST, except for lists and the minimum ISR of a single broker.
        let mut operations = change.iter().flat_map(|change| &change.operations);
        let is_exception = operations.any(|(key, operation)| {
            matches!(operation, ConfigOperation::Append(_) | ConfigOperation::Subtract(_))
                || (key == MIN_ISR && !resource_name.is_empty())
        });
        let invalid = match resource_type == RESOURCE_BROKER && !is_exception {
            true => ErrorCode::InvalidRequest,
            false => ErrorCode::InvalidConfig,
        };
        resources.push((resource_type, resource_name, invalid));
        checked.push(change);
    }
    let twice = repeated(resources.iter().map(|(kind, name, _)| (*kind, name.as_str())));
    for ((kind, name, _), change) in resources.iter().zip(&mut checked) {
        if twice.contains(&(*kind, name.as_str())) {
            // Kafka's message.
            let message = "Each resource must appear at most once.";
            *change = Err(Refusal::new(ErrorCode::InvalidRequest, message));
        }
    }
    let mut changes: Vec<_> =
        checked.iter().filter_map(|change| change.as_ref().ok().cloned()).collect();
    // Kafka's tools remove their throttles themselves.
    for ConfigChange { operations, .. } in &mut changes {
        if operations.iter().any(|(key, _)| THROTTLED_REPLICAS.contains(&key.as_str())) {
            operations.push((KEEP_THROTTLE.to_owned(), ConfigOperation::Delete));
        }
    }
    let count = changes.len();
    let mut results = Vec::new();
    if count > 0 {
        let alter = ControllerRequest::AlterConfigs { changes, validate_only };
        results = each(results_of!(call.submit(alter, TIMEOUT_MS).await, AlterConfigs), count);
    }
    let results = resources.into_iter().zip(filled_in(checked, results));
    let results = results.map(|((resource_type, resource_name, invalid), result)| {
        let (error_code, error_message) = outcome(result.map_err(|mut refusal| {
            if refusal.code == ErrorCode::InvalidConfig {
                refusal.code = invalid;
            }
            refusal
        }));
        AlterConfigsResult { error_code, error_message, resource_type, resource_name }
    });
    results.collect()
}

fn change(asked: &AlterConfigsResource) -> Result<ConfigChange, Refusal> {
    let operations = asked.configs.iter().map(|config| {
        let operation = operation(config)?;
        Ok((config.name.to_string(), operation))
    });
    Ok(ConfigChange {
        resource: resource(asked.resource_type, &asked.resource_name)?,
        operations: operations.collect::<Result<_, Refusal>>()?,
    })
}

fn operation(config: &AlterableConfig) -> Result<ConfigOperation, Refusal> {
    let refuse = |message: String| Refusal::new(ErrorCode::InvalidRequest, message);
    let value = || match &config.value {
        Some(value) => Ok(value.to_string()),
        None => Err(refuse(format!("{} needs a value", config.name))),
    };
    Ok(match config.config_operation {
        0 => ConfigOperation::Set(value()?),
        1 => ConfigOperation::Delete,
        2 => ConfigOperation::Append(value()?),
        3 => ConfigOperation::Subtract(value()?),
        other => return Err(refuse(format!("{}: unknown operation {other}", config.name))),
    })
}
