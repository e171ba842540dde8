//! One replica of one partition.
//!
//! ```text
//! start_offset <= high watermark (the broker's) <= end_offset, durable_end_offset <= end_offset
//! ```
//! One writer at a time holds `writer`; readers take the list of segments and a segment's own short lock. Offsets are
//! published after the bytes are in the file. Lock order: `writer`, `epochs`, `unstable`, `flush`, a
//! segment.

mod append;
mod audit;
mod base;
mod close;
mod copied;
mod damage;
mod discard;
mod entry;
mod flush;
mod follower_start;
mod journaling;
mod markers;
mod mirrored;
mod open;
mod prepare;
mod read;
mod reclaim;
mod relocate;
mod rename;
mod replace;
mod replay;
mod retention;
mod salvage;
mod tail;
mod tiered;
mod transactions;
mod truncate;
mod usage;

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use arc_swap::{ArcSwap, ArcSwapOption};
use parking_lot::Mutex;

pub use append::check_batch;
pub use append::{Appended, ValidBatch};
pub(super) use audit::audit;
pub use base::KnownTier;
pub use copied::ProducerAges;
pub(super) use damage::{DAMAGE_MARK, REPAIR_MARK};
pub(super) use flush::{Dirty, Flushed};
pub(super) use journaling::Journaled;
pub(super) use open::open_log;
pub use read::TimestampedOffset;
pub(super) use relocate::{MOVE_MARK, Move};
pub(super) use replace::View;
pub use tiered::{Span, TierState};

use super::checkpoint::format_epochs;
use super::epochs::EpochCache;
use super::fs::{self, Durable};
use super::log_dir::{LogDir, partition_dir};
use super::open_files::has_room;
use super::producers::Producers;
use super::segment::{Segment, file_name};
use super::transactions::{Unstable, Verifications};
use super::{AppendError, Result, unlinked};
use crate::metadata::config::{Durability, TopicConfig};
use crate::types::cluster_clock::ClusterClock;
use crate::types::time::now;
use crate::types::{LeaderEpoch, Offset, TopicId, TopicIdPartition, TopicPartition};
use damage::Health;
use entry::{EntryState, snapshot_crc};
use flush::FlushState;

pub(super) use self::markers::SKIPPED;
pub use self::markers::SKIPPED_MAX;

pub(super) const EPOCHS: &str = "leader-epoch-checkpoint";
pub(super) const PARTITION_METADATA: &str = "partition.metadata";
/// Producer snapshots that are kept, and all that the next recovery may ask for.
const SNAPSHOTS_KEPT: usize = 3;

/// One writer at a time (a mutex inside); readers wait neither for a write nor for a flush.
pub struct PartitionLog {
    me: Weak<PartitionLog>,
    name: TopicPartition,
    topic_id: TopicId,
    /// Where its directory is; see `relocate`.
    dir: ArcSwap<LogDir>,
    config: ArcSwap<TopicConfig>,
    page_cache: AtomicBool,
    /// Its topic's configs are known. A log that was found at start does not know them at first.
    is_configured: AtomicBool,
    start_offset: AtomicI64,
    /// As the checkpoint has it.
    start_offset_written: AtomicI64,
    /// See [`PartitionLog::set_leader`].
    is_leader: AtomicBool,
    /// See [`PartitionLog::check_follower_start`]: the last request, and the last one that was carried out.
    follower_start: AtomicI64,
    checked_follower_start: AtomicI64,
    end_offset: AtomicI64,
    durable_end_offset: AtomicI64,
    high_watermark: AtomicI64,
    /// Below, compaction has been.
    clean_end: AtomicI64,
    /// How often compaction has replaced segments. Changes under the lock of `writer`.
    swap_count: AtomicU64,
    /// The lowest end of this leader's known followers.
    copied_end: AtomicI64,
    /// See [`PartitionLog::set_mirrored_end`].
    mirrored_end: AtomicI64,
    is_mirror: AtomicBool,
    /// `None` unless it is tiered, or was.
    base: ArcSwapOption<base::Base>,
    is_leader_tiered: AtomicBool,
    /// In order; the last one is active. Empty, without a directory, as long as nothing was written and the log
    /// ends at 0.
    segments: ArcSwap<Vec<Arc<Segment>>>,
    epochs: Mutex<EpochCache>,
    writer: Mutex<Writer>,
    unstable: Mutex<Unstable>,
    flush: Mutex<FlushState>,
    flush_queued: AtomicBool,
    compaction_queued: AtomicBool,
    /// On the housekeeper's list of logs with open files.
    warm: AtomicBool,
    /// Its directory was renamed, to be deleted.
    gone: AtomicBool,
    /// A reassignment is adding this replica, and it is not in sync.
    is_incoming: AtomicBool,
    is_damaged: AtomicBool,
    health: Mutex<Health>,
    entry_state: Mutex<EntryState>,
}

