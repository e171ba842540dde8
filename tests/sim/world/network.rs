//! The network of a run: calls that are late, lost or repeated, and replica streams that behave like TCP.

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use kontiki_net::simulated::{Network, Opened, frames};
use kontiki_net::{BoxFuture, Error, Identity, ProbeOutcome, Reply};
use kontiki_protocol::protocol::native::{
    Frame, HelloReply, Kind, NodeHello, WhoAmIReply, WireError,
};
use kontiki_protocol::types::simulation::{Group, random, with_world};
use kontiki_protocol::types::tasks::{sleep, timeout};
use kontiki_protocol::types::{HostPort, NodeId};
use kontiki_quorum::transport::Router;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio::sync::oneshot;

use super::partial::Partial;
use super::{Cluster, elapsed};
use crate::cluster::pause_up_to;
use crate::nemesis::pick;

/// The simulated socket buffer size of a replica stream (a replication connection between two brokers).
const BUFFER_SIZE: usize = 64 << 10;
/// A connection ends when sent bytes stay unacknowledged for this long.
const UNACKNOWLEDGED_MAX: Duration = Duration::from_secs(2);
/// The longest pause of the kernel between two retransmissions.
const BACKOFF_MAX: Duration = Duration::from_secs(120);
const RETRANSMISSION: Duration = Duration::from_millis(100);

/// The peer address of a node. No socket is opened there.
pub(crate) fn peer_address(node: NodeId) -> HostPort {
    HostPort {
        host: "127.0.0.1".to_owned(),
        port: 9000 + u16::try_from(node.0).expect("a small number"),
    }
}

fn node_at(address: &HostPort) -> NodeId {
    NodeId(i32::from(address.port) - 9000)
}

fn hello(identity: &Identity) -> NodeHello {
    NodeHello {
        node_id: identity.node_id,
        directory_id: identity.directory_id,
        incarnation: identity.incarnation,
        broker_epoch: identity.broker_epoch(),
    }
}

#[derive(Default)]
pub(crate) struct Links {
    delay_us_max: usize,
    loss_permille: usize,
    repeated_permille: usize,
    /// True once the faults have ended, so that no message is lost or much delayed.
    pub(crate) is_calm: bool,
    /// The (from, to) pairs between which messages are lost. A pair is listed once for each fault that cuts it.
    pub(crate) cuts: Vec<(NodeId, NodeId)>,
    pub(crate) slow: BTreeSet<NodeId>,
    pub(crate) partial: BTreeMap<NodeId, Partial>,
    /// Until when a lost large packet holds up the calls of the first node to the second.
    clogged: BTreeMap<(NodeId, NodeId), Duration>,
    /// The open connections, keyed by the calling and the called node process.
    connections: BTreeMap<(Group, Group), (NodeHello, NodeId)>,
    /// The node processes that ended with a power loss of their machine.
    powerless: BTreeSet<Group>,
}

impl Links {
    pub(crate) fn draw() -> Self {
        Self {
            delay_us_max: pick(&[300, 2000, 10_000]),
            loss_permille: pick(&[0, 0, 2, 10]),
            repeated_permille: pick(&[0, 20, 200]),
            ..Self::default()
        }
    }
}

fn happens(permille: usize) -> bool {
    random(|random| random.below(1000)) < permille
}

fn refused(address: HostPort) -> Error {
    Error::Connect { address, source: io::ErrorKind::ConnectionRefused.into() }
}

impl Cluster {
    /// Waits for the network delay of one message. Returns false if the message is lost.
    pub(crate) async fn travel(&self, from: NodeId, to: NodeId) -> bool {
        let (delay_us_max, is_lost) = {
            let links = self.links.lock();
            let is_slow = links.slow.contains(&from) || links.slow.contains(&to);
            let is_late = is_slow || (!links.is_calm && happens(5));
            let delay_us_max = if is_late { 200_000 } else { links.delay_us_max };
            (delay_us_max, !links.is_calm && happens(links.loss_permille))
        };
        sleep(Duration::from_micros(100 + random(|random| random.below(delay_us_max)) as u64))
            .await;
        !is_lost && !self.links.lock().cuts.contains(&(from, to))
    }

    /// Like [`Cluster::travel`], but never completes if the message is lost. The caller's deadline ends the wait.
    async fn arrive(&self, from: NodeId, to: NodeId) {
        if !self.travel(from, to).await {
            pending::<()>().await;
        }
    }

    /// Connects to `address`. A firewall fault between the two nodes refuses the connection, or never answers.
    async fn dial(&self, from: NodeId, address: &HostPort, is_stream: bool) -> Result<(), Error> {
        self.arrive(from, node_at(address)).await;
        match self.dial_cut(from, node_at(address), is_stream) {
            Some(cut) if cut.refuses => Err(refused(address.clone())),
            Some(_) => pending().await,
            None => Ok(()),
        }
    }

