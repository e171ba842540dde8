//! Copies the mirror partitions of one link that this broker leads.
//!
//! One task owns a [`Cursor`] for each partition and a connection to each source broker. Each connection has one request
//! in flight, so memory does not grow with the lag.

mod answers;
mod cursor;
mod requests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::stream::{FuturesUnordered, StreamExt};

use self::cursor::Cursor;
use super::{Running, View};
use crate::broker::Broker;
use crate::controller::Refusal;
use crate::link::source::{Channel, Layout};
use crate::metadata::link::{Mirror, MirrorState};
use crate::net::BoxFuture;
use crate::protocol::kafka::{FetchResponse, ListOffsetsResponse, OffsetForLeaderEpochResponse};
use crate::types::tasks::sleep;
use crate::types::{Backoff, HostPort, TimestampMs, TopicId, TopicIdPartition, time};

/// The backoff between metadata requests to the source while the source leader of some partition is unknown.
const REROUTE: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1));

struct Copier {
    broker: Arc<Broker>,
    running: Arc<Running>,
    cursors: BTreeMap<TopicIdPartition, Cursor>,
    /// The connection to each source broker, keyed by its broker id.
    lanes: BTreeMap<i32, Lane>,
    in_flight: FuturesUnordered<BoxFuture<'static, Done>>,
    /// When the source's metadata last arrived, and the pause before the next metadata request. `None`
    /// while a request is in flight.
    routed: Option<(Instant, Duration)>,
    reroute: Backoff,
    /// The earliest time for the next update of mirror metadata at the controller. `None` while an update is in flight.
    update_at: Option<Instant>,
    /// This broker's share of the link's bandwidth limit. `None` if the link has no limit.
    bytes_per_second: Option<u64>,
    fetch_at: Instant,
    /// A counter that increases with each fetched partition. A partition records it at each append, and those with the
    /// lowest values are fetched first.
    turn: u64,
}

/// The connection to one source broker, which carries one request at a time.
struct Lane {
    address: HostPort,
    /// The connection to the source broker. `None` until it is established, and while a request is in flight.
    channel: Option<Channel>,
    is_busy: bool,
    ready_at: Instant,
}

/// The partitions in one request to the source, kept to match the response to their cursors.
#[derive(Default)]
struct Asked {
    /// The version (ticket) of each partition's copy state when the request was sent. The response is ignored for a
    /// partition whose ticket has changed since.
    tickets: BTreeMap<TopicIdPartition, cursor::Ticket>,
    by_name: BTreeMap<Arc<str>, TopicId>,
    by_source_id: BTreeMap<TopicId, TopicId>,
    sent_ms: TimestampMs,
}

enum Answer {
    Connected,
    Epochs(OffsetForLeaderEpochResponse),
    Starts(ListOffsetsResponse),
    Fetched(FetchResponse),
}

enum Done {
    /// The result of a metadata request to the source: the requested topics, their partitions and leaders, and whether
    /// the source compacts each topic for which a cursor needed to know.
    Routed(Vec<String>, Result<Layout, Refusal>, BTreeMap<String, bool>),
    Updated(Vec<TopicIdPartition>, Result<Vec<Option<Mirror>>, Refusal>),
    Lane(i32, Asked, Result<(Channel, Answer), Refusal>),
}

pub(super) async fn run(broker: Arc<Broker>, running: Arc<Running>) {
    let (mut views, now) = (broker.links.view.subscribe(), time::now());
    let mut copier = Copier {
        broker,
        running,
        cursors: BTreeMap::new(),
        lanes: BTreeMap::new(),
        in_flight: FuturesUnordered::new(),
        routed: Some((now, Duration::ZERO)),
        reroute: REROUTE,
        update_at: Some(now),
        bytes_per_second: None,
        fetch_at: now,
        turn: 0,
    };
    views.mark_changed();
    loop {
        let pause = copier.launch();
        let is_waiting = !copier.in_flight.is_empty();
        tokio::select! {
            biased;
            changed = views.changed() => {
                if changed.is_err() {
                    return;
                }
                let view = views.borrow_and_update().clone();
                copier.follow(&view);
            }
            Some(done) = copier.in_flight.next(), if is_waiting => copier.finish(done),
            () = sleep(pause), if !copier.cursors.is_empty() => {}
        }
    }
}

impl Copier {
    /// Keeps a cursor (the state of copying from the source) for each active mirror partition that this broker leads.
    fn follow(&mut self, view: &View) {
        let (running, me) = (self.running.clone(), self.broker.node_id());
        let (mut before, mut active) = (std::mem::take(&mut self.cursors), 0_u64);
        for (id, row) in view.partitions_of(&running.name) {
            if view.mirrors.state(id) != Some(MirrorState::Active) {
                continue;
            }
            active += 1;
            let state = view.image.partition(id).filter(|it| it.leader == me);
            let found =
                state.zip(self.broker.partition(id)).zip(view.mirrors.topics.get(&id.topic_id));
            let Some(((state, partition), topic)) = found else { continue };
            let known = before.remove(&id).filter(|it| it.is_for(&partition, state.leader_epoch));
            let mut cursor = known.unwrap_or_else(|| {
                let cursor = Cursor::new(partition, state.leader_epoch, topic.clone(), row);
                running.progress.lock().insert(id, Arc::downgrade(&cursor.progress));
                self.routed = self.routed.map(|(at, _)| (at, Duration::ZERO));
                cursor
            });
            cursor.topic = topic.clone();
            cursor.on_row(row);
            self.cursors.insert(id, cursor);
        }
        drop(before);
        running.progress.lock().retain(|_, progress| progress.strong_count() > 0);
        if self.cursors.is_empty() {
            self.lanes.retain(|_, lane| lane.is_busy);
        }
        let limit =
            view.mirrors.links.get(&running.name).and_then(|it| it.options.bytes_per_second);
        let share = |limit: u64| limit.saturating_mul(self.cursors.len() as u64) / active.max(1);
        let rate = limit.map(|limit| share(limit).max(1));
        if std::mem::replace(&mut self.bytes_per_second, rate) != rate {
            self.fetch_at = time::now();
        }
    }
}
