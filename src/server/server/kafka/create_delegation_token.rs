//! CreateDelegationToken: a token for the caller or, from version 3, for another owner.

use bytes::Bytes;

use super::dispatch::{Call, Reply};
use crate::controller::NewToken;
use crate::protocol::kafka::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse, TokenPrincipal,
};

pub(super) async fn handle(
    call: Call,
    request: CreateDelegationTokenRequest,
) -> Reply<CreateDelegationTokenResponse> {
    let requester = TokenPrincipal::split(call.context.principal().as_str());
    let owner = match request.owner_principal_name.filter(|name| !name.is_empty()) {
        Some(principal_name) => TokenPrincipal {
            principal_type: request.owner_principal_type.unwrap_or_default(),
            principal_name,
        },
        None => requester.clone(),
    };
    let token = NewToken {
        owner: Some(owner.joined()),
        renewers: request.renewers.iter().map(TokenPrincipal::joined).collect(),
        max_lifetime_ms: request.max_lifetime_ms,
        ..NewToken::default()
    };
    let mut response = CreateDelegationTokenResponse {
        principal_type: owner.principal_type,
        principal_name: owner.principal_name,
        token_requester_principal_type: requester.principal_type,
        token_requester_principal_name: requester.principal_name,
        issue_timestamp_ms: -1,
        expiry_timestamp_ms: -1,
        max_timestamp_ms: -1,
        ..Default::default()
    };
    match call.service().create_token(&call.context, token).await {
        Ok((token, hmac)) => {
            response.issue_timestamp_ms = token.issue_ms;
            response.expiry_timestamp_ms = token.expiry_ms;
            response.max_timestamp_ms = token.max_ms;
            response.token_id = token.token_id.into();
            response.hmac = Bytes::copy_from_slice(hmac.expose());
        }
        Err(refusal) => response.error_code = refusal.code.code(),
    }
    response.into()
}
