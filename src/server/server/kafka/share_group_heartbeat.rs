//! ShareGroupHeartbeat: a member of a share group joins, stays or leaves, and learns its assignment.

use super::dispatch::{Call, Reply};
use super::refusal::outcome_of;
use crate::protocol::kafka::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};

pub(super) async fn handle(
    call: Call,
    request: ShareGroupHeartbeatRequest,
) -> Reply<ShareGroupHeartbeatResponse> {
    let heard = call.service().share_group_heartbeat(&call.context, request).await;
    let response = heard.unwrap_or_else(|refusal| {
        let (error_code, error_message) = outcome_of(&refusal);
        ShareGroupHeartbeatResponse { error_code, error_message, ..Default::default() }
    });
    response.into()
}
