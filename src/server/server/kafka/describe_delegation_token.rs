//! DescribeDelegationToken: the tokens that the caller may see. As in Kafka, `owners` also matches requesters and renewers.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::dispatch::{Call, Reply};
use crate::metadata::security::{DelegationToken, SecretBytes};
use crate::protocol::kafka::{
    DescribeDelegationTokenRequest, DescribeDelegationTokenResponse, DescribedToken, TokenPrincipal,
};
use crate::types::gather::Gather;

pub(super) async fn handle(
    call: Call,
    request: DescribeDelegationTokenRequest,
) -> Reply<DescribeDelegationTokenResponse> {
    let mut response = DescribeDelegationTokenResponse::default();
    match call.service().describe_tokens(&call.context).await {
        Ok(mut tokens) => {
            if let Some(owners) = request.owners {
                let owners: BTreeSet<_> = owners.iter().map(TokenPrincipal::joined).gather();
                tokens.retain(|(token, _)| token.principals().any(|it| owners.contains(it)));
            }
            response.tokens = tokens.into_iter().map(described).collect();
        }
        Err(refusal) => response.error_code = refusal.code.code(),
    }
    response.into()
}

fn described((token, hmac): (DelegationToken, SecretBytes)) -> DescribedToken {
    let owner = TokenPrincipal::split(&token.owner);
    let requester = TokenPrincipal::split(&token.requester);
    DescribedToken {
        principal_type: owner.principal_type,
        principal_name: owner.principal_name,
        token_requester_principal_type: requester.principal_type,
        token_requester_principal_name: requester.principal_name,
        issue_timestamp: token.issue_ms,
        expiry_timestamp: token.expiry_ms,
        max_timestamp: token.max_ms,
        token_id: token.token_id.into(),
        hmac: Bytes::copy_from_slice(hmac.expose()),
        renewers: token.renewers.iter().map(|it| TokenPrincipal::split(it)).collect(),
    }
}