/// What only the writer looks at.
#[derive(Debug)]
struct Writer {
    producers: Producers,
    verifications: Verifications,
    /// Offsets of the producer snapshots on disk, ascending.
    snapshots: Vec<Offset>,
    /// Producers have expired since the last snapshot.
    is_snapshot_outdated: bool,
    /// Something was written since the log was opened, or recovered: closing has work to do.
    changed: bool,
    /// Deleted, or shut down.
    closed: bool,
    /// Bytes that may be appended before retention may have something to do.
    retention_slack: u64,
}

impl Default for Writer {
    fn default() -> Self {
        Self {
            producers: Producers::default(),
            verifications: Verifications::default(),
            snapshots: Vec::new(),
            is_snapshot_outdated: false,
            changed: false,
            closed: false,
            retention_slack: u64::MAX,
        }
    }
}

impl std::fmt::Debug for PartitionLog {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PartitionLog")
            .field("name", &self.name)
            .field("topic_id", &self.topic_id)
            .field("start_offset", &self.start_offset())
            .field("end_offset", &self.end_offset())
            .finish_non_exhaustive()
    }
}

impl PartitionLog {
    /// A log without any file.
    pub(super) fn new(
        dir: &Arc<LogDir>,
        name: TopicPartition,
        topic_id: TopicId,
        config: Arc<TopicConfig>,
    ) -> Arc<Self> {
        let page_cache = dir.durability_of(&config) == Durability::PageCache;
        Arc::new_cyclic(|me| Self {
            me: me.clone(),
            name,
            topic_id,
            dir: ArcSwap::new(Arc::clone(dir)),
            config: ArcSwap::new(config),
            page_cache: AtomicBool::new(page_cache),
            is_configured: AtomicBool::new(true),
            start_offset: AtomicI64::new(0),
            start_offset_written: AtomicI64::new(0),
            is_leader: AtomicBool::new(false),
            follower_start: AtomicI64::new(0),
            checked_follower_start: AtomicI64::new(0),
            end_offset: AtomicI64::new(0),
            durable_end_offset: AtomicI64::new(0),
            high_watermark: AtomicI64::new(0),
            clean_end: AtomicI64::new(0),
            swap_count: AtomicU64::new(0),
            copied_end: AtomicI64::new(Offset::MAX),
            mirrored_end: AtomicI64::new(0),
            is_mirror: AtomicBool::new(false),
            base: ArcSwapOption::empty(),
            is_leader_tiered: AtomicBool::new(false),
            segments: ArcSwap::default(),
            epochs: Mutex::default(),
            writer: Mutex::default(),
            unstable: Mutex::default(),
            flush: Mutex::default(),
            flush_queued: AtomicBool::new(false),
            compaction_queued: AtomicBool::new(false),
            warm: AtomicBool::new(false),
            gone: AtomicBool::new(false),
            is_incoming: AtomicBool::new(false),
            is_damaged: AtomicBool::new(false),
            health: Mutex::default(),
            entry_state: Mutex::default(),
        })
    }

    /// An incoming replica stops copying before its disk refuses clients.
    pub fn set_incoming(&self, is_incoming: bool) {
        self.is_incoming.store(is_incoming, Ordering::Relaxed);
    }

    /// Takes room for `size` bytes from the leader.
    fn take_follower_room(&self, size: u64) -> Result<(), AppendError> {
        let dir = self.dir();
        if self.is_incoming.load(Ordering::Relaxed) {
            dir.room.check_copy(&dir.path, size, self.size())?;
        }
        dir.room.take(&dir.path, size, super::room::Writer::Broker)
    }

    /// The clock that its broker goes by.
    #[inline]
    pub fn with_clock<R>(&self, read: impl FnOnce(&ClusterClock) -> R) -> R {
        read(self.dir.load().expiry.clock())
    }

    pub fn name(&self) -> &TopicPartition {
        &self.name
    }
    pub fn topic_id(&self) -> TopicId {
        self.topic_id
    }
    pub fn id(&self) -> TopicIdPartition {
        TopicIdPartition { topic_id: self.topic_id, partition: self.name.partition }
    }

