//! Fetch sessions (KIP-227): a client names its partitions once, then only what changes, and is told only what changes.
//!
//! Invariant: a session that is gone costs its client one round trip. There are at most `slots`; one goes for a new one
//! when it was not used for [`IDLE_MAX`], or is older than that and smaller. A connection has one: whoever opens
//! another one gives up the first, so that no client takes the slots of the others. What they remember has a bound, too:
//! requests that would pass it are answered without a session.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    FetchPartition, FetchPartitionResponse, FetchRequest, FetchResponse, FetchTopic, Records, Text,
};
use crate::types::{Uuid, random};

/// From here on, a topic is named by its id.
const IDS_FROM: i16 = 13;
/// Epochs of requests that name all their partitions: to open a session, and outside of one.
const OPENING: i32 = 0;
const SESSIONLESS: i32 = -1;
const NO_SESSION: i32 = 0;
/// `min.incremental.fetch.session.eviction.ms`, which Kafka does not let anybody change either.
const IDLE_MAX: Duration = Duration::from_secs(120);
/// Of all sessions together.
const PARTITIONS_MAX: usize = 1_000_000;
/// No topic has a longer name.
const NAME_SIZE_MAX: usize = 249;

#[derive(Debug)]
pub(super) struct FetchSessions {
    slots: usize,
    partitions_max: usize,
    by_id: Mutex<HashMap<i32, Slot>>,
}

#[derive(Debug)]
struct Slot {
    session: Arc<Mutex<Session>>,
    opened: Instant,
    used: Instant,
    /// Partitions.
    size: usize,
}

#[derive(Debug)]
pub(super) struct Session {
    /// Of the next request.
    epoch: i32,
    has_ids: bool,
    /// In the order in which they are read: those that had records come last.
    partitions: BTreeMap<u64, Cached>,
    places: HashMap<Name, u64>,
    next_place: u64,
}

type Name = (Arc<str>, Uuid, i32);

/// A partition of a session.
#[derive(Debug)]
struct Cached {
    topic: Arc<str>,
    topic_id: Uuid,
    asked: FetchPartition,
    /// High watermark and log start; -1 makes the next answer news.
    told: (i64, i64),
}

/// How to answer a request.
#[derive(Debug)]
pub(super) enum Plan {
    /// All partitions.
    Full,
    /// The same, and the next request may name changes only.
    Open { has_ids: bool, asked: Vec<FetchTopic> },
    /// What has changed; the places are those of the partitions in the order of the request.
    Next { id: i32, session: Arc<Mutex<Session>>, epoch: i32, places: Vec<u64> },
}

impl FetchSessions {
    pub(super) fn new(slots: usize) -> Self {
        Self { slots, partitions_max: PARTITIONS_MAX, by_id: Mutex::default() }
    }

    pub(super) fn with_partitions_max(self, partitions_max: usize) -> Self {
        Self { partitions_max: partitions_max.min(PARTITIONS_MAX), ..self }
    }

    /// Completes `request`, so that it names all partitions to read. The error answers all of it.
    pub(super) fn begin(
        &self,
        request: &mut FetchRequest,
        version: i16,
        now: Instant,
    ) -> Result<Plan, ErrorCode> {
        let (id, epoch, has_ids) = (request.session_id, request.session_epoch, version >= IDS_FROM);
        let may_exist = names_may_exist(request);
        if matches!(epoch, OPENING | SESSIONLESS) {
            self.by_id.lock().remove(&id);
            let has_topics = !request.topics.is_empty() && may_exist;
            let opens = epoch == OPENING && has_topics && self.slots > 0;
            let asked = || request.topics.clone();
            return Ok(if opens { Plan::Open { has_ids, asked: asked() } } else { Plan::Full });
        }
        if !may_exist {
            return Err(ErrorCode::InvalidTopicException);
        }
        let mut by_id = self.by_id.lock();
        let slot = by_id.get_mut(&id).ok_or(ErrorCode::FetchSessionIdNotFound)?;
        let shared = Arc::clone(&slot.session);
        let mut session = shared.lock();
        if session.epoch != epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        if session.has_ids != has_ids {
            return Err(ErrorCode::FetchSessionTopicIdError);
        }
        session.update(std::mem::take(&mut request.topics));
        for topic in &request.forgotten_topics_data {
            let name = Arc::<str>::from(topic.topic.as_str());
            for &partition in &topic.partitions {
                session.forget(&(name.clone(), topic.topic_id, partition));
            }
        }
        if session.partitions.is_empty() {
            by_id.remove(&id);
            return Ok(Plan::Full);
        }
        session.epoch = epoch.checked_add(1).unwrap_or(1);
        let has_grown = session.partitions.len() > slot.size;
        (slot.used, slot.size) = (now, session.partitions.len());
        if has_grown && !self.has_room(&by_id, 0) {
            by_id.remove(&id);
            return Err(ErrorCode::FetchSessionIdNotFound);
        }
        drop(by_id);
        let places = session.ask(&mut request.topics);
        let epoch = session.epoch;
        drop(session);
        Ok(Plan::Next { id, session: shared, epoch, places })
    }