    /// Models head-of-line blocking. Calls share a connection, so none completes behind a message that is too large,
    /// until the kernel closes the connection.
    async fn queue(&self, connection: (NodeId, NodeId), is_too_large: bool) -> Result<(), Error> {
        let left = {
            let mut links = self.links.lock();
            let until = links.clogged.entry(connection).or_default();
            if is_too_large && *until <= elapsed() {
                *until = elapsed() + UNACKNOWLEDGED_MAX;
            }
            until.saturating_sub(elapsed())
        };
        if left.is_zero() {
            return Ok(());
        }
        sleep(left).await;
        Err(Error::Lost("closed before the reply".to_owned()))
    }

    /// Returns the error for an address at which no process listens. Never completes if the machine has no power.
    async fn find_nobody(&self, address: HostPort) -> Error {
        if self.host(node_at(&address), |host| host.is_off) {
            pending::<()>().await;
        }
        refused(address)
    }

    /// Spawns the handling of a frame on node `to`, and returns the future of its reply. `None` if the node is not running.
    fn serve(
        &self,
        (caller, from): (Group, NodeHello),
        to: NodeId,
        frame: Frame,
    ) -> Option<impl Future<Output = Option<Result<Reply, WireError>>> + use<>> {
        let (group, node) = self.life(to)?;
        let is_alive = self.host(from.node_id, |host| host.group == Some(caller));
        let is_new =
            is_alive && self.links.lock().connections.insert((caller, group), (from, to)).is_none();
        let (sender, reply) = oneshot::channel();
        let (cluster, receiver) = (self.clone(), self.clone());
        let serving = async move {
            let service = node.peer_service();
            if is_new {
                service.on_connected(from);
            }
            let ballot = (frame.kind == Kind::RaftVote).then(|| frame.clone());
            let reply = service.on_call(Some(from), frame).await;
            if let (Some(ballot), Ok(reply)) = (ballot, &reply) {
                cluster.on_ballot(to, &ballot, reply);
            }
            let _ = sender.send(reply);
        };
        with_world(|world| world.spawn_in(group, serving));
        Some(async move { reply.await.ok().filter(|_| !receiver.was_interrupted(group)) })
    }

    /// Tells the nodes that the process `caller` was connected to that its connections have closed. After a power loss,
    /// they learn it only after a timeout.
    pub(crate) fn close_connections(&self, caller: Group, has_lost_power: bool) {
        let mut links = self.links.lock();
        links.powerless.extend(has_lost_power.then_some(caller));
        let closed = links.connections.extract_if(.., |(from, _), _| *from == caller);
        for ((_, group), (from, to)) in closed {
            let Some((_, node)) = self.life(to).filter(|life| life.0 == group) else { continue };
            let cluster = self.clone();
            let closing = async move {
                if has_lost_power || !cluster.travel(from.node_id, to).await {
                    sleep(UNACKNOWLEDGED_MAX).await;
                }
                node.peer_service().on_disconnected(from);
            };
            with_world(|world| world.spawn_in(group, closing));
        }
    }

    /// Creates one direction of a replica stream from the process `sender`. Returns the ends to write to and to read from.
    fn pipe(
        &self,
        sender: Group,
        from: NodeId,
        to: NodeId,
        is_from_dialler: bool,
    ) -> (DuplexStream, DuplexStream) {
        let (dialler, target) = if is_from_dialler { (from, to) } else { (to, from) };
        let ((write, mut sent), (mut arrived, read)) = (duplex(BUFFER_SIZE), duplex(BUFFER_SIZE));
        let cluster = self.clone();
        let carrying = async move {
            let mut bytes = Vec::with_capacity(BUFFER_SIZE);
            loop {
                bytes.clear();
                let is_closed = !matches!(sent.read_buf(&mut bytes).await, Ok(1..));
                if cluster.links.lock().powerless.contains(&sender) {
                    return pause_up_to(3000).await;
                }
                if cluster.was_interrupted(sender) {
                    return;
                }
                let cut = cluster.dial_cut(dialler, target, true);
                if cut.is_some() || cluster.is_too_large(from, to, bytes.len()) {
                    // Only the dialler's socket has a time-out.
                    let wait = if is_from_dialler { UNACKNOWLEDGED_MAX } else { BACKOFF_MAX };
                    return sleep(wait * u32::from(cut.is_none_or(|it| !it.refuses))).await;
                }
                let delivery = async {
                    while !cluster.travel(from, to).await {
                        sleep(RETRANSMISSION).await;
                    }
                };
                let is_delivered = timeout(UNACKNOWLEDGED_MAX, delivery).await.is_ok();
                if is_closed || !is_delivered || arrived.write_all(&bytes).await.is_err() {
                    return;
                }
            }
        };
        with_world(|world| world.spawn_in(0, carrying));
        (write, read)
    }
}

