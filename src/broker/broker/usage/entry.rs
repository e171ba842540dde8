//! What a broker knows about one client, and the report of it. The reports are sent, so their layout must not change.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::counters::{Counters, Measure};
use crate::types::metrics::shortened;
use crate::types::{TimestampMs, TopicId};

/// The most groups, and the most transactional ids, that an entry names.
pub const NAMES_MAX: usize = 8;

/// The counters of a client. The discriminant is the index in [`ClientReport::measures`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Count {
    BytesIn,
    BytesOut,
    Requests,
    Errors,
    NewProducers,
    NewConnections,
    ThrottledMs,
}

pub const COUNTS: usize = 7;

/// Connections with the same key count as one client.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ClientKey {
    pub principal: Arc<str>,
    /// The client id, with `*` in place of UUIDs and trailing digits.
    pub client_id: String,
    pub address: String,
    pub listener: String,
    pub software: String,
    pub software_version: String,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ErrorReport {
    pub at_ms: TimestampMs,
    pub request: String,
    pub version: Option<i16>,
    pub error: String,
}

#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub struct TopicTraffic {
    /// The produced bytes, then the fetched bytes.
    pub bytes: [Measure; 2],
    /// The times of the last write and the last read.
    pub last_ms: [Option<TimestampMs>; 2],
}

/// How a client speaks to the broker.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Habits {
    /// Whether it has produced with `acks` of -1, 0 and 1.
    pub acks: [bool; 3],
    /// The oldest versions of Kafka's Produce and Fetch that it has sent.
    pub oldest_versions: [Option<i16>; 2],
    pub groups: Vec<String>,
    pub transactional_ids: Vec<String>,
}

/// Adds `name` to the latest [`NAMES_MAX`] names.
pub fn remember(names: &mut Vec<String>, name: &str) {
    let name = shortened(name);
    if !names.iter().any(|it| it == name) {
        names.drain(..names.len().saturating_sub(NAMES_MAX - 1));
        names.push(name.to_owned());
    }
}

/// One broker's report on one client. Times are on the cluster's clock.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ClientReport {
    pub key: ClientKey,
    /// The client id of the newest connection, as it was sent.
    pub latest_id: String,
    pub connections: u64,
    pub last_seen_ms: TimestampMs,
    pub measures: [Measure; COUNTS],
    pub last_error: Option<ErrorReport>,
    pub habits: Habits,
    pub topics: Vec<(TopicId, TopicTraffic)>,
    /// True if a topic was not counted for lack of room. Its bytes are still in `measures`.
    pub has_more_topics: bool,
}

/// A limit on the number of topic counters.
#[derive(Debug)]
pub(super) struct Budget {
    used: AtomicUsize,
    max: usize,
}

impl Budget {
    pub(super) fn new(max: usize) -> Arc<Self> {
        Arc::new(Self { used: AtomicUsize::new(0), max })
    }
}

/// The counters behind the metrics of one principal: produced bytes, fetched bytes and new producers.
pub(super) type Meters = [AtomicU64; 3];

#[derive(Debug)]
pub(super) struct Entry {
    pub(super) meters: Arc<Meters>,
    /// The broker's and the principal's limit on topic counters.
    pub(super) budgets: [Arc<Budget>; 2],
    pub(super) state: Mutex<State>,
}

/// The mutable part of an entry. Times are on the monotonic clock.
#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) latest_id: String,
    pub(super) connections: u64,
    pub(super) last_seen_ms: i64,
    pub(super) counters: Counters<COUNTS>,
    /// The time, the request, its version and the error.
    pub(super) last_error: Option<(i64, &'static str, Option<i16>, &'static str)>,
    pub(super) habits: Habits,
    /// Sorted by topic id.
    topics: Vec<TopicCounter>,
    has_more_topics: bool,
}

#[derive(Debug)]
pub(super) struct TopicCounter {
    id: TopicId,
    pub(super) bytes: Counters<2>,
    pub(super) last_ms: [Option<i64>; 2],
}

impl State {
    #[inline]
    pub(super) fn add(&mut self, now_ms: i64, count: Count, amount: u64) {
        self.last_seen_ms = now_ms;
        self.counters.add(now_ms, count as usize, amount);
    }

    /// The counter of a topic. `None` if it has none, and the `budgets` are used up.
    #[inline]
    pub(super) fn topic(
        &mut self,
        id: TopicId,
        budgets: &[Arc<Budget>; 2],
    ) -> Option<&mut TopicCounter> {
        let at = match self.topics.binary_search_by_key(&id, |it| it.id) {
            Ok(at) => at,
            Err(_) if budgets.iter().any(|it| it.used.load(Ordering::Relaxed) >= it.max) => {
                self.has_more_topics = true;
                return None;
            }
            Err(at) => {
                budgets.iter().for_each(|it| _ = it.used.fetch_add(1, Ordering::Relaxed));
                // Most clients use one topic, and doubling would waste most of the memory.
                if self.topics.len() == self.topics.capacity() {
                    self.topics.reserve_exact(1 + self.topics.len() / 8);
                }
                self.topics.insert(
                    at,
                    TopicCounter { id, bytes: Counters::default(), last_ms: [None; 2] },
                );
                at
            }
        };
        Some(&mut self.topics[at])
    }
}

impl Entry {
    /// Frees the counters of the topics that were last used before `since_ms`.
    pub(super) fn forget_topics(&self, since_ms: i64, exists: impl Fn(TopicId) -> bool) {
        let topics = &mut self.state.lock().topics;
        let before = topics.len();
        topics.retain(|it| exists(it.id) && it.last_ms.iter().any(|at| *at >= Some(since_ms)));
        for budget in &self.budgets {
            budget.used.fetch_sub(before - topics.len(), Ordering::Relaxed);
        }
        topics.shrink_to_fit();
    }

    /// `now_ms` is the monotonic time, and `wall_ms` the same moment on the cluster's clock.
    pub(super) fn report(
        &self,
        key: &ClientKey,
        now_ms: i64,
        wall_ms: TimestampMs,
    ) -> ClientReport {
        let (state, to_wall) = (self.state.lock(), |at_ms: i64| wall_ms - (now_ms - at_ms));
        let topics = state.topics.iter().map(|it| {
            (
                it.id,
                TopicTraffic {
                    bytes: it.bytes.read(now_ms),
                    last_ms: it.last_ms.map(|at| at.map(to_wall)),
                },
            )
        });
        ClientReport {
            key: key.clone(),
            latest_id: state.latest_id.clone(),
            connections: state.connections,
            last_seen_ms: to_wall(state.last_seen_ms),
            measures: state.counters.read(now_ms),
            last_error: state.last_error.map(|(at_ms, request, version, error)| ErrorReport {
                at_ms: to_wall(at_ms),
                request: request.to_owned(),
                version,
                error: error.to_owned(),
            }),
            habits: state.habits.clone(),
            topics: topics.collect(),
            has_more_topics: state.has_more_topics,
        }
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        self.forget_topics(i64::MAX, |_| false);
    }
}
