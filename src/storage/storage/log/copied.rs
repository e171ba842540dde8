//! Producer state in a log that is copied from another. The batches do not say when their producers last wrote, and the
//! batches below the log start offset are gone, so a follower gets both pieces of information from its leader. An
//! import uses record timestamps instead.
//!
//! Invariant: a producer that has expired stays expired in a copy and after a restart.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::super::fs::{self, Durable};
use super::super::producers::Producers;
use super::super::{AppendError, Result};
use super::{PartitionLog, Writer};
use crate::record::{BatchHeader, batches};
use crate::types::gather::Gather;
use crate::types::probes::regressed;
use crate::types::time::{now, steady_ms};
use crate::types::{Offset, ProducerId, TimestampMs};

/// The delay between the expiry of a producer and the snapshot that omits it. Producers that expire in between share
/// that snapshot.
const SNAPSHOT_DELAY: Duration = Duration::from_millis(200);

/// The times at which the producers in a leader's log last wrote, as a follower has learnt them.
#[derive(Debug)]
pub struct ProducerAges {
    /// The leader's log end offset when it reported the ages. Batches from this offset on count as just written.
    end_offset: Offset,
    /// When each producer last wrote, by this process's monotonic clock. A producer that is not listed has expired.
    seen_ms: BTreeMap<ProducerId, TimestampMs>,
}

impl ProducerAges {
    /// Builds the ages from the result of the leader's [`PartitionLog::idle_producers`].
    pub fn new(end_offset: Offset, idle_ms: &[(ProducerId, i64)]) -> Self {
        let now_ms = steady_ms();
        let seen_ms = idle_ms.iter().map(|&(id, idle_ms)| (id, now_ms.saturating_sub(idle_ms)));
        Self { end_offset, seen_ms: seen_ms.gather() }
    }

    pub fn end_offset(&self) -> Offset {
        self.end_offset
    }

    pub(super) fn idle_ms(&self, header: &BatchHeader, now_ms: TimestampMs) -> i64 {
        if header.base_offset >= self.end_offset {
            return 0;
        }
        let seen_ms = self.seen_ms.get(&header.producer_id);
        seen_ms.map_or(i64::MAX, |seen_ms| now_ms.saturating_sub(*seen_ms))
    }
}

impl PartitionLog {
    /// The age of a batch by its largest timestamp. 0 if it has no timestamp.
    pub(super) fn age_ms(&self, header: &BatchHeader) -> i64 {
        match header.max_timestamp_ms {
            ..0 => 0,
            timestamp_ms => self.with_clock(|it| it.now_ms()).saturating_sub(timestamp_ms).max(0),
        }
    }

    /// Returns true if the log holds no batch, not even below its start offset, and has no open transaction.
    pub fn is_blank(&self) -> bool {
        self.size() == 0 && self.writer.lock().producers.first_open().is_none()
    }

    /// The log end offset, and for each producer the milliseconds since it last wrote. A leader sends them to a
    /// follower, so that both expire producers at the same time.
    pub fn idle_producers(&self) -> (Offset, Vec<(ProducerId, i64)>) {
        let writer = self.writer.lock();
        (self.end_offset(), writer.producers.idle_ms(steady_ms()))
    }

    /// An encoded snapshot of the producer state that a follower starting at offset `start` cannot rebuild from the
    /// batches. `None` if there is no such state.
    pub fn producers_below(&self, start: Offset) -> Option<Vec<u8>> {
        let below = self.writer.lock().producers.below(start);
        (below.count() > 0).then(|| below.encode())
    }

    /// On a follower, loads the leader's `snapshot` of the producer state below offset `start` (see
    /// [`PartitionLog::producers_below`]). Does nothing unless this log is empty at `start` and knows no producer.
    pub fn inherit_producers(&self, start: Offset, snapshot: &[u8]) -> Result<(), AppendError> {
        let mut writer = self.writer.lock();
        self.check_writable(&writer)?;
        let is_empty_at_start = matches!(&self.segments.load()[..], [only] if only.base_offset == start && only.size() == 0);
        if !is_empty_at_start || writer.producers.count() > 0 {
            return Ok(());
        }
        let producers = Producers::decode(snapshot, start, steady_ms())
            .ok_or(crate::record::Refusal::Corrupt("invalid producer snapshot"))?;
        Ok(self.begin_with(&mut writer, producers)?)
    }

    /// Makes the log start offset durable before an empty log gets a producer snapshot. To recovery, a snapshot at a
    /// first segment above the log start means that an earlier segment was lost.
    pub(super) fn prepare_first_snapshot(&self) -> Result<()> {
        if self.durable_start_offset() < self.start_offset() {
            self.dir().write_log_starts()?;
        }
        Ok(())
    }

