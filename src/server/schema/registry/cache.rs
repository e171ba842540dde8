//! Caches recent schema lookups by id, both successes and failures, and pauses lookups after slow or repeated failures.

use std::collections::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::schema::compiled::Compiled;
use crate::schema::limits::MEMORY_MAX;
use crate::schema::wire::SchemaId;
use crate::schema::{Error, Part, Result};

/// How long a schema stays cached. Entries must expire because ids are reused when a registry is recreated, as in
/// development.
const SCHEMA_LIFETIME: Duration = Duration::from_secs(300);
/// How long a failed lookup stays cached, and how long lookups are paused after repeated failures.
const FAILURE_LIFETIME: Duration = Duration::from_secs(10);
/// The longest gap between two failed lookups that still count as consecutive.
const FAILURE_GAP: Duration = Duration::from_secs(1);
/// The number of consecutive failures that pauses lookups, however fast they fail. Binary records that happen to start
/// with byte 0 can name any number of unknown ids.
const FAILURES_MAX: u32 = 100;
const ENTRIES_MAX: usize = 1000;

pub(super) type Outcome = Result<Arc<Compiled>>;

#[derive(Debug)]
struct Entry {
    outcome: Outcome,
    size: usize,
    expires: Instant,
}

#[derive(Debug, Default)]
pub(super) struct Cache {
    entries: HashMap<SchemaId, Entry>,
    /// The consecutive failures, tracked separately for the keys and the values of each topic, so that data which only
    /// looks like it has a schema id does not pause lookups for other topics. The entry under `None` applies to all
    /// lookups.
    streaks: HashMap<Option<Asker>, Streak>,
}

/// A run of consecutive failed lookups.
#[derive(Debug)]
struct Streak {
    last: Instant,
    cost: Duration,
    pause: Option<Error>,
}

/// Identifies the origin of a schema lookup: the keys or the values of one topic.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(in crate::schema) struct Asker(u64);

impl Asker {
    pub(in crate::schema) fn of(topic: &str, part: Part) -> Self {
        Self(BuildHasherDefault::<DefaultHasher>::new().hash_one((topic, part as u8)))
    }
}

impl Cache {
    /// Returns the cached schema or error for `id`, or an error if lookups are paused for `asker`. `None` if the registry
    /// should be asked.
    pub(super) fn find(&self, id: SchemaId, asker: Asker, now: Instant) -> Option<Outcome> {
        match self.entries.get(&id).filter(|entry| now < entry.expires) {
            Some(entry) => Some(entry.outcome.clone()),
            None => [None, Some(asker)].iter().find_map(|it| {
                self.streaks
                    .get(it)
                    .filter(|it| now < it.last + FAILURE_LIFETIME)?
                    .pause
                    .clone()
                    .map(Err)
            }),
        }
    }

    /// Caches the outcome of a lookup. If the cache is full, evicts the entries that expire first.
    pub(super) fn insert(&mut self, id: SchemaId, outcome: Outcome, size: usize, now: Instant) {
        let (size, lifetime) =
            if outcome.is_ok() { (size, SCHEMA_LIFETIME) } else { (0, FAILURE_LIFETIME) };
        self.entries.retain(|_, entry| now < entry.expires);
        while (self.entries.len() >= ENTRIES_MAX
            || size + self.entries.values().map(|it| it.size).sum::<usize>() > MEMORY_MAX)
            && let Some((&first, _)) = self.entries.iter().min_by_key(|(_, it)| it.expires)
        {
            self.entries.remove(&first);
        }
        self.entries.insert(id, Entry { outcome, size, expires: now + lifetime });
    }

    /// Records a failed lookup. Pauses further lookups once the durations of consecutive failures add up to `timeout`.
    /// Each failure counts as at least `timeout / FAILURES_MAX`.
    pub(super) fn on_failure(
        &mut self,
        asker: Asker,
        error: &Error,
        started: Instant,
        now: Instant,
        timeout: Duration,
    ) {
        self.streaks.retain(|_, it| started < it.last + FAILURE_LIFETIME);
        let asker = (!error.is_unavailable && self.streaks.len() < ENTRIES_MAX).then_some(asker);
        let earlier = self.streaks.get(&asker).filter(|it| started < it.last + FAILURE_GAP);
        let cost = (now - started).max(timeout / FAILURES_MAX)
            + earlier.map_or(Duration::ZERO, |it| it.cost);
        let pause = (cost >= timeout)
            .then(|| error.clone().within("look-ups are paused after failures; the last was"));
        self.streaks.insert(asker, Streak { last: now, cost, pause });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::wire::SchemaId::Number;
    use crate::types::time;

    #[test]
    fn entries_are_bounded_in_number_size_and_age() {
        let (mut cache, now) = (Cache::default(), time::now());
        for id in 0..3 {
            let at = now + Duration::from_secs(id.into());
            cache.insert(Number(id), Ok(Arc::new(Compiled::Json)), MEMORY_MAX / 2, at);
        }
        for id in 3..1010 {
            cache.insert(Number(id), Err(Error::invalid("unknown")), 0, now);
        }
        assert_eq!(cache.entries.len(), ENTRIES_MAX);
        let kept = |at| [0, 1, 1009].map(|id| cache.find(Number(id), Asker(0), at).is_some());
        assert_eq!(kept(now), [false, true, true]);
        assert_eq!(kept(now + FAILURE_LIFETIME), [false, true, false]);
        assert_eq!(kept(now + 2 * SCHEMA_LIFETIME), [false; 3]);
    }

    #[test]
    fn one_timeout_or_many_failures_pause_look_ups_but_not_cached_schemas() {
        let (started, timeout) = (time::now(), Duration::from_secs(5));
        for (count, now) in [(1, started + timeout), (FAILURES_MAX, started)] {
            let mut cache = Cache::default();
            cache.insert(Number(1), Ok(Arc::new(Compiled::Json)), 0, now);
            for _ in 0..count {
                assert!(cache.find(Number(2), Asker(0), now).is_none());
                cache.on_failure(Asker(0), &Error::invalid("unknown"), started, now, timeout);
            }
            assert!(cache.find(Number(1), Asker(0), now).unwrap().is_ok());
            assert!(cache.find(Number(2), Asker(0), now).unwrap().is_err());
            assert!(cache.find(Number(2), Asker(0), now + FAILURE_LIFETIME).is_none());
        }
    }
}
