//! What happens when records that were synced are not what was written (reliability.md D5).
//!
//! ```text
//! good --found by recovery, or by a read--> damaged --a leader is followed--> repairing --caught up--> good
//! ```
//! A damaged log neither serves nor takes anything, and nothing of it is cut away. To be repaired it has a leader: then
//! its files from the damaged segment on are renamed to `.damaged` and the log goes on as a follower's that lacks them.
//! The renamed files go when it has caught up. Both states are remembered by marks in the directory.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::super::checkpoint::format_topic_id;
use super::super::fs::{self, Durable};
use super::super::ownership::Contents;
use super::super::segment::{Segment, base_offset, file_name};
use super::super::{AppendError, Error, ReadError, Result};
use super::{PARTITION_METADATA, PartitionLog, Writer};
use crate::types::log::{error, info, warn};
use crate::types::time::{now, wall_ms};
use crate::types::{LeaderEpoch, Offset};

/// In the directory of a partition that is being repaired.
pub(in super::super) const REPAIR_MARK: &str = "kontiki-repair";
/// In the directory of one that is damaged and waits for that: no start looks by itself where only a read came upon it.
pub(in super::super) const DAMAGE_MARK: &str = "kontiki-damage";

/// Where a log is not what was written.
#[derive(Debug, Clone)]
pub(in super::super) struct Damage {
    /// Everything below is good.
    pub(super) from: Offset,
    /// Base offset of the segment.
    pub(in super::super) segment: Offset,
    pub(in super::super) reason: String,
}

#[derive(Debug, Default)]
pub(super) enum Health {
    #[default]
    Good,
    Damaged(Damage),
    Repairing,
}

impl Damage {
    /// Of the segment where whoever read the log met `error`, if that is what it tells.
    pub(super) fn met(error: &Error) -> Option<Self> {
        let (Error::Malformed { path, .. } | Error::Io { path, .. }) = error else { return None };
        let segment = base_offset(path).filter(|_| error.is_damage())?;
        Some(Self { from: segment, segment, reason: error.to_string() })
    }

    /// What an earlier life has found in the directory of a partition.
    pub(super) fn read(directory: &Path) -> Result<Option<Self>> {
        let Some(mark) = fs::read_lossy(&directory.join(DAMAGE_MARK))? else { return Ok(None) };
        let mark = String::from_utf8_lossy(&mark);
        let field = |name: &str| mark.lines().find_map(|line| line.strip_prefix(name));
        let offset = |name| field(name).and_then(|text| text.parse().ok());
        // A mark that cannot be read still says that nothing can be believed.
        Ok(Some(Self {
            from: offset("from: ").unwrap_or(0),
            segment: offset("segment: ").unwrap_or(0),
            reason: field("reason: ").unwrap_or("unknown").to_owned(),
        }))
    }

    fn write(&self, mark: &Path, durable: Durable) -> Result<()> {
        let Self { from, segment, reason } = self;
        let reason = reason.replace('\n', " ");
        let text = format!("version: 0\nfrom: {from}\nsegment: {segment}\nreason: {reason}\n");
        fs::replace(mark, text.as_bytes(), durable)
    }

    pub(super) fn forget(directory: &Path) -> Result<()> {
        fs::remove_if_exists(&directory.join(DAMAGE_MARK))
    }
}

impl PartitionLog {
    /// It must not serve, until a leader has repaired it.
    pub fn is_damaged(&self) -> bool {
        self.is_damaged.load(Ordering::Acquire)
    }

    /// Whether a leader can push to it.
    pub fn takes_batches(&self) -> bool {
        self.check_repairable().is_ok()
    }

    /// Whether [`PartitionLog::begin_repair`] has something to do.
    pub fn waits_for_repair(&self) -> bool {
        self.damage().is_some() && self.dir().offline().is_none()
    }

    /// Verifies what is read from `offset` on, also if it was good before.
    pub fn look_again_from(&self, offset: Offset) {
        if offset < self.end_offset() {
            let segments = self.segments.load();
            let first = segments.partition_point(|segment| segment.base_offset <= offset);
            segments[first.saturating_sub(1)..].iter().for_each(|segment| segment.distrust());
        }
    }

