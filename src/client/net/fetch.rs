//! One blocking HTTP request to an external service, bounded in time and size. Redirects are never followed.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::client::conn::http1;
use hyper::{Request, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::runtime::Builder;
use tokio::time::timeout;

use super::Stream;
use super::tls::Tls;
use crate::types::HostPort;
use crate::types::tasks::{boxed, boxed_local};

pub const BODY_SIZE_MAX: usize = 1 << 20;

#[derive(Debug)]
pub struct Fetch {
    pub address: HostPort,
    pub tls: Option<Arc<Tls>>,
    /// Includes name resolution and the TLS handshake.
    pub connect_timeout: Duration,
    /// For the whole response.
    pub read_timeout: Duration,
}

impl Fetch {
    /// Must not be called on a runtime's thread.
    pub fn send(&self, request: Request<Bytes>) -> Result<(StatusCode, Bytes), String> {
        let runtime = Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| error.to_string())?;
        let response = runtime.block_on(boxed_local(async {
            let stream = timeout(self.connect_timeout, Box::pin(self.connect())).await;
            let stream = stream.map_err(|_| "cannot connect: timed out")?;
            let stream = stream.map_err(|error| format!("cannot connect: {error}"))?;
            let response = timeout(self.read_timeout, exchange(stream, request)).await;
            response.map_err(|_| "the response timed out")?
        }));
        // A name look-up cannot be cancelled.
        runtime.shutdown_background();
        response
    }

    async fn connect(&self) -> std::io::Result<Stream> {
        let socket = TcpStream::connect((self.address.host.as_str(), self.address.port)).await?;
        match &self.tls {
            Some(tls) => tls.connect(socket, self.address.host.clone()).await.map(Stream::Tls),
            None => Ok(socket.into()),
        }
    }
}

/// An `http` or `https` URL without a user name or password, and the address that it names.
pub fn parse_http(url: &str) -> Option<(Uri, HostPort)> {
    let uri: Uri = url.parse().ok()?;
    let default_port = match uri.scheme_str()? {
        "http" => 80,
        "https" => 443,
        _ => return None,
    };
    let host = uri.host().filter(|host| !host.is_empty())?;
    let port = match uri.authority()?.as_str().strip_prefix(host)? {
        "" => default_port,
        rest => rest.strip_prefix(':')?.parse().ok()?,
    };
    let address = HostPort { host: host.trim_matches(['[', ']']).to_owned(), port };
    Some((uri, address))
}

async fn exchange(stream: Stream, request: Request<Bytes>) -> Result<(StatusCode, Bytes), String> {
    let failed = |error: hyper::Error| format!("HTTP request failed: {error}");
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(failed)?;
    tokio::spawn(boxed(connection));
    let response = sender.send_request(request.map(Full::new)).await.map_err(failed)?;
    let status = response.status();
    match Limited::new(response.into_body(), BODY_SIZE_MAX).collect().await {
        Ok(body) => Ok((status, body.to_bytes())),
        Err(error) => Err(format!("cannot read the response: {error}")),
    }
}
