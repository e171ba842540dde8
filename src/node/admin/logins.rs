//! The routes of the console's login at an identity provider, and the check of its bearer tokens.
//!
//! Invariant: a console login is never that of a super user or a node, whatever name the provider sends.

use std::sync::Arc;

use hyper::StatusCode;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::access::PLAINTEXT;
use super::call::Call;
use super::input::{Body, DryRun, Query};
use super::output::{Json, Reply};
use super::problem::Problem;
use super::route::Operation;
use crate::cluster::logins::EndedLogins;
use crate::security::audit::Actor;
use crate::security::node_principals::NodePrincipals;
use crate::security::sasl::Failure;
use crate::security::sasl::oauth::oidc::{Provider, Returned};
use crate::service::logins::{CaughtUp, LoginToken};
use crate::service::{Principal, Service};

/// The name of this kind of login, in challenges and audit events.
pub(super) const OIDC: &str = "OIDC";
/// The limit for the bodies of the routes that need no login. Entra's codes have about 2 KiB.
pub(super) const LOGIN_BODY_SIZE_MAX: usize = 16 << 10;

/// The console login of an admin port.
#[derive(Debug)]
pub(crate) struct ConsoleLogins {
    pub(crate) provider: Arc<Provider>,
    pub(crate) lifetime_ms: i64,
    /// The names of the super users, and those with which this node logs in to others.
    pub(crate) reserved: Vec<String>,
    pub(crate) nodes: NodePrincipals,
    pub(crate) caught_up: CaughtUp,
}

impl ConsoleLogins {
    /// Returns the groups of the login that `token` belongs to.
    pub(super) async fn verify(
        &self,
        token: &LoginToken,
        service: &Service,
    ) -> Result<Arc<[String]>, Failure> {
        let login = match service.find_login(token, self.provider.terms(), &self.caught_up).await {
            Ok(login) => {
                login.ok_or_else(|| shown("the login has expired or was ended; log in again"))?
            }
            Err(refusal) => return Err(Failure { is_temporary: true, ..shown(&refusal.message) }),
        };
        // The settings may have changed since the login.
        self.check_user(token.user())?;
        Ok(login.groups.into())
    }

    pub(super) fn terms(&self) -> &str {
        self.provider.terms()
    }

    fn check_user(&self, user: &str) -> Result<(), Failure> {
        // With `peer.principals=User:*`, nodes differ from others only by their listener.
        let is_node = !self.nodes.contains_all() && self.nodes.contains(user);
        if !is_node
            && !["ANONYMOUS", "*"].contains(&user)
            && self.reserved.iter().all(|it| it != user)
        {
            return Ok(());
        }
        let reason = format!(
            "the name {user:?} is that of a super user, a node or no user, which cannot log in at the provider; \
             sasl.oauthbearer.principal.prefix keeps the provider's names apart"
        );
        Err(Failure { user: Some(user.to_owned()), ..shown(&reason) })
    }
}

fn shown(reason: &str) -> Failure {
    Failure::denied(reason).with_message(reason)
}

impl Operation {
    /// The two steps of a login need no credentials.
    pub(super) fn is_login(self) -> bool {
        matches!(self, Self::BeginLogin | Self::FinishLogin)
    }
}

/// Returns the port's console login, if a login can succeed on this connection.
fn offered(call: &Call) -> Result<&ConsoleLogins, Problem> {
    let logins = call.access.console.as_deref().ok_or_else(|| {
        let detail =
            "this node has no identity provider; set admin.oidc.issuer on every node (docs/sso.md)";
        Problem::new(StatusCode::NOT_FOUND, detail)
    })?;
    if !call.takes_passwords {
        return Err(Problem::new(StatusCode::FORBIDDEN, PLAINTEXT));
    }
    call.node.check_can_store_login()?;
    Ok(logins)
}

