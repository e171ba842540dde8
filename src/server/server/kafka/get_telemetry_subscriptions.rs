//! GetTelemetrySubscriptions: which metrics a client is to push, and how often.

use super::dispatch::{Call, Reply};
use crate::protocol::kafka::{GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse};

pub(super) async fn handle(
    call: Call,
    request: GetTelemetrySubscriptionsRequest,
) -> Reply<GetTelemetrySubscriptionsResponse> {
    let result = call.service().telemetry_subscription(&call.context, request.client_instance_id);
    let response = result.unwrap_or_else(|error| GetTelemetrySubscriptionsResponse {
        error_code: error.code(),
        ..Default::default()
    });
    response.into()
}
