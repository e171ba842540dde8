//! The thread: remembers when to look at which log, and cleans the one that needs it most.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use super::choice::{Dirt, Verdict, judge, time_until};
use super::pace::Pace;
use super::pass::{Stop, clean};
use super::{Compaction, State};
use crate::metadata::config::TopicConfig;
use crate::storage::PartitionLog;
use crate::types::log::{debug, error, warn};
use crate::types::{Offset, TimestampMs, TopicPartition};

/// Until a log is looked at again that changed during a pass, or was not cleaned any further by it.
const RETRY_MS: TimestampMs = 5_000;
/// The same, when the disk was full.
const NO_ROOM_MS: TimestampMs = 60_000;
/// Until the next attempt while this node must delete nothing.
const SUSPENDED_WAIT: Duration = Duration::from_millis(200);

/// What is remembered of a compacted log.
#[derive(Default)]
struct Tracked {
    log: Weak<PartitionLog>,
    /// When to look at it; `None`: when there is news.
    look_ms: Option<TimestampMs>,
    /// The earliest delete horizon that the last pass came across.
    horizon_ms: Option<TimestampMs>,
    /// The last pass kept tombstones or markers below this offset for a follower.
    held_end: Option<Offset>,
    /// When a pass found it unreadable: the configs, and how often it had been cut by then.
    uncleanable: Option<(Arc<TopicConfig>, u64)>,
    /// The size limit of the map in its last pass. With a larger one, an uncleanable log is tried again.
    map_bytes_max: usize,
    dirty_ppm: u32,
    oldest_dirty_ms: Option<TimestampMs>,
}

#[derive(Default)]
struct Cleaner {
    tracked: BTreeMap<TopicPartition, Tracked>,
}

/// Runs until the news say `stopping`.
pub(in super::super) fn run(shared: &Compaction) {
    let mut cleaner = Cleaner::default();
    while let Some(logs) = cleaner.wait(shared) {
        cleaner.turn(shared, logs);
    }
}

/// Each call is one turn of the thread, without its wait.
#[cfg(feature = "simulation")]
pub(in super::super) fn turns(shared: Arc<Compaction>) -> impl FnMut() + Send {
    let mut cleaner = Cleaner::default();
    move || {
        let logs = std::mem::take(&mut shared.news.work.lock().logs);
        cleaner.turn(&shared, logs);
    }
}

impl Cleaner {
    /// Takes note of the logs that have news, and makes at most one pass.
    fn turn(&mut self, shared: &Compaction, logs: Vec<Arc<PartitionLog>>) {
        for log in logs {
            self.on_news(&log);
        }
        let Some(now_ms) = shared.expiry.clock().expiry_ms() else { return };
        let chosen = self.choose(now_ms, shared.map_bytes_max());
        self.report(shared);
        if let Some((log, dirt)) = chosen {
            self.clean(shared, &log, &dirt, now_ms);
            self.report(shared);
        }
    }

    /// Until there is news, or a log to look at. `None` when the thread has to stop.
    fn wait(&self, shared: &Compaction) -> Option<Vec<Arc<PartitionLog>>> {
        let mut news = shared.news.work.lock();
        loop {
            if news.stopping {
                return None;
            }
            let next_ms = self.tracked.values().filter_map(|tracked| tracked.look_ms).min();
            let now_ms = shared.expiry.clock().expiry_ms();
            let wait = next_ms.map(|next_ms| now_ms.map_or(SUSPENDED_WAIT, |now_ms| time_until(next_ms, now_ms)));
            if wait.is_some_and(|wait| wait.is_zero()) || !news.logs.is_empty() {
                return Some(std::mem::take(&mut news.logs));
            }
            match wait {
                None => shared.news.wake.wait(&mut news),
                Some(wait) => {
                    shared.news.wake.wait_for(&mut news, wait);
                }
            }
        }
    }

    fn on_news(&mut self, log: &Arc<PartitionLog>) {
        log.on_compaction_begun();
        let tracked = self.tracked.entry(log.name().clone()).or_default();
        tracked.log = Arc::downgrade(log);
        tracked.look_ms = Some(0);
    }

