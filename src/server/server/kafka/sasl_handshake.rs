//! Rejects a SaslHandshake request where no login is possible: the listener has no SASL, or the
//! connection is authenticated and its session never expires.

use super::admin_call::AdminCall;
use super::dispatch::Reply;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{SaslHandshakeRequest, SaslHandshakeResponse};

pub(super) async fn handle(_: AdminCall, _: SaslHandshakeRequest) -> Reply<SaslHandshakeResponse> {
    let error_code = ErrorCode::IllegalSaslState.code();
    SaslHandshakeResponse { error_code, mechanisms: Vec::new() }.into()
}
