//! One log's steps in a rename: close it as a clean shutdown does, rename its directory, and open it as a start does.
//! `dirs::rename` has the order of the steps and syncs.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::super::expectation::FoundLog;
use super::super::fs::{self, Unsynced};
use super::super::log_dir::partition_dir;
use super::super::{Error, Result, ownership};
use super::{PartitionLog, open_log};
use crate::types::{Offset, TopicPartition};

impl PartitionLog {
    /// Whether the log has a directory, or should have one.
    pub(in super::super) fn has_directory(&self) -> bool {
        self.is_in_checkpoints() || ownership::find_topic_id(&self.path()) == Some(self.topic_id)
    }

    /// Refuses appends, completes the files, and adds those that need a sync to `unsynced`. If the rename fails later,
    /// call [`PartitionLog::cancel_rename`].
    pub(in super::super) fn begin_rename(&self, unsynced: &mut Unsynced) -> Result<()> {
        if self.writer.lock().closed {
            return Err(Error::malformed(&self.path(), "is closed"));
        }
        let closing = self.close().and_then(|closing| {
            if self.is_damaged() {
                self.restore_directory()?;
            }
            Ok(closing)
        });
        if let Some(closing) = closing.inspect_err(|_| self.cancel_rename())? {
            unsynced.paths.extend(closing.paths);
            unsynced.dirs.extend([closing.dir, self.dir().path.clone()]);
        }
        self.flush.lock().journal.uncover();
        self.add_journaled_files(unsynced);
        Ok(())
    }

    pub(in super::super) fn cancel_rename(&self) {
        self.gone.store(false, Ordering::Release);
        self.writer.lock().closed = false;
    }

    /// Call it when the files are synced. Queues the cancellation of the log's journal entries, which carry its old
    /// name, and returns what the log must hold under `name`.
    pub(in super::super) fn describe_closed(&self, name: &TopicPartition) -> FoundLog {
        self.void_soon(0..Offset::MAX);
        self.flush.lock().journal.on_sync_begun();
        self.on_closed();
        let entry = self.manifest_entry(self.offsets_to_write());
        // The manifest must not call the log closed, because appends follow.
        self.entry_state.lock().closed_at = None;
        FoundLog {
            is_manifested: true,
            is_trusted: entry.is_closed,
            kept_page_cache: true,
            is_replicated: true,
            ..FoundLog::new(name.clone(), entry)
        }
    }

    /// Renames the directory, without a sync, and returns the log that takes over from this one. After an error the
    /// directory has its old name, or the log directory is offline.
    pub(in super::super) fn reopen_as(&self, found: FoundLog) -> Result<Arc<Self>> {
        let (dir, has_directory) = (self.dir(), self.has_directory());
        let (old, new) = (self.path(), partition_dir(&dir.path, &found.name));
        self.gone.store(true, Ordering::Release);
        let log = if has_directory {
            // Windows drives under WSL2 do not rename a directory that holds an open file.
            self.segments.load().iter().for_each(|segment| segment.close());
            fs::rename(&old, &new)?;
            open_log(&dir, found, self.config()).inspect_err(|_| {
                if let Err(error) = fs::rename(&new, &old) {
                    dir.fail(error);
                }
            })?
        } else {
            Self::new(&dir, found.name, self.topic_id, self.config())
        };
        if let Some(known) = self.known_tier() {
            log.learn_tier(known);
        }
        let deleted_at = self.entry_state.lock().deleted_at;
        if let Some((epoch, end)) = deleted_at {
            log.on_found_deleted(epoch, end);
        }
        if !log.is_damaged() {
            self.forget_damage();
        }
        Ok(log)
    }
}
