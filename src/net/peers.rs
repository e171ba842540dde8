//! The calling side: one multiplexed connection per address.

use std::collections::HashMap;
use std::fmt::Debug;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use serde::{Serialize, de::DeserializeOwned};
use socket2::{SockRef, TcpKeepalive};
#[cfg(test)]
use tokio::net::TcpSocket;
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::identity::SOFTWARE;
use super::login;
use super::mismatch::{explain_close, foreign_answer, foreign_answer_to_node};
use super::offers::Offers;
#[cfg(test)]
use super::split;
use super::{
    BoxFuture, Connector, Error, FrameReader, FrameWriter, Identity, Limits, LogLimit, Route,
};
use crate::protocol::envelope::Form;
use crate::protocol::native::{
    CLIENT_PREFACE, Frame, Hello, HelloReply, Kind, Purpose, WhoAmI, WhoAmIReply, WireError,
};
use crate::types::HostPort;
use crate::types::log::warn;
use crate::types::tasks::boxed;

/// A side that only listens has no bytes on their way, and would listen for ever to a host that is gone, or that gave the
/// connection up while the network was cut. So the kernel asks after this time.
const KEEPALIVE: TcpKeepalive =
    TcpKeepalive::new().with_time(Duration::from_secs(5)).with_interval(Duration::from_secs(2));

/// Connections to other nodes, by address. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Peers {
    shared: Arc<Shared>,
}

/// Speaks another protocol in our place: takes frames, and answers with frames.
pub trait Dialect: Debug + Send + Sync {
    /// Connects. The line is gone when its receiver ends; it must end when its sender is dropped.
    fn open<'a>(&'a self, address: &'a HostPort) -> BoxFuture<'a, Result<Line, Error>>;

    /// As [`Dialect::open`], with the time after which the server ends the line's SASL session.
    fn open_session<'a>(
        &'a self,
        address: &'a HostPort,
    ) -> BoxFuture<'a, Result<(Line, Option<Duration>), Error>> {
        Box::pin(async move { Ok((self.open(address).await?, None)) })
    }
}

/// Requests there, replies back.
pub type Line = (mpsc::Sender<Frame>, mpsc::Receiver<Frame>);

#[derive(Debug)]
struct Shared {
    /// `None` for a client.
    identity: Option<Arc<Identity>>,
    /// `None`: our own.
    dialect: Option<Arc<dyn Dialect>>,
    limits: Limits,
    connector: Connector,
    handshake_warnings: LogLimit,
    /// Where the tasks of connections run, whoever calls.
    runtime: Handle,
    by_address: Mutex<HashMap<HostPort, Arc<Peer>>>,
    /// Used instead of dialling.
    offers: Arc<Offers>,
}

/// One address.
#[derive(Debug, Default)]
struct Peer {
    connection: Mutex<Option<Arc<Connection>>>,
    /// Held by the one attempt to connect, which may outlive its caller: the next one waits for it.
    opening: Arc<tokio::sync::Mutex<()>>,
}

/// Ends when the last handle is dropped.
#[derive(Debug)]
pub(super) struct Connection {
    to_write: mpsc::Sender<Frame>,
    waiting: Arc<Waiting>,
    next_request_id: AtomicU64,
    last_produce_id: AtomicU64,
    /// From then on new calls take a new connection, because the SASL session is about to expire.
    renew_at: Option<Instant>,
}

/// Callers by request id; `None` once the connection is gone.
type Waiting = Mutex<Option<HashMap<u64, oneshot::Sender<Frame>>>>;

/// A request that is on its way. Dropping this forgets the reply; the request may still be served.
#[derive(Debug)]
#[must_use = "the outcome of a call is in its reply"]
pub struct PendingReply {
    reply: oneshot::Receiver<Frame>,
    waiting: Arc<Waiting>,
    request_id: u64,
    /// Keeps a connection open that was replaced meanwhile.
    _connection: Option<mpsc::Sender<Frame>>,
}

/// What a liveness probe found (replication.md 2.12 L2).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ProbeOutcome {
    /// Nobody listens there.
    Refused,
    Alive(WhoAmIReply),
    /// No answer in time, or an unreachable host: no verdict.
    Unknown(String),
}

