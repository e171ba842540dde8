//! RenewDelegationToken: extends a token's validity.

use super::dispatch::{Call, Reply};
use crate::controller::SecurityRequest;
use crate::protocol::kafka::{RenewDelegationTokenRequest, RenewDelegationTokenResponse};

pub(super) async fn handle(
    call: Call,
    request: RenewDelegationTokenRequest,
) -> Reply<RenewDelegationTokenResponse> {
    let period_ms = request.renew_period_ms;
    let change = |token_id| SecurityRequest::RenewToken { token_id, period_ms };
    let changed = call.service().change_token(&call.context, &request.hmac, change).await;
    let (error_code, expiry_timestamp_ms) = match changed {
        Ok(expiry_ms) => (0, expiry_ms),
        Err(refusal) => (refusal.code.code(), -1),
    };
    RenewDelegationTokenResponse { error_code, expiry_timestamp_ms, ..Default::default() }.into()
}