    /// Why it must not serve, if it is damaged.
    pub(crate) fn damage_reason(&self) -> Option<String> {
        if !self.is_damaged() {
            return None;
        }
        match &*self.health.lock() {
            Health::Good => None,
            Health::Damaged(damage) => Some(damage.reason.clone()),
            Health::Repairing => Some("being repaired".to_owned()),
        }
    }

    /// For whoever reads.
    pub(super) fn check_whole(&self) -> Result<()> {
        let Some(reason) = self.damage_reason() else { return Ok(()) };
        Err(Error::Damaged { path: self.path().clone(), reason })
    }

    /// Marks the log damaged, and returns true, if one of its files was removed. The caller holds the writer lock.
    pub(super) fn check_files(&self) -> bool {
        let segments = self.segments.load_full();
        let Some(lacking) = segments.iter().find(|segment| segment.lacks_file()) else {
            return false;
        };
        // The loss of a whole log directory is not the damage of one log.
        if self.is_gone() || !self.dir().path.exists() {
            return false;
        }
        let segment = lacking.base_offset;
        if self.damage().is_none_or(|known| known.segment > segment) {
            let name = file_name(segment, if lacking.path().exists() { "txnindex" } else { "log" });
            let reason = format!("{name} was removed while the node was running");
            self.on_damaged(Damage { from: segment, segment, reason });
        }
        true
    }

    /// As [`PartitionLog::check_files`], unless the log is being changed.
    pub(in super::super) fn check_files_if_idle(&self) {
        if let Some(_writer) = self.writer.try_lock() {
            self.check_files();
        }
    }

    /// Reads and writes do not notice that an open file was removed.
    pub(in super::super) fn check_open_files(&self) {
        let segments = self.segments.load_full();
        if segments.iter().any(|it| it.find_open_file().is_some() && it.lacks_file()) {
            let _writer = self.writer.lock();
            self.check_files();
        }
    }

    /// A removed file takes this log out of service; any other failure takes its directory. Gives the error back.
    pub(super) fn on_write_failed(&self, error: Error) -> Error {
        if error.is_not_found() && self.check_files() {
            return self.check_whole().err().unwrap_or(error);
        }
        self.dir().fail_unless_full(error)
    }

    /// Recreates the directory and its `partition.metadata` if they were removed.
    pub(super) fn restore_directory(&self) -> Result<()> {
        self.dir().forget_outdated(&self.name)?;
        if !self.path().exists() {
            fs::Change::of(&self.dir().path).commit(|| fs::create_dir(&self.path()))?;
        }
        let metadata = self.path().join(PARTITION_METADATA);
        if metadata.exists() {
            return Ok(());
        }
        fs::replace(&metadata, format_topic_id(self.topic_id).as_bytes(), Durable::Now)
    }

    /// For whoever writes, which a repair does.
    pub(super) fn check_repairable(&self) -> Result<()> {
        let is_repairing = || matches!(*self.health.lock(), Health::Repairing);
        if self.is_damaged() && is_repairing() { Ok(()) } else { self.check_whole() }
    }

    /// `is_marked`: it was being repaired when the process ended.
    pub(super) fn on_opened(&self, damage: Option<Damage>, is_marked: bool) {
        self.entry_state.lock().is_repairing = is_marked;
        match damage {
            Some(damage) => self.on_damaged(damage),
            None if is_marked => {
                *self.health.lock() = Health::Repairing;
                self.publish_health(true);
            }
            None => {}
        }
    }

    /// The log stands for one that was deleted when it ended here. Writes no mark: each start finds that out again.
    pub(in super::super) fn on_found_deleted(&self, epoch: LeaderEpoch, end: Offset) {
        self.entry_state.lock().deleted_at = Some((epoch, end));
        let segment = self.segments.load().last().map_or(0, |last| last.base_offset);
        let reason = "this broker deleted the replica, and older metadata lists it again; \
                      other brokers may have its records in -stray directories";
        let mut health = self.health.lock();
        *health = Health::Damaged(Damage { from: segment, segment, reason: reason.to_owned() });
        self.dir().damages.found.fetch_add(1, Ordering::Relaxed);
        self.publish_health(true);
    }