    /// Leaves in the response what is to be told. `of_connection` is the last session that was opened on it.
    pub(super) fn finish(
        &self,
        plan: Plan,
        response: &mut FetchResponse,
        of_connection: &AtomicI32,
        now: Instant,
    ) {
        match plan {
            Plan::Full => {}
            Plan::Open { has_ids, asked } => {
                let size = asked.iter().map(|topic| topic.partitions.len()).sum();
                let mut by_id = self.by_id.lock();
                by_id.remove(&of_connection.load(Ordering::Relaxed));
                // Clients without a session ask for one with every fetch, so none is built in vain.
                let has_room = self.make_room(&mut by_id, size, now);
                drop(by_id);
                response.session_id = match has_room {
                    true => self.open(Session::new(has_ids, asked, response), now),
                    false => NO_SESSION,
                };
                of_connection.store(response.session_id, Ordering::Relaxed);
            }
            Plan::Next { id, session, epoch, places } => {
                let mut session = session.lock();
                if session.epoch != epoch {
                    let error_code = ErrorCode::InvalidFetchSessionEpoch.code();
                    *response = FetchResponse { error_code, ..Default::default() };
                    return;
                }
                let mut places = places.into_iter();
                for topic in &mut response.responses {
                    topic.partitions.retain(|partition| {
                        places.next().is_none_or(|place| session.tell(place, partition))
                    });
                }
                response.responses.retain(|topic| !topic.partitions.is_empty());
                response.session_id = id;
            }
        }
    }

    /// Whether another session may remember so many partitions.
    fn has_room(&self, by_id: &HashMap<i32, Slot>, size: usize) -> bool {
        by_id.values().map(|slot| slot.size).sum::<usize>() + size <= self.partitions_max
    }

    /// Evicts a session if need be. False when all slots are in better use.
    fn make_room(&self, by_id: &mut HashMap<i32, Slot>, size: usize, now: Instant) -> bool {
        if by_id.len() >= self.slots || !self.has_room(by_id, size) {
            let age = |since: Instant| now.saturating_duration_since(since);
            // One session goes for another, and only if that one has room then.
            let remembered = by_id.values().map(|slot| slot.size).sum::<usize>();
            let makes_room = |slot: &Slot| remembered - slot.size + size <= self.partitions_max;
            let others = || by_id.iter().filter(|(_, slot)| makes_room(slot));
            let idle = others().filter(|(_, slot)| age(slot.used) > IDLE_MAX);
            let old = others().filter(|(_, slot)| age(slot.opened) > IDLE_MAX && slot.size < size);
            let evicted = idle
                .min_by_key(|(_, slot)| slot.used)
                .or_else(|| old.min_by_key(|(_, slot)| slot.size));
            let Some((&evicted, _)) = evicted else { return false };
            by_id.remove(&evicted);
        }
        true
    }

    /// The id of the new session, or none.
    fn open(&self, session: Session, now: Instant) -> i32 {
        let size = session.partitions.len();
        let mut by_id = self.by_id.lock();
        if !self.make_room(&mut by_id, size, now) {
            return NO_SESSION;
        }
        let mut numbers = random::Seeded(random::seed());
        let id = loop {
            let id = i32::try_from(numbers.below(i32::MAX as usize)).unwrap_or(NO_SESSION);
            if id != NO_SESSION && !by_id.contains_key(&id) {
                break id;
            }
        };
        let session = Arc::new(Mutex::new(session));
        by_id.insert(id, Slot { session, opened: now, used: now, size });
        id
    }
}

