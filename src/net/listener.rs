//! The listening side of the peers port.

use std::collections::BTreeSet;
use std::future::Future;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use serde::Serialize;
use tokio::io::AsyncReadExt;
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::sync::watch;

use super::calls::Calls;
use super::login::{self, LOGIN_FRAME_SIZE_MAX, NO_SASL, NODES_ONLY};
use super::offers::{self, Offers};
use super::timeouts::Timeouts;
use super::tls::Presented;
use super::{
    Acceptor, Caller, FrameReader, FrameWriter, Identity, Incoming, Limits, LogLimit, Peers, Place,
    Places, Stream,
};
use crate::codec;
use crate::protocol::native::{
    CLIENT_PREFACE, FRAME_HEADER_SIZE, Frame, FrameHeader, Hello, Kind, NodeHello, Purpose,
    Refused, WireError,
};
use crate::types::log::{debug, warn};
use crate::types::tasks::boxed;
use crate::types::{BrokerEpoch, HostPort};

pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// What a call is answered with.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Reply {
    pub body: Vec<u8>,
    pub payload: Bytes,
}

impl Reply {
    pub fn new<T: Serialize>(body: &T) -> Self {
        Self { body: codec::encode(body), payload: Bytes::new() }
    }
}

/// What a node does with its peers' connections.
pub trait PeerService: Send + Sync + 'static {
    /// Answers one call. Runs beside others of the same connection.
    fn on_call(
        self: Arc<Self>,
        from: Option<NodeHello>,
        frame: Frame,
    ) -> BoxFuture<'static, Result<Reply, WireError>>;

    /// A control connection of this peer opened.
    fn on_connected(&self, node: NodeHello);

    /// A control connection of this peer ended: evidence, not a verdict (replication.md 2.12 L1).
    fn on_disconnected(&self, node: NodeHello);

    /// Takes over the connection of a follower's replica stream; hellos are exchanged.
    fn on_replica_stream(
        self: Arc<Self>,
        node: NodeHello,
        reader: FrameReader,
        writer: FrameWriter,
    );
}

/// Decides whether a connection to one listener comes from a node.
pub trait PeerGate: Send + Sync {
    /// Runs before the hello, whatever the connection's purpose. Serves the SASL login, and sends any refusal.
    fn check<'a>(&'a self, applicant: Applicant<'a>) -> BoxFuture<'a, io::Result<()>>;

    /// Whether a name that this listener has authenticated is known as a node's.
    fn is_node<'a>(&'a self, user: &'a str) -> BoxFuture<'a, bool>;
}

/// Serves the Kafka clients of a controller listener. They never pass the [`PeerGate`] or reach the [`PeerService`].
pub trait KafkaClients: Send + Sync {
    /// Takes over a connection that `first` was read from.
    fn adopt(self: Arc<Self>, stream: Stream, caller: Caller, first: Vec<u8>);
}

/// A connection whose first frame has begun to arrive.
pub struct Applicant<'a> {
    pub address: SocketAddr,
    pub has_tls: bool,
    pub has_sasl: bool,
    pub certificate: Option<Presented>,
    pub reader: &'a mut FrameReader,
    pub writer: &'a mut FrameWriter,
}

/// Serves the peers port until `shutdown` turns true; then its connections end too.
pub async fn serve_peers(
    listener: TcpListener,
    identity: Arc<Identity>,
    service: Arc<dyn PeerService>,
    limits: Limits,
    shutdown: watch::Receiver<bool>,
) {
    let acceptor = Acceptor::new("CONTROLLER", listener);
    PeerServer::new(identity, service, limits, shutdown).serve(acceptor).await;
}

/// Serves the connections of other nodes, whichever listener accepted them. Cheap to clone.
#[derive(Clone)]
pub struct PeerServer {
    identity: Arc<Identity>,
    service: Arc<dyn PeerService>,
    limits: Limits,
    served: &'static [Purpose],
    /// `None` takes every caller for a node.
    gate: Option<Arc<dyn PeerGate>>,
    clients: Option<Arc<dyn KafkaClients>>,
    /// `None` declines the connections that brokers offer.
    offers: Option<Arc<Offers>>,
    /// For control connections.
    timeouts: Option<Timeouts>,
    connections: Arc<Places>,
    /// Where nodes have connected from. A flood from other hosts cannot evict their handshakes.
    node_hosts: Arc<Mutex<BTreeSet<IpAddr>>>,
    warnings: Arc<LogLimit>,
    runtime: Handle,
    /// Takes over the connections that carry transaction calls.
    data: Option<Handle>,
    shutdown: watch::Receiver<bool>,
}

