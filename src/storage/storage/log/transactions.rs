//! What transactions ask of a log: markers, verification, and what readers of committed records may see.

use std::borrow::Cow;
use std::ops::ControlFlow;
use std::sync::Arc;

use super::super::inspect::ProducerEntry;
use super::super::segment::Segment;
use super::super::transactions::{Aborted, TransactionMarker, VerificationGuard};
use super::super::{AppendError, ReadError, Result, room};
use super::{Appended, PartitionLog};
use crate::metadata::config::TimestampType;
use crate::record;
use crate::types::{LeaderEpoch, Offset, ProducerId, TimestampMs};

impl PartitionLog {
    /// Ends the transaction of a producer, as leader. Harmless when it has none. Also returns the bytes that were written.
    pub fn write_marker(
        &self,
        marker: &TransactionMarker,
        leader_epoch: LeaderEpoch,
        now_ms: TimestampMs,
    ) -> Result<(Appended, Cow<'static, [u8]>), AppendError> {
        let config = self.config.load_full();
        let mut bytes = marker.end.batch(marker.producer_id, marker.producer_epoch, now_ms);
        let is_log_append_time = config.message_timestamp_type == TimestampType::LogAppendTime;
        if is_log_append_time {
            record::set_log_append_time(&mut bytes, now_ms)?;
        }
        let mut writer = self.writer.lock();
        self.check_writable(&writer)?;
        self.check_whole()?;
        self.check_marker(&mut writer, marker)?;
        self.dir().room.take(&self.dir().path, bytes.len() as u64, room::Writer::Broker)?;
        let base_offset = self.end_offset();
        record::assign_offset(&mut bytes, base_offset, leader_epoch);
        self.write(&mut writer, &bytes, &config, now_ms)?;
        drop(writer);
        let appended = Appended {
            base_offset,
            last_offset: base_offset,
            log_append_time_ms: if is_log_append_time { now_ms } else { -1 },
            log_start_offset: self.first_offset(),
            duplicate: false,
        };
        Ok((appended, Cow::Owned(bytes)))
    }

    /// To be called before the coordinator is asked whether the partition is in a transaction of this producer (KIP-890):
    /// the guard then goes with the batch, whose base sequence `sequence` is, -1 for none. It lets the batch in unless a
    /// marker, or another batch, came in between. `None` when the transaction is open here already, so that nobody has
    /// to be asked. `bumps_epochs`: the producer's transactions have an epoch each (`transaction.version` 2).
    pub fn begin_verification(
        &self,
        producer: (ProducerId, i16),
        sequence: i32,
        bumps_epochs: bool,
        now_ms: TimestampMs,
    ) -> Option<VerificationGuard> {
        let mut writer = self.writer.lock();
        self.forget_mirrored(&mut writer, producer.0);
        if writer.producers.has_open_transaction(producer.0, producer.1) {
            return None;
        }
        Some(writer.verifications.begin(producer, sequence, bumps_epochs, now_ms))
    }

    /// Of the producer's last marker, or -1.
    pub fn coordinator_epoch(&self, producer_id: ProducerId) -> i32 {
        self.writer.lock().producers.coordinator_epoch(producer_id)
    }

    /// Below it, every transaction has ended, and no marker is lost any more: it is the high watermark, or where the first
    /// transaction begins of which that is not so.
    pub fn last_stable_offset(&self, high_watermark: Offset) -> Offset {
        let mut first = self.unstable.lock().first(high_watermark);
        // A read must not wait for a write. A later one tries again.
        if first.is_some_and(|first| first < self.start_offset())
            && let Some(mut writer) = self.writer.try_lock()
        {
            self.end_deleted_transactions(&mut writer);
            first = self.unstable.lock().first(high_watermark);
        }
        first.map_or(high_watermark, |first| first.max(self.start_offset()).min(high_watermark))
    }

    /// Whether a producer that has not expired has used transactions here.
    pub fn knows_transactions(&self) -> bool {
        self.writer.lock().producers.know_transactions()
    }

    /// Every producer that is known.
    pub fn producers(&self) -> Vec<ProducerEntry> {
        self.writer.lock().producers.entries().collect()
    }

    /// Of the transactions with offsets between `from`, which is in the first of `segments`, and `upper`, those that were
    /// aborted.
    pub(super) fn aborted(
        &self,
        segments: &[Arc<Segment>],
        from: Offset,
        upper: Offset,
    ) -> Result<Vec<Aborted>, ReadError> {
        let mut found = Vec::new();
        for segment in segments {
            if let ControlFlow::Break(()) = segment.collect_aborted(from, upper, &mut found)? {
                break;
            }
        }
        Ok(found)
    }
}
