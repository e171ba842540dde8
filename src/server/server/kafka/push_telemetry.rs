//! PushTelemetry: receives the metrics that a client pushes (KIP-714).

use super::dispatch::{Call, Reply};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{PushTelemetryRequest, PushTelemetryResponse};

pub(super) async fn handle(
    call: Call,
    request: PushTelemetryRequest,
) -> Reply<PushTelemetryResponse> {
    let error = call.service().push_telemetry(&call.context, &request).err();
    PushTelemetryResponse {
        error_code: error.unwrap_or(ErrorCode::None).code(),
        ..Default::default()
    }
    .into()
}
