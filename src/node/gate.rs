//! Admits other nodes to a listener: authenticates the connection by the listener's protocol, then checks that the
//! principal is a node's.
//!
//! Invariant: ACLs, stored SCRAM users and delegation tokens play no part, because clients can change them, and a
//! starting node may not have them yet.

use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;
use tokio::sync::OnceCell;
use tokio::time::timeout;

use super::certificates::not_a_node;
use super::routes::PeerRoutes;
use crate::config::PeerListener;
use crate::net::login::{LOGIN_TIMEOUT, accept_login, refuse};
use crate::net::{Applicant, BoxFuture, LogLimit, PeerGate};
use crate::protocol::native::WireError;
use crate::security::audit::{Actor, Audit};
use crate::security::sasl::{Authenticator, ClientLogin, Failure, NativeLogin, Step};
use crate::types::listener::ListenerName;
use crate::types::log::warn;

/// Creates the admission check for other nodes (`PeerGate`) of each listener, and holds the state
/// that these checks share.
#[derive(Clone)]
pub(super) struct Gates {
    routes: Arc<PeerRoutes>,
    audit: Audit,
    refusals: Counter,
}

impl Gates {
    pub(super) fn new(routes: Arc<PeerRoutes>, audit: Audit) -> Self {
        Self { routes, audit, refusals: Counter::default() }
    }

    /// The admission check for other nodes on listener `name`. `None` if it admits every caller.
    pub(super) fn of(&self, name: &ListenerName) -> Option<Arc<dyn PeerGate>> {
        if self.routes.security.closed.contains(name) {
            return Some(Arc::new(Closed(self.refusals.clone())));
        }
        let listener = self.routes.security.listeners.get(name)?.clone();
        let (own_user, warnings) = Default::default();
        Some(Arc::new(Gate { shared: self.clone(), listener, own_user, warnings }))
    }

    pub(super) fn register(&self, registry: &mut Registry) {
        let help = "Connections that were refused as nodes because of their protocol or principal";
        registry.register("kontiki_peer_refusals", help, self.refusals.clone());
        let help = "1 if a listener takes unauthenticated callers for nodes";
        let is_open = i64::from(self.routes.security.is_open);
        registry.register("kontiki_peer_listener_unauthenticated", help, ConstGauge::new(is_open));
    }
}

/// Tells `applicant` why it is refused, and fails.
async fn turn_away(applicant: Applicant<'_>, reason: String) -> io::Result<()> {
    // Closing with an unread frame would reset the connection and discard the reason.
    timeout(LOGIN_TIMEOUT, applicant.reader.read_frame()).await??;
    Err(refuse(applicant.writer, WireError::Failed(reason)).await)
}

/// The gate of a listener that admits no node. It counts its refusals.
struct Closed(Counter);

impl PeerGate for Closed {
    fn check<'a>(&'a self, applicant: Applicant<'a>) -> BoxFuture<'a, io::Result<()>> {
        self.0.inc();
        let reason = "that node admits no other node, because it has an authorizer and cannot authenticate nodes; \
                      see docs/securing-a-cluster.md";
        Box::pin(turn_away(applicant, reason.to_owned()))
    }

    fn is_node<'a>(&'a self, _: &'a str) -> BoxFuture<'a, bool> {
        Box::pin(std::future::ready(false))
    }
}

struct Gate {
    shared: Gates,
    listener: PeerListener,
    own_user: OnceCell<Arc<str>>,
    warnings: LogLimit,
}

struct Refusal {
    user: Option<String>,
    reason: String,
}

impl PeerGate for Gate {
    fn check<'a>(&'a self, mut applicant: Applicant<'a>) -> BoxFuture<'a, io::Result<()>> {
        Box::pin(async move {
            let Some(refusal) = timeout(LOGIN_TIMEOUT, self.judge(&mut applicant)).await?? else {
                return Ok(());
            };
            self.report(&applicant, &refusal);
            turn_away(applicant, refusal.reason).await
        })
    }