impl Network for Cluster {
    fn probe(&self, from: Arc<Identity>, to: HostPort) -> BoxFuture<'static, ProbeOutcome> {
        Wire { cluster: self.clone(), from }.probe(to)
    }

    fn call(
        &self,
        from: Arc<Identity>,
        address: HostPort,
        frame: Frame,
    ) -> BoxFuture<'static, Result<Reply, Error>> {
        let (cluster, to) = (self.clone(), node_at(&address));
        Box::pin(async move {
            let caller = (with_world(|world| world.current_group()), hello(&from));
            cluster.dial(from.node_id, &address, false).await?;
            let (connection, size) = ((from.node_id, to), frame.body.len() + frame.payload.len());
            cluster.queue(connection, cluster.is_too_large(from.node_id, to, size)).await?;
            let repeated_permille = cluster.links.lock().repeated_permille;
            if matches!(frame.kind, Kind::RaftAppend | Kind::RaftVote) && happens(repeated_permille)
            {
                let (cluster, frame) = (cluster.clone(), frame.clone());
                let repeating = async move {
                    pause_up_to(400).await;
                    drop(cluster.serve(caller, to, frame));
                };
                with_world(|world| world.spawn_in(0, repeating));
            }
            let Some(served) = cluster.serve(caller, to, frame) else {
                return Err(cluster.find_nobody(address).await);
            };
            let reply = served.await.ok_or_else(|| Error::Lost("the node died".to_owned()))?;
            cluster.arrive(to, from.node_id).await;
            let size = reply.as_ref().map_or(0, |it| it.body.len() + it.payload.len());
            cluster.queue(connection, cluster.is_too_large(to, from.node_id, size)).await?;
            reply.map_err(Error::Remote)
        })
    }

    fn open(
        &self,
        from: Arc<Identity>,
        address: HostPort,
    ) -> BoxFuture<'static, Result<Opened, Error>> {
        let (cluster, to) = (self.clone(), node_at(&address));
        Box::pin(async move {
            let follower = hello(&from);
            cluster.dial(from.node_id, &address, true).await?;
            let Some((group, node)) = cluster.life(to) else {
                return Err(cluster.find_nobody(address).await);
            };
            let own = with_world(|world| world.current_group());
            let (write, leader_reads) = cluster.pipe(own, from.node_id, to, true);
            let (leader_writes, read) = cluster.pipe(group, to, from.node_id, false);
            let (sender, greeting) = oneshot::channel();
            let accepting = async move {
                let leader = node.identity();
                let _ = sender.send(HelloReply {
                    cluster_id: leader.cluster_id(),
                    node_id: leader.node_id,
                    directory_id: leader.directory_id,
                    incarnation: leader.incarnation,
                    refused: None,
                });
                let (reader, writer) = frames(leader_reads, leader_writes);
                node.peer_service().on_replica_stream(follower, reader, writer);
            };
            with_world(|world| world.spawn_in(group, accepting));
            let greeting = greeting.await.map_err(|_| refused(address))?;
            cluster.arrive(to, from.node_id).await;
            let (reader, writer) = frames(read, write);
            Ok((reader, writer, greeting))
        })
    }
}

/// The router that connects one node's quorum to the simulated network.
pub(crate) struct Wire {
    pub(crate) from: Arc<Identity>,
    pub(crate) cluster: Cluster,
}

impl fmt::Debug for Wire {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Wire({})", self.from.node_id)
    }
}

impl Router for Wire {
    fn call(&self, to: HostPort, frame: Frame) -> BoxFuture<'static, Result<Reply, Error>> {
        self.cluster.call(self.from.clone(), to, frame)
    }

    fn probe(&self, address: HostPort) -> BoxFuture<'static, ProbeOutcome> {
        let (cluster, from, to) = (self.cluster.clone(), self.from.node_id, node_at(&address));
        let probing = async move {
            if cluster.dial(from, &address, false).await.is_err() {
                return Some(ProbeOutcome::Refused);
            }
            let life = cluster.life(to).map(|(group, node)| (group, node.identity().incarnation));
            let Some((group, incarnation)) = life else {
                cluster.find_nobody(address).await;
                return Some(ProbeOutcome::Refused);
            };
            // A paused node does not answer.
            let (sender, answer) = oneshot::channel();
            with_world(|world| world.spawn_in(group, async move { _ = sender.send(()) }));
            answer.await.ok()?;
            cluster.arrive(to, from).await;
            Some(ProbeOutcome::Alive(WhoAmIReply { node_id: to, incarnation }))
        };
        Box::pin(async move {
            let outcome = timeout(Duration::from_millis(150), probing).await.ok().flatten();
            outcome.unwrap_or_else(|| ProbeOutcome::Unknown("no answer".to_owned()))
        })
    }
}