impl Peers {
    /// # Panics
    /// Outside of a tokio runtime: the current one will run the connections' tasks.
    pub fn new(identity: Arc<Identity>, limits: Limits) -> Self {
        Self::from_address(identity, limits, None)
    }

    /// As [`Peers::new`], from this address of the machine.
    pub fn from_address(identity: Arc<Identity>, limits: Limits, source: Option<IpAddr>) -> Self {
        Self::over(Connector::of_node(source), Some(identity), limits)
    }

    /// Connections of a client to the clients ports of nodes.
    ///
    /// # Panics
    /// As [`Peers::new`].
    pub fn of_client(limits: Limits) -> Self {
        Self::over(Connector::of_client(), None, limits)
    }

    /// Native connections through `connector`: a node's, or without an identity a client's.
    pub fn over(
        connector: Connector,
        identity: Option<Arc<Identity>>,
        limits: Limits,
    ) -> Self {
        Self::open_as(identity, None, limits, connector, Handle::current(), Arc::default())
    }

    /// Connections of the same node, but others, that `runtime` serves.
    pub fn on(&self, runtime: Handle) -> Self {
        let Shared { identity, dialect, limits, connector, offers, .. } = &*self.shared;
        let (identity, dialect) = (identity.clone(), dialect.clone());
        Self::open_as(identity, dialect, *limits, connector.clone(), runtime, offers.clone())
    }

    /// As [`Peers::of_client`], to nodes that speak another protocol.
    ///
    /// # Panics
    /// As [`Peers::new`].
    pub fn in_dialect(dialect: Arc<dyn Dialect>, limits: Limits) -> Self {
        let connector = Connector::of_client();
        Self::open_as(None, Some(dialect), limits, connector, Handle::current(), Arc::default())
    }

    fn open_as(
        identity: Option<Arc<Identity>>,
        dialect: Option<Arc<dyn Dialect>>,
        limits: Limits,
        connector: Connector,
        runtime: Handle,
        offers: Arc<Offers>,
    ) -> Self {
        let (handshake_warnings, by_address) = Default::default();
        let shared = Shared {
            identity,
            dialect,
            limits,
            connector,
            handshake_warnings,
            runtime,
            by_address,
            offers,
        };
        Self { shared: Arc::new(shared) }
    }

    pub(super) fn timeouts(&self) -> super::timeouts::Timeouts {
        self.shared.connector.timeouts()
    }

    pub(super) fn offers(&self) -> Arc<Offers> {
        self.shared.offers.clone()
    }

    /// Sizes the time-outs of this node's new connections for a network that needs this election time-out.
    pub fn scale_timeouts(&self, election_timeout: Duration) {
        self.shared.connector.scale_timeouts(election_timeout);
    }

    /// Looks the host up in the background, so that its address is known during a resolver outage.
    pub fn resolve_ahead(&self, address: &HostPort) {
        self.shared.connector.resolve_ahead(address);
    }

    /// The layout in which these connections send messages.
    pub fn form(&self) -> Form {
        self.shared.identity.as_ref().map_or_else(Form::default, |it| it.form())
    }

    /// Sends one request and waits for its reply.
    ///
    /// Cancel safe; a cancelled or timed-out request may still be served.
    pub async fn call<Q: Serialize, R: DeserializeOwned>(
        &self,
        to: &HostPort,
        kind: Kind,
        body: &Q,
        payload: Bytes,
        within: Duration,
    ) -> Result<(R, Bytes), Error> {
        #[cfg(feature = "simulation")]
        if let Some((network, from)) =
            super::simulated::installed().zip(self.shared.identity.clone())
        {
            let frame = Frame::with_payload(self.form().kind(kind), 0, body, payload);
            return super::simulated::call(network, from, to, frame, within).await;
        }
        let deadline = Instant::now() + within;
        let pending = timeout_at(deadline, self.send(to, kind, body, payload)).await;
        let pending = pending.unwrap_or_else(|_| Err(too_late(to)))?;
        timeout_at(deadline, pending.reply()).await.map_err(|_| Error::Timeout(within))?
    }

    /// Sends one request, which is under way when this returns. Requests to one node keep the order in which they were
    /// sent, unless the connection breaks between them.
    ///
    /// Cancel safe: a cancelled request was not sent.
    pub async fn send<Q: Serialize>(
        &self,
        to: &HostPort,
        kind: Kind,
        body: &Q,
        payload: Bytes,
    ) -> Result<PendingReply, Error> {
        self.connection(to).await?.send(self.form().kind(kind), body, payload)
    }

