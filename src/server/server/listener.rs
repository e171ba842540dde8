//! Accepts connections, tells protocols apart by their first four bytes, and hands each connection to its own task.

mod controller;
mod dismissal;

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::memory::work::MemoryMetrics;
use super::sniff::Opening;
use super::{ServerConfig, kafka, native};
use crate::net::on_behalf::OnBehalf;
use crate::net::{BoxFuture, 
    Acceptor, Admission, Admitted, Caller, ConnectionLimits, Incoming, LogLimit, PeerServer, Place,
    Stream,
};
use crate::security::sasl::{Authenticator, NativeLogin};
use crate::service::{
    AdminService, Authentication, BrokerService, Claim, NodeRule, Principal, RequestContext,
};
use crate::types::listener::ListenerName;
use crate::types::log::{debug, info, warn};
use crate::types::tasks::boxed;
use crate::types::time;

/// How long a new connection may stay silent before its first four bytes, once half of the places are taken.
const OPENING_TIMEOUT: Duration = Duration::from_secs(30);

/// How long a connection over a limit may take to show that it comes from a node.
const PROBATION: Duration = Duration::from_secs(5);

/// The client listeners of a node. They share connection limits, memory and fetch sessions.
#[derive(Debug)]
pub struct ClientServer {
    config: Arc<ServerConfig>,
    front: OnceLock<Arc<kafka::Front>>,
    /// For the controller listeners.
    admin_service: OnceLock<AdminService>,
    authenticators: OnceLock<BTreeMap<ListenerName, Arc<Authenticator>>>,
    inter_broker: OnceLock<(ListenerName, NodeRule)>,
    admission: Arc<Admission>,
    refusal_warnings: LogLimit,
    shutdown: watch::Receiver<bool>,
}

/// A connection after its handshake, with the bytes that were read to find its protocol.
struct Opened {
    stream: Stream,
    caller: Caller,
    first: Vec<u8>,
    is_peer: bool,
    on_behalf: Option<OnBehalf>,
}

impl ClientServer {
    pub fn new(config: ServerConfig, shutdown: watch::Receiver<bool>) -> Arc<Self> {
        let admission = Arc::<Admission>::default();
        admission.set_limits(ConnectionLimits::at_most(config.connections_max));
        let (front, authenticators, refusal_warnings) = Default::default();
        Arc::new(Self {
            config: Arc::new(config),
            front,
            admin_service: OnceLock::new(),
            authenticators,
            inter_broker: OnceLock::new(),
            admission,
            refusal_warnings,
            shutdown,
        })
    }

    /// Starts to serve clients. Until then their connections are closed.
    pub fn open(&self, service: Arc<BrokerService>) {
        self.open_controller_listeners(service.admin_service());
        self.front.get_or_init(|| kafka::Front::new(service, self.config.clone()));
    }

    /// [`Self::open`] for a node without a broker.
    pub fn open_controller_listeners(&self, service: AdminService) {
        self.admin_service.get_or_init(|| service);
    }

    /// Requires SASL on these listeners. Must be called before [`Self::open`].
    pub fn set_authenticators(&self, all: BTreeMap<ListenerName, Arc<Authenticator>>) {
        self.authenticators.get_or_init(|| all);
    }

    /// Lets nodes act for their HTTP callers on this listener.
    pub fn set_inter_broker(&self, listener: ListenerName, nodes: NodeRule) {
        self.inter_broker.get_or_init(|| (listener, nodes));
    }

    fn authenticator(&self, listener: &str) -> Option<Arc<Authenticator>> {
        self.authenticators.get()?.get(&ListenerName::new(listener)).cloned()
    }

    pub fn register_metrics(&self, registry: &mut Registry) {
        registry.register_collector(Box::new(MemoryMetrics(self.config.memory.work.clone())));
    }

    pub fn admission(&self) -> Arc<Admission> {
        self.admission.clone()
    }

