//! Recent schemas and failures by id, and the pause that follows slow or many failures.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::schema::compiled::Compiled;
use crate::schema::limits::MEMORY_MAX;
use crate::schema::wire::SchemaId;
use crate::schema::{Error, Result};

/// Ids are reused when a registry is set up anew, as in development.
const SCHEMA_LIFETIME: Duration = Duration::from_secs(300);
/// Of a cached failure, and of a pause.
const FAILURE_LIFETIME: Duration = Duration::from_secs(10);
/// Failures that are further apart do not add up.
const FAILURE_GAP: Duration = Duration::from_secs(1);
/// Binary records that start with byte 0 can name any number of ids.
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
    /// When the last look-up failed, and the cost of the failures up to it.
    failures: Option<(Instant, Duration)>,
    pause: Option<(Instant, Error)>,
}

impl Cache {
    /// `None` if the registry should be asked.
    pub(super) fn find(&self, id: SchemaId, now: Instant) -> Option<Outcome> {
        match self.entries.get(&id).filter(|entry| now < entry.expires) {
            Some(entry) => Some(entry.outcome.clone()),
            None => self.pause.as_ref().filter(|(end, _)| now < *end).map(|it| Err(it.1.clone())),
        }
    }

    /// Evicts what expires first.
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

    /// Pauses look-ups once failures in a row have cost one `timeout`.
    pub(super) fn on_failure(
        &mut self,
        error: &Error,
        started: Instant,
        now: Instant,
        timeout: Duration,
    ) {
        let earlier = self.failures.filter(|(last, _)| started < *last + FAILURE_GAP);
        let cost = (now - started).max(timeout / FAILURES_MAX);
        let cost = cost + earlier.map_or(Duration::ZERO, |(_, cost)| cost);
        self.failures = Some((now, cost));
        if cost >= timeout {
            let reason = format!("look-ups are paused after failures; the last was: {error}");
            let error = Error { is_unavailable: error.is_unavailable, ..Error::invalid(reason) };
            self.pause = Some((now + FAILURE_LIFETIME, error));
        }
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
        let kept = |at| [0, 1, 1009].map(|id| cache.find(Number(id), at).is_some());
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
                assert!(cache.find(Number(2), now).is_none());
                cache.on_failure(&Error::invalid("unknown"), started, now, timeout);
            }
            assert!(cache.find(Number(1), now).unwrap().is_ok());
            assert!(cache.find(Number(2), now).unwrap().is_err());
            assert!(cache.find(Number(2), now + FAILURE_LIFETIME).is_none());
        }
    }
}
