//! Accepts connections, tells protocols apart by their first four bytes, and hands each connection to its own task.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use prometheus_client::metrics::gauge::Gauge;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::{sleep, timeout};
use tracing::{debug, info, warn};

use super::sniff::Opening;
use super::{ServerConfig, kafka, native};
use crate::net::end_when_silent;
use crate::service::{BrokerService, Principal, RequestContext};
use crate::types::listener::ListenerName;
use crate::types::time;

/// How long a new connection may stay silent before its first four bytes, once half of the places are taken.
const OPENING_TIMEOUT: Duration = Duration::from_secs(30);

/// How long to wait after `accept` failed: out of descriptors, most likely, and trying at once would spin. Twice as long
/// each time, up to a second.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);

/// Refused clients reconnect at once; the metric counts them all.
const WARN_EVERY: Duration = Duration::from_secs(1);

pub(super) async fn serve(
    listener: TcpListener,
    service: Arc<BrokerService>,
    config: Arc<ServerConfig>,
    mut shutdown: watch::Receiver<bool>,
) {
    let connections = Arc::new(Semaphore::new(config.connections_max));
    let front = kafka::Front::new(service, config.clone());
    let mut warned_at: Option<Instant> = None;
    let mut backoff = ACCEPT_BACKOFF;
    loop {
        let accepted = tokio::select! {
            biased; // Shutdown wins over a flood of connections.
            _ = shutdown.wait_for(|stop| *stop) => return,
            accepted = listener.accept() => accepted,
        };
        let (stream, peer) = match accepted {
            Ok(accepted) => {
                backoff = ACCEPT_BACKOFF;
                accepted
            }
            Err(error) => {
                warn!(%error, "cannot accept a client's connection");
                sleep(backoff).await;
                backoff = (2 * backoff).min(Duration::from_secs(1));
                continue;
            }
        };
        let Ok(admitted) = connections.clone().try_acquire_owned() else {
            let limit = config.connections_max;
            config.metrics.connections_refused.inc();
            if warned_at.is_none_or(|at| at.elapsed() >= WARN_EVERY) {
                warned_at = Some(time::now());
                warn!(%peer, "refused a client's connection: max.connections={limit} are open");
            }
            continue;
        };
        tokio::spawn(open(stream, peer, admitted, front.clone(), shutdown.clone()));
    }
}

async fn open(
    mut stream: TcpStream,
    peer: SocketAddr,
    admitted: OwnedSemaphorePermit,
    front: Arc<kafka::Front>,
    mut shutdown: watch::Receiver<bool>,
) {
    // Responses are written whole: waiting for more bytes to fill a packet only delays them.
    let _ = stream.set_nodelay(true);
    // A host that vanished closes nothing.
    let _ = end_when_silent(&stream);
    let config = front.config().clone();
    let is_crowded = || admitted.semaphore().available_permits() < config.connections_max / 2;
    let mut first = [0; 4];
    let read = tokio::select! {
        _ = shutdown.wait_for(|stop| *stop) => return,
        read = stream.read_exact(&mut first) => read,
        () = patience(config.idle_max, OPENING_TIMEOUT, is_crowded) => {
            return debug!(%peer, "said nothing for too long");
        }
    };
    if let Err(error) = read {
        return debug!(%peer, %error, "left before its first request");
    }
    let _counted = Counted::new(&config.metrics.connections);
    let context = RequestContext::new(Principal::anonymous(), ListenerName::default(), peer.ip());
    match Opening::of(first, config.request_size_max) {
        Opening::Native => {
            native::serve(stream, context, front.service().clone(), &config, shutdown).await
        }
        Opening::Kafka => kafka::serve(stream, peer, context, first, front, shutdown).await,
        Opening::Http => {
            info!(%peer, "an HTTP request came to the clients port; HTTP is on {}", config.admin);
            refuse_http(stream, &config).await;
        }
        Opening::Tls => {
            info!(%peer, "a TLS handshake came to the clients port, which speaks plain text");
        }
        Opening::Other => {
            let (size, limit) = (i32::from_be_bytes(first), config.request_size_max);
            info!(
                %peer,
                "{first:02x?} begins no Kafka request: as a frame length it is {size}, \
                 over socket.request.max.bytes={limit}"
            );
        }
    }
}

/// Ends when a silent connection has to go. Some clients connect long before they write, so it may stay as long as any
/// idle one, unless it is crowded when `each` has passed, or has passed again.
async fn patience(idle_max: Duration, each: Duration, is_crowded: impl Fn() -> bool) {
    let crowded = async {
        loop {
            sleep(each).await;
            if is_crowded() {
                return;
            }
        }
    };
    let _ = timeout(idle_max, crowded).await;
}

/// Counts an open connection for as long as it lives.
struct Counted<'a>(&'a Gauge);

impl<'a> Counted<'a> {
    fn new(gauge: &'a Gauge) -> Self {
        gauge.inc();
        Self(gauge)
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.0.dec();
    }
}

/// Tells a browser where to go.
async fn refuse_http(mut stream: TcpStream, config: &ServerConfig) {
    let admin = &config.admin;
    let body = format!(
        "This is the port of Kafka clients. The web page and the HTTP API are on http://{admin}/\n"
    );
    let size = body.len();
    let response = format!(
        "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain; charset=utf-8\r\n\
         Content-Length: {size}\r\nConnection: close\r\n\r\n{body}"
    );
    let answer = async {
        stream.write_all(response.as_bytes()).await?;
        stream.shutdown().await?;
        // Closing with unread bytes would reset the connection, and the answer with it.
        let mut rest = [0; 1024];
        while stream.read(&mut rest).await? > 0 {}
        std::io::Result::Ok(())
    };
    let _ = timeout(Duration::from_secs(2), answer).await;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::time;

    #[tokio::test]
    async fn a_silent_connection_may_stay_until_places_are_scarce() {
        let (each, idle_max) = (Duration::from_millis(1), Duration::from_millis(100));
        let started = time::now();
        patience(idle_max, each, || false).await;
        assert!(started.elapsed() >= idle_max);
        patience(Duration::MAX, each, || true).await;
    }
}
