//! Requests to the admin port of a development node.

use std::net::Ipv4Addr;
use std::time::Duration;

use bytes::Bytes;
use hyper::{Request, Response};
use tokio_rustls::TlsConnector;

use crate::net::http::{Client, Deadline, Dialer, Encryption, Error, address_to};
use crate::types::HostPort;

/// Sends a request to a node's local HTTP port. Uses a new connection, so that a connect error
/// proves that the node did not see the request.
pub(super) async fn send(
    port: u16,
    tls: Option<&TlsConnector>,
    mut request: Request<Bytes>,
    timeout: Duration,
) -> Result<Response<Bytes>, Error> {
    let node = HostPort { host: Ipv4Addr::LOCALHOST.to_string(), port };
    address_to(&mut request, &node, tls.is_some())?;
    let dialer =
        Dialer { encryption: tls.cloned().map(Encryption::Connector), proxy: None, timeout };
    Client::new(dialer, Deadline::Total(timeout), usize::MAX).send(request).await
}
