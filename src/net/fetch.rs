//! One blocking HTTP request to an external service, bounded in time and size. Redirects are never followed.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper::{Request, StatusCode};
use tokio::runtime::Builder;

use super::http::{Client, Deadline, Dialer, Encryption, Proxy, address_to};
use super::tls::Tls;
use crate::types::HostPort;
use crate::types::tasks::boxed_local;

pub const BODY_SIZE_MAX: usize = 1 << 20;

#[derive(Debug)]
pub struct Fetch {
    pub address: HostPort,
    pub tls: Option<Arc<Tls>>,
    pub proxy: Option<Proxy>,
    /// The time limit for connecting, including name resolution and the TLS handshake.
    pub connect_timeout: Duration,
    /// The time limit for receiving the whole response.
    pub read_timeout: Duration,
}

impl Fetch {
    /// Sends the request and blocks until the response is complete. Must not be called on an async
    /// runtime's thread.
    pub fn send(&self, mut request: Request<Bytes>) -> Result<(StatusCode, Bytes), String> {
        address_to(&mut request, &self.address, self.tls.is_some()).map_err(|it| it.to_string())?;
        let dialer = Dialer {
            encryption: self.tls.clone().map(Encryption::Stores),
            proxy: self.proxy.clone(),
            timeout: self.connect_timeout,
        };
        let client = Client::new(dialer, Deadline::Total(self.read_timeout), BODY_SIZE_MAX);
        let runtime = Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| error.to_string())?;
        let response = runtime.block_on(boxed_local(client.send(request)));
        // A name look-up cannot be cancelled.
        runtime.shutdown_background();
        response.map(|it| (it.status(), it.into_body())).map_err(|error| error.to_string())
    }
}
