//! StreamsGroupHeartbeat: a thread of a Kafka Streams application joins, stays or leaves, and learns its tasks.

use super::dispatch::{Call, Reply};
use super::refusal::outcome_of;
use crate::protocol::kafka::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};

pub(super) async fn handle(
    call: Call,
    request: StreamsGroupHeartbeatRequest,
) -> Reply<StreamsGroupHeartbeatResponse> {
    let answer = call.service().streams_group_heartbeat(&call.context, call.version, request);
    let response = answer.await.unwrap_or_else(|refusal| {
        let (error_code, error_message) = outcome_of(&refusal);
        let status = Some(Vec::new());
        StreamsGroupHeartbeatResponse { error_code, error_message, status, ..Default::default() }
    });
    response.into()
}
