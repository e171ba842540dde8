//! Replays a journal: writes its entries back into their segments, before log recovery reads the segments.
//!
//! Bytes that appear to be present are written again, because after a failed write-back the page cache still shows
//! them.
//!
//! Invariant: a replay never replaces a valid batch with another, leaves no hole in a file, and can be repeated.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};

use super::super::checkpoint::{format_topic_id, parse_topic_id};
use super::super::expectation::Expectation;
use super::super::fs::Unsynced;
use super::super::log::PARTITION_METADATA;
use super::super::log_dir::partition_dir;
use super::super::ownership::{Contents, keep_as_stray};
use super::super::scan::Scanner;
use super::super::segment::file_name;
use super::super::{Error, Result, fs, life_file};
use super::{Entry, JOURNAL, StoredJournal, mark};
use crate::record::{Batch, batches};
use crate::types::log::{error, info, warn};
use crate::types::probes::{self, mutated};
use crate::types::time::now;
use crate::types::{Offset, TopicId, TopicIdPartition, TopicPartition};

/// The batches of one log that a journal replay must write back, without those that a later journal entry has
/// cancelled.
struct Redo<'a> {
    name: TopicPartition,
    topic_id: TopicId,
    /// True if the partition directory was newly created, and may never have been synced.
    is_new: bool,
    batches: Vec<Placed<'a>>,
}

struct Placed<'a> {
    segment: Offset,
    position: u64,
    batch: Batch<'a>,
}

impl Placed<'_> {
    fn end(&self) -> u64 {
        self.position + self.batch.bytes.len() as u64
    }
}

/// The number of a partition's records that are in the journal but missing from its segments.
#[derive(Debug)]
pub struct Lack {
    /// The partition directory.
    pub path: PathBuf,
    pub records: u64,
}

/// The result of a journal replay.
#[derive(Debug, Default)]
pub struct Replayed {
    pub restored: Vec<Lack>,
    /// The reason why acknowledged records may be lost. `None` if nothing is lost.
    pub loss: Option<String>,
}

/// The partitions whose segments lack records that `journal` holds. Writes nothing.
pub fn find_lacks(journal: &StoredJournal, kept_page_cache: bool) -> Result<Vec<Lack>> {
    let dir = journal.path.parent().unwrap_or(Path::new(""));
    let expected = Expectation::read(dir, None, kept_page_cache)?;
    let mut replay = Replay::new(&expected, false);
    replay.run(journal)?;
    Ok(replay.result.restored)
}

/// Replays the journal of a directory, syncs the segments and removes the journal. `lock` is the directory's lock file.
pub(in super::super) fn recover(expected: &Expectation, lock: Option<&File>) -> Result<Replayed> {
    let (dir, path, started) = (&expected.path, expected.path.join(JOURNAL), now());
    let marks = mark::read(dir, lock)?;
    if marks.is_empty() && path.symlink_metadata().is_err() {
        return Ok(Replayed::default());
    }
    // A valid manifest vouches for `.lock`, and so for the absence of a journal. Otherwise both marks may be lost.
    if marks.is_empty() && expected.manifest.is_some() {
        return fs::remove_if_exists(&path).map(|()| Replayed::default());
    }
    let mut replay = Replay::new(expected, true);
    // After a clean stop, only a stale copy of a file can name a journal.
    if !expected.is_complete() {
        let opened = File::open(dir).map_err(Error::io("open", dir))?;
        let journal = StoredJournal::load_marked(path.clone(), &marks)?;
        replay.run(&journal)?;
        replay.unsynced.sync_in(dir, (!replay.spans_devices).then_some(&opened))?;
        let Replayed { restored, loss } = &mut replay.result;
        *loss = journal.damage.or(loss.take());
        if let Some(reason) = loss.take_if(|_| expected.kept_page_cache) {
            warn!(path = %path.display(), reason, "damaged journal; the page cache has its records");
            sync_all_logs(dir, &opened)?;
        }
        let (partitions, records) =
            (restored.len(), restored.iter().map(|it| it.records).sum::<u64>());
        info!(dir = %dir.display(), partitions, records, took = ?started.elapsed(), "journal replayed");
    }
    if let Some(reason) = &replay.result.loss {
        life_file::remove(dir)?;
        error!(
            path = %path.display(), reason,
            "damaged journal: the latest records of partitions in this log directory may be lost; those with other replicas fetch them from there"
        );
        if path.exists() {
            keep_as_stray(&path)?;
        }
    }
    let clear = || mark::clear_making_room(dir, || mark::clear(dir, lock));
    fs::Change::of(dir).obsoletes(path).commit(clear)?;
    Ok(replay.result)
}

