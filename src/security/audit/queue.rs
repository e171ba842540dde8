//! The queue of audit events for the writer thread. Each category of events (`Lane`) has its own limits, so a flood
//! in one category does not displace the others.
//!
//! Admin changes are queued individually. In the other categories, the first occurrence of an event in a time window
//! is queued, and its repeats are counted and queued as one entry when the window ends.

use std::collections::HashMap;
use std::mem;
use std::net::IpAddr;

use super::event::{Entry, Event};
use crate::types::TimestampMs;

const CHANGES_SIZE_MAX: usize = 32 << 20;
/// The maximum number of distinct events per category in one time window. Further events are reduced to summaries,
/// of which the same number is allowed again.
pub(super) const DISTINCT_MAX: usize = 2000;
pub(super) const DISTINCT_PER_ADDRESS_MAX: usize = 200;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Lane {
    Changes,
    RoutineChanges,
    RefusedChanges,
    Denials,
    Logins,
    FailedLogins,
}

/// The names of the event categories, in the order of [`Lane`].
const LANE_NAMES: [&str; 6] =
    ["change", "routine_change", "refused_change", "denial", "login", "failed_login"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Added {
    Queued,
    Counted,
    Dropped,
}

#[derive(Debug, Default)]
pub(super) struct Queue {
    entries: Vec<Entry>,
    changes_size: usize,
    windows: [Window; LANE_NAMES.len()],
}

#[derive(Debug, Default)]
struct Window {
    /// For each event seen in this window: the number of repeats and the time of the last one.
    repeats: HashMap<Event, (u64, TimestampMs)>,
    distinct: HashMap<IpAddr, usize>,
    dropped: u64,
}

#[derive(Debug)]
pub(super) struct Batch {
    pub(super) entries: Vec<Entry>,
    /// The number of dropped events, by category name.
    pub(super) dropped: Vec<(&'static str, u64)>,
    pub(super) has_changes: bool,
}

impl Queue {
    pub(super) fn add(&mut self, lane: Lane, mut event: Event, now_ms: TimestampMs) -> Added {
        let window = &mut self.windows[lane as usize];
        if lane == Lane::Changes {
            if self.changes_size >= CHANGES_SIZE_MAX {
                window.dropped += 1;
                return Added::Dropped;
            }
            self.changes_size += event.size();
        } else {
            if window.is_crowded(event.address) && !window.repeats.contains_key(&event) {
                event = event.summary();
            }
            match window.add(&event, now_ms) {
                Added::Queued => {}
                other => return other,
            }
        }
        self.entries.push(Entry { timestamp_ms: now_ms, event, count: 1 });
        Added::Queued
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Takes the queued events and, if `ends_window`, the repeat and drop counts of the current window. Only the
    /// writer ends a window, so the queue stays bounded while the writer is stuck.
    pub(super) fn take(&mut self, ends_window: bool) -> Batch {
        let (mut entries, mut dropped) = (mem::take(&mut self.entries), Vec::new());
        if ends_window {
            for (name, window) in LANE_NAMES.into_iter().zip(mem::take(&mut self.windows)) {
                let repeated = window.repeats.into_iter().filter(|(_, (count, _))| *count > 0);
                entries.extend(repeated.map(|(event, (count, timestamp_ms))| Entry {
                    timestamp_ms,
                    event,
                    count,
                }));
                dropped.extend((window.dropped > 0).then_some((name, window.dropped)));
            }
        }
        Batch { entries, dropped, has_changes: mem::take(&mut self.changes_size) > 0 }
    }
}

impl Window {
    fn is_crowded(&self, address: IpAddr) -> bool {
        self.repeats.len() >= DISTINCT_MAX
            || self.distinct.get(&address).is_some_and(|count| *count >= DISTINCT_PER_ADDRESS_MAX)
    }

    fn add(&mut self, event: &Event, now_ms: TimestampMs) -> Added {
        if let Some(repeats) = self.repeats.get_mut(event) {
            *repeats = (repeats.0 + 1, now_ms);
            return Added::Counted;
        }
        if self.repeats.len() >= 2 * DISTINCT_MAX {
            self.dropped += 1;
            return Added::Dropped;
        }
        self.repeats.insert(event.clone(), (0, now_ms));
        *self.distinct.entry(event.address).or_default() += 1;
        Added::Queued
    }
}