    /// First offset that may be read.
    pub fn start_offset(&self) -> Offset {
        self.start_offset.load(Ordering::Acquire)
    }
    /// The offset of the next record.
    pub fn end_offset(&self) -> Offset {
        self.end_offset.load(Ordering::Acquire)
    }
    /// Everything below counts as stored: `end_offset` itself in page-cache mode, what is on disk in fsync mode.
    #[inline]
    pub fn durable_end_offset(&self) -> Offset {
        if self.is_page_cache() {
            self.end_offset()
        } else {
            self.durable_end_offset.load(Ordering::Acquire)
        }
    }
    #[inline]
    pub fn is_page_cache(&self) -> bool {
        self.page_cache.load(Ordering::Relaxed)
    }

    /// The largest known epoch not above `epoch`, and where it ends (replication.md 2.8).
    pub fn end_offset_for_epoch(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        self.epochs.lock().end_offset_for(epoch, self.end_offset())
    }
    /// The leader epoch of the record at `offset`, where that is known.
    pub fn epoch_of(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.epochs.lock().epoch_of(offset)
    }
    /// NONE when no epoch is known.
    pub fn latest_epoch(&self) -> LeaderEpoch {
        self.epochs.lock().latest()
    }
    /// Says that `epoch` starts at `start`, even without a record yet. Touches no file.
    pub fn assign_epoch(&self, epoch: LeaderEpoch, start: Offset) {
        self.epochs.lock().assign(epoch, start);
    }

    pub fn config(&self) -> Arc<TopicConfig> {
        self.config.load_full()
    }
    pub fn update_config(&self, config: Arc<TopicConfig>) {
        let page_cache = self.dir().durability_of(&config) == Durability::PageCache;
        let before = self.config.swap(config.clone());
        self.page_cache.store(page_cache, Ordering::Relaxed);
        if !self.is_configured.swap(true, Ordering::Relaxed) {
            self.retain_by(now());
            if self.has_segment_below_start() {
                self.on_start_moved();
            }
        } else if before.retention() != config.retention() {
            self.dir().chores.add(|chores| chores.retention.set(&self.name, now()));
        }
        if self.durable_end_offset() < self.end_offset() {
            self.flush_soon();
        }
        self.compact_soon();
    }

    /// The high watermark that was on disk at start, or was set since.
    pub fn high_watermark_checkpoint(&self) -> Offset {
        self.high_watermark.load(Ordering::Acquire)
    }
    /// Remembered on disk within seconds. Cheap enough to be called whenever it moves.
    pub fn set_high_watermark_checkpoint(&self, offset: Offset) {
        if self.high_watermark.swap(offset, Ordering::AcqRel) != offset {
            self.dir().on_high_watermark();
        }
    }

    /// Bytes of all segments.
    pub fn size(&self) -> u64 {
        self.segments.load().iter().map(|segment| segment.size()).sum()
    }

    /// What was flushed, in either mode.
    pub fn flushed_offset(&self) -> Offset {
        self.durable_end_offset.load(Ordering::Acquire)
    }

    /// Base offsets of its segments.
    #[cfg(test)]
    pub(super) fn segment_bases(&self) -> Vec<Offset> {
        self.segments.load().iter().map(|segment| segment.base_offset).collect()
    }

    /// Where its directory is, or will be.
    pub(super) fn path(&self) -> PathBuf {
        partition_dir(&self.dir.load().path, &self.name)
    }
    pub(super) fn dir(&self) -> Arc<LogDir> {
        self.dir.load_full()
    }
    pub fn is_dir_offline(&self) -> bool {
        self.dir.load().offline().is_some()
    }
    fn lies_in(&self, dir: &LogDir) -> bool {
        std::ptr::eq(&raw const **self.dir.load(), dir)
    }
    /// Whether there are files.
    pub(super) fn is_on_disk(&self) -> bool {
        !self.segments.load().is_empty()
    }

    /// Whether checkpoints have to name it. Of a damaged log, all files may be missing.
    pub(super) fn is_in_checkpoints(&self) -> bool {
        self.is_on_disk() || self.is_damaged()
    }

    /// For `log-start-offset-checkpoint`. Also where the first segment says the same: earlier ones might come back in a
    /// crash.
    pub(super) fn start_offset_to_write(&self) -> Option<Offset> {
        Some(self.start_offset()).filter(|&start| start > 0 && self.is_in_checkpoints())
    }

    fn check_writable(&self, writer: &Writer) -> Result<(), AppendError> {
        if writer.closed {
            return Err(AppendError::Closed);
        }
        self.dir().check_online()?;
        Ok(self.check_repairable()?)
    }

