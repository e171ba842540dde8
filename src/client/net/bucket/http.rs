//! The HTTP client under `object_store`: pooled connections, our TLS, time limits, and failures that name a setting.
//!
//! A response is read whole, so a cut-off body is retried like any other failure. Redirects are not followed.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http1::{self, SendRequest};
use hyper::header::{HOST, HeaderValue};
use hyper::{Request, Response, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::settings::{BucketSettings, ENDPOINT, REGION, tls_problem};
use crate::net::fetch::parse_http;
use crate::net::tls::{self, Tls};
use crate::net::{BoxFuture, Stream};
use crate::types::tasks::boxed;
use crate::types::{HostPort, time};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// For a response to begin, and between two parts of it.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// An upload gets one more second for so many bytes.
const BYTES_PER_SECOND_MIN: u64 = 256 << 10;
/// S3 closes a connection after 20 idle seconds.
const IDLE_MAX: Duration = Duration::from_secs(15);
const BODY_SIZE_MAX: usize = 1 << 30;

type Connection = SendRequest<Full<Bytes>>;

#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct Problem(String);

impl Problem {
    pub(super) fn cause_of(error: &object_store::Error) -> Option<&Self> {
        let first: &(dyn std::error::Error + 'static) = error;
        std::iter::successors(Some(first), |it| it.source()).find_map(|it| it.downcast_ref())
    }
}

fn failure(is_retried: bool, text: String) -> HttpError {
    let kind = if is_retried { HttpErrorKind::Request } else { HttpErrorKind::Unknown };
    HttpError::new(kind, Problem(text))
}

#[derive(Clone, PartialEq, Eq)]
struct Origin {
    address: HostPort,
    uses_tls: bool,
}

#[derive(Clone)]
pub(super) struct Http(Arc<Shared>);

struct Shared {
    /// An error counts only for `https`: a machine may have no CA bundle.
    tls: Result<Arc<Tls>, String>,
    credentials: String,
    idle: Mutex<Vec<(Origin, Instant, Connection)>>,
    /// Until then, a failure to connect is more likely a wrong setting than an outage, and is reported at once.
    has_connected: AtomicBool,
}

impl Http {
    pub(super) fn new(settings: &BucketSettings) -> Result<Self, String> {
        let tls = Tls::load(settings.tls.clone(), tls::Metrics::default()).map_err(tls_problem);
        if settings.tls.has_stores() {
            tls.as_ref().map_err(String::clone)?;
            if settings.get(ENDPOINT).is_some_and(|it| it.starts_with("http:")) {
                return Err(format!(
                    "{ENDPOINT} must start with https://, because a TLS store is set"
                ));
            }
        }
        let (credentials, idle) = (settings.credentials_source(), Mutex::default());
        Ok(Self(Arc::new(Shared { tls, credentials, idle, has_connected: false.into() })))
    }
}

impl Shared {
    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (mut head, body) = request.into_parts();
        let invalid = || failure(false, format!("{ENDPOINT} gives no valid URL"));
        let (_, address) = parse_http(&head.uri.to_string()).ok_or_else(invalid)?;
        let origin = Origin { address, uses_tls: head.uri.scheme_str() == Some("https") };
        let host = head.uri.authority().and_then(|it| HeaderValue::from_str(it.as_str()).ok());
        head.headers.entry(HOST).or_insert(host.ok_or_else(invalid)?);
        head.uri = head.uri.path_and_query().cloned().map(Uri::from).unwrap_or_default();
        let request = Request::from_parts(head, Full::new(body.collect().await?.to_bytes()));

        let mut sender = match self.take_idle(&origin) {
            Some(sender) => sender,
            None => Box::pin(self.connect(&origin)).await?,
        };
        let response = exchange(&mut sender, request).await;
        let address = origin.address.clone();
        let response = response.map_err(|it| failure(true, format!("{address} {it}")))?;
        self.idle.lock().push((origin, time::now(), sender));
        self.judge(&address, &response)?;
        Ok(response.map(Into::into))
    }

    fn take_idle(&self, origin: &Origin) -> Option<Connection> {
        let (mut idle, now) = (self.idle.lock(), time::now());
        idle.retain(|(_, since, sender)| now < *since + IDLE_MAX && !sender.is_closed());
        let index = idle.iter().rposition(|it| it.0 == *origin && it.2.is_ready())?;
        Some(idle.remove(index).2)
    }

    async fn connect(&self, origin: &Origin) -> Result<Connection, HttpError> {
        let address = &origin.address;
        let tls = origin.uses_tls.then(|| self.tls.clone()).transpose();
        let tls = tls.map_err(|reason| failure(false, reason))?;
        let connect = async {
            let socket = TcpStream::connect((address.host.as_str(), address.port)).await?;
            socket.set_nodelay(true)?;
            let stream = match tls {
                Some(tls) => Stream::Tls(tls.connect(socket, address.host.clone()).await?),
                None => socket.into(),
            };
            http1::handshake(TokioIo::new(stream)).await.map_err(std::io::Error::other)
        };
        let connected = timeout(CONNECT_TIMEOUT, connect).await.unwrap_or_else(|it| Err(it.into()));
        let (sender, connection) = connected.map_err(|error| {
            let reason = tls_problem(error.to_string()).replace("security.protocol", "the scheme");
            let text =
                format!("cannot connect to {address}: {reason}; check the network and {ENDPOINT}");
            failure(self.has_connected.load(Ordering::Relaxed), text)
        })?;
        self.has_connected.store(true, Ordering::Relaxed);
        tokio::spawn(boxed(connection));
        Ok(sender)
    }

    /// Of the body, only the error code is shown: it can also have the key id and what was signed.
    fn judge(&self, address: &HostPort, response: &Response<Bytes>) -> Result<(), HttpError> {
        let status = response.status();
        if status.is_success() {
            return Ok(());
        }
        let code = error_code(response.body());
        let is_passing = (status.is_server_error() && status != StatusCode::NOT_IMPLEMENTED)
            || [408, 409, 429].contains(&status.as_u16())
            || code == "RequestTimeout";
        let advice = match (status.as_u16(), code) {
            (404, "NoSuchBucket" | "ContainerNotFound") => {
                "create the bucket, or correct the URL".to_owned()
            }
            // Another server's page must not make an object count as lost.
            (404, "NoSuchKey" | "BlobNotFound") => return Ok(()),
            (_, "RequestTimeTooSkewed") => "correct the clock of this machine".to_owned(),
            (301 | 307, _)
            | (_, "AuthorizationHeaderMalformed" | "IllegalLocationConstraintException") => {
                let header = response.headers().get("x-amz-bucket-region");
                match header.and_then(|it| it.to_str().ok()) {
                    Some(region) => format!("set {REGION}={region:.40}"),
                    None => format!("check {REGION} and {ENDPOINT}"),
                }
            }
            (401 | 403, _) | (_, "ExpiredToken" | "InvalidToken") => {
                format!("check {}, and the permissions on the bucket", self.credentials)
            }
            _ if is_passing => "try again later".to_owned(),
            _ => format!("check the URL and {ENDPOINT}"),
        };
        let code = if code.is_empty() { String::new() } else { format!(" ({code})") };
        Err(failure(is_passing, format!("{address} answers {status}{code}; {advice}")))
    }
}

async fn exchange(
    sender: &mut Connection,
    request: Request<Full<Bytes>>,
) -> Result<Response<Bytes>, String> {
    let (silent, failed) =
        (|_| "does not answer".to_owned(), |error| format!("gives no complete answer: {error}"));
    let size = hyper::body::Body::size_hint(request.body()).lower();
    let within = SILENCE_MAX + Duration::from_secs(size / BYTES_PER_SECOND_MIN);
    let response = timeout(within, sender.send_request(request)).await.map_err(silent)?;
    let (head, mut body) = response.map_err(failed)?.into_parts();
    let mut bytes = BytesMut::new();
    while let Some(frame) = timeout(SILENCE_MAX, body.frame()).await.map_err(silent)? {
        bytes.extend_from_slice(frame.map_err(failed)?.data_ref().map_or(&[], |it| it));
        if bytes.len() > BODY_SIZE_MAX {
            return Err("sends an answer above 1 GiB".to_owned());
        }
    }
    Ok(Response::from_parts(head, bytes.freeze()))
}

/// All three providers put it into a `Code` element.
fn error_code(body: &[u8]) -> &str {
    let text = std::str::from_utf8(body).unwrap_or_default();
    let code = text.split_once("<Code>").and_then(|(_, rest)| rest.split_once("</Code>"));
    let is_code = |it: &&str| it.len() <= 64 && it.bytes().all(|it| it.is_ascii_alphanumeric());
    code.map(|it| it.0).filter(is_code).unwrap_or_default()
}

impl HttpConnector for Http {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

impl HttpService for Http {
    fn call<'this, 'future>(
        &'this self,
        request: HttpRequest,
    ) -> BoxFuture<'future, Result<HttpResponse, HttpError>>
    where
        'this: 'future,
    {
        Box::pin(self.0.send(request))
    }
}

impl fmt::Debug for Http {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Http").finish_non_exhaustive()
    }
}
