//! Moving a log to another log directory, while it is written and read.
//!
//! ```text
//! <name>.<unique>-future is filled --caught up, marked, renamed--> <name>, in both directories
//!     --checkpoints written, the old one renamed to be deleted--> <name>, unmarked, in the new directory only
//! ```
//! From the mark on nobody appends, so that after a crash either copy is whole: where both are there, the next start
//! takes the one without a mark, else the one that is left. Before, segments that are complete in the copy have the time of
//! the original there, so that a later attempt, by this process or the next one, knows what it need not copy again.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use parking_lot::Mutex;

use super::super::dirs::put_away_name;
use super::super::expectation::Checkpoint;
use super::super::fs::{self, remove_if_exists};
use super::super::log_dir::{LogDir, partition_dir};
use super::super::ownership::{self, Contents};
use super::super::segment::Segment;
use super::super::{Error, Result};
use super::flush::FlushState;
use super::{EPOCHS, PARTITION_METADATA, PartitionLog, SKIPPED};
use crate::types::Offset;
use crate::types::gather::Gather;
use crate::types::time::{now, wall_ms};

/// In the copy that does not count as long as there is another one.
pub(in super::super) const MOVE_MARK: &str = "moving";
const CHUNK: usize = 1 << 20;
/// Appends wait while so many bytes are copied, at the end.
const LAST_BYTES_MAX: u64 = 1 << 20;

/// A log on its way to another directory.
pub(in super::super) struct Move {
    pub(in super::super) log: Arc<PartitionLog>,
    pub(in super::super) to: Arc<LogDir>,
    /// Where the copy ends.
    pub(in super::super) end_offset: AtomicI64,
    pub(in super::super) size: AtomicU64,
    path: PathBuf,
}

impl Move {
    /// `path`, in `to`, is where the copy lies until it is whole. Some of it may be there.
    pub(in super::super) fn new(log: &Arc<PartitionLog>, to: &Arc<LogDir>, path: PathBuf) -> Self {
        let (end_offset, size) = (AtomicI64::new(log.start_offset()), AtomicU64::new(0));
        Self { log: Arc::clone(log), to: Arc::clone(to), end_offset, size, path }
    }

    /// Copies until the log lies in the new directory. `pace` is told of the bytes that were copied; false ends it.
    /// False: it was ended, or there is nothing to move any more.
    /// Holds `settling` at the end.
    pub(in super::super) fn run(
        &self,
        mut pace: impl FnMut(usize) -> bool,
        settling: &Mutex<()>,
    ) -> Result<bool> {
        loop {
            let Some(mut copies) = self.copy(&mut pace)? else { return Ok(false) };
            let _settling = settling.lock();
            if let Some(done) = self.log.settle_in(self, &mut copies)? {
                return Ok(done);
            }
        }
    }

    /// Removes what is left of the copy when the move is over.
    pub(in super::super) fn clear_away(&self) {
        // Without the mark, it is the log itself, or that of a topic which was made since.
        let marked = Some(partition_dir(&self.to.path, self.log.name()))
            .filter(|path| path.join(MOVE_MARK).exists() && *path != self.log.path());
        let left = Some(self.path.clone()).filter(|path| path.exists()).into_iter().chain(marked);
        self.to.chores.add(|chores| chores.doom(now(), left));
    }

