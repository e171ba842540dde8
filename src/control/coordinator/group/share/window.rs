//! The in-flight records of one share-partition, which the partition's leader keeps.
//!
//! ```text
//! Available --acquire--> Acquired --accept--> Acknowledged
//!     ^                    |   `--reject, or the last attempt fails--> (Archiving -->) Archived
//!     `--release, time-out-'
//! ```
//! Invariants: the runs cover `start..end` without holes. Acknowledged and Archived are final, and `start` moves past
//! them. No record is first acquired more than twice `locks_max` offsets after `start`.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use super::acknowledgement::Acknowledgement;
use crate::controller::Refusal;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    ACKNOWLEDGE_ACCEPT, ACKNOWLEDGE_REJECT, ACKNOWLEDGE_RELEASE, ACKNOWLEDGE_RENEW, AcquiredRecords,
};
use crate::protocol::native::{ShareRun, ShareSnapshot};
use crate::types::gather::Gather;
use crate::types::{Offset, TimestampMs};

/// Kafka's numbers of the delivery states that are stored.
pub(super) const AVAILABLE: i8 = 0;
pub(super) const ACKNOWLEDGED: i8 = 2;
pub(super) const ARCHIVING: i8 = 3;
pub(super) const ARCHIVED: i8 = 4;

/// The configs of a share group that govern the delivery of records, such as the lock duration and the delivery limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    pub lock_ms: i32,
    pub deliveries_max: i16,
    pub locks_max: i64,
    pub has_dead_letters: bool,
}

/// Why a record goes to the dead-letter topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Failure {
    Rejected,
    Exhausted,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum State {
    Available,
    Acquired { member: Arc<str>, until_ms: TimestampMs },
    Acknowledged,
    Archiving(Failure),
    Archived,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Run {
    end: Offset,
    state: State,
    deliveries: i16,
}

/// The offsets of one record batch in the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BatchSpan {
    pub offsets: Range<Offset>,
    /// False for transaction markers, and for aborted records that the group does not read.
    pub is_deliverable: bool,
}

/// The parameters with which one share fetch acquires records from one share-partition.
#[derive(Debug, Clone, Copy)]
pub struct Demand<'a> {
    pub member: &'a Arc<str>,
    pub records_max: i64,
    /// True in `record_limit` acquire mode, in which a batch may be split to stay within `records_max`.
    pub is_strict: bool,
    /// True if the share fetch has not acquired records from another partition yet. Only then may it take records that
    /// have failed repeatedly, because those must be delivered alone.
    pub is_first: bool,
}

#[derive(Debug, Default)]
pub struct Acquired {
    pub ranges: Vec<AcquiredRecords>,
    pub count: i64,
    /// True if the acquired records have failed delivery repeatedly, so the fetch must not carry any other records.
    pub is_isolated: bool,
}

/// A range of records that are waiting to be written to the dead-letter topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeadLetters {
    pub offsets: Range<Offset>,
    pub failure: Failure,
    pub deliveries: i16,
}

/// How many records of a share-partition one operation affected, by outcome, such as accepted or released.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Tally {
    pub accepted: u64,
    pub released: u64,
    pub rejected: u64,
    pub renewed: u64,
    pub expired: u64,
    pub exhausted: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Window {
    start: Offset,
    end: Offset,
    /// The ranges of consecutive offsets with the same state and delivery count, keyed by first offset.
    runs: BTreeMap<Offset, Run>,
}

impl Run {
    fn is_held_by(&self, holder: &str) -> bool {
        matches!(&self.state, State::Acquired { member, .. } if **member == *holder)
    }

    fn is_final(&self) -> bool {
        matches!(self.state, State::Acknowledged | State::Archived)
    }

    /// Puts this range of offsets into a final delivery state. The delivery count is reset, so that adjacent ranges can
    /// merge.
    fn finish(&mut self, state: State) {
        (self.state, self.deliveries) = (state, 0);
    }