impl PeerServer {
    /// Connections will be served on the current runtime.
    pub fn new(
        identity: Arc<Identity>,
        service: Arc<dyn PeerService>,
        limits: Limits,
        shutdown: watch::Receiver<bool>,
    ) -> Self {
        Self {
            identity,
            service,
            limits,
            served: &[Purpose::Control, Purpose::Probe, Purpose::Replica],
            connections: Places::new(limits.connections_max),
            gate: None,
            clients: None,
            offers: None,
            timeouts: None,
            node_hosts: Arc::default(),
            warnings: Arc::default(),
            runtime: Handle::current(),
            data: None,
            shutdown,
        }
    }

    /// The same server for a listener that carries replication but not the quorum's traffic.
    pub fn replication_only(&self) -> Self {
        Self { served: &[Purpose::Replica], ..self.clone() }
    }

    /// The same server, which moves a connection to `data` at its first transaction call.
    pub fn with_data_runtime(self, data: Handle) -> Self {
        Self { data: Some(data), ..self }
    }

    /// The same server, which gives up a silent connection as soon as `peers` would.
    pub fn with_timeouts_of(self, peers: &Peers) -> Self {
        Self { timeouts: Some(peers.timeouts()), ..self }
    }

    /// The same server for a listener with this gate.
    pub fn behind(&self, gate: Option<Arc<dyn PeerGate>>) -> Self {
        Self { gate, ..self.clone() }
    }

    /// The same server for a listener that hands Kafka's clients to `clients`.
    pub fn beside(self, clients: Option<Arc<dyn KafkaClients>>) -> Self {
        Self { clients, ..self }
    }

    /// The same server for a dedicated controller, whose `peers` use the connections that brokers offer.
    pub fn taking_offers(self, peers: &Peers) -> Self {
        Self { offers: Some(peers.offers()), ..self }
    }

