//! The follower's side of replica streams: `num.replica.fetchers` connections per leader broker, which share the
//! partitions that follow it.
//!
//! The reconciler says which partitions follow whom. The stream subscribes them, applies what is pushed, and
//! acknowledges: at once what counts as stored already, the rest when the flusher says so, all partitions of a flush
//! round in one frame. A subscription that ended is made again under a new slot.
//!
//! Connections are kept to every unfenced broker, followed or not, so that a change of leaders finds them open.
//!
//! Invariant: an acknowledgement holds what the partition said under its lock for exactly that slot, so progress made
//! under one leadership is never reported under another (18).

mod catch_up;
mod connection;
mod subscriptions;
mod watchdog;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::Notify;

use self::connection::Stream;
use self::subscriptions::Subscriptions;
use super::number::{STREAMS_MAX, StreamNumber};
use crate::broker::metrics::Metrics;
use crate::broker::partition::Partition;
use crate::controller::judge::StreamFailure;
use crate::net::Peers;
use crate::types::hashing::HashMap;
use crate::types::tasks::{boxed, spawn_on};
use crate::types::{HostPort, IncarnationId, NodeId, TopicIdPartition, random};

/// All streams of this broker on which it follows.
#[derive(Debug)]
pub(in crate::broker) struct FollowerStreams {
    peers: Peers,
    data: Handle,
    metrics: Metrics,
    /// Of the watchdogs.
    tick: Duration,
    static_count: u32,
    /// Locked before the state of a stream.
    routes: Mutex<Routes>,
    /// Slots only grow, so that a leader can tell the later of two subscriptions.
    next_slot: Arc<AtomicU32>,
}

#[derive(Debug, Default)]
struct Routes {
    /// Regular streams per leader.
    count: u32,
    by_leader: BTreeMap<NodeId, Leader>,
    by_partition: HashMap<TopicIdPartition, Arc<Stream>>,
}

#[derive(Debug, Default)]
struct Leader {
    target: Option<Target>,
    streams: BTreeMap<StreamNumber, Arc<Stream>>,
    /// Partitions take the streams in turn. Their numbers would not spread: a broker leads every nth.
    last_index: u32,
}

