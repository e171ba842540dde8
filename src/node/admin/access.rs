//! Identifies the caller of an HTTP request: by password, OAuth token, console login or client certificate.
//!
//! Every request is checked on its own, so a deleted user or an expired token stops working at once.
//!
//! Invariant: on a secured port, credentials that are not accepted never fall back to another identity.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use hyper::StatusCode;
use hyper::header::{AUTHORIZATION, HeaderMap};

use super::credentials::Credentials;
use super::logins::{ConsoleLogins, OIDC};
use super::problem::Problem;
use crate::net::Caller;
use crate::security::audit::{Actor, Audit};
use crate::security::sasl::{Authenticated, Authenticator, Failure, Mechanism};
use crate::service::{Authentication, Principal, RequestContext, Service};
use crate::types::listener::ListenerName;

pub(super) const PLAINTEXT: &str = "passwords and tokens are not accepted over plain HTTP beyond loopback; \
    use admin.listener=https://HOST:PORT, or set admin.plaintext.login=true";
const NO_MECHANISM: &str = "this node has no SASL mechanism for such credentials; \
    set listener.name.admin.sasl.enabled.mechanisms, or use a client certificate";
const NO_CONSOLE: &str =
    "console logins work only at the admin port of a node that has admin.oidc.issuer";

/// The addresses from which callers without credentials are served.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Anonymous {
    #[default]
    Everywhere,
    Loopback,
    Nowhere,
}

/// The authentication settings of an HTTP port. The default serves every caller.
#[derive(Debug, Clone, Default)]
pub(crate) struct Access {
    pub(crate) anonymous: Anonymous,
    /// A caller's credentials are valid if any one of these authenticators accepts them.
    pub(crate) authenticators: Vec<Arc<Authenticator>>,
    /// The login at an identity provider, if the port offers it.
    pub(crate) console: Option<Arc<ConsoleLogins>>,
    /// Whether passwords and tokens are accepted from addresses other than loopback.
    pub(crate) remote_logins: bool,
    pub(crate) protects_metrics: bool,
    /// Host names, besides the cluster's own, that are accepted in the `Host` header.
    pub(crate) host_names: Vec<String>,
    pub(crate) audit: Audit,
}

impl Access {
    /// Authenticates a request and returns its context, which may be anonymous. Fails if the request
    /// carries credentials that are not accepted.
    pub(super) async fn identify(
        &self,
        caller: Option<&Caller>,
        headers: &HeaderMap,
        service: &Service,
    ) -> Result<RequestContext, Problem> {
        let context = context_of(caller);
        // An open port ignores the header, which may be meant for a proxy.
        let is_open = self.anonymous == Anonymous::Everywhere
            && self.authenticators.is_empty()
            && self.console.is_none();
        let mut sent = headers.get_all(AUTHORIZATION).iter().filter(|_| !is_open);
        let credentials = match (sent.next(), sent.next()) {
            (None, _) => {
                if !is_anonymous(&context) {
                    self.audit.login(context.actor(), "SSL", Ok(()));
                }
                return Ok(context);
            }
            (Some(header), None) => Credentials::parse(header.as_bytes()),
            _ => Err("the request has several Authorization headers"),
        };
        let scheme = credentials.as_ref().map_or("none", Credentials::scheme);
        let login = match credentials {
            Ok(_) if !self.takes_logins(&context) => Err(disclosed(PLAINTEXT)),
            Ok(credentials) => self.log_in(&credentials, &context, service).await,
            Err(reason) => Err(disclosed(reason)),
        };
        let context = match login {
            Ok(context) => context,
            Err(failure) => {
                // Recorded before the delay, during which the caller may hang up.
                let problem = self.refuse(&context, scheme, failure);
                let delay = self.authenticators.iter().map(|it| it.limits().failure_delay).max();
                tokio::time::sleep(delay.unwrap_or_default()).await;
                return Err(problem);
            }
        };
        self.audit.login(context.actor(), scheme, Ok(()));
        Ok(context)
    }

    pub(super) fn serves_anonymous(&self, context: &RequestContext) -> bool {
        match self.anonymous {
            Anonymous::Everywhere => true,
            Anonymous::Loopback => context.address().is_loopback(),
            Anonymous::Nowhere => false,
        }
    }

    /// Refuses an anonymous caller where a login is required, even if the ACLs would allow its request.
    pub(super) fn admit(&self, context: &RequestContext) -> Result<(), Problem> {
        if !is_anonymous(context) || self.serves_anonymous(context) {
            return Ok(());
        }
        let has_sasl = self.takes("Basic") || self.takes("Bearer");
        let advice = match (has_sasl || self.takes(OIDC), self.takes_logins(context)) {
            (false, _) => {
                "use a client certificate, or set listener.name.admin.sasl.enabled.mechanisms on this node"
            }
            (true, false) => PLAINTEXT,
            (true, true) if !has_sasl => "open the console in a browser, and log in there",
            (true, true) => "send the password or token of a SASL user, as in `curl --user NAME`",
        };
        let message = format!("authentication required: {advice}");
        Err(self.refuse(context, "none", Failure::denied("no credentials").with_message(message)))
    }