    /// Offers a controller a connection to this node at `own`, and serves its calls until it ends. False if it is declined.
    pub fn serve_offered<'a>(
        &'a self,
        peers: &'a Peers,
        controller: &'a HostPort,
        own: HostPort,
    ) -> BoxFuture<'a, io::Result<bool>> {
        Box::pin(async move {
            let opened = peers.open_stream(controller, Purpose::Probe).await;
            let (mut reader, mut writer, reply) = opened.map_err(io::Error::other)?;
            let offered = offers::make(&mut reader, &mut writer, own, peers.form());
            if !tokio::time::timeout(self.limits.hello_timeout, offered).await?? {
                return Ok(false);
            }
            let node = NodeHello {
                node_id: reply.node_id,
                directory_id: reply.directory_id,
                incarnation: reply.incarnation,
                broker_epoch: BrokerEpoch::NONE,
            };
            let mut shutdown = self.shutdown.clone();
            tokio::select! {
                _ = shutdown.wait_for(|stop| *stop) => Ok(false),
                _ = self.serve_control(reader, writer, node) => Ok(true),
            }
        })
    }

    async fn serve_control(
        &self,
        reader: FrameReader,
        writer: FrameWriter,
        node: NodeHello,
    ) -> io::Result<()> {
        let Self { identity, service, limits, .. } = self;
        service.on_connected(node);
        let calls = Calls::new(identity.clone(), service.clone(), Some(node), *limits);
        let ended = calls.serve(reader, writer, self.data.as_ref()).await;
        service.on_disconnected(node);
        ended
    }

    /// Serves a listener for nodes until shutdown.
    pub fn serve(mut self, acceptor: Acceptor) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            while let Some(incoming) = acceptor.accept(&mut self.shutdown).await {
                let address = incoming.address();
                if let Some(place) = self.admit(address).await {
                    self.spawn(open(incoming, self.clients.clone(), self.limits), address, place);
                }
            }
        })
    }

    /// A place among the peer connections. It can be evicted until a node has said hello on it.
    pub async fn admit(&self, address: SocketAddr) -> Option<Place> {
        let place = self.connections.admit().await;
        if place.is_none() && self.warnings.is_due() {
            warn!(%address, limit = self.limits.connections_max, "too many peer connections");
        }
        place.inspect(|place| {
            if self.node_hosts.lock().contains(&address.ip()) {
                place.favour();
            }
        })
    }

    fn remember_host(&self, host: IpAddr) {
        let mut hosts = self.node_hosts.lock();
        if hosts.insert(host) && hosts.len() > Limits::DEFAULT.connections_max {
            *hosts = [host].into();
        }
    }

    /// Authenticates the caller and exchanges hellos.
    async fn greet(
        &self,
        (reader, writer): (&mut FrameReader, &mut FrameWriter),
        address: SocketAddr,
        (has_tls, certificate): (bool, Option<Presented>),
    ) -> io::Result<Option<Hello>> {
        if let Some(gate) = &self.gate {
            reader.limit_frames(LOGIN_FRAME_SIZE_MAX);
            let kind =
                tokio::time::timeout(self.limits.hello_timeout, reader.next_kind()).await??;
            let has_sasl = kind == Kind::Sasl;
            gate.check(Applicant { address, has_tls, has_sasl, certificate, reader, writer })
                .await?;
        }
        accept_hello(reader, writer, &self.identity, self.served, self.limits).await
    }

    /// Whether a connection to a client listener comes from a node. `first` holds its first four bytes, and receives
    /// any more that are read. No valid Kafka request begins with the header of a hello or a login.
    pub async fn recognise(stream: &mut Stream, first: &mut Vec<u8>) -> io::Result<bool> {
        let size = first.first_chunk().map_or(0, |size| u32::from_be_bytes(*size) as usize);
        if !(FRAME_HEADER_SIZE..LOGIN_FRAME_SIZE_MAX).contains(&size) {
            return Ok(false);
        }
        first.resize(FRAME_HEADER_SIZE, 0);
        stream.read_exact(&mut first[4..]).await?;
        let header =
            first.first_chunk().and_then(|it| FrameHeader::decode(it, LOGIN_FRAME_SIZE_MAX).ok());
        Ok(header.is_some_and(|it| {
            matches!(
                (it.kind, it.request_id, it.payload_size),
                (Kind::Hello, 0, 0) | (Kind::Sasl, 0, _)
            )
        }))
    }

    /// Takes over a connection that [`PeerServer::recognise`] has read `first` from.
    pub fn adopt(&self, stream: Stream, first: Vec<u8>, address: SocketAddr, place: Place) {
        self.spawn(async move { Ok(Some((stream.rehome()?, first))) }, address, place);
    }

    fn spawn(
        &self,
        opening: impl Future<Output = io::Result<Option<(Stream, Vec<u8>)>>> + Send + 'static,
        address: SocketAddr,
        place: Place,
    ) {
        let (server, mut shutdown) = (self.clone(), self.shutdown.clone());
        self.runtime.spawn(boxed(async move {
            let serving = async {
                let Some((stream, first)) = opening.await? else { return Ok(()) };
                serve_connection(stream, &first, address, &place, &server).await
            };
            tokio::select! {
                _ = shutdown.wait_for(|stop| *stop) => {}
                () = place.evicted() => debug!(%address, "closed an idle connection to make room"),
                ended = serving => {
                    if let Err(error) = ended {
                        debug!(%address, %error, "peer connection ended");
                    }
                }
            }
        }));
    }
}

/// The connection after its handshake, and the bytes that were read from it. `None` if `clients` took it.
async fn open(
    incoming: Incoming,
    clients: Option<Arc<dyn KafkaClients>>,
    limits: Limits,
) -> io::Result<Option<(Stream, Vec<u8>)>> {
    let established = tokio::time::timeout(limits.hello_timeout, incoming.establish_off_thread());
    let (mut stream, caller) = established.await??;
    let Some(clients) = clients else { return Ok(Some((stream, Vec::new()))) };
    let mut first = [0; 6];
    tokio::time::timeout(limits.hello_timeout, stream.read_exact(&mut first)).await??;
    if !begins_kafka_request(first) {
        return Ok(Some((stream, first.to_vec())));
    }
    clients.adopt(stream, caller, first.to_vec());
    Ok(None)
}

/// A size below 16 MiB and an API key from SaslHandshake on. Frames of nodes have their version there, which is lower.
fn begins_kafka_request(first: [u8; 6]) -> bool {
    let [s0, s1, s2, s3, k0, k1] = first;
    (10..1 << 24).contains(&u32::from_be_bytes([s0, s1, s2, s3])) && k0 == 0 && k1 >= 17
}

