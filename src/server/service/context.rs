//! The origin of a request: principal, listener, address and client id.

use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

use super::Claim;
use super::revocation::{BeforeLogin, OUTDATED, REVOKED, StoredLogin};
use crate::broker::usage::Client;
use crate::protocol::kafka::Text;
use crate::quorum::work::MetadataLag;
use crate::security::acl::Groups;
use crate::security::quota::Meter;
use crate::security::sasl::{Authenticated, Mechanism};
use crate::types::listener::ListenerName;
use crate::types::metrics::shortened;

/// An identity in Kafka's form, `User:name`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Principal(Arc<str>);

impl Principal {
    /// The principal of a connection that did not authenticate.
    pub fn anonymous() -> Self {
        Self::user("ANONYMOUS")
    }

    /// The principal of the scheduled backup task, which may read and describe everything.
    pub(super) const BACKUP: &str = "backup";

    /// The principal of one of the node's own tasks. It lacks the `User:` prefix, so no user can have the
    /// same principal.
    pub fn own(task: &str) -> Self {
        Self(task.into())
    }

    pub fn user(name: &str) -> Self {
        Self(format!("User:{name}").into())
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// How a connection got its principal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Authentication {
    None,
    Certificate,
    Sasl(Mechanism),
    /// A SASL login with a SCRAM credential from the cluster metadata, whose password is not in this node's
    /// settings.
    StoredUser(Mechanism),
    /// A SASL login with a delegation token, over the given SCRAM mechanism.
    Token(Mechanism),
    /// A login to the console through OpenID Connect.
    ConsoleLogin,
}

/// The origin of a request. Created once per connection; a copy for a request allocates nothing.
#[derive(Debug, Clone)]
pub struct RequestContext {
    connection: Arc<Connection>,
    client_id: Option<Text>,
    throttling: Throttling,
}

#[derive(Debug, Clone, Default)]
struct Throttling {
    meter: Option<Arc<Meter>>,
    is_permissive: bool,
}

#[derive(Debug, Clone)]
struct Connection {
    authentication: Authentication,
    claim: Option<Arc<Claim>>,
    principal: Principal,
    /// `None` if the caller has no groups.
    groups: Option<Arc<Groups>>,
    stored_login: Option<Arc<StoredLogin>>,
    /// Set if the metadata decides the caller's access.
    lag: Option<Arc<MetadataLag>>,
    listener: ListenerName,
    address: IpAddr,
    socket: Option<Arc<ClientSocket>>,
    client: Option<Arc<Client>>,
}

/// The properties of a Kafka connection that client metrics subscriptions can match on. They are kept across
/// SASL logins.
#[derive(Debug)]
pub(crate) struct ClientSocket {
    pub(super) port: u16,
    /// The name and version of the client software, from its ApiVersions request.
    pub(super) software: OnceLock<(String, String)>,
}

impl ClientSocket {
    pub(crate) fn new(port: u16) -> Arc<Self> {
        Arc::new(Self { port, software: OnceLock::new() })
    }
}

impl RequestContext {
    pub fn new(principal: Principal, listener: ListenerName, address: IpAddr) -> Self {
        let connection = Connection {
            authentication: Authentication::None,
            claim: None,
            principal,
            groups: None,
            stored_login: None,
            lag: None,
            listener,
            address,
            socket: None,
            client: None,
        };
        Self {
            connection: Arc::new(connection),
            client_id: None,
            throttling: Throttling::default(),
        }
    }

    pub fn of_login(login: &Authenticated, listener: ListenerName, address: IpAddr) -> Self {
        let authentication = match login.token_id {
            Some(_) => Authentication::Token(login.mechanism),
            None if login.is_stored_user => Authentication::StoredUser(login.mechanism),
            None => Authentication::Sasl(login.mechanism),
        };
        Self::new(Principal::user(&login.user), listener, address)
            .authenticated_by(authentication)
            .in_groups(login.groups.clone())
    }

    /// Replaces the caller's groups. The names are those of the identity provider, without `Group:`.
    pub fn in_groups(mut self, names: Arc<[String]>) -> Self {
        let groups = (!names.is_empty()).then(|| Arc::new(Groups::new(names)));
        Arc::make_mut(&mut self.connection).groups = groups;
        self
    }

    pub fn groups(&self) -> Arc<[String]> {
        self.cached_groups().map(|it| it.names().clone()).unwrap_or_default()
    }

    pub(super) fn cached_groups(&self) -> Option<&Groups> {
        self.connection.groups.as_deref()
    }

    /// Makes the connection's access end when the credential of its `login` is deleted from the metadata.
    pub fn revocable(self, before: Option<BeforeLogin>, login: &Authenticated) -> Self {
        self.with_stored_login(before.and_then(|it| it.into_stored(login)))
    }