    /// Returns the context of the caller whom `credentials` identify, on the connection of `context`.
    async fn log_in(
        &self,
        credentials: &Credentials,
        context: &RequestContext,
        service: &Service,
    ) -> Result<RequestContext, Failure> {
        let (listener, address) = (context.listener().clone(), context.address());
        let Some(token) = credentials.login_token() else {
            let before = service.before_login();
            let login = self.verify(credentials, (address, 0).into()).await?;
            return Ok(
                RequestContext::of_login(&login, listener, address).revocable(before, &login)
            );
        };
        let console = self.console.as_ref().ok_or_else(|| disclosed(NO_CONSOLE))?;
        let groups = console.verify(&token, service).await?;
        let context = RequestContext::new(Principal::user(token.user()), listener, address);
        let context = context.authenticated_by(Authentication::ConsoleLogin).in_groups(groups);
        Ok(service.while_logged_in(context, &token, console.terms()))
    }

    async fn verify(
        &self,
        credentials: &Credentials,
        from: SocketAddr,
    ) -> Result<Authenticated, Failure> {
        let mut failure = disclosed(NO_MECHANISM);
        for authenticator in &self.authenticators {
            let result = match credentials {
                _ if !has_scheme(authenticator, credentials.scheme()) => continue,
                Credentials::Basic { user, password } => {
                    authenticator.verify_password(user, password, from).await
                }
                Credentials::Bearer(token) => authenticator.verify_bearer(token, from).await,
            };
            match result {
                Ok(login) => return Ok(login),
                Err(_) if failure.is_temporary => {}
                Err(other) => failure = Failure { message: None, ..other },
            }
        }
        Err(failure)
    }

    fn refuse(&self, context: &RequestContext, scheme: &str, failure: Failure) -> Problem {
        let claimed = failure.user.as_deref().map(Principal::user);
        let actor =
            Actor { principal: claimed.as_ref().map_or("", Principal::as_str), ..context.actor() };
        self.audit.login(actor, scheme, Err(&failure.reason));
        if failure.is_temporary {
            let usual = "the credentials cannot be checked at the moment; try again";
            let detail = failure.message.as_deref().unwrap_or(usual);
            return Problem::new(StatusCode::SERVICE_UNAVAILABLE, detail);
        }
        let detail = failure.message.unwrap_or_else(|| "invalid credentials".to_owned());
        Problem::unauthorized(detail, self.challenge(context, scheme))
    }

    /// Builds the `WWW-Authenticate` value. It offers only schemes that this connection would accept,
    /// so that no client is asked to send a password in clear text. `refused` is the scheme of the request.
    fn challenge(&self, context: &RequestContext, refused: &str) -> String {
        let offered: Vec<_> = ["Basic", "Bearer", OIDC]
            .into_iter()
            .filter(|scheme| self.takes_logins(context) && self.takes(scheme))
            .collect();
        let schemes = if offered.is_empty() { vec!["Certificate"] } else { offered };
        // RFC 6750, section 3.
        let blamed = schemes.iter().find(|it| refused == "Bearer" && ["Bearer", OIDC].contains(it));
        let challenges = schemes.iter().map(|it| {
            let error = if Some(it) == blamed { ", error=\"invalid_token\"" } else { "" };
            format!("{it} realm=\"kontiki\"{error}")
        });
        challenges.collect::<Vec<_>>().join(", ")
    }

    pub(super) fn takes_logins(&self, context: &RequestContext) -> bool {
        self.remote_logins || context.address().is_loopback()
    }

    fn takes(&self, scheme: &str) -> bool {
        (scheme == OIDC && self.console.is_some())
            || self.authenticators.iter().any(|it| has_scheme(it, scheme))
    }
}

fn has_scheme(authenticator: &Authenticator, scheme: &str) -> bool {
    authenticator.mechanisms().into_iter().any(|mechanism| match mechanism {
        Mechanism::Plain | Mechanism::ScramSha256 | Mechanism::ScramSha512 => scheme == "Basic",
        Mechanism::OAuthBearer => scheme == "Bearer",
        Mechanism::Gssapi => false,
    })
}

fn disclosed(reason: &str) -> Failure {
    Failure::denied(reason).with_message(reason)
}

pub(super) fn is_anonymous(context: &RequestContext) -> bool {
    *context.principal() == Principal::anonymous()
}

/// The request context that follows from the connection alone: the user of the client certificate, or
/// else anonymous. Without a `caller`, the request came through no listener and is anonymous.
pub(super) fn context_of(caller: Option<&Caller>) -> RequestContext {
    let listener = caller.map(|it| ListenerName::new(&it.listener)).unwrap_or_default();
    let address = caller.map_or(Ipv4Addr::UNSPECIFIED.into(), |it| it.address.ip().to_canonical());
    match caller.and_then(|it| it.user.as_deref()) {
        Some(user) => RequestContext::new(Principal::user(user), listener, address)
            .authenticated_by(Authentication::Certificate),
        None => RequestContext::new(Principal::anonymous(), listener, address),
    }
}