    /// Opens a connection of its own and asks who is there. It does not share the fate of an established connection.
    /// A broker that has offered a connection is asked there first, because it may accept no other.
    pub async fn probe(&self, address: &HostPort, within: Duration) -> ProbeOutcome {
        #[cfg(feature = "simulation")]
        if let Some((network, from)) =
            super::simulated::installed().zip(self.shared.identity.clone())
        {
            return network.probe(from, address.clone()).await;
        }
        let asked = timeout(within, async {
            if let Some(offered) = self.shared.offers.newest(address)
                && let Some(reply) = offered.who_am_i().await
            {
                return Ok(reply);
            }
            // Without stores or credentials for its listener, only the socket can tell.
            self.shared
                .connector
                .check_listening(address)
                .await
                .map_err(|source| Error::Connect { address: address.clone(), source })?;
            let (mut reader, mut writer, _) = self.open_stream(address, Purpose::Probe).await?;
            let lost = |error: io::Error| Error::Lost(error.to_string());
            writer.write_frame(&Frame::new(Kind::WhoAmI, 0, &WhoAmI)).await.map_err(lost)?;
            let frame = reader.read_frame().await.map_err(lost)?;
            let frame = frame.ok_or_else(|| Error::Lost("closed".to_owned()))?;
            Ok(frame.body::<WhoAmIReply>()?)
        });
        match asked.await {
            Ok(Ok(reply)) => ProbeOutcome::Alive(reply),
            Ok(Err(Error::Connect { source, .. }))
                if source.kind() == io::ErrorKind::ConnectionRefused =>
            {
                ProbeOutcome::Refused
            }
            Ok(Err(error)) => ProbeOutcome::Unknown(error.to_string()),
            Err(_) => ProbeOutcome::Unknown(format!("no answer within {within:?}")),
        }
    }

    /// Opens a connection that belongs to the caller, on the caller's runtime; hellos are exchanged.
    pub async fn open_stream(
        &self,
        address: &HostPort,
        purpose: Purpose,
    ) -> Result<(FrameReader, FrameWriter, HelloReply), Error> {
        #[cfg(feature = "simulation")]
        if let Some((network, from)) =
            super::simulated::installed().zip(self.shared.identity.clone())
        {
            return network.open(from, address.clone()).await;
        }
        Ok(self.open_session(address, purpose).await?.0)
    }

    /// Also returns the lifetime of the SASL session.
    async fn open_session(
        &self,
        address: &HostPort,
        purpose: Purpose,
    ) -> Result<((FrameReader, FrameWriter, HelloReply), Option<Duration>), Error> {
        let Shared { identity, connector, limits, handshake_warnings, .. } = &*self.shared;
        let connect_error = |source: io::Error| {
            // Callers retry quietly, but a wrong protocol or certificate needs an operator.
            let is_mismatch = source.kind() == io::ErrorKind::InvalidData;
            if identity.is_some() && is_mismatch && handshake_warnings.is_due() {
                warn!(%address, error = %source, "handshake with another node failed; see docs/node-authentication.md");
            }
            Error::Connect { address: address.clone(), source }
        };
        let (stream, route) = connector.open(address, purpose).await.map_err(connect_error)?;
        let (mut reader, mut writer) = stream.into_frames(limits.frame_size_max);
        let answered = self.say_hello(&mut reader, &mut writer, &route, purpose).await;
        let (frame, lifetime) = answered.map_err(|error| {
            let causes = match identity {
                Some(_) => "the node may be stopping, or this is not its controller listener",
                None => "the broker may be starting or at a connection limit, or it is not Kontiki",
            };
            let foreign = match identity {
                Some(_) => foreign_answer_to_node(reader.buffered()),
                None => foreign_answer(reader.buffered()),
            };
            connect_error(foreign.unwrap_or_else(|| explain_close(error, causes)))
        })?;
        let reply: HelloReply = frame.body()?;
        match reply.refused {
            Some(refused) => Err(Error::Refused { address: address.clone(), refused }),
            None => Ok(((reader, writer, reply), lifetime)),
        }
    }

