//! Rejects a SaslAuthenticate request that arrives while no login is in progress. The `session`
//! module handles those that are part of a login.

use super::admin_call::AdminCall;
use super::dispatch::Reply;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{SaslAuthenticateRequest, SaslAuthenticateResponse};

pub(super) async fn handle(
    _: AdminCall,
    _: SaslAuthenticateRequest,
) -> Reply<SaslAuthenticateResponse> {
    SaslAuthenticateResponse {
        error_code: ErrorCode::IllegalSaslState.code(),
        error_message: Some("no SASL login is in progress on this connection".into()),
        ..Default::default()
    }
    .into()
}
