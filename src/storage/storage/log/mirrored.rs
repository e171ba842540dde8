//! The log of a mirror partition: batches of another cluster, and their producers after the cut-over.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::Ordering;

use super::super::{AppendError, TransactionMarker, room};
use super::replay::Replay;
use super::{Appended, PartitionLog, Producers, Writer};
use crate::record::{self, BatchHeader, Refusal};
use crate::types::gather::Gather;
use crate::types::probes::regressed;
use crate::types::time::wall_ms;
use crate::types::{LeaderEpoch, Offset, ProducerId};

impl PartitionLog {
    /// Appends validated batches from a link's source at their original offsets. Fails unless the log ends at
    /// `expected_end`. Only their leader epoch is changed; unlike an import, this does not decode their records.
    pub fn append_mirrored(
        &self,
        bytes: &mut [u8],
        expected_end: Offset,
        leader_epoch: LeaderEpoch,
    ) -> Result<Appended, AppendError> {
        let (mut next, mut first, mut position) = (expected_end, None, 0);
        while position < bytes.len() {
            let header = BatchHeader::parse(&bytes[position..])?;
            if header.base_offset < next {
                return Err(AppendError::NotNext { expected: next, found: header.base_offset });
            }
            record::assign_offset(&mut bytes[position..], header.base_offset, leader_epoch);
            first.get_or_insert(header.base_offset);
            (next, position) = (header.next_offset(), position + header.size);
        }
        let base_offset = first.ok_or(Refusal::Corrupt("no batch"))?;
        let mut writer = self.writer.lock();
        self.check_writable(&writer)?;
        self.check_whole()?;
        let end = self.end_offset();
        if end != expected_end {
            return Err(AppendError::OtherEnd { end, expected: expected_end });
        }
        self.dir().room.take(&self.dir().path, bytes.len() as u64, room::Writer::Client)?;
        self.write(&mut writer, bytes, &self.config.load(), wall_ms())?;
        self.backdate_producers(&mut writer, bytes, &|header, _| self.age_ms(header));
        drop(writer);
        Ok(Appended {
            base_offset,
            last_offset: next - 1,
            log_append_time_ms: -1,
            log_start_offset: self.first_offset(),
            duplicate: false,
        })
    }

    /// Returns true if the log extends beyond `offset` and its last batch has a leader epoch below `leader_epoch`.
    pub fn has_tail_before(&self, offset: Offset, leader_epoch: LeaderEpoch) -> bool {
        let end = self.end_offset();
        let last = self.epoch_of(end - 1).unwrap_or_else(|| self.latest_epoch());
        end > offset && (LeaderEpoch(0)..leader_epoch).contains(&last)
    }

    pub fn can_set_tail_aside(&self) -> bool {
        self.dir().check_online().is_ok() && !self.is_damaged()
    }

    /// Saves the batches from `offset` on in a `-stray` directory, and then truncates them although they are committed.
    /// The copy also has the earlier batches of transactions that span `offset`. Returns the directory's path.
    pub fn set_tail_aside(&self, offset: Offset) -> Result<PathBuf, AppendError> {
        let open = self.transactions_open_at(offset)?;
        let keeps = |it: &BatchHeader| {
            it.next_offset() > open.get(&it.producer_id).map_or(offset, |first| *first)
        };
        let saved = self.save_batches(open.values().copied().fold(offset, Offset::min), &keeps)?;
        self.truncate_to(offset)?;
        Ok(saved)
    }

    /// The transactions that are open at `offset`, as a map from producer id to the transaction's first offset.
    fn transactions_open_at(
        &self,
        offset: Offset,
    ) -> Result<BTreeMap<ProducerId, Offset>, AppendError> {
        let (mut writer, segments) = (self.writer.lock(), self.segments.load_full());
        let first_base = segments.first().map_or(offset, |it| it.base_offset);
        let mut replay =
            Replay::begin(self, &mut writer.snapshots, (first_base, offset), offset, 0)?;
        replay.read_below(&segments, offset)?;
        let all =
            replay.producers.entries().map(|it| (it.producer_id, it.transaction_first_offset));
        Ok(all.filter(|(_, first)| *first >= 0).gather())
    }

    /// Sets the cut-over offset of a mirror. The producers of batches below it belong to the source cluster, which may
    /// have handed out the same producer ids. Pass `Some(0)` before the cut-over, and `None` for a log that was never a
    /// mirror.
    pub fn set_mirrored_end(&self, offset: Option<Offset>) {
        self.mirrored_end.store(offset.unwrap_or(0), Ordering::Relaxed);
        self.is_mirror.store(offset.is_some(), Ordering::Relaxed);
    }

    /// Closes the open mirrored transactions whose records have all been deleted. A leader that was reset to the log
    /// start offset does not know them, so it would never write their markers.
    pub(super) fn end_deleted_transactions(&self, writer: &mut Writer) {
        if self.is_mirror.load(Ordering::Relaxed) {
            let (start, end) = (self.start_offset(), self.mirrored_end.load(Ordering::Relaxed));
            writer.producers.end_transactions_within(if end > 0 { start.min(end) } else { start });
            self.unstable.lock().first_open = writer.producers.first_open();
        }
    }

    /// Drops the state of `producer_id` if it stems from mirrored batches below the cut-over. Call it before that state
    /// is used to validate a write.
    pub(super) fn forget_mirrored(&self, writer: &mut Writer, producer_id: ProducerId) {
        let end = self.mirrored_end.load(Ordering::Relaxed);
        if end > 0 && !regressed!(TrustMirroredProducers) {
            if writer.producers.first_open().is_some_and(|first| first < end) {
                self.end_deleted_transactions(writer);
            }
            writer.producers.forget_below(producer_id, end);
        }
    }

    /// Validates a transaction marker against the producer's state. A coordinator epoch from before the cut-over
    /// belongs to the source cluster, and does not fence the marker.
    pub(super) fn check_marker(
        &self,
        writer: &mut Writer,
        marker: &TransactionMarker,
    ) -> Result<(), AppendError> {
        self.forget_mirrored(writer, marker.producer_id);
        let end = self.mirrored_end.load(Ordering::Relaxed);
        match writer.producers.check_marker(marker) {
            // Only the log tells on which side of the cut-over the last marker lies.
            Err(AppendError::CoordinatorFenced { producer_id, .. })
                if end > 0 && !writer.producers.knows_marker_offset(producer_id) =>
            {
                let mut own = Replay::at(end, Producers::default(), 0);
                own.read(&self.segments.load())?;
                own.producers.check_marker(marker)
            }
            checked => checked,
        }
    }
}