/// Largest first frame of a connection, in bytes. A hello takes about a hundred.
const HELLO_SIZE_MAX: usize = 4 << 10;

/// Reads the hello and answers it. `None` when it was refused.
pub async fn accept_hello(
    reader: &mut FrameReader,
    writer: &mut FrameWriter,
    identity: &Identity,
    served: &[Purpose],
    limits: Limits,
) -> io::Result<Option<Hello>> {
    // Strangers get no more memory than a hello takes.
    reader.limit_frames(limits.frame_size_max.min(HELLO_SIZE_MAX));
    let frame = tokio::time::timeout(limits.hello_timeout, reader.read_frame())
        .await
        .map_err(|_| io::Error::from(io::ErrorKind::TimedOut))??
        .ok_or(io::ErrorKind::UnexpectedEof)?;
    reader.limit_frames(limits.frame_size_max);
    if frame.kind == Kind::Sasl {
        return Err(login::refuse(writer, WireError::Failed(NO_SASL.to_owned())).await);
    }
    if frame.kind != Kind::Hello {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "the first frame is not a hello"));
    }
    let hello: Hello =
        frame.body().map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
    let refused = identity.refusal(&hello, served);
    if let Some(refused) = &refused {
        report_refusal(&hello, refused);
    }
    let accepted = refused.is_none();
    let reply = identity.hello_reply(refused);
    writer.write_frame(&Frame::new(Kind::Hello, frame.request_id, &reply)).await?;
    Ok(accepted.then_some(hello))
}

fn report_refusal(hello: &Hello, refused: &Refused) {
    match (refused, &hello.node) {
        (Refused::OtherCluster { .. } | Refused::DuplicateNodeId(_), Some(node)) => warn!(
            node_id = %node.node_id,
            directory_id = %node.directory_id,
            "refused a connection: {refused}"
        ),
        _ => debug!(?hello, "refused a connection: {refused}"),
    }
}

async fn serve_connection(
    stream: Stream,
    first: &[u8],
    address: SocketAddr,
    place: &Place,
    server: &PeerServer,
) -> io::Result<()> {
    let (identity, service, limits) = (&server.identity, server.service.clone(), server.limits);
    let tls = match &stream {
        Stream::Plain(_) => (false, None),
        Stream::Tls(session) => (true, session.presented()),
        #[cfg(feature = "simulation")]
        Stream::Memory(_) => (false, None),
    };
    let (mut reader, mut writer) = stream.into_frames(limits.frame_size_max);
    reader.buffered().extend_from_slice(first);
    let hello = server.greet((&mut reader, &mut writer), address, tls).await;
    if hello.is_err() {
        if reader.buffered().starts_with(&CLIENT_PREFACE) {
            if server.gate.is_some() {
                // A hello would reveal the ids of the cluster and the node.
                return Err(
                    login::refuse(&mut writer, WireError::Failed(NODES_ONLY.to_owned())).await
                );
            }
            let reply = identity.hello_reply(Some(Refused::Purpose(Purpose::Client)));
            writer.write_frame(&Frame::new(Kind::Hello, 0, &reply)).await?;
        } else if reader.buffered().starts_with(&[22, 3]) && server.warnings.is_due() {
            warn!(
                "TLS handshake on a controller listener without TLS; compare listener.security.protocol.map on all nodes"
            );
        }
    }
    let Some(hello) = hello? else { return Ok(()) };
    if hello.node.is_some() {
        place.set_busy();
        server.remember_host(address.ip());
    }
    match (hello.purpose, hello.node) {
        (Purpose::Replica, Some(node)) => {
            service.on_replica_stream(node, reader, writer);
            Ok(())
        }
        (Purpose::Control, Some(node)) => {
            if let Some(timeouts) = server.timeouts {
                timeouts.apply_to_accepted(&reader);
            }
            server.serve_control(reader, writer, node).await
        }
        (_, node) => {
            if let Some((offers, node)) = server.offers.as_ref().zip(node)
                && matches!(reader.next_kind().await?, Kind::Message | Kind::Hello)
            {
                return offers.accept(reader, writer, node.incarnation, limits).await;
            }
            Calls::new(identity.clone(), service, node, limits).serve(reader, writer, None).await
        }
    }
}
