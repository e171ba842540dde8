//! Delegation tokens: which connections may manage them, this node's lifetime settings, and their HMACs.

use super::AclOperation::{CreateTokens, Describe, DescribeTokens};
use super::security::unexpected_reply;
use super::{Authentication, Principal, RequestContext, Resource, Service};
use crate::controller::{NewToken, Refusal, SecurityReply, SecurityRequest};
use crate::metadata::security::{DelegationToken, SecretBytes};
use crate::protocol::ErrorCode;
use crate::types::{TimestampMs, random};

/// A token with its HMAC.
type Signed = (DelegationToken, SecretBytes);

impl Service {
    pub(crate) async fn create_token(
        &self,
        context: &RequestContext,
        token: NewToken,
    ) -> Result<Signed, Refusal> {
        match self.submit_security(context, SecurityRequest::CreateToken(token)).await? {
            SecurityReply::Tokens(mut tokens) => tokens.pop().ok_or_else(unexpected_reply),
            _ => Err(unexpected_reply()),
        }
    }

    /// Renews or expires the token that has this HMAC. `change` makes the request from the token's id.
    pub(crate) async fn change_token(
        &self,
        context: &RequestContext,
        hmac: &[u8],
        change: impl FnOnce(String) -> SecurityRequest,
    ) -> Result<TimestampMs, Refusal> {
        self.admit_token_request(context)?;
        let (settings, tokens) =
            (self.policy.tokens.clone(), self.node.image().delegation_tokens());
        let hmac = Some(SecretBytes::new(hmac));
        // One HMAC per stored token is too much work for a data thread.
        let search = move || tokens.keys().find(|id| settings.hmac(id) == hmac);
        let Ok(Some(token_id)) = tokio::task::spawn_blocking(search).await else {
            return Err(Refusal::new(ErrorCode::DelegationTokenNotFound, "no token has this HMAC"));
        };
        match self.submit_security(context, change(token_id)).await? {
            SecurityReply::Expiry(expiry_ms) => Ok(expiry_ms),
            _ => Err(unexpected_reply()),
        }
    }

    /// Returns the delegation tokens that the caller owns, requested or may renew, or that an ACL lets it describe,
    /// oldest first.
    pub(crate) async fn describe_tokens(
        &self,
        context: &RequestContext,
    ) -> Result<Vec<Signed>, Refusal> {
        self.admit_token_request(context)?;
        // Any user may ask, and decoding every token is too much work for a data thread.
        let (service, context) = (self.clone(), context.clone());
        let listed = tokio::task::spawn_blocking(move || service.visible_tokens(&context)).await;
        listed.map_err(|_| Refusal::new(ErrorCode::RequestTimedOut, "the node is stopping"))
    }

    fn visible_tokens(&self, context: &RequestContext) -> Vec<Signed> {
        let stored = self.node.image().delegation_tokens();
        let visible = stored.iter().filter(|(id, token)| {
            token.principals().any(|it| it == context.principal().as_str())
                || self.allows(context, Describe, Resource::DelegationToken(id))
                || self.allows(context, DescribeTokens, Resource::User(&token.owner))
        });
        let signed = visible.filter_map(|(id, token)| Some((token, self.policy.tokens.hmac(&id)?)));
        let mut tokens: Vec<_> = signed.collect();
        tokens.sort_by_key(|(token, _)| token.issue_ms);
        tokens
    }

    /// Authorizes the creation of a delegation token, and overwrites the fields that a client must not choose.
    pub(super) fn admit_new_token(
        &self,
        context: &RequestContext,
        token: &mut NewToken,
    ) -> Result<(), Refusal> {
        require_login(context)?;
        if let Some(owner) = token.owner.as_deref().filter(|it| *it != context.principal().as_str())
        {
            self.authorize(context, CreateTokens, Resource::User(owner))?;
        } else if context.cached_groups().is_some() {
            let message = "a login with groups cannot create a delegation token for itself: \
                           the token would have neither their rights nor their Deny ACLs";
            return Err(Refusal::new(ErrorCode::DelegationTokenRequestNotAllowed, message));
        }
        self.require_secret_key()?;
        token.token_id = random::uuid().to_string();
        token.max_lifetime_ms = capped(token.max_lifetime_ms, self.policy.tokens.max_lifetime_ms);
        token.period_ms = self.policy.tokens.period_ms;
        Ok(())
    }

    pub(super) fn admit_renewal(
        &self,
        context: &RequestContext,
        period_ms: &mut i64,
    ) -> Result<(), Refusal> {
        *period_ms = capped(*period_ms, self.policy.tokens.period_ms);
        self.admit_token_request(context)
    }

    pub(super) fn admit_token_request(&self, context: &RequestContext) -> Result<(), Refusal> {
        require_login(context).and_then(|()| self.require_secret_key())
    }

    /// Adds the HMAC to a newly created token in `reply`. Drops tokens that another principal requested, because a
    /// reused idempotency key can return another caller's stored reply.
    pub(super) fn sign_created(&self, context: &RequestContext, reply: &mut SecurityReply) {
        let SecurityReply::Tokens(tokens) = reply else { return };
        let is_logged_in = require_login(context).is_ok();
        tokens.retain(|(token, _)| is_logged_in && token.requester == context.principal().as_str());
        for (token, hmac) in tokens {
            *hmac = self.policy.tokens.hmac(&token.token_id).unwrap_or_default();
        }
    }

    fn require_secret_key(&self) -> Result<(), Refusal> {
        if self.policy.tokens.secret_key.is_some() {
            return Ok(());
        }
        let message =
            "delegation tokens are disabled; set delegation.token.secret.key on every broker";
        Err(Refusal::new(ErrorCode::DelegationTokenAuthDisabled, message))
    }
}

/// Requires a SASL login or a client certificate for token requests. A login with a token is refused, because a
/// token that could create or renew tokens would never expire.
fn require_login(context: &RequestContext) -> Result<(), Refusal> {
    let is_allowed = match context.authentication() {
        Authentication::Sasl(_) | Authentication::StoredUser(_) => true,
        Authentication::Certificate => *context.principal() != Principal::anonymous(),
        Authentication::None | Authentication::Token(_) | Authentication::ConsoleLogin => false,
    };
    if is_allowed {
        return Ok(());
    }
    let message =
        "token requests need a SASL login or a client certificate, and cannot use a token";
    Err(Refusal::new(ErrorCode::DelegationTokenRequestNotAllowed, message))
}

/// Limits a requested duration to `max_ms`. A request of zero or less means the maximum.
fn capped(asked_ms: i64, max_ms: i64) -> i64 {
    if asked_ms > 0 { asked_ms.min(max_ms) } else { max_ms }
}