impl Routes {
    fn streams(&self) -> impl Iterator<Item = &Arc<Stream>> {
        self.by_leader.values().flat_map(|it| it.streams.values())
    }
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
        tick: Duration,
        static_count: u32,
    ) -> Self {
        Self {
            peers,
            data,
            metrics,
            tick,
            static_count,
            routes: Mutex::new(Routes { count: 1, ..Routes::default() }),
            // A leader may notice the end of an earlier life's stream late: that must end none of this life's slots.
            next_slot: Arc::new(AtomicU32::new(first_slot())),
        }
    }

    /// Spreads the partitions anew if the dynamic setting has changed the number of streams.
    pub(in crate::broker) fn set_count(self: &Arc<Self>, dynamic: Option<u32>) {
        let count = dynamic.unwrap_or(self.static_count).clamp(1, STREAMS_MAX);
        let mut routes = self.routes.lock();
        if std::mem::replace(&mut routes.count, count) == count {
            return;
        }
        let mut followed = BTreeMap::new();
        for stream in routes.streams() {
            let mut state = stream.state.lock();
            state.is_kept_open = is_kept_open(stream.number, count);
            followed.extend(
                state.followed.iter().map(|(id, it)| (*id, (stream.leader, it.partition.clone()))),
            );
            stream.reconnect.notify_one();
        }
        for leader in Vec::from_iter(routes.by_leader.keys().copied()) {
            self.open_regular(&mut routes, leader);
        }
        drop(routes);
        // One at a time, because the control runtime takes this lock too.
        for (id, (leader, partition)) in followed {
            let slot = self.routes.lock().by_partition.remove(&id).and_then(|it| it.unfollow(id));
            slot.into_iter().for_each(|slot| end_moved(&partition, slot));
            self.follow(leader, &partition);
        }
    }

    /// Where to find the broker; `None` when it is not registered any more.
    pub(in crate::broker) fn set_target(self: &Arc<Self>, leader: NodeId, target: Option<Target>) {
        let routes = &mut *self.routes.lock();
        let known = routes.by_leader.entry(leader).or_default();
        known.streams.values().for_each(|it| it.set_target(target.clone()));
        known.target = target;
        self.open_regular(routes, leader);
    }

    /// Subscribes the partition at its present leader, in its present epoch.
    pub(in crate::broker) fn follow(self: &Arc<Self>, leader: NodeId, partition: &Arc<Partition>) {
        let (routes, id) = (&mut *self.routes.lock(), partition.id());
        let kept = routes.by_partition.get(&id).filter(|it| it.leader == leader);
        let index = kept.map(|it| it.number.index).unwrap_or_else(|| {
            let last = &mut routes.by_leader.entry(leader).or_default().last_index;
            *last = (*last + 1) % routes.count;
            *last
        });
        let stream = self.stream(routes, leader, StreamNumber::regular(index));
        let before = routes.by_partition.insert(id, stream.clone());
        if let Some(before) = before.filter(|before| !Arc::ptr_eq(before, &stream)) {
            before.unfollow(id);
        }
        stream.follow(partition.clone(), None);
    }

    /// The partition follows nobody.
    pub(in crate::broker) fn unfollow(&self, id: TopicIdPartition) {
        if let Some(stream) = self.routes.lock().by_partition.remove(&id) {
            stream.unfollow(id);
        }
    }

    /// This broker has another broker epoch: leaders must hear of it.
    pub(in crate::broker) fn reconnect_all(&self) {
        for stream in self.routes.lock().streams() {
            stream.state.lock().generation += 1;
            stream.reconnect.notify_one();
        }
    }

    /// For each leader, the regular stream that has delivered nothing for the longest.
    pub(in crate::broker) fn failures(&self) -> BTreeMap<NodeId, StreamFailure> {
        let mut failures = BTreeMap::new();
        for (id, leader) in &self.routes.lock().by_leader {
            let regular = leader.streams.values().filter(|it| !it.number.is_catch_up);
            let failed = regular.filter_map(|it| it.watchdog.lock().failure(self.tick));
            failures.extend(failed.max_by_key(|it| it.length).map(|it| (*id, it)));
        }
        failures
    }

    fn open_regular(self: &Arc<Self>, routes: &mut Routes, leader: NodeId) {
        for index in 0..routes.count {
            self.stream(routes, leader, StreamNumber::regular(index));
        }
    }

    fn stream(
        self: &Arc<Self>,
        routes: &mut Routes,
        leader: NodeId,
        number: StreamNumber,
    ) -> Arc<Stream> {
        let Leader { target, streams, .. } = routes.by_leader.entry(leader).or_default();
        let stream = streams.entry(number).or_insert_with(|| {
            let (target, is_kept_open) = (target.clone(), is_kept_open(number, routes.count));
            let stream = Arc::new(Stream {
                leader,
                number,
                all: Arc::downgrade(self),
                metrics: self.metrics.clone(),
                next_slot: self.next_slot.clone(),
                tick: self.tick,
                watchdog: Mutex::default(),
                state: Mutex::new(Subscriptions {
                    target,
                    is_kept_open,
                    ..Subscriptions::default()
                }),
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

/// The new stream may not connect, and a replica must not serve reads meanwhile. This may wait for a disk.
fn end_moved(partition: &Arc<Partition>, slot: u32) {
    partition.when_unblocked(move |it| it.end_subscription(slot));
}

fn is_kept_open(number: StreamNumber, count: u32) -> bool {
    !number.is_catch_up && number.index < count
}

/// Any, with room for two thousand million more.
fn first_slot() -> u32 {
    u32::try_from(random::seed() >> 33).expect("31 bits")
}