    fn fail(&mut self, failure: Failure, limits: &Limits) {
        match limits.has_dead_letters {
            true => self.state = State::Archiving(failure),
            false => self.finish(State::Archived),
        }
    }

    fn release(&mut self, count: u64, limits: &Limits, tally: &mut Tally) {
        if self.deliveries < limits.deliveries_max {
            self.state = State::Available;
        } else {
            self.fail(Failure::Exhausted, limits);
            tally.exhausted += count;
        }
    }
}

impl Limits {
    /// How many of `records_max` records with this delivery count one fetch may acquire. `None` until half of their delivery
    /// attempts have failed. The shrinking limit keeps a record that crashes its consumer from using up the attempts of
    /// its neighbours.
    fn isolation(&self, deliveries: i16, records_max: i64) -> Option<i64> {
        let threshold = (self.deliveries_max - self.deliveries_max / 2).max(2);
        (deliveries >= threshold).then(|| match deliveries >= self.deliveries_max - 1 {
            true => 1,
            false => (records_max >> (deliveries - threshold + 1).min(62)).max(1),
        })
    }
}

impl Window {
    /// Restores a share-partition's in-flight records from a snapshot. Where offset ranges of the snapshot overlap, the
    /// later one wins.
    pub fn load(snapshot: &ShareSnapshot, deliveries_max: i16) -> Self {
        let start = snapshot.start_offset;
        let mut window = Self { start, end: start, runs: BTreeMap::new() };
        for stored in &snapshot.runs {
            let is_exhausted = stored.delivery_count >= deliveries_max;
            window.update(stored.first..stored.last + 1, |_, run| {
                run.deliveries = stored.delivery_count;
                match stored.state {
                    ACKNOWLEDGED => run.finish(State::Acknowledged),
                    ARCHIVED => run.finish(State::Archived),
                    ARCHIVING if is_exhausted => run.state = State::Archiving(Failure::Exhausted),
                    ARCHIVING => run.state = State::Archiving(Failure::Rejected),
                    _ => run.state = State::Available,
                }
            });
        }
        window.settle();
        window
    }

    /// The state to persist. Acquired records are stored as available, and their current delivery attempt is not
    /// counted, so a failover does not use up an attempt.
    pub fn snapshot(&self) -> ShareSnapshot {
        let runs = self.runs.iter().filter_map(|(&first, run)| {
            let (state, delivery_count) = match run.state {
                State::Available => (AVAILABLE, run.deliveries),
                State::Acquired { .. } => (AVAILABLE, run.deliveries - 1),
                State::Acknowledged => (ACKNOWLEDGED, 0),
                State::Archiving(_) => (ARCHIVING, run.deliveries),
                State::Archived => (ARCHIVED, 0),
            };
            let stored = ShareRun { first, last: run.end - 1, state, delivery_count };
            ((state, delivery_count) != (AVAILABLE, 0)).then_some(stored)
        });
        ShareSnapshot { start_offset: self.start, runs: runs.collect() }
    }

    /// The offset range to read from the log in order to acquire up to `records_max` records. `None` if no record can
    /// be acquired because of the limit on record locks.
    pub fn wanted(&self, records_max: i64, limits: &Limits) -> Option<Range<Offset>> {
        let available = self.runs.iter().filter(|(_, run)| run.state == State::Available);
        let fresh = self.end..self.start + limits.locks_max;
        let ranges = available.map(|(&first, run)| first..run.end).chain([fresh]);
        let (mut wanted, mut left) = (None::<Range<Offset>>, records_max);
        for range in ranges.filter(|range| !range.is_empty()) {
            let count = left.min(range.end - range.start);
            wanted = Some(wanted.map_or(range.start, |it| it.start)..range.start + count);
            left -= count;
            if left == 0 {
                break;
            }
        }
        wanted
    }

