//! The HTTP client, for buckets, identity providers, schema registries and the admin ports of development nodes.
//!
//! A response is read completely before it is returned, so a truncated body is an ordinary request failure.
//!
//! Invariant: a request goes only to its URL or to the configured proxy. Redirects are not
//! followed, and no environment variable is read.

mod addresses;
mod connection;
mod dialer;
mod proxy;

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http_body_util::{BodyExt, Full};
use hyper::header::PROXY_AUTHORIZATION;
use hyper::{Request, Response, StatusCode, Uri};
use hyper_util::client::legacy;
use hyper_util::client::legacy::connect::{CaptureConnection, capture_connection};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use tokio::time::{Instant, sleep, sleep_until};

pub use self::addresses::connect_to_host;
use self::connection::Activity;
pub use self::dialer::{Dialer, Encryption};
pub use self::proxy::Proxy;
use crate::types::HostPort;

/// How long an idle connection is kept for reuse. S3 closes a connection after 20 idle seconds.
const IDLE_MAX: Duration = Duration::from_secs(15);
/// The assumed maximum number of MiB of an upload that wait in network buffers, where their
/// progress cannot be observed.
const BUFFERED_MIB_MAX: u32 = 4;

/// How long a request may take once it has a connection.
#[derive(Debug, Clone, Copy)]
pub enum Deadline {
    Total(Duration),
    /// The maximum time without a byte sent or received. For an upload, this time is added again for each MiB that may
    /// be waiting in network buffers.
    Silence(Duration),
}

/// A failed HTTP request. Messages never include the URL, whose query may be secret.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The connection could not be established, so the server has not seen the request.
    #[error("cannot connect: {0}")]
    Connect(String),
    #[error("the response timed out")]
    TimedOut,
    #[error("HTTP request failed: {0}")]
    Incomplete(String),
}

#[derive(Debug, Clone)]
pub struct Client {
    pool: legacy::Client<Dialer, Full<Bytes>>,
    proxy: Option<Proxy>,
    deadline: Deadline,
    body_size_max: usize,
}

impl Client {
    /// Creates a client that pools and reuses its connections until the client is dropped.
    pub fn new(dialer: Dialer, deadline: Deadline, body_size_max: usize) -> Self {
        let proxy = dialer.proxy.clone();
        let pool = legacy::Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_MAX)
            .build(dialer);
        Self { pool, proxy, deadline, body_size_max }
    }

    /// Adds the `Proxy-Authorization` header if the request goes to a proxy without a tunnel, and returns that proxy.
    /// [`Client::send`] also does this; call it first to learn every secret that a response might echo.
    pub(crate) fn add_proxy_login(&self, request: &mut Request<Bytes>) -> Option<&Proxy> {
        // In a tunnel, the server would get the proxy's login.
        let proxy = self.proxy.as_ref().filter(|_| !is_https(request.uri()));
        if let Some(login) = proxy.and_then(|it| it.login.clone()) {
            request.headers_mut().insert(PROXY_AUTHORIZATION, login);
        }
        proxy
    }

    /// Sends the request and reads the whole response. The request's URL must be absolute.
    pub async fn send(&self, mut request: Request<Bytes>) -> Result<Response<Bytes>, Error> {
        let proxy = self.add_proxy_login(&mut request);
        let expiry = self.expiry(capture_connection(&mut request), request.body().len());
        let response = tokio::select! {
            // A response that has arrived counts, however late this task runs.
            biased;
            response = Box::pin(self.exchange(request)) => response?,
            () = expiry => return Err(Error::TimedOut),
        };
        match (proxy, response.status()) {
            (Some(proxy), status @ StatusCode::PROXY_AUTHENTICATION_REQUIRED) => {
                Err(Error::Connect(proxy.refusal(status)))
            }
            _ => Ok(response),
        }
    }

    async fn exchange(&self, request: Request<Bytes>) -> Result<Response<Bytes>, Error> {
        let failed = |error: legacy::Error| {
            let kind = if error.is_connect() { Error::Connect } else { Error::Incomplete };
            kind(root_cause(&error))
        };
        let response = self.pool.request(request.map(Full::new)).await.map_err(failed)?;
        let ((head, mut body), mut bytes) = (response.into_parts(), BytesMut::new());
        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(|error| Error::Incomplete(root_cause(&error)))?;
            bytes.extend_from_slice(frame.data_ref().map_or(&[], |it| it));
            if bytes.len() > self.body_size_max {
                let mib = self.body_size_max >> 20;
                return Err(Error::Incomplete(format!(
                    "the response exceeds the length limit of {mib} MiB"
                )));
            }
        }
        Ok(Response::from_parts(head, bytes.freeze()))
    }

    /// Completes when a request with a body of `size` bytes has exceeded its deadline.
    async fn expiry(&self, mut connection: CaptureConnection, size: usize) {
        drop(connection.wait_for_connection_metadata().await);
        let buffered = u32::try_from(size >> 20).unwrap_or(u32::MAX).min(BUFFERED_MIB_MAX);
        let silence = match self.deadline {
            Deadline::Total(total) => return sleep(total).await,
            Deadline::Silence(silence) => silence * (1 + buffered),
        };
        let mut since = Some(Instant::now());
        while let Some(at) = since {
            sleep_until(at + silence).await;
            since = Activity::last(&connection).filter(|last| *last > at);
        }
    }
}

fn root_cause(error: &(dyn std::error::Error + 'static)) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}

fn is_https(uri: &Uri) -> bool {
    uri.scheme_str() == Some("https")
}

/// Parses an `http` or `https` URL, and returns it with its host and port. `None` if the URL is
/// invalid or has a user name or password.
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

/// Turns the path-only URI of `request` into an absolute URL on `server`.
pub fn address_to(
    request: &mut Request<Bytes>,
    server: &HostPort,
    uses_tls: bool,
) -> Result<(), Error> {
    let scheme = if uses_tls { "https" } else { "http" };
    let path = request.uri().path_and_query().map_or("/", |it| it.as_str());
    let uri =
        Uri::builder().scheme(scheme).authority(server.to_string()).path_and_query(path).build();
    *request.uri_mut() = uri.map_err(|error| Error::Connect(error.to_string()))?;
    Ok(())
}
