//! The follower's side of replica streams: one connection per leader broker, carrying all partitions that follow it
//! (design D6).
//!
//! The reconciler says which partitions follow whom. The stream subscribes them, applies what is pushed, and
//! acknowledges: at once what counts as stored already, the rest when the flusher says so, all partitions of a flush
//! round in one frame. A subscription that ended is made again under a new slot.
//!
//! Connections are kept to every unfenced broker, followed or not, so that a change of leaders finds them open.
//!
//! Invariant: an acknowledgement holds what the partition said under its lock for exactly that slot, so progress made
//! under one leadership is never reported under another (18).

mod connection;
mod subscriptions;
mod watchdog;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::Notify;

use self::connection::Stream;
use crate::broker::metrics::Metrics;
use crate::broker::partition::Partition;
use crate::broker::publication::Publication;
use crate::controller::judge::StreamFailure;
use crate::net::Peers;
use crate::types::gather::Gather;
use crate::types::tasks::{boxed, spawn_on};
use crate::types::{HostPort, IncarnationId, NodeId, TopicIdPartition, random};

/// All streams of this broker on which it follows.
#[derive(Debug)]
pub(in crate::broker) struct FollowerStreams {
    peers: Peers,
    data: Handle,
    metrics: Metrics,
    publication: Arc<Publication>,
    /// Of the watchdogs.
    tick: Duration,
    by_leader: Mutex<HashMap<NodeId, Arc<Stream>>>,
    by_partition: Mutex<HashMap<TopicIdPartition, Arc<Stream>>>,
    /// Slots only grow, so that a leader can tell the later of two subscriptions.
    next_slot: Arc<AtomicU32>,
}

/// Where a broker listens, in one of its lives.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::broker) struct Target {
    pub(in crate::broker) peer: HostPort,
    pub(in crate::broker) incarnation: IncarnationId,
    /// Whether to keep a connection without a partition to follow.
    pub(in crate::broker) is_unfenced: bool,
}

impl FollowerStreams {
    pub(in crate::broker) fn new(
        peers: Peers,
        data: Handle,
        metrics: Metrics,
        publication: Arc<Publication>,
        tick: Duration,
    ) -> Self {
        Self {
            peers,
            data,
            metrics,
            publication,
            tick,
            by_leader: Mutex::default(),
            by_partition: Mutex::default(),
            // A leader may notice the end of an earlier life's stream late: that must end none of this life's slots.
            next_slot: Arc::new(AtomicU32::new(first_slot())),
        }
    }

    /// Where to find the broker; `None` when it is not registered any more.
    pub(in crate::broker) fn set_target(&self, leader: NodeId, target: Option<Target>) {
        self.stream(leader).set_target(target);
    }

    /// Subscribes the partition at its present leader, in its present epoch.
    pub(in crate::broker) fn follow(&self, leader: NodeId, partition: &Arc<Partition>) {
        let id = partition.id();
        let stream = self.stream(leader);
        let before = self.by_partition.lock().insert(id, stream.clone());
        if let Some(before) = before.filter(|before| before.leader != leader) {
            before.unfollow(id);
        }
        stream.follow(partition.clone());
    }

    /// The partition follows nobody.
    pub(in crate::broker) fn unfollow(&self, id: TopicIdPartition) {
        if let Some(stream) = self.by_partition.lock().remove(&id) {
            stream.unfollow(id);
        }
    }

    /// This broker has another broker epoch: leaders must hear of it.
    pub(in crate::broker) fn reconnect_all(&self) {
        for stream in self.by_leader.lock().values() {
            stream.state.lock().generation += 1;
            stream.reconnect.notify_one();
        }
    }

    /// The streams that deliver nothing, by leader.
    pub(in crate::broker) fn failures(&self) -> BTreeMap<NodeId, StreamFailure> {
        let failure = |it: &Arc<Stream>| Some((it.leader, it.watchdog.lock().failure(self.tick)?));
        self.by_leader.lock().values().filter_map(failure).gather()
    }

    fn stream(&self, leader: NodeId) -> Arc<Stream> {
        let mut streams = self.by_leader.lock();
        let stream = streams.entry(leader).or_insert_with(|| {
            let stream = Arc::new(Stream {
                leader,
                metrics: self.metrics.clone(),
                next_slot: self.next_slot.clone(),
                publication: self.publication.clone(),
                tick: self.tick,
                watchdog: Mutex::default(),
                state: Mutex::default(),
                acks: Arc::default(),
                news: Notify::new(),
                reconnect: Notify::new(),
            });
            spawn_on(&self.data, boxed(stream.clone().run(self.peers.clone())));
            stream
        });
        stream.clone()
    }
}

/// Any, with room for two thousand million more.
fn first_slot() -> u32 {
    u32::try_from(random::seed() >> 33).expect("31 bits")
}