/// Syncs every partition in `dir`: a damaged journal cannot say which of them have unsynced records.
fn sync_all_logs(dir: &Path, opened: &File) -> Result<()> {
    let mut unsynced = Unsynced { dirs: vec![dir.to_owned()], ..Unsynced::default() };
    for path in Contents::list(dir)?.foreign {
        let name = path.file_name().and_then(|name| TopicPartition::parse(name.to_str()?));
        if name.is_some() && path.is_dir() {
            unsynced.paths.extend(Contents::list(&path)?.own);
            unsynced.dirs.push(path);
        }
    }
    let is_one_device = unsynced.dirs.iter().all(|it| fs::device(it) == fs::device(dir));
    unsynced.sync_in(dir, is_one_device.then_some(opened))
}

struct Replay<'a> {
    expected: &'a Expectation,
    writes: bool,
    /// If true, only zeros and missing bytes in a segment are overwritten, because other bytes may be newer than the
    /// journal's.
    only_fills: bool,
    unsynced: Unsynced,
    spans_devices: bool,
    result: Replayed,
}

impl<'a> Replay<'a> {
    fn new(expected: &'a Expectation, writes: bool) -> Self {
        let (unsynced, result) = Default::default();
        Self { expected, writes, only_fills: false, unsynced, spans_devices: false, result }
    }

    fn run(&mut self, journal: &StoredJournal) -> Result<()> {
        // A lost frame may have held a void entry.
        self.only_fills =
            journal.damage.is_some() || !journal.is_marked || self.expected.kept_page_cache;
        let mut logs: BTreeMap<TopicIdPartition, Redo<'_>> = BTreeMap::new();
        for (_, _, entry) in journal.entries() {
            match entry {
                Entry::Records { log, topic, place, batches: bytes } => {
                    // A log is synced before it is renamed, so only the entries with its last name count.
                    if logs.get(&log).is_some_and(|redo| *redo.name.topic != *topic) {
                        logs.remove(&log);
                    }
                    let redo = logs.entry(log).or_insert_with(|| Redo {
                        name: TopicPartition { topic: topic.into(), partition: log.partition },
                        topic_id: log.topic_id,
                        is_new: false,
                        batches: Vec::new(),
                    });
                    redo.is_new |= place.is_first;
                    let mut position = place.position;
                    for batch in batches(bytes).map_while(std::result::Result::ok) {
                        let placed = Placed { segment: place.segment, position, batch };
                        position = placed.end();
                        redo.batches.push(placed);
                    }
                }
                Entry::Void(void) if void.offsets == (0..Offset::MAX) => {
                    logs.remove(&void.log);
                }
                Entry::Void(void) => {
                    if let Some(Redo { batches, .. }) = logs.get_mut(&void.log) {
                        batches.retain(|it| !void.offsets.contains(&it.batch.header.last_offset()));
                    }
                }
            }
        }
        if mutated!(SkipJournalReplay) {
            return Ok(());
        }
        self.unsynced.dirs.push(self.expected.path.clone());
        logs.into_values().try_for_each(|redo| self.restore_log(redo))
    }

    fn restore_log(&mut self, mut redo: Redo<'_>) -> Result<()> {
        let offsets = self.expected.found_log(&redo.name, redo.topic_id).entry.offsets;
        redo.batches.retain(|it| it.batch.header.next_offset() > offsets.recovery_point);
        let path = partition_dir(&self.expected.path, &redo.name);
        // With the page cache intact, a missing file was removed on purpose, or is for recovery to report.
        let may_create = !self.expected.kept_page_cache;
        let is_new = redo.is_new && may_create && offsets.recovery_point == 0;
        if redo.batches.is_empty() || !self.restore_directory(&path, &redo, is_new)? {
            return Ok(());
        }
        let mut records = 0;
        for run in redo.batches.chunk_by(|a, b| a.segment == b.segment && a.end() == b.position) {
            let segment = path.join(file_name(run[0].segment, "log"));
            let end = run[run.len() - 1].batch.header.next_offset();
            // After a trim of all records, the active segment is the only source of its producers' state.
            let may_be_active = end == offsets.log_start && run[0].position == 0;
            let is_expired = end <= offsets.log_start && !may_be_active;
            if !segment.exists() && (is_expired || !may_create) {
                continue;
            }
            match self.restore_run(&segment, run)? {
                Ok(restored) => records += restored,
                Err(problem) => {
                    self.result.loss = Some(format!("{} {problem}", segment.display()));
                    break;
                }
            }
        }
        self.unsynced.paths.push(path.join(PARTITION_METADATA));
        self.unsynced.dirs.push(path.clone());
        if records > 0 {
            probes::mark!("a journal restores records");
            self.result.restored.push(Lack { path, records });
        }
        Ok(())
    }