    /// `None` when it was ended.
    fn copy(&self, pace: &mut impl FnMut(usize) -> bool) -> Result<Option<Copies>> {
        let log = &self.log;
        if !log.is_on_disk() {
            let generation = log.flush.lock().generation();
            return Ok(Some(Copies { generation, ..Copies::default() }));
        }
        let mut begun: Option<Copies> = None;
        loop {
            let (segments, generation) = {
                let _no_cut_is_under_way = log.writer.lock();
                (log.segments.load_full(), log.flush.lock().generation())
            };
            let mut copies = match begun.take() {
                Some(copies) if copies.generation == generation => copies,
                _ => Copies::find(&self.path, &segments, generation)?,
            };
            self.size.store(copies.size(), Ordering::Relaxed);
            copies.forget_others(&self.path, &segments)?;
            let mut left = 0;
            for (index, segment) in segments.iter().enumerate() {
                let copied = match copies.copy(self, segment, pace) {
                    // Compaction or retention have taken it out of the log.
                    Err(error) if error.is_not_found() && !log.holds(segment) => break,
                    // The log was cut, perhaps below what was to be read.
                    Err(_) if log.flush.lock().generation() != generation => break,
                    copied => copied?,
                };
                if !copied || log.is_gone() {
                    return Ok(None);
                }
                if index + 1 < segments.len() {
                    copies.complete(&self.path, segment)?;
                }
            }
            let held = log.segments.load_full();
            for segment in held.iter() {
                left += segment.size() - copies.size_of(segment).min(segment.size());
            }
            self.size.store(copies.size(), Ordering::Relaxed);
            if left < LAST_BYTES_MAX {
                copies.sync(&self.path)?;
                return Ok(Some(copies));
            }
            begun = Some(copies);
        }
    }
}

struct Copied {
    segment: Arc<Segment>,
    size: u64,
    /// With all that belongs to it, and on disk.
    is_complete: bool,
}

#[derive(Default)]
struct Copies {
    generation: u64,
    held: Vec<Copied>,
}

impl Copies {
    /// What an earlier attempt has left in `dir` of the segments as they are. The rest of it goes.
    fn find(dir: &Path, segments: &[Arc<Segment>], generation: u64) -> Result<Self> {
        let mut held = Vec::new();
        for segment in segments {
            if is_copy(segment, &beside(dir, segment.path()))? {
                let size = segment.size();
                held.push(Copied { segment: Arc::clone(segment), size, is_complete: true });
            }
        }
        if !dir.exists() {
            fs::create_dir(dir)?;
        } else {
            let paths = held.iter().flat_map(|copied| copied.segment.paths());
            let kept: BTreeSet<PathBuf> = paths.map(|path| beside(dir, &path)).gather();
            for path in Contents::list(dir)?.own {
                if !kept.contains(&path) {
                    remove_if_exists(&path)?;
                }
            }
        }
        Ok(Self { generation, held })
    }

    fn size(&self) -> u64 {
        self.held.iter().map(|copied| copied.size).sum()
    }

    fn size_of(&self, segment: &Arc<Segment>) -> u64 {
        let found = self.held.iter().find(|copied| Arc::ptr_eq(&copied.segment, segment));
        found.map_or(0, |copied| copied.size)
    }

    fn entry(&mut self, segment: &Arc<Segment>) -> &mut Copied {
        let known = self.held.iter().position(|copied| Arc::ptr_eq(&copied.segment, segment));
        let index = known.unwrap_or_else(|| {
            self.held.push(Copied { segment: segment.clone(), size: 0, is_complete: false });
            self.held.len() - 1
        });
        &mut self.held[index]
    }

    /// Removes the copies of segments that are not in the log any more.
    fn forget_others(&mut self, dir: &Path, segments: &[Arc<Segment>]) -> Result<()> {
        let is_held = |copied: &Copied| segments.iter().any(|it| Arc::ptr_eq(it, &copied.segment));
        for gone in self.held.extract_if(.., |copied| !is_held(copied)) {
            gone.segment
                .paths()
                .iter()
                .try_for_each(|path| remove_if_exists(&beside(dir, path)))?;
        }
        Ok(())
    }

    /// Copies what was appended to the segment. False when it was ended.
    fn copy(
        &mut self,
        of: &Move,
        segment: &Arc<Segment>,
        pace: &mut impl FnMut(usize) -> bool,
    ) -> Result<bool> {
        let (size, end) = (segment.size(), segment.next_offset());
        let copied = self.entry(segment);
        let path = beside(&of.path, segment.path());
        let (from, to) = (segment.file()?, fs::open_or_create(&path)?);
        let mut chunk = vec![0; CHUNK];
        while copied.size < size {
            let count = usize::try_from(size - copied.size).unwrap_or(CHUNK).min(CHUNK);
            from.read_exact_at(&mut chunk[..count], copied.size)
                .map_err(Error::io("read", segment.path()))?;
            fs::write(&to, &path, &chunk[..count], copied.size)?;
            // Not to be taken for complete.
            fs::age(&to, &path)?;
            copied.size += count as u64;
            copied.is_complete = false;
            if !pace(count) {
                return Ok(false);
            }
        }
        of.end_offset.store(end, Ordering::Relaxed);
        Ok(true)
    }