    fn on_damaged(&self, damage: Damage) {
        error!(
            log = %self.name, from = damage.from, reason = damage.reason,
            "records that were on disk are damaged; the replica is offline until it is repaired from a leader"
        );
        {
            let mut health = self.health.lock();
            // Of two damaged segments, the earlier one counts: a repair begins there.
            let is_known =
                matches!(&*health, Health::Damaged(known) if known.segment <= damage.segment);
            if is_known || self.is_gone() {
                return;
            }
            *health = Health::Damaged(damage.clone());
            if !self.is_damaged() {
                self.dir().damages.found.fetch_add(1, Ordering::Relaxed);
            }
            self.publish_health(true);
            // Under the lock, so that no repair has begun by then.
            if let Err(error) = damage.write(&self.path().join(DAMAGE_MARK), Durable::Later) {
                warn!(log = %self.name, %error, "cannot persist the damage marker");
            }
        }
    }

    /// A cut that has begun met damage, or its operations on the disk failed. Without a free descriptor, or without room, the
    /// disk is fine, but the log is neither what it was nor what it was to become.
    pub(super) fn on_cut_failed(&self, error: Error) -> Error {
        if error.is_not_found() && self.check_files() {
            return error;
        }
        let is_damage = error.is_damage() || (error.is_not_found() && self.path().exists());
        let error = if is_damage || error.is_full() { error } else { self.dir().fail(error) };
        if is_damage || error.passes() {
            self.on_damaged(Damage::met(&error).unwrap_or_else(|| {
                let segment = self.segments.load().last().map_or(0, |last| last.base_offset);
                Damage { from: segment, segment, reason: error.to_string() }
            }));
        }
        error
    }

    /// The log is gone, and with it what was to be repaired.
    pub(super) fn forget_damage(&self) {
        let _nobody_finds_more = self.health.lock();
        if self.is_damaged() {
            self.dir().set_damaged(self.id(), false);
        }
    }

    fn publish_health(&self, is_damaged: bool) {
        self.is_damaged.store(is_damaged, Ordering::Release);
        self.dir().set_damaged(self.id(), is_damaged);
    }

    /// Reads by [`PartitionLog::with_segments`], and finds out about damage: what is malformed even while nobody writes.
    pub(super) fn read_checked<T>(
        &self,
        from: Offset,
        read: impl FnOnce() -> Result<T, ReadError>,
    ) -> Result<T, ReadError> {
        self.check_whole()?;
        let error = match read() {
            Err(error) if error.is_damage() => error,
            Err(ReadError::Storage(error)) if error.is_resource_limit() => {
                return Err(self.dir().on_starved(error).into());
            }
            Err(ReadError::Storage(error)) if error.is_not_found() => {
                let _writer = self.writer.lock();
                self.check_files();
                self.check_whole()?;
                return Err(error.into());
            }
            done => return done,
        };
        let met = if let ReadError::Storage(error) = &error { Damage::met(error) } else { None };
        self.on_damaged(met.unwrap_or_else(|| {
            let segments = self.segments.load();
            let index = segments.partition_point(|segment| segment.base_offset <= from);
            let segment = segments.get(index.saturating_sub(1)).map_or(from, |it| it.base_offset);
            Damage { from, segment, reason: error.to_string() }
        }));
        self.check_whole()?;
        Err(error)
    }

    /// What has to be repaired, before that has begun.
    fn damage(&self) -> Option<Damage> {
        match &*self.health.lock() {
            Health::Damaged(damage) => Some(damage.clone()),
            Health::Good | Health::Repairing => None,
        }
    }

