//! Console logins: issues their bearer tokens, finds the login of a token, and ends it.
//!
//! Invariant: the logins that a node finds on its disk count only once it has caught up with the active controller. From
//! then on it trusts its metadata, as it does for ACLs, so that the console works without a quorum.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::digest::{SHA256, digest};
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};

use super::revocation::StoredLogin;
use super::{Principal, RequestContext, Service};
use crate::controller::envelope::Request;
use crate::controller::logins::ChangeLogin;
use crate::controller::{ControllerCall, Refusal};
use crate::metadata::logins::{ConsoleLogin, LoginKey};
use crate::protocol::ErrorCode;
use crate::quorum::Quorum;
use crate::security::audit::Change;
use crate::security::sasl::oauth::oidc::random_secret;
use crate::types::log::debug;
use crate::types::{TimestampMs, time};

/// Longer than an election, so that a change of the active controller fails no request.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY: Duration = Duration::from_millis(200);

/// The bearer token of a console login. The type does not implement `Debug`, because it holds a secret.
pub struct LoginToken {
    secret: [u8; 32],
    expires_ms: TimestampMs,
    user: String,
}

impl LoginToken {
    /// Tells these tokens from JWTs, for nodes and for programs that look for leaked secrets.
    pub const PREFIX: &str = "ktl_";

    pub fn parse(text: &str) -> Option<Self> {
        let bytes = URL_SAFE_NO_PAD.decode(text.strip_prefix(Self::PREFIX)?).ok()?;
        let (secret, rest) = bytes.split_first_chunk()?;
        let (expiry, user) = rest.split_first_chunk()?;
        let user = str::from_utf8(user).ok()?.to_owned();
        Some(Self { secret: *secret, expires_ms: TimestampMs::from_be_bytes(*expiry), user })
    }

    pub fn expose(&self) -> String {
        let parts = [&self.secret[..], &self.expires_ms.to_be_bytes(), self.user.as_bytes()];
        format!("{}{}", Self::PREFIX, URL_SAFE_NO_PAD.encode(parts.concat()))
    }

    /// The user that the token claims. It is not verified until [`Service::find_login`] has found the login.
    pub fn user(&self) -> &str {
        &self.user
    }

    /// The digest keeps the token from working in a clone of the cluster, or under other `terms`: the settings that
    /// decided its user and groups.
    fn key(&self, quorum: &Quorum, terms: &str) -> LoginKey {
        let scope = format!("{}{terms}", quorum.status().cluster_id);
        let digest = digest(&SHA256, &[scope.as_bytes(), &self.secret].concat());
        let (user, expires_ms) = (self.user.clone(), self.expires_ms);
        LoginKey { user, expires_ms, digest: digest.as_ref().to_vec() }
    }
}

/// How recently this node has caught up with the active controller. Requests that wait at the same time share one
/// question to the controller.
#[derive(Debug, Default)]
pub struct CaughtUp {
    has_ever: AtomicBool,
    /// When the last successful attempt began.
    began_at: Mutex<Option<Instant>>,
}

impl CaughtUp {
    /// Catches up for the first time, so that this node accepts logins even if the quorum is lost before it sees one.
    pub async fn start(&self, quorum: &Quorum) {
        while !self.renew(quorum).await {
            sleep(RETRY).await;
        }
        debug!("console logins loaded");
    }

    /// Waits until the node has applied all that was decided before this call. False if the controller does not answer.
    async fn renew(&self, quorum: &Quorum) -> bool {
        let arrived_at = time::now();
        let mut began_at = self.began_at.lock().await;
        if began_at.is_some_and(|it| it > arrived_at) {
            return true;
        }
        let now = time::now();
        if quorum.catch_up(CATCH_UP_TIMEOUT).await.is_err() {
            return false;
        }
        *began_at = Some(now);
        self.has_ever.store(true, Ordering::Release);
        true
    }
}

impl Service {
    fn login_quorum(&self) -> Result<&Quorum, Refusal> {
        let message = "this node keeps no console logins";
        self.policy.quorum.as_ref().ok_or_else(|| Refusal::new(ErrorCode::InvalidRequest, message))
    }

    /// Fails if the cluster cannot store a login, so that nobody is sent to the provider in vain.
    pub fn check_can_store_login(&self) -> Result<(), Refusal> {
        let quorum = self.login_quorum()?;
        quorum.readiness().map_err(|_| {
            let message =
                "a new login needs the metadata quorum; try again, or log in with a password";
            Refusal::new(ErrorCode::LeaderNotAvailable, message)
        })
    }

    /// Stores a login of `user`, whose ID token the caller has checked, and returns its bearer token.
    pub async fn begin_login(
        &self,
        user: &str,
        groups: &[String],
        lifetime_ms: i64,
        terms: &str,
    ) -> Result<LoginToken, Refusal> {
        let quorum = self.login_quorum()?;
        let expires_ms = quorum.clock().now_ms() + lifetime_ms;
        let token = LoginToken { secret: random_secret(), expires_ms, user: user.to_owned() };
        let login = ConsoleLogin { groups: groups.to_vec() };
        self.change_login(user, &ChangeLogin::Begin(token.key(quorum, terms), login)).await?;
        Ok(token)
    }

    /// Returns the login of `token`, or `None` if it has expired, was ended or never existed.
    pub async fn find_login(
        &self,
        token: &LoginToken,
        terms: &str,
        caught_up: &CaughtUp,
    ) -> Result<Option<ConsoleLogin>, Refusal> {
        let quorum = self.login_quorum()?;
        if token.expires_ms <= quorum.clock().now_ms() {
            return Ok(None);
        }
        let find = || quorum.image().rows::<ConsoleLogin>().get(&token.key(quorum, terms));
        if let Some(login) = caught_up.has_ever.load(Ordering::Acquire).then(find).flatten() {
            return Ok(Some(login));
        }
        // The login may be new: a change does not wait for dedicated controllers and fenced brokers.
        if timeout(CATCH_UP_TIMEOUT, Box::pin(caught_up.renew(quorum))).await != Ok(true) {
            let message = "this node cannot reach the active controller, so it cannot tell whether the login \
                is valid; try again, or log in with a password";
            return Err(Refusal::new(ErrorCode::LeaderNotAvailable, message));
        }
        Ok(find())
    }

    /// Makes the access of `context` end with the login of `token`.
    pub fn while_logged_in(
        &self,
        context: RequestContext,
        token: &LoginToken,
        terms: &str,
    ) -> RequestContext {
        let quorum = self.policy.quorum.as_ref();
        context.with_stored_login(
            quorum.map(|it| StoredLogin::of_console(it.images(), token.key(it, terms))),
        )
    }

    /// Ends the login of `token`. Needs no permission, because only its holder knows the token.
    pub async fn end_login(
        &self,
        context: &RequestContext,
        token: &LoginToken,
        terms: &str,
    ) -> Result<(), Refusal> {
        let quorum = self.login_quorum()?;
        let change = || [Change::new("Logout", "User", context.principal().as_str())];
        let mut trail = self.trail(context, change);
        let ended =
            self.change_login(&token.user, &ChangeLogin::End(token.key(quorum, terms))).await;
        trail.finish(ended.as_ref().err().map(|it| it.code));
        ended
    }

    /// Returns once every live broker has applied the change.
    async fn change_login(&self, user: &str, change: &ChangeLogin) -> Result<(), Refusal> {
        let principal = Principal::user(user);
        self.node
            .forward(ControllerCall::new(principal.as_str(), change.to_request()), CHANGE_TIMEOUT)
            .await
            .map(drop)
    }
}