    /// Returns true if the partition directory at `path` belongs to the same topic as the journaled batches in `redo`.
    /// For a new log, recreates a lost directory and its `partition.metadata`.
    fn restore_directory(&mut self, path: &Path, redo: &Redo<'_>, is_new: bool) -> Result<bool> {
        let topic_id = redo.topic_id;
        if path.is_symlink() && !self.expected.kept_page_cache {
            // Its disk may not be mounted yet. The error keeps the journal for the next start.
            path.metadata().map_err(Error::io("replay the journal into the link", path))?;
        }
        let stated =
            if path.is_dir() { fs::read_lossy(&path.join(PARTITION_METADATA))? } else { None };
        if let Some(found) = stated.as_deref().and_then(parse_topic_id) {
            return Ok(found == topic_id);
        }
        if !is_new {
            // A start restores a lost `partition.metadata` from the manifest.
            let listed = self.expected.find_entry(&redo.name);
            let is_listed = listed.is_some_and(|entry| entry.topic_id == topic_id);
            if !is_listed && stated.is_some() {
                self.result.loss = Some(format!("{} has no readable topic id", path.display()));
            }
            return Ok(path.is_dir() && is_listed);
        }
        let exists = path.symlink_metadata().is_ok();
        if exists && !path.is_dir() {
            return Ok(false);
        }
        if self.writes {
            if !exists {
                fs::create_dir(path)?;
            }
            let metadata = path.join(PARTITION_METADATA);
            fs::write(&fs::create(&metadata)?, &metadata, format_topic_id(topic_id).as_bytes(), 0)?;
        }
        Ok(true)
    }

    /// Writes a run of adjacent batches into the segment file at `path`. Returns how many of their records the file
    /// lacked, or why they do not belong there.
    fn restore_run(&mut self, path: &Path, run: &[Placed<'_>]) -> Result<Result<u64, String>> {
        let start = run[0].position;
        let file = match File::open(path).map_err(Error::io("open", path)) {
            Err(error) if error.is_not_found() => None,
            file => Some(file?),
        };
        let metadata = file.as_ref().map(File::metadata).transpose();
        let size = metadata.map_err(Error::io("stat", path))?.map_or(0, |it| it.len());
        if size < start && self.writes {
            return Ok(Err(format!(
                "ends at byte {size}, and the journal continues it at {start}"
            )));
        }
        let bytes = run.iter().map(|it| it.batch.bytes).collect::<Vec<_>>().concat();
        let present = usize::try_from(size.saturating_sub(start)).unwrap_or(usize::MAX);
        let mut present = vec![0; present.min(bytes.len())];
        if file.as_ref().is_some_and(|file| fs::read(file, &mut present, start).is_err()) {
            // Writing may mend a bad sector.
            present.clear();
        }
        let (mut records, mut rest) = (0, &present[..]);
        for placed in run {
            let found = rest.split_off(..placed.batch.bytes.len().min(rest.len()));
            if found == Some(placed.batch.bytes) {
                continue;
            }
            let mut pairs = found.unwrap_or_default().iter().zip(placed.batch.bytes);
            if (self.only_fills && pairs.any(|(theirs, ours)| *theirs != 0 && theirs != ours))
                || file.as_ref().is_some_and(|file| has_other_batch(file, size, placed))
            {
                let offset = placed.batch.header.base_offset;
                return Ok(Err(format!("differs from the journal at offset {offset}")));
            }
            records += u64::try_from(placed.batch.header.record_count).unwrap_or(0).max(1);
        }
        if self.writes {
            fs::write(&fs::open_or_create(path)?, path, &bytes, start)?;
            self.spans_devices |= fs::device(path) != fs::device(&self.expected.path);
            self.unsynced.paths.push(path.to_path_buf());
        }
        Ok(Ok(records))
    }
}

/// Whether the segment file has a different valid batch with the same base offset at the position of the journaled
/// batch `placed`. If so, the journal entry is out of date.
fn has_other_batch(file: &File, size: u64, placed: &Placed<'_>) -> bool {
    let mut scanner = Scanner::new(file, placed.position, size);
    let Ok(Some(found)) = scanner.next() else { return false };
    let (theirs, ours) = (found.header, placed.batch.header);
    theirs.base_offset == ours.base_offset
        && (theirs.crc, theirs.leader_epoch) != (ours.crc, ours.leader_epoch)
        && scanner.check_crc(&found).is_ok()
}
