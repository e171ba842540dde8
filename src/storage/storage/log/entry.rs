//! Keeps a log's entry in its log directory's manifest accurate while the log changes. The manifest is the record
//! against which startup checks the log's files.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::Ordering;

use super::super::manifest::{Derived, LogEntry, Offsets};
use super::super::{Result, fs};
use super::PartitionLog;
use crate::types::{LeaderEpoch, Offset};

/// The parts of a log's manifest entry that the log keeps nowhere else. No other lock is taken while the lock on this
/// state is held.
#[derive(Debug, Default, Clone)]
pub(super) struct EntryState {
    /// While the log is damaged: its manifest entry from before the damage, which restored files must match.
    pub(super) frozen: Option<Box<LogEntry>>,
    /// The end offset of a log that was closed cleanly.
    pub(super) closed_at: Option<Offset>,
    /// Set if this broker had deleted the replica and older metadata has brought it back: the last leader epoch and the
    /// end offset that it had when it was deleted.
    pub(super) deleted_at: Option<(LeaderEpoch, Offset)>,
    pub(super) is_repairing: bool,
    is_compacting: bool,
    pub(super) snapshots: BTreeMap<Offset, u32>,
}

/// The CRC field of a producer snapshot.
pub(super) fn snapshot_crc(content: &[u8]) -> u32 {
    content.get(2..).and_then(|rest| rest.first_chunk().copied()).map_or(0, u32::from_be_bytes)
}

pub(super) fn read_snapshot_crc(path: &Path) -> Result<u32> {
    Ok(snapshot_crc(&fs::read_lossy(path)?.unwrap_or_default()))
}

impl PartitionLog {
    /// The log's offsets, such as its recovery point and high watermark, to store in the offset checkpoint files and
    /// the log directory's manifest. Call it just before those are written.
    pub(in super::super) fn offsets_to_write(&self) -> Offsets {
        let recovery_point = self.on_recovery_point_writing();
        Offsets {
            recovery_point: if self.is_in_checkpoints() { recovery_point } else { 0 },
            high_watermark: self.on_high_watermark_writing(),
            log_start: self.start_offset_to_write().unwrap_or(0),
            clean_end: self.clean_end.load(Ordering::Acquire).min(self.end_offset()),
        }
    }

    /// Builds the log's entry for the log directory's manifest. `offsets` must come from
    /// [`PartitionLog::offsets_to_write`], which makes a later truncation below them wait until the manifest is
    /// rewritten.
    pub(in super::super) fn manifest_entry(&self, offsets: Offsets) -> LogEntry {
        let state = self.entry_state.lock().clone();
        if let Some(frozen) = state.frozen {
            return *frozen;
        }
        // The log may have been closed since `offsets` were read. A closed entry says that it ends at the recovery point.
        let is_closed = state.closed_at.is_some_and(|end| end <= offsets.recovery_point);
        let segments = self.segments.load_full();
        let synced = segments.partition_point(|it| it.base_offset < offsets.recovery_point);
        let listed = if state.is_compacting { 0 } else { synced };
        let entries = segments[..listed].iter().enumerate().map(|(index, segment)| {
            segment.entry(offsets.recovery_point, is_closed || index + 1 < segments.len())
        });
        let leader_epochs = self.epochs.lock().entries().to_vec();
        LogEntry {
            topic_id: self.topic_id,
            offsets,
            is_closed,
            is_frozen: false,
            is_repairing: state.is_repairing,
            is_compacting: state.is_compacting,
            first_base: segments[..synced].first().map(|first| first.base_offset),
            segments: entries.collect(),
            derived: Some(Derived { leader_epochs, snapshots: state.snapshots }),
        }
    }

    /// Freezes the log's current manifest entry: every manifest repeats it until [`PartitionLog::thaw_entry`] is
    /// called.
    pub(super) fn freeze_entry(&self) -> LogEntry {
        let entry = LogEntry { is_frozen: true, ..self.manifest_entry(self.offsets_to_write()) };
        self.entry_state.lock().frozen = Some(Box::new(entry.clone()));
        entry
    }

    pub(super) fn thaw_entry(&self, is_repairing: bool) {
        let mut state = self.entry_state.lock();
        (state.frozen, state.deleted_at, state.is_repairing) = (None, None, is_repairing);
    }

    /// Stops listing the log's segments in the log directory's manifest, so that startup does not mistake replaced
    /// segments for damage. Call it before compaction replaces a segment.
    pub(super) fn begin_swaps(&self) -> Result<()> {
        if std::mem::replace(&mut self.entry_state.lock().is_compacting, true) {
            return Ok(());
        }
        self.dir().write_checkpoints(&[])
    }

    /// Lists the log's segments in the log directory's manifest again, which omits them during compaction. Call it when
    /// a compaction pass has ended, successfully or not.
    pub(in super::super) fn end_swaps(&self) {
        if std::mem::take(&mut self.entry_state.lock().is_compacting) {
            self.dir().chores.add(|chores| chores.clean_ends = true);
        }
    }
}