    /// Looks at every log whose time has come. Gives the one that needs cleaning most; the others stay due.
    fn choose(
        &mut self,
        now_ms: TimestampMs,
        map_bytes_max: usize,
    ) -> Option<(Arc<PartitionLog>, Dirt)> {
        let mut chosen: Option<(Arc<PartitionLog>, Dirt)> = None;
        self.tracked.retain(|_, tracked| {
            let Some(log) = tracked.log.upgrade() else {
                return false;
            };
            if tracked.look_ms.is_none_or(|look_ms| look_ms > now_ms) {
                return true;
            }
            if let Some((config, cuts)) = &tracked.uncleanable {
                if Arc::ptr_eq(config, &log.config()) && *cuts == log.cuts() && map_bytes_max <= tracked.map_bytes_max {
                    tracked.look_ms = None;
                    return true;
                }
                tracked.uncleanable = None;
            }
            if tracked.held_end.take_if(|end| *end <= log.copied_end()).is_some() {
                tracked.horizon_ms = Some(now_ms);
            }
            let dirt = match judge(&log, tracked.horizon_ms, now_ms) {
                Ok(Verdict::Forget) => return false,
                Ok(Verdict::Wait { until_ms, dirt }) => {
                    let recheck_ms = tracked.held_end.map(|_| now_ms + RETRY_MS);
                    tracked.look_ms = until_ms.into_iter().chain(recheck_ms).min();
                    tracked.notice(dirt.as_ref());
                    return true;
                }
                Ok(Verdict::Roll) => {
                    tracked.look_ms = Some(now_ms + RETRY_MS);
                    if let Err(error) = log.roll_active() {
                        warn!(log = %log.name(), %error, "cannot roll segment for compaction");
                    }
                    return true;
                }
                Ok(Verdict::Clean(dirt)) => dirt,
                Err(error) => {
                    // What has changed under the look is looked at again; what is damaged, a pass will find.
                    warn!(log = %log.name(), %error, "cannot determine the range to compact");
                    tracked.look_ms = Some(now_ms + RETRY_MS);
                    return true;
                }
            };
            tracked.notice(Some(&dirt));
            let rank = |dirt: &Dirt| (dirt.is_due, dirt.ratio_ppm());
            if chosen.as_ref().is_none_or(|(_, best)| rank(&dirt) > rank(best)) {
                chosen = Some((log, dirt));
            }
            true
        });
        chosen
    }

    fn clean(
        &mut self,
        shared: &Compaction,
        log: &Arc<PartitionLog>,
        dirt: &Dirt,
        now_ms: TimestampMs,
    ) {
        let mut pace = Pace::new(shared);
        let map_bytes_max = shared.map_bytes_max();
        let done = clean(log, dirt, now_ms, map_bytes_max, &mut pace);
        let Some(tracked) = self.tracked.get_mut(log.name()) else {
            return;
        };
        tracked.map_bytes_max = map_bytes_max;
        match done {
            Ok(done) => {
                debug!(log = %log.name(), range = ?dirt.range, ?done, "compacted");
                log.set_clean_end(&dirt.view, done.clean_end);
                tracked.horizon_ms = done.seen.next_horizon_ms;
                tracked.held_end = done.seen.held_end;
                let is_further = done.clean_end > dirt.range.start || dirt.range.is_empty();
                tracked.look_ms = Some(if is_further { now_ms } else { now_ms + RETRY_MS });
                let mut state = shared.state.lock();
                state.passes += 1;
                state.records_without_key += done.seen.without_key;
            }
            Err(Stop::Interrupted) => tracked.look_ms = Some(now_ms + RETRY_MS),
            Err(error @ Stop::NoRoom) => {
                warn!(log = %log.name(), %error, "compaction postponed");
                tracked.look_ms = Some(shared.expiry.clock().now_ms() + NO_ROOM_MS);
            }
            Err(Stop::Unreadable(error)) => {
                error!(log = %log.name(), %error, "cannot compact log");
                tracked.uncleanable = Some((log.config(), log.cuts()));
                tracked.look_ms = None;
            }
            // Its directory is offline, and said why.
            Err(Stop::Failed(_)) => tracked.look_ms = None,
        }
    }

    fn report(&self, shared: &Compaction) {
        let tracked = || self.tracked.values();
        let mut state = shared.state.lock();
        *state = State {
            dirtiest_ppm: tracked().map(|tracked| tracked.dirty_ppm).max().unwrap_or(0),
            oldest_dirty_ms: tracked().filter_map(|tracked| tracked.oldest_dirty_ms).min(),
            uncleanable: tracked().filter(|tracked| tracked.uncleanable.is_some()).count() as u64,
            ..*state
        };
    }
}

impl Tracked {
    fn notice(&mut self, dirt: Option<&Dirt>) {
        self.dirty_ppm = dirt.map_or(0, Dirt::ratio_ppm);
        self.oldest_dirty_ms = dirt.and_then(|dirt| dirt.oldest_dirty_ms);
    }
}