impl Session {
    /// Its first answer was `response`, to everything that was `asked`.
    fn new(has_ids: bool, asked: Vec<FetchTopic>, response: &FetchResponse) -> Self {
        let mut session = Self {
            epoch: 1,
            has_ids,
            partitions: BTreeMap::new(),
            places: HashMap::new(),
            next_place: 0,
        };
        let names: Vec<Name> = names(&asked).collect();
        session.update(asked);
        let answers = response.responses.iter().flat_map(|topic| &topic.partitions);
        for (name, answer) in names.iter().zip(answers) {
            if let Some(&place) = session.places.get(name) {
                session.tell(place, answer);
            }
        }
        session
    }

    fn update(&mut self, topics: Vec<FetchTopic>) {
        for FetchTopic { topic, topic_id, partitions } in topics {
            // It outlives the frame.
            let topic = Arc::<str>::from(topic.as_str());
            for asked in partitions {
                let name = (topic.clone(), topic_id, asked.partition);
                if let Some(cached) =
                    self.places.get(&name).and_then(|place| self.partitions.get_mut(place))
                {
                    cached.asked = asked;
                    continue;
                }
                let cached = Cached { topic: topic.clone(), topic_id, asked, told: (-1, -1) };
                self.add_last(name, cached);
            }
        }
    }

    fn add_last(&mut self, name: Name, cached: Cached) {
        self.partitions.insert(self.next_place, cached);
        self.places.insert(name, self.next_place);
        self.next_place += 1;
    }

    fn forget(&mut self, name: &Name) {
        if let Some(place) = self.places.remove(name) {
            self.partitions.remove(&place);
        }
    }

    /// Asks for all partitions, in their order; returns their places.
    fn ask(&self, topics: &mut Vec<FetchTopic>) -> Vec<u64> {
        for Cached { topic, topic_id, asked, .. } in self.partitions.values() {
            match topics.last_mut() {
                Some(last) if last.topic_id == *topic_id && *last.topic == **topic => {
                    last.partitions.push(asked.clone());
                }
                _ => topics.push(FetchTopic {
                    topic: Text::from(topic.clone()),
                    topic_id: *topic_id,
                    partitions: vec![asked.clone()],
                }),
            }
        }
        self.partitions.keys().copied().collect()
    }

    /// Whether the answer is news to the client, who gets it then.
    fn tell(&mut self, place: u64, answer: &FetchPartitionResponse) -> bool {
        let Some(cached) = self.partitions.get_mut(&place) else { return true };
        let has_records = !matches!(answer.records, Records::Gap(0));
        let is_special = answer.error_code != 0
            || answer.diverging_epoch.epoch >= 0
            || answer.preferred_read_replica >= 0;
        let offsets = (answer.high_watermark, answer.log_start_offset);
        let is_news = has_records || is_special || cached.told != offsets;
        cached.told = if is_special { (-1, -1) } else { offsets };
        if has_records && let Some(cached) = self.partitions.remove(&place) {
            // The others come first next time.
            let name = (cached.topic.clone(), cached.topic_id, cached.asked.partition);
            self.add_last(name, cached);
        }
        is_news
    }
}

fn names_may_exist(request: &FetchRequest) -> bool {
    let asked = request.topics.iter().map(|topic| &topic.topic);
    let forgotten = request.forgotten_topics_data.iter().map(|topic| &topic.topic);
    asked.chain(forgotten).all(|name| name.len() <= NAME_SIZE_MAX)
}

fn names(topics: &[FetchTopic]) -> impl Iterator<Item = Name> {
    topics.iter().flat_map(|topic| {
        let shared = Arc::<str>::from(topic.topic.as_str());
        let name = move |it: &FetchPartition| (shared.clone(), topic.topic_id, it.partition);
        topic.partitions.iter().map(name)
    })
}

#[cfg(test)]
#[path = "fetch_sessions_test.rs"]
mod tests;
