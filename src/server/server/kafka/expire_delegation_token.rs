//! ExpireDelegationToken: ends a token's validity, now or after a period.

use super::dispatch::{Call, Reply};
use crate::controller::SecurityRequest;
use crate::protocol::kafka::{ExpireDelegationTokenRequest, ExpireDelegationTokenResponse};

pub(super) async fn handle(
    call: Call,
    request: ExpireDelegationTokenRequest,
) -> Reply<ExpireDelegationTokenResponse> {
    let period_ms = request.expiry_time_period_ms;
    let change = |token_id| SecurityRequest::ExpireToken { token_id, period_ms };
    let changed = call.service().change_token(&call.context, &request.hmac, change).await;
    let (error_code, expiry_timestamp_ms) = match changed {
        Ok(expiry_ms) => (0, expiry_ms),
        Err(refusal) => (refusal.code.code(), -1),
    };
    ExpireDelegationTokenResponse { error_code, expiry_timestamp_ms, ..Default::default() }.into()
}
