//! The origin of a request: principal, listener, address and client id.

use std::net::IpAddr;
use std::sync::Arc;

use crate::protocol::kafka::Text;
use crate::types::listener::ListenerName;

/// An identity in Kafka's form, `User:name`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Principal(Arc<str>);

impl Principal {
    /// The principal of a connection that did not authenticate.
    pub(crate) fn anonymous() -> Self {
        Self::user("ANONYMOUS")
    }

    pub(crate) fn user(name: &str) -> Self {
        Self(format!("User:{name}").into())
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }
}

/// The origin of a request. Created once per connection; a copy for a request allocates nothing.
#[derive(Debug, Clone)]
pub(crate) struct RequestContext {
    connection: Arc<Connection>,
    client_id: Option<Text>,
}

#[derive(Debug)]
struct Connection {
    principal: Principal,
    listener: ListenerName,
    address: IpAddr,
}

impl RequestContext {
    pub(crate) fn new(principal: Principal, listener: ListenerName, address: IpAddr) -> Self {
        Self { connection: Arc::new(Connection { principal, listener, address }), client_id: None }
    }

    /// An anonymous client on loopback and the default listener.
    #[cfg(test)]
    pub(crate) fn for_test() -> Self {
        Self::new(Principal::anonymous(), ListenerName::default(), [127, 0, 0, 1].into())
    }

    /// The context of one request on this connection.
    pub(crate) fn with_client_id(&self, client_id: Option<Text>) -> Self {
        Self { connection: self.connection.clone(), client_id }
    }

    /// Drops the client id, which is a slice of the request and keeps all of it in memory.
    pub(crate) fn release_client_id(&mut self) {
        self.client_id = None;
    }

    pub(crate) fn principal(&self) -> &Principal {
        &self.connection.principal
    }

    /// The listener that accepted the connection. Broker addresses in a response are those of this listener.
    pub(crate) fn listener(&self) -> &ListenerName {
        &self.connection.listener
    }

    pub(crate) fn address(&self) -> IpAddr {
        self.connection.address
    }

    pub(crate) fn client_id(&self) -> Option<&Text> {
        self.client_id.as_ref()
    }
}