    /// The indexes of a segment that is not appended to.
    fn complete(&mut self, dir: &Path, segment: &Arc<Segment>) -> Result<()> {
        let copied = self.entry(segment);
        if !copied.is_complete {
            let [log, indexes @ ..] = segment.paths();
            indexes.iter().try_for_each(|path| copy_file(path, dir))?;
            let copy = beside(dir, &log);
            fs::Change::of(dir).needs([copy.clone()]).sync()?;
            if let Ok(original) = segment.file() {
                fs::copy_time(&original, &copy)?;
            }
            copied.is_complete = true;
        }
        Ok(())
    }

    fn sync(&self, dir: &Path) -> Result<()> {
        let unsynced = self.held.iter().filter(|copied| !copied.is_complete);
        unsynced.into_iter().try_for_each(|it| fs::sync_if_exists(&beside(dir, it.segment.path())))
    }
}

fn beside(dir: &Path, file: &Path) -> PathBuf {
    dir.join(file.file_name().expect("a file of a log has a name"))
}

/// Whether `path` is a complete copy of the segment as it is now.
fn is_copy(segment: &Segment, path: &Path) -> Result<bool> {
    let (Ok(copy), Ok(original)) = (File::open(path), segment.file()) else { return Ok(false) };
    let look = |file: &File| -> io::Result<_> {
        let metadata = file.metadata()?;
        // The times of two writes may be the same.
        let mut end = vec![0; usize::try_from(metadata.len()).unwrap_or(CHUNK).min(CHUNK)];
        let from = metadata.len() - end.len() as u64;
        file.read_exact_at(&mut end, from)?;
        Ok((metadata.len(), metadata.modified()?, end))
    };
    let compare = || Ok(look(&original)? == look(&copy)?);
    compare().map_err(Error::io("compare", path))
}

/// A small one, if it is there.
fn copy_file(path: &Path, dir: &Path) -> Result<()> {
    let Some(content) = fs::read_if_exists(path)? else { return Ok(()) };
    let copy = beside(dir, path);
    let file = fs::create(&copy)?;
    fs::write(&file, &copy, &content, 0)?;
    fs::sync(&file, &copy)
}