    /// After each change of the log's end.
    fn assert_order(&self, writer: &Writer) {
        let (start, synced, end) = (self.start_offset(), self.flushed_offset(), self.end_offset());
        let first_open = writer.producers.first_open();
        assert!(
            start <= end && synced <= end && first_open.is_none_or(|first| first < end),
            "INV-27: {} has log start {start}, synced end {synced}, first open transaction {first_open:?} and end {end}",
            self.name
        );
    }

    /// Brings `leader-epoch-checkpoint` up to date, when a segment ends and when the log is cut off or closed. What is
    /// newer than that is in the active segment, and is read from its batches after a crash.
    fn write_epochs_if_changed(&self) -> Result<()> {
        if !self.is_on_disk() {
            return Ok(());
        }
        let mut epochs = self.epochs.lock();
        if !epochs.take_changed() {
            return Ok(());
        }
        let text = format_epochs(epochs.entries());
        unlinked::replace(&self.dir(), &self.path().join(EPOCHS), text.as_bytes()).map_err(|error| {
            epochs.set_changed();
            self.on_write_failed(error)
        })
    }

    /// Writes the producer state as of `offset`, the end of the log, and removes the oldest snapshots.
    fn write_snapshot(&self, writer: &mut Writer, offset: Offset) -> Result<()> {
        if writer.snapshots.last() != Some(&offset) {
            let content = writer.producers.encode();
            self.store_snapshot(writer, offset, &content, Durable::Later)?;
        }
        let surplus = writer.snapshots.len().saturating_sub(SNAPSHOTS_KEPT);
        // The next recovery reads the segment of the recovery point from its beginning, with the newest snapshot before that
        // and before the high watermark.
        let (segments, recovery_point) = (self.segments.load(), self.recovery_point_written());
        let suspect = segments.iter().rfind(|segment| segment.base_offset <= recovery_point);
        let suspect_from = suspect.map_or(0, |segment| segment.base_offset);
        let known = suspect_from.min(self.high_watermark_checkpoint());
        let usable = writer.snapshots.partition_point(|&snapshot| snapshot <= known);
        self.remove_oldest_snapshots(writer, surplus.min(usable.saturating_sub(1)))
    }

    /// `offset` is that of the last snapshot, or a later one.
    fn store_snapshot(
        &self,
        writer: &mut Writer,
        offset: Offset,
        content: &[u8],
        durable: Durable,
    ) -> Result<()> {
        fs::replace(&self.snapshot_path(offset), content, durable)?;
        if writer.snapshots.last() != Some(&offset) {
            writer.snapshots.push(offset);
        }
        writer.is_snapshot_outdated = false;
        let checksums = &mut self.entry_state.lock().snapshots;
        checksums.retain(|known, _| writer.snapshots.binary_search(known).is_ok());
        checksums.insert(offset, snapshot_crc(content));
        Ok(())
    }

    fn remove_oldest_snapshots(&self, writer: &mut Writer, count: usize) -> Result<()> {
        for offset in writer.snapshots.drain(..count) {
            unlinked::remove(&self.dir(), &self.snapshot_path(offset))?;
        }
        Ok(())
    }

    #[cfg(test)]
    pub(super) fn last_sequences(&self) -> std::collections::BTreeMap<i64, i32> {
        self.writer.lock().producers.last_sequences()
    }

    fn snapshot_path(&self, offset: Offset) -> PathBuf {
        self.path().join(file_name(offset, "snapshot"))
    }

    /// Puts the log on the housekeeper's list when it opens files.
    fn keep_warm(&self) {
        if !self.warm.load(Ordering::Relaxed)
            && !self.warm.swap(true, Ordering::AcqRel)
            && let Some(me) = self.me.upgrade()
        {
            let chores = &self.dir().chores;
            chores.add_when_first(|chores| &mut chores.warm, me);
            if !has_room() {
                chores.add(|chores| chores.is_starved = true);
            }
        }
    }

    /// Closes the files that were not used since the last call. True when none is left open.
    pub(super) fn cool(&self) -> bool {
        // Whoever opens a file from now on puts the log on the list again.
        self.warm.store(false, Ordering::Release);
        let waits_for_sync = !self.is_gone() && self.durable_end_offset() < self.end_offset();
        let segments = self.segments.load_full();
        // Each of them is asked, also after one that is in use.
        let in_use = segments.iter().filter(|segment| waits_for_sync || !segment.cool()).count();
        let is_cold = in_use == 0;
        is_cold || self.warm.swap(true, Ordering::AcqRel)
    }
}
