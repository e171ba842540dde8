//! The SASL mechanisms and login limits of one listener, and the logging, metrics and auditing of its logins.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::RwLock;
use tokio::sync::watch;
use tokio::time::timeout;

use super::credentials::{Credentials, NoCredentials};
use super::mechanisms::{self, Server};
use super::metrics::Metrics;
use super::oauth::oidc::Provider;
use super::{
    Authenticated, ClientLogin, ENABLED_MECHANISMS, Failure, Login, Mechanism, Settings, Workers,
};
use crate::audit::{Actor, Audit};
use crate::net::LogLimit;
use crate::types::log::{debug, warn};
use crate::types::time;

/// The SASL state shared by all listeners of a node: metrics, audit trail and stored credentials. Cheap to clone.
#[derive(Clone, Default)]
pub struct Shared {
    pub metrics: Metrics,
    audit: Arc<RwLock<Audit>>,
    credentials: watch::Sender<Option<Arc<dyn Credentials>>>,
    provider: Arc<OnceLock<Arc<Provider>>>,
}

impl Shared {
    /// Returns one message for each listener whose last JWKS fetch had a problem.
    pub fn key_problems(&self) -> Vec<String> {
        self.metrics.keys.problems()
    }

    /// Starts to fetch the keys of the console's identity provider, and to report its problems.
    pub fn watch_provider(&self, provider: &Arc<Provider>) {
        self.provider.get_or_init(|| provider.clone()).activate();
    }

    /// Why new console logins fail at present, if they do.
    pub fn provider_problem(&self) -> Option<String> {
        self.provider.get()?.problem()
    }

    pub fn set_audit(&self, audit: Audit) {
        *self.audit.write() = audit;
    }

    pub fn set_credentials(&self, credentials: Arc<dyn Credentials>) {
        self.credentials.send_replace(Some(credentials));
    }

    /// Returns a copy of this shared SASL state without the credentials stored in the metadata. An authenticator that
    /// uses it accepts no stored SCRAM users and no delegation tokens.
    pub fn without_credentials(&self) -> Self {
        let shared = Self { credentials: watch::Sender::default(), ..self.clone() };
        shared.set_credentials(Arc::new(NoCredentials));
        shared
    }

    pub(super) fn credentials(&self) -> Option<Arc<dyn Credentials>> {
        self.credentials.borrow().clone()
    }

    /// Waits briefly for the stored credentials, because a node opens its listeners shortly before its metadata has
    /// caught up. Times out with a temporary failure.
    pub(super) async fn wait_for_credentials(&self) -> Result<Arc<dyn Credentials>, Failure> {
        const WAIT_MAX: Duration = Duration::from_secs(2);
        let _ = timeout(WAIT_MAX, self.credentials.subscribe().wait_for(Option::is_some)).await;
        self.credentials()
            .ok_or_else(|| Failure::temporary("the node's metadata is not current yet"))
    }
}

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shared").finish_non_exhaustive()
    }
}

/// The limits that apply to a connection until it has logged in.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    pub message_size_max: usize,
    pub deadline: Duration,
    pub failure_delay: Duration,
}

pub struct Authenticator {
    listener: String,
    enabled: Vec<Enabled>,
    limits: Limits,
    shared: Shared,
    workers: Workers,
    /// Separate workers for HTTP authentication, because each HTTP request with a wrong password
    /// costs a full password hash.
    http_workers: Workers,
    warnings: LogLimit,
}

struct Enabled {
    mechanism: Mechanism,
    server: Server,
    /// The maximum session lifetime, from `connections.max.reauth.ms`. `None` if unlimited.
    session_max: Option<Duration>,
}

/// The source address, mechanism and kind of a login attempt, for logs and metrics.
#[derive(Debug, Clone, Copy)]
pub(super) struct Attempt {
    pub(super) from: SocketAddr,
    pub(super) mechanism: Option<Mechanism>,
    pub(super) is_renewal: bool,
}

impl Attempt {
    fn new(from: SocketAddr, mechanism: Option<Mechanism>) -> Self {
        Self { from, mechanism, is_renewal: false }
    }

    fn mechanism_name(self) -> &'static str {
        self.mechanism.map_or("none", Mechanism::name)
    }
}

impl Authenticator {
    /// Builds the authenticator of `listener` from the settings in `set`. Reads files, but starts
    /// no thread and uses no network.
    pub fn load(
        set: &BTreeMap<String, String>,
        listener: &str,
        shared: &Shared,
    ) -> Result<Arc<Self>, String> {
        Self::load_beside(None, set, listener, shared)
    }

