//! ListConfigResources: the names of everything that has configs (KIP-1142).

use super::broker_loggers::RESOURCE_BROKER_LOGGER;
use super::dispatch::{Call, Reply};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    ListConfigResourcesRequest, ListConfigResourcesResponse, ListedConfigResource, RESOURCE_BROKER,
    RESOURCE_CLIENT_METRICS, RESOURCE_GROUP, RESOURCE_TOPIC, Text,
};
use crate::types::ConfigResource;

/// The config resource types, in the order in which Kafka's response lists them.
const TYPES: [i8; 5] = [
    RESOURCE_GROUP,
    RESOURCE_CLIENT_METRICS,
    RESOURCE_BROKER_LOGGER,
    RESOURCE_BROKER,
    RESOURCE_TOPIC,
];

pub(super) async fn handle(
    call: Call,
    request: ListConfigResourcesRequest,
) -> Reply<ListConfigResourcesResponse> {
    let wanted = match (call.version, &request.resource_types[..]) {
        (0, _) => &[RESOURCE_CLIENT_METRICS][..],
        (_, []) => &TYPES,
        (_, types) => types,
    };
    let mut response = ListConfigResourcesResponse::default();
    match call.service().config_resources(&call.context) {
        Err(refusal) => response.error_code = refusal.code.code(),
        Ok(_) if !wanted.iter().all(|kind| TYPES.contains(kind)) => {
            response.error_code = ErrorCode::UnsupportedVersion.code();
        }
        Ok(resources) => {
            for resource_type in TYPES.into_iter().filter(|kind| wanted.contains(kind)) {
                let names = resources.iter().filter_map(|resource| name(resource_type, resource));
                let listed = names
                    .map(|resource_name| ListedConfigResource { resource_name, resource_type });
                response.config_resources.extend(listed);
            }
        }
    }
    response.into()
}

/// The name of `resource`, if it has the resource type `kind`.
fn name(kind: i8, resource: &ConfigResource) -> Option<Text> {
    match (kind, resource) {
        (RESOURCE_TOPIC, ConfigResource::Topic(name))
        | (RESOURCE_CLIENT_METRICS, ConfigResource::ClientMetrics(name))
        | (RESOURCE_GROUP, ConfigResource::Group(name)) => Some(name.clone().into()),
        (RESOURCE_BROKER | RESOURCE_BROKER_LOGGER, ConfigResource::Broker(id)) => {
            Some(id.to_string().into())
        }
        _ => None,
    }
}