fn problem_of(failure: &Failure) -> Problem {
    // The cause may name proxies and files, and the caller has not logged in.
    const UNAVAILABLE: &str = "the identity provider is down, busy or refuses this cluster; try again, or log in \
        with a password. `kontiki cluster status` names the cause";
    match failure.is_temporary {
        true => Problem::new(StatusCode::SERVICE_UNAVAILABLE, UNAVAILABLE),
        false => Problem::new(StatusCode::FORBIDDEN, failure.reason.clone()),
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewLogin {
    /// The console's own URL, which must be in `admin.oidc.redirect.urls`. Default: the first of those.
    redirect_url: Option<String>,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct BegunLogin {
    /// Where the browser goes to log in.
    url: String,
    /// The provider returns this value with the code.
    state: String,
    /// A secret that the browser keeps until it is back.
    verifier: String,
    redirect_url: String,
}

pub(super) async fn begin(call: Call, Body(new): Body<NewLogin>) -> Reply<BegunLogin> {
    let provider = &offered(&call)?.provider;
    let redirect_url =
        provider.redirect_url(new.redirect_url.as_deref()).map_err(Problem::bad_request)?;
    let begun = provider.begin(redirect_url).await.map_err(|it| problem_of(&it))?;
    let redirect_url = redirect_url.to_owned();
    Ok(Json(BegunLogin {
        url: begun.url,
        state: begun.state,
        verifier: begun.verifier,
        redirect_url,
    }))
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ReturnedLogin {
    /// As the provider returned it.
    code: String,
    /// As the provider returned it.
    state: String,
    /// As the provider returned it, if it did.
    iss: Option<String>,
    /// As the first step returned it.
    verifier: String,
    /// As the first step returned it.
    redirect_url: String,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct FinishedLogin {
    /// The bearer token for the admin port of every node.
    token: String,
    /// The principal's name, without `User:`.
    user: String,
    expires_in_ms: i64,
}

pub(super) async fn finish(call: Call, Body(body): Body<ReturnedLogin>) -> Reply<FinishedLogin> {
    let logins = offered(&call)?;
    let ReturnedLogin { code, state, iss: issuer, verifier, redirect_url } = body;
    let returned = Returned { code, state, issuer, verifier, redirect_url };
    let audit = |user: Option<&str>, result: Result<(), &str>| {
        let principal = user.map(Principal::user);
        let principal = principal.as_ref().map_or("", Principal::as_str);
        call.access.audit.login(Actor { principal, ..call.context.actor() }, OIDC, result);
    };
    let checked = Box::pin(logins.provider.finish(returned, call.context.address())).await;
    let login =
        checked.and_then(|it| logins.check_user(&it.user).map(|()| it)).map_err(|failure| {
            audit(failure.user.as_deref(), Err(&failure.reason));
            problem_of(&failure)
        })?;
    let terms = logins.provider.terms();
    let token = call.node.begin_login(&login.user, &login.groups, logins.lifetime_ms, terms).await;
    audit(Some(&login.user), token.as_ref().map(drop).map_err(|it| it.message.as_str()));
    let (token, user) = (token?.expose(), login.user.to_string());
    Ok(Json(FinishedLogin { token, user, expires_in_ms: logins.lifetime_ms }))
}

#[derive(Serialize, JsonSchema)]
pub(super) struct LoggedOut {
    /// The page at which the user can also end the session at the identity provider, if it has one.
    provider_logout_url: Option<String>,
}

pub(super) async fn log_out(call: Call, (): ()) -> Reply<LoggedOut> {
    let (Some(token), Some(logins)) = (&call.login_token, &call.access.console) else {
        let detail = "the request has no token of a console login; passwords and OAuth tokens need no logout";
        return Err(Problem::bad_request(detail));
    };
    call.node.end_login(&call.context, token, logins.provider.terms()).await?;
    Ok(Json(LoggedOut { provider_logout_url: logins.provider.logout_url() }))
}

pub(super) async fn end_all(
    call: Call,
    Query(DryRun { dry_run }): Query<DryRun>,
) -> Reply<EndedLogins> {
    Ok(Json(call.cluster.end_logins(&call.context, &call.name, dry_run).await?))
}
