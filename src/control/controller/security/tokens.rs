//! Creating, renewing and expiring delegation tokens. The node that receives a request has already applied its
//! `delegation.token.*` settings to the request.

use super::{NewToken, Outcome, RECORDS_MAX, Refusal, SecurityReply, refuse};
use crate::codec;
use crate::metadata::MetadataImage;
use crate::metadata::security::{DelegationToken, SecretBytes, SecurityRecord};
use crate::protocol::ErrorCode;
use crate::types::TimestampMs;

/// The maximum encoded size of a delegation token. Every authenticated user may create tokens, so this limit and
/// `TOKENS_PER_REQUESTER_MAX` keep one user from filling the token table.
const TOKEN_SIZE_MAX: usize = 4096;
const TOKENS_PER_REQUESTER_MAX: u32 = 5000;

pub(super) fn create(
    image: &MetadataImage,
    now_ms: TimestampMs,
    requester: &str,
    new: &NewToken,
) -> Result<Outcome, Refusal> {
    if !new.renewers.iter().chain(&new.owner).all(|it| it.starts_with("User:")) {
        let message = "the owner and the renewers of a token must have the form User:NAME";
        return refuse(ErrorCode::InvalidPrincipalType, message);
    }
    let max_ms = now_ms.saturating_add(new.max_lifetime_ms);
    let token = DelegationToken {
        token_id: new.token_id.clone(),
        owner: new.owner.as_deref().unwrap_or(requester).to_owned(),
        requester: requester.to_owned(),
        renewers: new.renewers.clone(),
        issue_ms: now_ms,
        expiry_ms: now_ms.saturating_add(new.period_ms).min(max_ms),
        max_ms,
    };
    if codec::encode(&token).len() > TOKEN_SIZE_MAX {
        let message = format!("the token exceeds {TOKEN_SIZE_MAX} bytes; name fewer renewers");
        return refuse(ErrorCode::InvalidRequest, message);
    }
    if image.delegation_token(&token.token_id).is_some() {
        return refuse(ErrorCode::InvalidRequest, "a token with this id exists");
    }
    if image.token_count(requester) >= TOKENS_PER_REQUESTER_MAX {
        let message =
            format!("the caller has {TOKENS_PER_REQUESTER_MAX} tokens; expire unused ones");
        return refuse(ErrorCode::PolicyViolation, message);
    }
    let reply = SecurityReply::Tokens(vec![(token.clone(), SecretBytes::default())]);
    Ok((vec![SecurityRecord::Token(token)], reply))
}

/// Renews a delegation token. This function and [`expire`] make their checks in the same order as Kafka.
pub(super) fn renew(
    image: &MetadataImage,
    now_ms: TimestampMs,
    principal: &str,
    token_id: &str,
    period_ms: i64,
) -> Result<Outcome, Refusal> {
    let token = find(image, token_id)?;
    let outcome = move_expiry(token.clone(), now_ms, period_ms)?;
    check_renewer(&token, principal).map(|()| outcome)
}

pub(super) fn expire(
    image: &MetadataImage,
    now_ms: TimestampMs,
    principal: &str,
    token_id: &str,
    period_ms: i64,
) -> Result<Outcome, Refusal> {
    let token = find(image, token_id)?;
    check_renewer(&token, principal)?;
    if period_ms >= 0 {
        return move_expiry(token, now_ms, period_ms);
    }
    let record = SecurityRecord::RemoveToken { token_id: token.token_id };
    Ok((vec![record], SecurityReply::Expiry(now_ms)))
}

pub(super) fn remove_expired(image: &MetadataImage, now_ms: TimestampMs) -> Outcome {
    let tokens = image.delegation_tokens();
    let expired = tokens.iter().filter(|(_, token)| token.is_expired(now_ms)).take(RECORDS_MAX);
    let records = expired.map(|(token_id, _)| SecurityRecord::RemoveToken { token_id });
    (records.collect(), SecurityReply::Altered(Vec::new()))
}

fn find(image: &MetadataImage, token_id: &str) -> Result<DelegationToken, Refusal> {
    let missing = || Refusal::new(ErrorCode::DelegationTokenNotFound, "the token does not exist");
    image.delegation_token(token_id).ok_or_else(missing)
}

fn check_renewer(token: &DelegationToken, principal: &str) -> Result<(), Refusal> {
    if token.owner == principal || token.renewers.iter().any(|it| it == principal) {
        return Ok(());
    }
    let message = "only the owner and the renewers of a token may renew or expire it";
    refuse(ErrorCode::DelegationTokenOwnerMismatch, message)
}

fn move_expiry(
    token: DelegationToken,
    now_ms: TimestampMs,
    period_ms: i64,
) -> Result<Outcome, Refusal> {
    if token.is_expired(now_ms) {
        return refuse(
            ErrorCode::DelegationTokenExpired,
            "the token has expired; create a new one",
        );
    }
    let expiry_ms = now_ms.saturating_add(period_ms).min(token.max_ms);
    let record = SecurityRecord::Token(DelegationToken { expiry_ms, ..token });
    Ok((vec![record], SecurityReply::Expiry(expiry_ms)))
}