    pub(super) fn with_stored_login(mut self, login: Option<StoredLogin>) -> Self {
        Arc::make_mut(&mut self.connection).stored_login = login.map(Arc::new);
        self
    }

    pub(super) fn with_lag(mut self, lag: Option<Arc<MetadataLag>>) -> Self {
        Arc::make_mut(&mut self.connection).lag = lag;
        self
    }

    pub(super) fn stored_login(&self) -> Option<&Arc<StoredLogin>> {
        self.connection.stored_login.as_ref()
    }

    /// Whether the user or delegation token with which the connection has logged in was deleted since.
    #[inline]
    pub(super) fn has_deleted_credential(&self) -> bool {
        self.stored_login().is_some_and(|it| it.is_revoked())
    }

    /// Why the connection may not be served any more, if so.
    #[inline]
    pub(crate) fn end_of_access(&self) -> Option<&'static str> {
        if self.has_deleted_credential() {
            return Some(REVOKED);
        }
        self.connection.lag.as_ref().is_some_and(|it| it.is_outdated()).then_some(OUTDATED)
    }

    pub fn authenticated_by(mut self, authentication: Authentication) -> Self {
        Arc::make_mut(&mut self.connection).authentication = authentication;
        self
    }

    pub(crate) fn on_socket(mut self, socket: Arc<ClientSocket>) -> Self {
        Arc::make_mut(&mut self.connection).socket = Some(socket);
        self
    }

    pub(super) fn counted_by(mut self, client: Client) -> Self {
        Arc::make_mut(&mut self.connection).client = Some(Arc::new(client));
        self
    }

    /// The handle that counts this connection's requests for `kontiki client list`. Only brokers have one.
    #[inline]
    pub(crate) fn client(&self) -> Option<&Arc<Client>> {
        self.connection.client.as_ref()
    }

    pub(super) fn socket(&self) -> Option<&ClientSocket> {
        self.connection.socket.as_deref()
    }

    /// Records the client software's name and version from an ApiVersions request. Only the first non-empty
    /// name is kept.
    pub(crate) fn note_software(&self, name: &str, version: &str) {
        if let Some(socket) = self.socket().filter(|_| !name.is_empty()) {
            socket.software.get_or_init(|| (shortened(name).into(), shortened(version).into()));
        }
    }

    /// Attaches the connection's claim to act on behalf of another caller. `Service::apply_claim` checks the
    /// claim after the login.
    pub(crate) fn claiming(mut self, claim: Claim) -> Self {
        Arc::make_mut(&mut self.connection).claim = Some(Arc::new(claim));
        self
    }

    pub(crate) fn claim(&self) -> Option<Arc<Claim>> {
        self.connection.claim.clone()
    }

    pub(crate) fn authentication(&self) -> Authentication {
        self.connection.authentication
    }

    /// An anonymous client on loopback and the default listener.
    #[cfg(any(test, feature = "testing"))]
    pub fn for_test() -> Self {
        Self::new(Principal::anonymous(), ListenerName::default(), [127, 0, 0, 1].into())
    }

    /// The context of one request on this connection.
    pub(crate) fn with_client_id(&self, client_id: Option<Text>) -> Self {
        Self { connection: self.connection.clone(), client_id, throttling: Throttling::default() }
    }

    pub(crate) fn with_meter(mut self, meter: Option<Arc<Meter>>) -> Self {
        self.throttling.meter = meter;
        self
    }

    /// The meter that counts this request against its client quotas. `None` if no quota applies.
    pub(crate) fn meter(&self) -> Option<&Arc<Meter>> {
        self.throttling.meter.as_ref()
    }

    /// Sets whether the request is delayed (permissive) or refused when it exceeds
    /// `controller_mutation_rate`.
    pub(crate) fn permissive(mut self, is_permissive: bool) -> Self {
        self.throttling.is_permissive = is_permissive;
        self
    }

    pub(super) fn is_permissive(&self) -> bool {
        self.throttling.is_permissive
    }

    /// Drops the client id, which is a slice of the request and keeps all of it in memory.
    pub(crate) fn release_client_id(&mut self) {
        self.client_id = None;
    }

    pub fn principal(&self) -> &Principal {
        &self.connection.principal
    }

    /// The listener that accepted the connection. Broker addresses in a response are those of this listener.
    pub fn listener(&self) -> &ListenerName {
        &self.connection.listener
    }

    pub fn address(&self) -> IpAddr {
        self.connection.address
    }

    pub(crate) fn client_id(&self) -> Option<&Text> {
        self.client_id.as_ref()
    }
}