    /// As [`Self::load`], sharing the OAuth keys and Kerberos state of another authenticator of the same listener.
    pub fn load_beside(
        other: Option<&Self>,
        set: &BTreeMap<String, String>,
        listener: &str,
        shared: &Shared,
    ) -> Result<Arc<Self>, String> {
        let general = Settings::of_listener(set, listener, Mechanism::Gssapi);
        let mut enabled = Vec::new();
        for mechanism in Self::enabled_in(set, listener)? {
            let settings = Settings::of_listener(set, listener, mechanism);
            let server = match other.and_then(|it| it.find(mechanism)).map(|it| &it.server) {
                Some(Server::External(server)) => Ok(Server::External(server.clone())),
                _ => mechanisms::server(&settings, shared),
            };
            let server = server.map_err(|problem| match general.get(ENABLED_MECHANISMS) {
                Some(_) => problem,
                None => {
                    format!("{ENABLED_MECHANISMS} is not set and defaults to GSSAPI; {problem}")
                }
            })?;
            let session_max =
                Duration::from_millis(number(&settings, "connections.max.reauth.ms", 0, 0)?);
            enabled.push(Enabled {
                mechanism,
                server,
                session_max: Some(session_max).filter(|it| !it.is_zero()),
            });
            for result in ["success", "failure"] {
                shared.metrics.logins(false, [listener, mechanism.name(), result]);
            }
        }
        let size_max = number(&general, "sasl.server.max.receive.size", 512 << 10, 1)?;
        let duration =
            |key, default, min| number(&general, key, default, min).map(Duration::from_millis);
        let limits = Limits {
            message_size_max: usize::try_from(size_max).unwrap_or(usize::MAX),
            deadline: duration("sasl.server.login.timeout.ms", 30_000, 1)?,
            failure_delay: duration("connection.failed.authentication.delay.ms", 100, 0)?,
        };
        if limits.failure_delay >= limits.deadline {
            let reason = "must be less than sasl.server.login.timeout.ms";
            return Err(general.problem("connection.failed.authentication.delay.ms", reason));
        }
        let (workers, http_workers, warnings) = Default::default();
        let (listener, shared) = (listener.to_owned(), shared.clone());
        Ok(Arc::new(Self { listener, enabled, limits, shared, workers, http_workers, warnings }))
    }

    /// Returns the listener's `sasl.enabled.mechanisms`, which is never empty. The default is GSSAPI.
    pub fn enabled_in(
        set: &BTreeMap<String, String>,
        listener: &str,
    ) -> Result<Vec<Mechanism>, String> {
        let settings = Settings::of_listener(set, listener, Mechanism::Gssapi);
        let key = settings.key(ENABLED_MECHANISMS);
        if !set.contains_key(&key) {
            return Ok(vec![Mechanism::Gssapi]);
        }
        let mut enabled = Vec::new();
        for name in settings.list(ENABLED_MECHANISMS) {
            let mechanism: Mechanism = name.parse().map_err(|reason| format!("{key}: {reason}"))?;
            if !enabled.contains(&mechanism) {
                enabled.push(mechanism);
            }
        }
        if enabled.is_empty() {
            Err(format!("{key}: name at least one mechanism"))
        } else {
            Ok(enabled)
        }
    }

    /// Starts the background work of the enabled mechanisms. This is separate from loading, so that
    /// validating settings starts nothing.
    pub fn activate(&self) {
        self.enabled.iter().for_each(|it| it.server.as_dyn().activate(&self.shared.metrics.keys));
    }

    pub fn listener(&self) -> &str {
        &self.listener
    }

    pub fn mechanisms(&self) -> Vec<Mechanism> {
        self.enabled.iter().map(|it| it.mechanism).collect()
    }

    pub(super) fn mechanism_names(&self) -> String {
        self.enabled.iter().map(|it| it.mechanism.name()).collect::<Vec<_>>().join(", ")
    }

    pub fn limits(&self) -> Limits {
        self.limits
    }

    fn find(&self, mechanism: Mechanism) -> Option<&Enabled> {
        self.enabled.iter().find(|it| it.mechanism == mechanism)
    }

    /// Registers this node's own SCRAM user, so that it can log in without metadata. Fails if the
    /// listener would reject the node's `login`.
    pub fn accept_own(&self, login: &ClientLogin) -> Result<(), String> {
        match (self.find(login.mechanism()).map(|it| &it.server), &login.password) {
            (None, _) => Err(format!("{} is not in {ENABLED_MECHANISMS}", login.mechanism())),
            (_, Some(own)) if own.is_token => Err("nodes cannot log in with tokenauth".to_owned()),
            (Some(Server::Scram(server)), Some(own)) => {
                server.own.lock().insert(own.user.clone(), own.secret.clone());
                Ok(())
            }
            (Some(Server::Plain(server)), Some(own))
                if server.verify(&own.user, &own.secret).is_err() =>
            {
                Err(format!(
                    "the listener would refuse this node's own login; give the JAAS options password and user_{} the same value",
                    own.user.escape_debug()
                ))
            }
            _ => Ok(()),
        }
    }