    /// Sets the producer state of an empty log to `producers`, and stores it durably in a producer snapshot.
    pub(super) fn begin_with(&self, writer: &mut Writer, producers: Producers) -> Result<()> {
        if producers.count() == 0 {
            return Ok(());
        }
        let mut store = || -> Result<()> {
            self.prepare_first_snapshot()?;
            self.replace_last_snapshot(writer, &producers.encode(), Durable::Now)
        };
        store().map_err(|error| self.on_write_failed(error))?;
        writer.producers = producers;
        Ok(())
    }

    /// Forgets the producers that the leader does not have. A replay after a crash may have brought them back.
    pub fn expire_producers_by(&self, ages: &ProducerAges) {
        if regressed!(RefreshCopiedProducers) {
            return;
        }
        let mut writer = self.writer.lock();
        writer.producers.expire_unless(|id| ages.seen_ms.contains_key(&id));
        self.snapshot_if_expired(&mut writer);
    }

    /// After old batches were appended: sets the last-write times of their producers back by `idle_ms`, and drops the
    /// producers that have expired.
    pub(super) fn backdate_producers(
        &self,
        writer: &mut Writer,
        bytes: &[u8],
        idle_ms: &dyn Fn(&BatchHeader, TimestampMs) -> i64,
    ) {
        if regressed!(RefreshCopiedProducers) {
            return;
        }
        let now_ms = steady_ms();
        let headers = batches(bytes).map_while(std::result::Result::ok).map(|batch| batch.header);
        // The last batch of each producer counts.
        let idle: BTreeMap<_, _> =
            headers.map(|it| (it.producer_id, idle_ms(&it, now_ms))).gather();
        let expiration_ms = self.dir().producer_expiration_ms.load(Ordering::Relaxed);
        for (producer_id, idle_ms) in idle {
            writer.producers.backdate(producer_id, now_ms, idle_ms, expiration_ms);
        }
        self.snapshot_if_expired(writer);
    }

    /// Rewrites the producer snapshot if it is outdated. Call it once a follower or an import has appended the last of
    /// the old batches that it copies, so that recovery after a crash does not bring back their expired producers.
    pub(super) fn end_backdating(&self, writer: &mut Writer) {
        if writer.is_snapshot_outdated {
            // The batches are written all the same, and the housekeeper tries again.
            let _ = self.rewrite_snapshot(writer);
        }
    }

    /// Schedules a producer snapshot if producers have expired, because replaying the log would bring them back.
    pub(super) fn snapshot_if_expired(&self, writer: &mut Writer) {
        if writer.producers.take_has_expired() {
            self.snapshot_soon(writer);
        }
    }

    pub(super) fn snapshot_soon(&self, writer: &mut Writer) {
        writer.is_snapshot_outdated = true;
        let due = now() + SNAPSHOT_DELAY;
        self.dir().chores.add(|chores| chores.snapshots.bring_forward(&self.name, due));
    }

    /// If the producer snapshot is outdated, writes a new one at the log end offset. It replaces earlier snapshots
    /// within the active segment.
    pub(in super::super) fn write_present_snapshot(&self) -> Result<(), AppendError> {
        let mut writer = self.writer.lock();
        self.check_writable(&writer)?;
        if writer.is_snapshot_outdated {
            self.rewrite_snapshot(&mut writer)?;
        }
        Ok(())
    }

    pub(super) fn rewrite_snapshot(&self, writer: &mut Writer) -> Result<()> {
        let Some(active_base) = self.segments.load().last().map(|active| active.base_offset) else {
            return Ok(());
        };
        let end = self.end_offset();
        // A snapshot that is rewritten may be the only one with the producers of deleted segments.
        let is_rewritten = writer.snapshots.last() == Some(&end);
        let durable = if is_rewritten { Durable::Now } else { Durable::Later };
        let mut store = || -> Result<()> {
            let content = writer.producers.encode();
            self.replace_last_snapshot(writer, &content, durable)?;
            let outdated =
                writer.snapshots.extract_if(.., |it| (active_base + 1..end).contains(it));
            let outdated: Vec<Offset> = outdated.collect();
            outdated.into_iter().try_for_each(|it| fs::remove_if_exists(&self.snapshot_path(it)))
        };
        store().map_err(|error| self.on_write_failed(error))
    }

    /// Writes a producer snapshot at the log end offset, replacing any that exists there, and schedules an update of
    /// the on-disk list of the log's files (the manifest).
    fn replace_last_snapshot(
        &self,
        writer: &mut Writer,
        content: &[u8],
        durable: Durable,
    ) -> Result<()> {
        self.store_snapshot(writer, self.end_offset(), content, durable)?;
        writer.changed = true;
        self.dir().chores.add(|chores| chores.clean_ends = true);
        Ok(())
    }
}