impl PartitionLog {
    /// The end of a move. Appends wait meanwhile. False when the log cannot be moved any more; `None` when it is not
    /// what was copied.
    fn settle_in(self: &Arc<Self>, of: &Move, copies: &mut Copies) -> Result<Option<bool>> {
        let mut writer = self.writer.lock();
        let source = self.dir();
        if writer.closed || self.is_damaged() || source.offline().is_some() {
            return Ok(Some(false));
        }
        let segments = self.segments.load_full();
        let is_same = self.flush.lock().generation() == copies.generation;
        if !is_same || copies.held.is_empty() != segments.is_empty() {
            return Ok(None);
        }
        self.leave_journal()?;
        // A replica of this partition may have been deleted there.
        of.to.journal.commit_voids(&of.to)?;
        let old = self.path();
        let new = partition_dir(&of.to.path, self.name());
        let mut moved = Vec::with_capacity(segments.len());
        if let Some(active) = segments.last() {
            active.seal().map_err(|error| source.fail_unless_full(error))?;
            self.write_epochs_if_changed()?;
            self.write_snapshot(&mut writer, self.end_offset())?;
            copies.forget_others(&of.path, &segments)?;
            for segment in segments.iter() {
                copies.copy(of, segment, &mut |_| true)?;
                copies.complete(&of.path, segment)?;
            }
            let snapshots = writer.snapshots.iter().map(|&offset| self.snapshot_path(offset));
            let others = [EPOCHS, PARTITION_METADATA, SKIPPED].map(|name| old.join(name));
            snapshots.chain(others).try_for_each(|path| copy_file(&path, &of.path))?;
            let mark = of.path.join(MOVE_MARK);
            fs::create(&mark)?;
            moved = open_copies(&of.path, &new, &segments, self.end_offset())?;
            fs::Change::of(&of.to.path).needs_dir(&of.path).commit(|| fs::rename(&of.path, &new))?;
        }
        // Readers that have them finish.
        Segment::retire(&segments)?;
        let written = self.recovery_point_written();
        let recovery_point = self.high_watermark_checkpoint().min(self.end_offset());
        self.lie_in(&of.to, moved, |flush| flush.on_moved(recovery_point, 0, &[]));
        let doomed = source.path.join(put_away_name(self.name(), "delete"));
        let left = || -> Result<()> {
            self.checkpoint_in(&of.to)?;
            if segments.is_empty() {
                return Ok(());
            }
            // From here on the copy counts.
            ownership::move_log(&old, &doomed).map_err(|error| source.fail(error))
        };
        if let Err(error) = left() {
            of.to.logs.lock().remove(self.name());
            of.to.outdated.lock().insert(self.name().clone());
            Segment::reinstate(&segments);
            self.lie_in(&source, segments.to_vec(), |flush| {
                flush.on_moved(recovery_point.min(written), written, &segments);
            });
            self.flush_here_soon();
            return Err(error);
        }
        source.logs.lock().remove(self.name());
        source.outdated.lock().insert(self.name().clone());
        source.chores.add(|chores| {
            (chores.recovery_points, chores.high_watermarks) = (true, true);
            (chores.log_starts, chores.clean_ends) = (true, true);
        });
        if !segments.is_empty() {
            let synced = fs::Change::of(&source.path).sync().map_err(|error| source.fail(error));
            source.chores.add(|chores| chores.doom(now(), [doomed]));
            remove_if_exists(&new.join(MOVE_MARK))
                // The old name may come back after a power loss: it must not win against the copy, which goes on.
                .and_then(|()| synced.or_else(|_| fs::Change::of(&new).sync()))
                .map_err(|error| of.to.fail(error))?;
        }
        drop(writer);
        of.to.chores.add(|chores| chores.retention.set(self.name(), now()));
        self.keep_warm();
        // What was not durable yet is, and whoever waits for it is told.
        self.flush_here_soon();
        self.compact_soon();
        Ok(Some(true))
    }

    fn lie_in(
        &self,
        dir: &Arc<LogDir>,
        segments: Vec<Arc<Segment>>,
        change: impl FnOnce(&mut FlushState),
    ) {
        let mut flush = self.flush.lock();
        change(&mut flush);
        self.dir.store(Arc::clone(dir));
        self.segments.store(Arc::new(segments));
    }

    /// The checkpoints of its new directory know it.
    fn checkpoint_in(self: &Arc<Self>, dir: &Arc<LogDir>) -> Result<()> {
        dir.logs.lock().insert(self.name().clone(), Arc::clone(self));
        let written = dir.write_checkpoints(&Checkpoint::ALL);
        if written.is_ok() {
            dir.outdated.lock().remove(self.name());
        }
        written
    }
}

/// The copied segments, under the path that they are about to have.
fn open_copies(
    dir: &Path,
    path: &Path,
    originals: &[Arc<Segment>],
    end: Offset,
) -> Result<Vec<Arc<Segment>>> {
    let mut opened = Vec::with_capacity(originals.len());
    for (index, original) in originals.iter().enumerate() {
        let next = originals.get(index + 1).map_or(Offset::MAX, |next| next.base_offset);
        let missing = || Error::malformed(dir, "an index of the copy is missing");
        let segment = Segment::open_trusted(dir, original.base_offset, next, wall_ms())?;
        let segment = segment.ok_or_else(missing)?;
        if next == Offset::MAX && (segment.load_end().is_err() || segment.next_offset() != end) {
            return Err(Error::malformed(dir, format!("the copy does not end at {end}")));
        }
        segment.close();
        opened.push(Arc::new(segment.moved_to(path)));
    }
    Ok(opened)
}
