//! AlterConfigs, the older of the two: what a request does not name goes back to its default.

use super::admin_call::AdminCall;
use super::describe_configs::resource;
use super::dispatch::Reply;
use super::incremental_alter_configs::alter;
use crate::controller::{ConfigChange, ConfigOperation, Refusal};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{AlterConfigsRequest, AlterConfigsResponse, ReplacedConfigs};

pub(super) async fn handle(
    call: AdminCall,
    request: AlterConfigsRequest,
) -> Reply<AlterConfigsResponse> {
    let changes = request.resources.into_iter().map(|asked| {
        let change = change(&call, &asked);
        (asked.resource_type, asked.resource_name, change)
    });
    let responses = alter(&call, changes, request.validate_only).await;
    AlterConfigsResponse { responses, ..Default::default() }.into()
}

fn change(call: &AdminCall, asked: &ReplacedConfigs) -> Result<ConfigChange, Refusal> {
    let resource = resource(asked.resource_type, &asked.resource_name)?;
    let mut operations = Vec::with_capacity(asked.configs.len());
    for config in &asked.configs {
        let Some(value) = &config.value else {
            let message = format!("{} needs a value", config.name);
            return Err(Refusal::new(ErrorCode::InvalidRequest, message));
        };
        operations.push((config.name.to_string(), ConfigOperation::Set(value.to_string())));
    }
    call.service().replacement(&call.context, ConfigChange { resource, operations })
}