    /// Starts a login with `mechanism`. If the mechanism is not enabled, records a failed login and returns an error.
    pub fn begin(self: &Arc<Self>, mechanism: &str, from: SocketAddr) -> Result<Login, Failure> {
        let Some(enabled) = self.enabled.iter().find(|it| it.mechanism.name() == mechanism) else {
            let asked: String = mechanism.chars().take(32).collect();
            let reason = format!(
                "the SASL mechanism {asked:?} is not enabled; use {}",
                self.mechanism_names()
            );
            self.record_abort(from, &reason);
            return Err(Failure::disclosed(&reason));
        };
        let exchange = enabled.server.as_dyn().start(self.workers.for_source(from.ip()));
        Ok(Login::new(self.clone(), exchange, enabled.mechanism, from))
    }

    /// Returns the remaining session lifetime (KIP-368), or `None` if unlimited. It is at least 1 ms, because clients
    /// read 0 as unlimited.
    pub fn session_lifetime(&self, login: &Authenticated) -> Option<Duration> {
        /// The cap on a session lifetime. Java clients overflow when they convert much longer lifetimes to nanoseconds.
        const LONGEST: Duration = Duration::from_secs(10 * 365 * 86_400);
        let left_ms = login.expires_ms.map(|at| at.saturating_sub(time::wall_ms()).max(1));
        let left = left_ms.map(|ms| Duration::from_millis(ms.unsigned_abs()));
        let configured = self.find(login.mechanism).and_then(|it| it.session_max);
        Some(left.into_iter().chain(configured).min()?.min(LONGEST))
    }

    /// Checks HTTP Basic credentials against the PLAIN users and the SCRAM credentials. The caller audits the result.
    pub async fn verify_password(
        &self,
        user: &str,
        password: &str,
        from: SocketAddr,
    ) -> Result<Authenticated, Failure> {
        let workers = self.http_workers.for_source(from.ip());
        let mut failure = Failure::denied("the listener has no mechanism that takes passwords");
        for enabled in Mechanism::ALL.map(|it| self.find(it)).into_iter().flatten() {
            let result = match &enabled.server {
                Server::Plain(server) => server.verify(user, password),
                Server::Scram(server) => server.verify(user, password, &workers).await,
                Server::External(_) => continue,
            };
            match result {
                Ok(login) => return Ok(login),
                Err(other) if other.is_temporary => return Err(other.with_user(user)),
                Err(_) => failure = Failure::denied("unknown user or wrong password"),
            }
        }
        Err(failure.with_user(user))
    }

    /// Checks an HTTP bearer token as OAUTHBEARER does. The caller audits the result.
    pub async fn verify_bearer(
        &self,
        token: &str,
        from: SocketAddr,
    ) -> Result<Authenticated, Failure> {
        let enabled = self.find(Mechanism::OAuthBearer);
        let server =
            enabled.ok_or_else(|| Failure::denied("OAUTHBEARER is not enabled"))?.server.as_dyn();
        server.verify_bearer(token.to_owned(), self.http_workers.for_source(from.ip())).await
    }

    /// Records a connection that broke the protocol or missed the deadline before it logged in.
    pub fn record_abort(&self, from: SocketAddr, reason: &str) {
        self.record(Attempt::new(from, None), Err(&Failure::denied(reason)));
    }

    pub fn record_expiry(&self) {
        self.shared.metrics.expired(&self.listener).inc();
    }

    pub(super) fn record(&self, attempt: Attempt, result: Result<&Authenticated, &Failure>) {
        let (listener, peer, mechanism) =
            (self.listener.as_str(), attempt.from, attempt.mechanism_name());
        let label = match result {
            Ok(login) => {
                debug!(%listener, %peer, %mechanism, user = ?login.user, "login succeeded");
                "success"
            }
            Err(Failure { reason, user, is_temporary, .. }) => {
                if self.warnings.is_due() {
                    let user = user.as_deref().map(crate::types::log::field::debug);
                    warn!(%listener, %peer, %mechanism, user, ?reason, "login failed");
                }
                if *is_temporary { "unavailable" } else { "failure" }
            }
        };
        self.shared.metrics.logins(attempt.is_renewal, [listener, mechanism, label]).inc();
        let user = result.map_or_else(|it| it.user.as_deref(), |it| Some(&*it.user));
        let principal = &user.map(|user| format!("User:{user}")).unwrap_or_default();
        let actor = Actor { principal, address: peer.ip(), listener, client_id: None };
        let outcome = result.map(|_| ()).map_err(|failure| failure.reason.as_str());
        self.shared.audit.read().login(actor, mechanism, outcome);
    }
}

impl fmt::Debug for Authenticator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Authenticator").field("listener", &self.listener).finish_non_exhaustive()
    }
}

fn number(settings: &Settings, key: &str, default: i64, min: u64) -> Result<u64, String> {
    let number = u64::try_from(settings.parsed(key, default)?).ok().filter(|it| *it >= min);
    number.ok_or_else(|| settings.problem(key, format!("must be at least {min}")))
}
