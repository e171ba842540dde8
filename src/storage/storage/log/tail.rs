//! The end of a log, as elections need it: its recent leader epochs, and a copy of records about to be truncated.

use std::path::{Path, PathBuf};

use super::super::dirs::put_away_name;
use super::super::room::no_room_for_copy;
use super::super::segment::file_name;
use super::super::{ReadError, Result, fs, ownership};
use super::PartitionLog;
use crate::record::{BatchHeader, batches};
use crate::types::{LeaderEpoch, Offset};

/// The target size of each file in a saved copy of truncated records. Each file is assembled in memory.
const COPY_FILE_SIZE: usize = 16 << 20;

impl PartitionLog {
    /// The last `count_max` leader epochs that have records, each with its first offset, ascending.
    pub fn recent_epochs(&self, count_max: usize) -> Vec<(LeaderEpoch, Offset)> {
        let (epochs, end) = (self.epochs.lock(), self.end_offset());
        let count = epochs.entries().partition_point(|(_, first)| *first < end);
        epochs.entries()[count.saturating_sub(count_max)..count].to_vec()
    }

    /// For a log that has lost records: the last leader epoch and the end offset that it had before. Known only if it
    /// had been closed cleanly, or deleted.
    pub fn end_before_damage(&self) -> Option<(LeaderEpoch, Offset)> {
        let state = self.entry_state.lock();
        if state.deleted_at.is_some() {
            return state.deleted_at;
        }
        let entry = state.frozen.as_ref().filter(|entry| entry.is_closed)?;
        let (epochs, end) = (&entry.derived.as_ref()?.leader_epochs, entry.offsets.recovery_point);
        epochs.iter().rfind(|(_, first)| *first < end).map(|(epoch, _)| (*epoch, end))
    }

    /// Copies the records from `offset` on into a new `-stray` directory, durably.
    pub fn save_tail(&self, offset: Offset) -> Result<PathBuf> {
        self.save_batches(offset, &|_| true)
    }

    pub(super) fn save_batches(
        &self,
        offset: Offset,
        keeps: &dyn Fn(&BatchHeader) -> bool,
    ) -> Result<PathBuf> {
        let parent = self.dir().path.clone();
        let target = parent.join(put_away_name(&self.name, "stray"));
        let size = self.size_from(offset.max(self.start_offset()));
        self.check_room_for_copy(&target, size.map_err(ReadError::into_storage)?)?;
        fs::create_dir(&target)?;
        let copied = self
            .copy_records(offset, &target, keeps)
            .and_then(|()| fs::Change::of(parent).needs_dir(&target).sync());
        if copied.is_err() {
            ownership::remove(&target)?;
        }
        copied.map(|()| target)
    }

    /// Fails with a disk-full error if writing `size` more bytes would leave so little space that produce requests are
    /// refused.
    pub(super) fn check_room_for_copy(&self, target: &Path, size: u64) -> Result<()> {
        let dir = self.dir();
        if dir.room.has_spare(&dir.path, size) { Ok(()) } else { Err(no_room_for_copy(target)) }
    }

    fn copy_records(
        &self,
        offset: Offset,
        target: &Path,
        keeps: &dyn Fn(&BatchHeader) -> bool,
    ) -> Result<()> {
        let (mut next, end) = (offset.max(self.start_offset()), self.end_offset());
        let mut bytes = Vec::new();
        while next < end {
            let slice =
                self.read(next, end, COPY_FILE_SIZE, true).map_err(ReadError::into_storage)?;
            if slice.is_empty() {
                break;
            }
            bytes.clear();
            slice.read_into(&mut bytes).map_err(ReadError::into_storage)?;
            let (mut kept, mut read) = (Vec::new(), 0);
            for batch in batches(&bytes).map_while(std::result::Result::ok) {
                read += batch.bytes.len();
                if keeps(&batch.header) {
                    kept.extend_from_slice(batch.bytes);
                }
            }
            // What cannot be parsed is kept too.
            kept.extend_from_slice(&bytes[read..]);
            if !kept.is_empty() {
                let path = target.join(file_name(next, "log"));
                self.check_room_for_copy(&path, kept.len() as u64)?;
                let file = fs::create(&path)?;
                fs::write(&file, &path, &kept, 0)?;
                fs::sync(&file, &path)?;
            }
            next = slice.next_offset;
        }
        Ok(())
    }
}
