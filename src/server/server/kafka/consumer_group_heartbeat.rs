//! ConsumerGroupHeartbeat: a member of the consumer protocol joins, goes on or leaves, and hears what it has.

use super::dispatch::{Call, Reply};
use super::refusal::outcome_of;
use crate::protocol::kafka::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};

pub(super) async fn handle(
    call: Call,
    request: ConsumerGroupHeartbeatRequest,
) -> Reply<ConsumerGroupHeartbeatResponse> {
    let heard = call.service().consumer_group_heartbeat(&call.context, call.version, request);
    let refusal = match heard.await {
        Ok(response) => return response.into(),
        Err(refusal) => refusal,
    };
    let (error_code, error_message) = outcome_of(&refusal);
    ConsumerGroupHeartbeatResponse { error_code, error_message, ..Default::default() }.into()
}