    /// Logs in and sends the hello. Returns the frame that answers it, and the session's lifetime.
    async fn say_hello(
        &self,
        reader: &mut FrameReader,
        writer: &mut FrameWriter,
        route: &Route,
        purpose: Purpose,
    ) -> io::Result<(Frame, Option<Duration>)> {
        let (mut preface, hello): (&[u8], _) = match &self.shared.identity {
            Some(identity) => (&[], identity.hello(purpose)),
            None => {
                let software = SOFTWARE.replacen("kontiki", self.shared.connector.program, 1);
                (&CLIENT_PREFACE, Hello { cluster_id: None, node: None, purpose, software })
            }
        };
        let mut lifetime = None;
        if let Some(credentials) = route.dial.login.as_deref() {
            let (preface, host) = (std::mem::take(&mut preface), &route.address.host);
            lifetime = login::log_in((reader, writer), preface, credentials, host).await?;
        }
        writer.write_parts(preface, &Frame::new(Kind::Hello, 0, &hello).encode_head()).await?;
        let frame = timeout(self.shared.limits.hello_timeout, login::read_answer(reader)).await??;
        Ok((frame, lifetime))
    }

    async fn connection(&self, to: &HostPort) -> Result<Arc<Connection>, Error> {
        let peer = self.shared.by_address.lock().entry(to.clone()).or_default().clone();
        if let Some(connection) = peer.live_connection().or_else(|| self.shared.offers.newest(to)) {
            return Ok(connection);
        }
        let opening = peer.opening.clone().lock_owned().await;
        if let Some(connection) = peer.live_connection() {
            return Ok(connection);
        }
        // On the connection's own runtime, so that its socket is polled there whoever called.
        let (peers, address) = (self.clone(), to.clone());
        let opened = self.shared.runtime.spawn(boxed(async move {
            let expiring = peer.connection.lock().take();
            if let Some(expiring) = expiring {
                expiring.finish_writes().await;
            }
            let connection = peers.open(&address).await?;
            *peer.connection.lock() = Some(connection.clone());
            drop(opening);
            Ok(connection)
        }));
        opened.await.map_err(|error| Error::Lost(error.to_string()))?
    }

    async fn open(&self, address: &HostPort) -> Result<Arc<Connection>, Error> {
        let Shared { identity, dialect, limits, .. } = &*self.shared;
        if let Some(dialect) = dialect {
            let line = timeout(limits.hello_timeout, dialect.open_session(address)).await;
            let (line, lifetime) = line.unwrap_or_else(|_| Err(too_late(address)))?;
            return Ok(Connection::of_line(line, lifetime));
        }
        let purpose = match identity {
            Some(_) => Purpose::Control,
            None => Purpose::Client,
        };
        let ((reader, writer, _), lifetime) = self.open_session(address, purpose).await?;
        // Sessions between nodes do not expire, and a new login would fail during an outage of the identity provider.
        let lifetime = lifetime.filter(|_| identity.is_none());
        Ok(Connection::start(reader, writer, limits.calls_max, lifetime))
    }
}

fn too_late(address: &HostPort) -> Error {
    Error::Connect { address: address.clone(), source: io::ErrorKind::TimedOut.into() }
}

impl Peer {
    fn live_connection(&self) -> Option<Arc<Connection>> {
        let open = self.connection.lock().clone().filter(|it| it.is_open());
        open.filter(|it| it.renew_at.is_none_or(|at| Instant::now() < at))
    }
}

impl Connection {
    fn new(
        to_write: mpsc::Sender<Frame>,
        waiting: Arc<Waiting>,
        lifetime: Option<Duration>,
    ) -> Arc<Self> {
        let (next_request_id, last_produce_id) = (AtomicU64::new(1), AtomicU64::new(0));
        let renew_at = login::renewal_time(lifetime);
        Arc::new(Self { to_write, waiting, next_request_id, last_produce_id, renew_at })
    }

    pub(super) fn is_open(&self) -> bool {
        self.waiting.lock().is_some()
    }

    /// `None` if the connection has ended.
    pub(super) async fn who_am_i(&self) -> Option<WhoAmIReply> {
        let pending = self.send(Kind::WhoAmI, &WhoAmI, Bytes::new()).ok()?;
        Some(pending.reply().await.ok()?.0)
    }

    pub(super) async fn closed(&self) {
        self.to_write.closed().await;
    }