    /// There is a leader to repair a damaged log from: sets the damaged files aside. The log ends before them now.
    pub fn begin_repair(&self) -> Result<(), AppendError> {
        let mut writer = self.writer.lock();
        while let Some(damage) = self.damage() {
            if writer.closed {
                return Err(AppendError::Closed);
            }
            self.dir().check_online()?;
            match self.set_aside(&mut writer, &damage) {
                Ok(()) => {
                    *self.health.lock() = Health::Repairing;
                    let from = self.end_offset();
                    warn!(log = %self.name, from, "repairing damaged replica from its leader");
                }
                Err(error) => {
                    let error = self.on_cut_failed(error);
                    // Of what was to be kept, an earlier segment may turn out to be damaged: it begins anew from there.
                    if self.damage().is_none_or(|found| found.segment >= damage.segment) {
                        return Err(error.into());
                    }
                }
            }
        }
        Ok(())
    }

    fn set_aside(&self, writer: &mut Writer, damage: &Damage) -> Result<()> {
        let segments = self.segments.load_full();
        let kept = segments.partition_point(|segment| segment.base_offset < damage.segment);
        let end = damage.segment.max(self.start_offset());
        self.leave_journal()?;
        self.freeze_entry();
        self.restore_directory()?;
        self.clean_end.fetch_min(end, Ordering::AcqRel);
        self.end_offset.store(end, Ordering::Release);
        self.cut_durable_end(end)?;
        damage.write(&self.path().join(REPAIR_MARK), Durable::Now)?;
        // With no segment to keep, earlier files would pass for the beginning of the log.
        let from = if kept == 0 { 0 } else { damage.segment };
        fs::Change::of(self.path()).commit(|| {
            for path in self.files_from(from)?.iter().rev() {
                fs::rename(path, &path.with_added_extension("damaged"))?;
            }
            writer.snapshots.retain(|&snapshot| snapshot < from);
            let mut left = segments[..kept].to_vec();
            let config = self.config.load();
            left.push(Arc::new(Segment::create(&self.path(), end, &config, wall_ms())?));
            self.segments.store(left.into());
            Ok(())
        })?;
        writer.changed = true;
        {
            let mut epochs = self.epochs.lock();
            epochs.truncate_from_end(damage.segment);
            epochs.set_changed();
        }
        self.reload_producers(writer, end)?;
        self.write_epochs_if_changed()?;
        self.thaw_entry(true);
        self.dir().write_checkpoints(&[])?;
        self.dir().chores.add(|chores| chores.clean_ends = true);
        // Last: until then a crash leads back to a damaged log.
        Damage::forget(&self.path())
    }

    /// A log that is being repaired has everything that counts again.
    pub fn end_repair(&self) -> Result<(), AppendError> {
        let writer = self.writer.lock();
        if !matches!(*self.health.lock(), Health::Repairing) {
            return Ok(());
        }
        self.check_writable(&writer)?;
        let finish = || -> Result<Vec<PathBuf>> {
            let files = self.files_from(0)?;
            let is_damaged = |path: &PathBuf| path.extension().is_some_and(|it| it == "damaged");
            fs::Change::of(self.path()).remove([self.path().join(REPAIR_MARK)])?;
            self.thaw_entry(false);
            self.dir().write_checkpoints(&[])?;
            self.dir().deleted.forget(self.id());
            self.dir().deleted.write_to(&self.dir())?;
            Ok(files.into_iter().filter(is_damaged).collect())
        };
        let damaged = finish().map_err(|error| self.dir().fail(error))?;
        self.dir().chores.add(|chores| chores.doom(now(), damaged));
        self.dir().damages.repaired.fetch_add(1, Ordering::Relaxed);
        self.on_whole();
        info!(log = %self.name, end = self.end_offset(), "repaired from peer");
        Ok(())
    }

    pub(super) fn on_whole(&self) {
        {
            let mut health = self.health.lock();
            *health = Health::Good;
            self.publish_health(false);
        }
        self.compact_soon();
    }

    /// Files that are named by an offset from `base` on, in order.
    fn files_from(&self, base: Offset) -> Result<Vec<PathBuf>> {
        let mut found = Contents::list(&self.path())?.own;
        found.retain(|path| base_offset(path).is_some_and(|offset| offset >= base));
        Ok(found)
    }
}