    fn is_node<'a>(&'a self, user: &'a str) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            match (&self.listener.authenticator, &self.listener.tls) {
                (Some(authenticator), _) => self.is_node_user(authenticator, user).await,
                (None, tls) => tls
                    .as_ref()
                    .is_some_and(|tls| self.shared.routes.certificates.is_known(tls, user)),
            }
        })
    }
}

impl Gate {
    async fn judge(&self, applicant: &mut Applicant<'_>) -> io::Result<Option<Refusal>> {
        let PeerListener { name, protocol, tls, authenticator, .. } = &self.listener;
        let anonymous = |reason| Ok(Some(Refusal { user: None, reason }));
        let used = (applicant.has_tls, applicant.has_sasl);
        if used == (false, false) && self.listener.accepts_plaintext {
            return Ok(None);
        }
        if used != (protocol.has_tls(), protocol.has_sasl()) {
            return anonymous(format!(
                "listener {name} requires {}; compare listener.security.protocol.map, \
                 inter.broker.listener.name and controller.listener.plaintext on all nodes",
                protocol.name()
            ));
        }
        let (is_node, user) = match (authenticator, tls, &applicant.certificate) {
            (Some(authenticator), ..) => {
                let mut login = NativeLogin::new(authenticator.clone(), applicant.address);
                accept_login(applicant.reader, applicant.writer, &mut login).await?;
                let user =
                    login.authenticated().ok_or(io::ErrorKind::InvalidData)?.user.to_string();
                (self.is_node_user(authenticator, &user).await, user)
            }
            (None, Some(tls), Some(certificate)) => {
                let user = tls.user_of(certificate).ok_or(io::ErrorKind::InvalidData)?;
                (self.shared.routes.is_node_certificate(tls, certificate, &user).await, user)
            }
            _ => {
                return anonymous(format!(
                    "listener {name} requires a certificate from nodes; set ssl.keystore.location"
                ));
            }
        };
        Ok((!is_node).then(|| Refusal { reason: not_a_node(&user), user: Some(user) }))
    }

    async fn is_node_user(&self, authenticator: &Arc<Authenticator>, user: &str) -> bool {
        if self.shared.routes.security.principals.contains(user) {
            return true;
        }
        let Some(login) = &self.listener.own_login else { return false };
        let own =
            self.own_user.get_or_try_init(|| user_of(login, authenticator, &self.listener.host));
        match own.await {
            Ok(own) => **own == *user,
            Err(error) => {
                if self.warnings.is_due() {
                    warn!(listener = %self.listener.name, %error, "this node's own credentials do not work on its listener");
                }
                false
            }
        }
    }

    fn report(&self, applicant: &Applicant<'_>, Refusal { user, reason }: &Refusal) {
        let (listener, address) = (self.listener.name.as_str(), applicant.address);
        self.shared.refusals.inc();
        let principal = &format!("User:{}", user.as_deref().unwrap_or("ANONYMOUS"));
        let actor = Actor { principal, address: address.ip(), listener, client_id: None };
        self.shared.audit.login(actor, self.listener.protocol.name(), Err(reason));
        if self.warnings.is_due() {
            warn!(listener, %address, "refused a peer connection: {reason}");
        }
    }
}

/// The user name that `login` authenticates as on this listener. With Kerberos and OAuth only a real login reveals it,
/// so one is run in memory.
async fn user_of(
    login: &ClientLogin,
    authenticator: &Arc<Authenticator>,
    host: &str,
) -> Result<Arc<str>, Failure> {
    if let Some(user) = login.user() {
        return Ok(user.into());
    }
    let mut server =
        authenticator.begin(login.mechanism().name(), (Ipv4Addr::LOCALHOST, 0).into())?;
    let (mut client, mut challenge) = (login.start(host), Vec::new());
    while let Some(message) = client.step(&challenge).await? {
        match server.step(&message).await? {
            Step::Challenge(next) => challenge = next,
            Step::Done(_, authenticated) => return Ok(authenticated.user),
        }
    }
    Err(Failure::denied("the login ended early"))
}