    /// Waits briefly for the answer to the last produce request, so that the next connection does not overtake it.
    async fn finish_writes(&self) {
        let deadline = Instant::now() + Duration::from_secs(1);
        let last = self.last_produce_id.load(Ordering::Relaxed);
        let is_pending = || self.waiting.lock().as_ref().is_some_and(|it| it.contains_key(&last));
        while is_pending() && Instant::now() < deadline {
            sleep(Duration::from_millis(1)).await;
        }
    }

    /// Starts the reading and the writing task on the current runtime.
    pub(super) fn start(
        mut reader: FrameReader,
        mut writer: FrameWriter,
        calls_max: usize,
        lifetime: Option<Duration>,
    ) -> Arc<Self> {
        let (to_write, mut queue) = mpsc::channel::<Frame>(calls_max);
        let waiting: Arc<Waiting> = Arc::new(Mutex::new(Some(HashMap::new())));
        let write = async move {
            while let Some(frame) = queue.recv().await {
                if writer.write_frame(&frame).await.is_err() {
                    return;
                }
            }
        };
        let replies = waiting.clone();
        let read = async move {
            while let Ok(Some(frame)) = reader.read_frame().await {
                deliver(&replies, frame);
            }
        };
        let ended = waiting.clone();
        tokio::spawn(boxed(async move {
            tokio::select! {
                () = read => {}
                () = write => {}
            }
            // Drops every waiter: their outcome is unknown. No new call can enter.
            ended.lock().take();
        }));
        Self::new(to_write, waiting, lifetime)
    }

    fn of_line((to_write, mut replies): Line, lifetime: Option<Duration>) -> Arc<Self> {
        let waiting: Arc<Waiting> = Arc::new(Mutex::new(Some(HashMap::new())));
        let ended = waiting.clone();
        tokio::spawn(boxed(async move {
            while let Some(frame) = replies.recv().await {
                deliver(&ended, frame);
            }
            ended.lock().take();
        }));
        Self::new(to_write, waiting, lifetime)
    }

    fn send<Q: Serialize>(
        &self,
        kind: Kind,
        body: &Q,
        payload: Bytes,
    ) -> Result<PendingReply, Error> {
        let request_id = self.next_request_id.fetch_add(1, Ordering::Relaxed);
        let (sender, reply) = oneshot::channel();
        let frame = Frame::with_payload(kind, request_id, body, payload);
        match self.waiting.lock().as_mut() {
            Some(waiting) => waiting.insert(request_id, sender),
            None => return Err(Error::Lost("closed".to_owned())),
        };
        if kind == Kind::ClientProduce {
            self.last_produce_id.store(request_id, Ordering::Relaxed);
        }
        let _connection = self.renew_at.map(|_| self.to_write.clone());
        let pending =
            PendingReply { reply, waiting: self.waiting.clone(), request_id, _connection };
        self.to_write.try_send(frame).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => Error::Busy,
            mpsc::error::TrySendError::Closed(_) => Error::Lost("closed".to_owned()),
        })?;
        Ok(pending)
    }
}

fn deliver(waiting: &Waiting, frame: Frame) {
    let waiter = waiting.lock().as_mut().and_then(|w| w.remove(&frame.request_id));
    if let Some(waiter) = waiter {
        // The caller may have given up.
        let _ = waiter.send(frame);
    }
}

impl PendingReply {
    /// Waits for the reply. How long is for the caller to say.
    pub async fn reply<R: DeserializeOwned>(mut self) -> Result<(R, Bytes), Error> {
        let frame = (&mut self.reply)
            .await
            .map_err(|_| Error::Lost("closed before the reply".to_owned()))?;
        if frame.kind == Kind::Error {
            return Err(Error::Remote(frame.body::<WireError>()?));
        }
        Ok((frame.body()?, frame.payload))
    }
}

impl Drop for PendingReply {
    fn drop(&mut self) {
        if let Some(waiting) = self.waiting.lock().as_mut() {
            waiting.remove(&self.request_id);
        }
    }
}

/// Has the kernel end an idle connection whose other side is gone. Bytes in flight get the kernel's own time-out.
pub fn end_when_silent(stream: &TcpStream) -> io::Result<()> {
    SockRef::from(stream).set_tcp_keepalive(&KEEPALIVE)
}

#[cfg(test)]
#[path = "peers_test.rs"]
mod tests;