    /// Serves one listener until shutdown. With `peers`, other nodes use it too, and client limits do not apply to them.
    pub fn serve(self: Arc<Self>, acceptor: Acceptor, peers: Option<PeerServer>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut shutdown = self.shutdown.clone();
            let login_deadline = self.authenticator(acceptor.name()).map(|it| it.limits().deadline);
            let silence_max = login_deadline.unwrap_or(self.config.idle_max);
            while let Some(incoming) = acceptor.accept(&mut shutdown).await {
                let address = incoming.address();
                match (self.admission.admit(acceptor.name(), address.ip()), peers.clone()) {
                    (Ok(admitted), peers) => {
                        if peers.is_none() {
                            throttle(&admitted).await;
                        }
                        tokio::spawn(boxed(self.clone().serve_admitted(
                            incoming,
                            admitted,
                            peers,
                            silence_max,
                        )));
                    }
                    (Err(limit), Some(peers)) => match peers.admit(address).await {
                        Some(place) => {
                            tokio::spawn(boxed(
                                self.clone().serve_if_peer(incoming, limit, peers, place),
                            ));
                        }
                        None => self.report_refusal(address, &limit),
                    },
                    (Err(limit), None) => self.report_refusal(address, &limit),
                }
            }
        })
    }

    async fn serve_admitted(
        self: Arc<Self>,
        incoming: Incoming,
        admitted: Admitted,
        peers: Option<PeerServer>,
        silence_max: Duration,
    ) {
        let (peer, mut shutdown) = (incoming.address(), self.shutdown.clone());
        // Before the handshake, unless the connection may come from another node.
        if peers.is_none() && !self.is_within_quota(peer).await {
            return;
        }
        let opened = tokio::select! {
            _ = shutdown.wait_for(|stop| *stop) => return,
            opened = Opened::read(incoming, peers.is_some()) => opened,
            () = patience(silence_max, OPENING_TIMEOUT, || admitted.is_crowded()) => {
                return debug!(%peer, "closed a connection that sent no request");
            }
        };
        let opened = match opened {
            Ok(opened) => opened,
            Err(error) => return debug!(%peer, %error, "connection ended before its first request"),
        };
        if let Some(peers) = peers {
            if opened.is_peer {
                if let Some(place) = peers.admit(peer).await {
                    peers.adopt(opened.stream, opened.first, peer, place);
                }
                return;
            }
            // Not in the accept loop, where it would delay other nodes too.
            throttle(&admitted).await;
            if !self.is_within_quota(peer).await {
                return;
            }
        }
        self.serve_client(opened, shutdown).await;
    }

    /// For a connection over `limit`.
    async fn serve_if_peer(
        self: Arc<Self>,
        incoming: Incoming,
        limit: String,
        peers: PeerServer,
        place: Place,
    ) {
        let address = incoming.address();
        let opened = tokio::select! {
            opened = Opened::read(incoming, true) => opened.ok(),
            () = place.evicted() => None,
            () = sleep(PROBATION) => None,
        };
        match opened.filter(|opened| opened.is_peer) {
            Some(opened) => peers.adopt(opened.stream, opened.first, address, place),
            None => self.report_refusal(address, &limit),
        }
    }

    /// Waits as long as the `connection_creation_rate` of the address requires.
    async fn is_within_quota(&self, peer: SocketAddr) -> bool {
        let Some(front) = self.front.get() else { return true };
        let admitted = front.service().admit_connection(peer.ip()).await;
        admitted.inspect_err(|quota| self.report_refusal(peer, quota)).is_ok()
    }

    fn report_refusal(&self, peer: SocketAddr, limit: &str) {
        self.config.metrics.connections_refused.inc();
        if let Some(front) = self.front.get() {
            front.service().policy.note_refusal(limit);
        }
        if self.refusal_warnings.is_due() {
            warn!(%peer, "refused a client's connection: {limit} reached");
        }
    }

    async fn serve_client(&self, opened: Opened, shutdown: watch::Receiver<bool>) {
        let Opened { stream, caller, first, on_behalf, .. } = opened;
        let (config, peer, listener) = (&self.config, caller.address, &caller.listener);
        let Some(front) = self.front.get().cloned() else {
            return debug!(%peer, %listener, "closed a client connection: the broker is starting");
        };
        let _counted = Counted::new(&config.metrics.connections);
        // With SASL, a certificate only admits the connection. The login names the principal.
        let sasl = self.authenticator(listener);
        let certified = caller.user.as_deref().filter(|_| sasl.is_none());
        let principal = certified.map_or_else(Principal::anonymous, Principal::user);
        debug!(%peer, %listener, principal = principal.as_str(), "client connected");
        let mut context = RequestContext::new(principal, ListenerName::new(listener), peer.ip());
        if certified.is_some() {
            context = context.authenticated_by(Authentication::Certificate);
            front.service().audit_certificate_login(&context);
        }
        let inter_broker = self.inter_broker.get().filter(|(name, _)| name == context.listener());
        if let (Some(caller), Some((_, nodes))) = (on_behalf, inter_broker) {
            context = context.claiming(Claim { caller, nodes: nodes.clone() });
        }
        let shutdown = dismissal::signal(front.service().clone(), shutdown);
        let prefix = *first.first_chunk().expect("four bytes were read");
        match Opening::of(prefix, config.request_size_max) {
            Opening::Native => {
                let login = sasl.map(|it| NativeLogin::new(it, peer));
                native::serve(stream, context, login, front.service().clone(), config, shutdown)
                    .await
            }
            Opening::Kafka => {
                kafka::serve(stream, peer, context, sasl, &first, front, shutdown).await
            }
            Opening::Http => {
                info!(%peer, %listener, "HTTP request on a client listener; HTTP is on {}", config.admin);
                refuse_http(stream, config).await;
            }
            Opening::Tls => {
                info!(%peer, %listener, "TLS handshake on a PLAINTEXT listener; check the client's security.protocol");
            }
            Opening::Other => {
                let (size, limit) = (i32::from_be_bytes(prefix), config.request_size_max);
                info!(%peer, %listener, "invalid request size {size}; socket.request.max.bytes={limit}");
            }
        }
    }
}

impl Opened {
    async fn read(incoming: Incoming, may_be_peer: bool) -> io::Result<Self> {
        let (mut stream, caller) = incoming.establish().await?;
        let mut first = vec![0; 4];
        stream.read_exact(&mut first).await?;
        let on_behalf = OnBehalf::read(&first, &mut stream).await?;
        if on_behalf.is_some() {
            stream.read_exact(&mut first).await?;
        }
        let is_peer = may_be_peer && PeerServer::recognise(&mut stream, &mut first).await?;
        Ok(Self { stream, caller, first, is_peer, on_behalf })
    }
}

/// Waits as long as `max.connection.creation.rate` requires.
async fn throttle(admitted: &Admitted) {
    let delay = admitted.charge(time::now());
    if !delay.is_zero() {
        sleep(delay).await;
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
async fn refuse_http(mut stream: Stream, config: &ServerConfig) {
    let admin = &config.admin;
    let body = format!("This is the port of Kafka clients. The HTTP API is on http://{admin}/\n");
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