    /// Acquires available records of `batches`, which are the log's batches from offset `from` on.
    pub fn acquire(
        &mut self,
        demand: Demand<'_>,
        (from, batches): (Offset, &[BatchSpan]),
        limits: &Limits,
        now_ms: TimestampMs,
    ) -> Acquired {
        let until_ms = now_ms + i64::from(limits.lock_ms);
        let (mut acquired, mut next) = (Acquired::default(), from);
        let (mut records_max, mut is_strict) = (demand.records_max, demand.is_strict);
        'batches: for batch in batches {
            // Compaction leaves offsets without a batch.
            self.skip(next..batch.offsets.start);
            next = batch.offsets.end;
            if !batch.is_deliverable {
                self.skip(batch.offsets.clone());
                continue;
            }
            let mut at = batch.offsets.start.max(self.start);
            let limit = self.start + limits.locks_max;
            let reach = match (self.end.max(at) < limit, demand.is_strict) {
                (false, _) => self.end,
                (true, true) => limit,
                (true, false) => limit + limits.locks_max,
            };
            if acquired.count >= records_max || at >= reach {
                break;
            }
            let end = batch.offsets.end.min(reach);
            self.extend_to(end);
            self.split(at);
            while let Some((first, run)) = self.first_available(at..end) {
                let (deliveries, run_end) = (run.deliveries, run.end.min(end));
                let delivered = (run.end - first).max(batch.offsets.end - batch.offsets.start);
                let isolation = limits.isolation(deliveries, demand.records_max.min(delivered));
                match (acquired.ranges.last(), isolation) {
                    (None, Some(_)) if !demand.is_first => break 'batches,
                    (None, Some(count)) => {
                        (records_max, is_strict, acquired.is_isolated) = (count, true, true);
                    }
                    (Some(last), _)
                        if (acquired.is_isolated || isolation.is_some())
                            && last.delivery_count - 1 != deliveries =>
                    {
                        break 'batches;
                    }
                    _ => {}
                }
                at = match is_strict {
                    true => run_end.min(first + records_max - acquired.count),
                    false => run_end,
                };
                if at <= first {
                    break 'batches;
                }
                let deliveries = deliveries.saturating_add(1);
                self.update(first..at, |_, run| {
                    run.state = State::Acquired { member: demand.member.clone(), until_ms };
                    run.deliveries = deliveries;
                });
                acquired.push(first..at, deliveries);
            }
        }
        self.settle();
        acquired
    }

    /// Applies all acknowledgements or none. As in Kafka, offsets before the start are ignored.
    pub fn acknowledge(
        &mut self,
        member: &str,
        acknowledgements: &[Acknowledgement],
        limits: &Limits,
        now_ms: TimestampMs,
    ) -> Result<Tally, Refusal> {
        for Acknowledgement { offsets, .. } in acknowledgements {
            if let Some(offset) = self.first_not_held(member, offsets) {
                let message = format!(
                    "offset {offset} is not acquired by member {member}; its lock may have expired"
                );
                return Err(Refusal::new(ErrorCode::InvalidRecordState, message));
            }
        }
        let mut tally = Tally::default();
        for Acknowledgement { offsets, kind } in acknowledgements {
            self.update(offsets.clone(), |count, run| match *kind {
                ACKNOWLEDGE_ACCEPT => {
                    run.finish(State::Acknowledged);
                    tally.accepted += count;
                }
                ACKNOWLEDGE_RELEASE => {
                    run.release(count, limits, &mut tally);
                    tally.released += count;
                }
                ACKNOWLEDGE_REJECT => {
                    run.fail(Failure::Rejected, limits);
                    tally.rejected += count;
                }
                ACKNOWLEDGE_RENEW => {
                    if let State::Acquired { until_ms, .. } = &mut run.state {
                        *until_ms = now_ms + i64::from(limits.lock_ms);
                    }
                    tally.renewed += count;
                }
                _ => run.finish(State::Archived),
            });
        }
        self.settle();
        Ok(tally)
    }

    /// Undoes an acquisition whose records were never sent.
    pub fn abandon(&mut self, member: &str, ranges: &[AcquiredRecords]) {
        for range in ranges {
            self.update(range.first_offset..range.last_offset + 1, |_, run| {
                if run.is_held_by(member) {
                    (run.state, run.deliveries) = (State::Available, run.deliveries - 1);
                }
            });
        }
        self.settle();
    }

    /// Releases the locks of a member whose share session has ended.
    pub fn release_all(&mut self, member: &str, limits: &Limits) -> Tally {
        let (released, tally) = self.release_where(limits, |run| run.is_held_by(member));
        Tally { released, ..tally }
    }

    pub fn expire(&mut self, limits: &Limits, now_ms: TimestampMs) -> Tally {
        let is_over =
            |run: &Run| matches!(run.state, State::Acquired { until_ms, .. } if until_ms <= now_ms);
        let (expired, tally) = self.release_where(limits, is_over);
        Tally { expired, ..tally }
    }

    pub fn next_expiry_ms(&self) -> Option<TimestampMs> {
        let until = |run: &Run| match run.state {
            State::Acquired { until_ms, .. } => Some(until_ms),
            _ => None,
        };
        self.runs.values().filter_map(until).min()
    }

    /// The number of records that members currently hold a lock on.
    pub fn locks(&self) -> i64 {
        let held = self.runs.iter().filter(|(_, run)| matches!(run.state, State::Acquired { .. }));
        held.map(|(first, run)| run.end - first).sum()
    }

    pub fn dead_letters(&self) -> impl Iterator<Item = DeadLetters> {
        self.runs.iter().filter_map(|(&first, run)| {
            let State::Archiving(failure) = run.state else { return None };
            Some(DeadLetters { offsets: first..run.end, failure, deliveries: run.deliveries })
        })
    }

    /// Archives the records in `offsets` that were waiting for the dead-letter topic, once they have been handled.
    pub fn archive(&mut self, offsets: Range<Offset>) {
        self.update(offsets, |_, run| {
            if matches!(run.state, State::Archiving(_)) {
                run.finish(State::Archived);
            }
        });
        self.settle();
    }

    /// Archives the available and acquired records before `log_start`, which retention has removed. Records that wait
    /// for the dead-letter topic keep waiting. Returns true if anything changed.
    pub fn trim(&mut self, log_start: Offset) -> bool {
        let mut is_changed = false;
        if log_start > self.start {
            self.update(self.start..log_start, |_, run| {
                if matches!(run.state, State::Available | State::Acquired { .. }) {
                    run.finish(State::Archived);
                    is_changed = true;
                }
            });
            self.settle();
        }
        is_changed
    }

    /// Drops the state from `log_end` on, after an unclean election has truncated the log. New records will reuse these
    /// offsets.
    pub fn truncate(&mut self, log_end: Offset) {
        self.split(log_end);
        self.runs.split_off(&log_end);
        (self.start, self.end) = (self.start.min(log_end), self.end.min(log_end));
    }

    fn first_available(&self, offsets: Range<Offset>) -> Option<(Offset, &Run)> {
        let mut runs = self.runs.range(offsets.start..offsets.end.max(offsets.start));
        runs.find(|(_, run)| run.state == State::Available).map(|(&first, run)| (first, run))
    }

    fn first_not_held(&self, member: &str, offsets: &Range<Offset>) -> Option<Offset> {
        let mut at = offsets.start.max(self.start);
        while at < offsets.end {
            match self.runs.range(..=at).next_back() {
                Some((_, run)) if run.end > at && run.is_held_by(member) => at = run.end,
                _ => return Some(at),
            }
        }
        None
    }

    fn release_where(&mut self, limits: &Limits, is_due: impl Fn(&Run) -> bool) -> (u64, Tally) {
        let (mut total, mut tally) = (0, Tally::default());
        for (first, run) in self.runs.iter_mut().filter(|(_, run)| is_due(run)) {
            let count = run.end.abs_diff(*first);
            run.release(count, limits, &mut tally);
            total += count;
        }
        if total > 0 {
            self.settle();
        }
        (total, tally)
    }

    /// Archives the available offsets in a range that has no records to deliver.
    fn skip(&mut self, offsets: Range<Offset>) {
        self.update(offsets, |_, run| {
            if run.state == State::Available {
                run.finish(State::Archived);
            }
        });
        self.advance();
    }

    /// Splits the runs at both ends of `offsets`, and calls `change` with the length of each run in between and the run
    /// itself.
    fn update(&mut self, offsets: Range<Offset>, mut change: impl FnMut(u64, &mut Run)) {
        let offsets = offsets.start.max(self.start)..offsets.end;
        if offsets.is_empty() {
            return;
        }
        self.extend_to(offsets.end);
        self.split(offsets.start);
        self.split(offsets.end);
        for (first, run) in self.runs.range_mut(offsets) {
            change(run.end.abs_diff(*first), run);
        }
    }

    fn extend_to(&mut self, end: Offset) {
        if end > self.end {
            self.runs.insert(self.end, Run { end, state: State::Available, deliveries: 0 });
            self.end = end;
        }
    }

    fn split(&mut self, at: Offset) {
        if let Some((_, run)) = self.runs.range_mut(..at).next_back()
            && run.end > at
        {
            let tail = run.clone();
            run.end = at;
            self.runs.insert(at, tail);
        }
    }

    fn advance(&mut self) {
        while let Some(first) = self.runs.first_entry().filter(|it| it.get().is_final()) {
            self.start = first.remove().end;
        }
    }

    /// Advances the share-partition's start offset past finished records, merges adjacent offset ranges with the same
    /// state and delivery count, and drops never-delivered offsets from the end.
    fn settle(&mut self) {
        self.advance();
        let mut merged: Vec<(Offset, Run)> = Vec::with_capacity(self.runs.len());
        for (first, run) in std::mem::take(&mut self.runs) {
            match merged.last_mut() {
                Some((_, last))
                    if (&last.state, last.deliveries) == (&run.state, run.deliveries) =>
                {
                    last.end = run.end;
                }
                _ => merged.push((first, run)),
            }
        }
        let undelivered =
            |(_, run): &mut (_, Run)| (&run.state, run.deliveries) == (&State::Available, 0);
        if let Some((first, _)) = merged.pop_if(undelivered) {
            self.end = first;
        }
        self.runs = merged.into_iter().gather();
    }
}

impl Acquired {
    /// Divides each range at the first boundary of `batches` after every `size` records. A consumer hands one range at a
    /// time to its application.
    pub fn divide(&mut self, batches: &[BatchSpan], size: i64) {
        let mut starts = batches.iter().map(|batch| batch.offsets.start).peekable();
        for mut rest in std::mem::take(&mut self.ranges) {
            while let Some(start) = starts.next_if(|start| *start <= rest.last_offset) {
                if start - rest.first_offset >= size {
                    self.ranges.push(AcquiredRecords { last_offset: start - 1, ..rest });
                    rest.first_offset = start;
                }
            }
            self.ranges.push(rest);
        }
    }

    fn push(&mut self, offsets: Range<Offset>, delivery_count: i16) {
        self.count += offsets.end - offsets.start;
        let (first_offset, last_offset) = (offsets.start, offsets.end - 1);
        match self.ranges.last_mut() {
            Some(last)
                if (last.last_offset + 1, last.delivery_count)
                    == (first_offset, delivery_count) =>
            {
                last.last_offset = last_offset;
            }
            _ => self.ranges.push(AcquiredRecords { first_offset, last_offset, delivery_count }),
        }
    }
}
