//! `kontiki-manifest`: a checksummed record of the logs in a log directory. Startup checks their files against it.
//!
//! The manifest is written before each of Kafka's offset checkpoints, so it is never older than they are. Its
//! generation is then written to `.lock`, in a line called the note. A manifest older than the note is a stale copy.
//! Releases without manifests empty `.lock` when they start, which invalidates the manifest that they do not maintain.
//! If there is a journal, the note ends with the journal's id and the sequence number of a synced frame.
//!
//! Invariant: a valid manifest lists only synced data, and is rewritten before that data is truncated, compacted or deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::{Arc, Weak};

use serde::{Deserialize, Serialize};

use super::fs::{self, Durable};
use super::log_dir::LOCK;
use super::{Owner, Result, identity};
use crate::codec::Envelope;
use crate::types::log::warn;
use crate::types::{
    BrokerEpoch, ClusterId, DirectoryId, FileLock, LeaderEpoch, NodeId, Offset, TopicId,
    TopicPartition, Uuid, random,
};

pub(super) const MANIFEST: &str = "kontiki-manifest";
const ENVELOPE: Envelope =
    Envelope { what: "log directory manifest", magic: *b"KTlm", version: 1, size_max: 1 << 32 };

pub(super) type LogEntries = BTreeMap<TopicPartition, LogEntry>;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Manifest {
    cluster_id: ClusterId,
    node_id: NodeId,
    pub(super) directory_id: DirectoryId,
    /// A random id shared by the successive manifests of a log directory. The `generation` counters of two manifests
    /// are comparable only if this id is the same.
    pub(super) series: Uuid,
    pub(super) generation: u64,
    /// The broker epoch, if the manifest was written by a clean shutdown.
    pub(super) clean_shutdown: Option<BrokerEpoch>,
    pub(super) logs: LogEntries,
    /// The partition directories that hold a log which this node did not write there. They are listed because, after a
    /// crash, they would be mistaken for new logs.
    pub(super) copies: BTreeSet<(TopicPartition, TopicId)>,
}

/// One log's offsets in Kafka's four offset checkpoint files; 0 where a file has no entry for the log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Offsets {
    pub(super) recovery_point: Offset,
    pub(super) high_watermark: Offset,
    pub(super) log_start: Offset,
    pub(super) clean_end: Offset,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LogEntry {
    pub(super) topic_id: TopicId,
    pub(super) offsets: Offsets,
    /// True if the log was closed cleanly: it ends at its recovery point, and all its files are complete.
    pub(super) is_closed: bool,
    /// True if the log is damaged. This entry then describes the log as it was before the damage.
    pub(super) is_frozen: bool,
    pub(super) is_repairing: bool,
    /// True if a compaction pass was under way. It may have replaced segments since, so `segments` is empty.
    pub(super) is_compacting: bool,
    /// The base offset of the log's first segment, if it is below the recovery point.
    pub(super) first_base: Option<Offset>,
    /// The log's segments that begin below its recovery point.
    pub(super) segments: Vec<SegmentEntry>,
    /// The log's leader epochs and producer snapshots. `None` if the log was already damaged when it was first added to
    /// the manifest.
    pub(super) derived: Option<Derived>,
}

/// A log's state that is derived from its batches, as the manifest records it. It is authoritative below the recovery
/// point.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Derived {
    pub(super) leader_epochs: Vec<(LeaderEpoch, Offset)>,
    /// The CRC field of each producer snapshot, by the snapshot's offset.
    pub(super) snapshots: BTreeMap<Offset, u32>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SegmentEntry {
    pub(super) base_offset: Offset,
    /// The segment's end offset, capped at the log's recovery point.
    pub(super) end_offset: Offset,
    /// The segment's size in bytes. `None` if the segment extended beyond `end_offset`.
    pub(super) size: Option<u64>,
    /// The CRC field of the segment's first batch, by which a replaced segment file is recognized.
    pub(super) first_crc: Option<u32>,
    /// A digest of the segment's index files. `None` until they are complete.
    pub(super) indexes: Option<u32>,
}

impl LogEntry {
    /// Creates a manifest entry that lists no segments or snapshots.
    pub(super) fn new(topic_id: TopicId, offsets: Offsets) -> Self {
        Self {
            topic_id,
            offsets,
            is_closed: false,
            is_frozen: false,
            is_repairing: false,
            is_compacting: false,
            first_base: None,
            segments: Vec::new(),
            derived: None,
        }
    }

    pub(super) fn find_segment(&self, base_offset: Offset) -> Option<&SegmentEntry> {
        let index = self.segments.binary_search_by_key(&base_offset, |it| it.base_offset);
        index.ok().map(|index| &self.segments[index])
    }
}

/// The outcome of reading a log directory's manifest.
pub(super) enum Loaded {
    Valid(Manifest),
    /// There is no manifest to check: the log directory is new, or was last used by a release without manifests.
    NotKept,
    Invalid(String),
}

impl Manifest {
    /// Reads the manifest of the log directory `dir`. Its lock file `lock` names the current manifest, so that an old
    /// copy is rejected.
    pub(super) fn load(dir: &Path, lock: &File) -> Result<Loaded> {
        let Some((series, generation, _)) = read_note(lock) else { return Ok(Loaded::NotKept) };
        let Some(content) = fs::read_lossy(&dir.join(MANIFEST))? else {
            return Ok(Loaded::Invalid("the file is missing".to_owned()));
        };
        Ok(match ENVELOPE.open::<Self>(&content) {
            Ok(found) if found.series == series && found.generation >= generation => {
                Loaded::Valid(found)
            }
            Ok(_) => Loaded::Invalid("it is an old copy, or from another directory".to_owned()),
            Err(error) => Loaded::Invalid(error.to_string()),
        })
    }

    pub(super) fn owner(&self) -> Owner {
        Owner { cluster_id: self.cluster_id, node_id: self.node_id }
    }
}

/// Formats the line in `.lock` that names the current manifest. It has a fixed length, because it is overwritten in
/// place.
fn format_note(series: Uuid, generation: u64) -> String {
    format!("{series} {generation:020}\n")
}

/// The journal's id and sync progress, as recorded in the log directory's `.lock` file.
#[derive(Debug, Clone, Copy)]
pub(super) struct JournalNote {
    pub(super) id: Uuid,
    /// The write-ahead journal's frames up to this sequence number were synced.
    pub(super) synced: u64,
}

impl JournalNote {
    fn added_to(self, note: &str) -> String {
        format!("{} {} {:020}\n", note.trim_end(), self.id, self.synced)
    }
}

/// Parses the line in the log directory's `.lock` file: the id of the current series of manifests, the latest
/// manifest's number in it, and the journal's id and sync progress, if present.
fn read_note(lock: &File) -> Option<(Uuid, u64, Option<JournalNote>)> {
    let mut note = [0; 128];
    let size = lock.read_at(&mut note, 0).ok()?;
    let line = note[..size].split(|&byte| byte == b'\n').next()?;
    let mut words = std::str::from_utf8(line).ok()?.split(' ');
    let (series, generation) = (words.next()?.parse().ok()?, words.next()?.parse().ok()?);
    let id = words.next().and_then(|id| id.parse().ok());
    let synced = words.next().and_then(|sequence| sequence.parse().ok()).unwrap_or(0);
    Some((series, generation, id.map(|id| JournalNote { id, synced })))
}

pub(super) fn read_journal_note(lock: &File) -> Option<JournalNote> {
    read_note(lock)?.2
}

pub(super) fn clear_journal_note(dir: &Path, lock: &File) -> Result<()> {
    let Some((series, generation, Some(_))) = read_note(lock) else { return Ok(()) };
    write_synced_note(lock, &dir.join(LOCK), &format_note(series, generation))
}

fn write_synced_note(lock: &File, path: &Path, note: &str) -> Result<()> {
    fs::write(lock, path, note.as_bytes(), 0)?;
    fs::truncate(lock, path, note.len() as u64)?;
    fs::sync(lock, path)
}

/// Prepares the lock file for being overwritten with `note`. A torn write mixes old and new digits, so going from 09 to
/// 10 could leave 19. The digits that decrease are therefore written and synced first, so that no mixture names a later
/// manifest or frame than was written.
fn lower_digits(lock: &File, path: &Path, note: &str) -> Result<()> {
    let mut old = vec![0; note.len()];
    let size = lock.read_at(&mut old, 0).unwrap_or(0);
    let lower = |(&old, new): (&u8, u8)| {
        if old.is_ascii_digit() && new.is_ascii_digit() { old.min(new) } else { old }
    };
    let lowered: Vec<u8> = old[..size].iter().zip(note.bytes()).map(lower).collect();
    if lowered == old[..size] {
        return Ok(());
    }
    fs::write(lock, path, &lowered, 0)?;
    fs::sync(lock, path)
}

/// Writes the manifests of one log directory.
pub(super) struct ManifestWriter {
    owner: Owner,
    directory_id: DirectoryId,
    pub(super) series: Uuid,
    pub(super) generation: u64,
    /// True if `.lock` durably holds the current `series` id and `journal`. The number of a later manifest can then be
    /// written there without a sync, because an outdated number in `.lock` invalidates no manifest.
    is_note_synced: bool,
    journal: Option<JournalNote>,
    lock: Weak<FileLock>,
    /// Logs that are missing from this log directory and may be on a disk that is offline. The manifest keeps listing
    /// them for the next start.
    pub(super) absent: LogEntries,
    pub(super) copies: BTreeSet<(TopicPartition, TopicId)>,
    pub(super) clean_shutdown: Option<BrokerEpoch>,
}

impl ManifestWriter {
    pub(super) fn new(
        owner: Owner,
        directory_id: DirectoryId,
        previous: Option<&Manifest>,
        lock: &Arc<FileLock>,
    ) -> Self {
        Self {
            owner,
            directory_id,
            series: previous.map_or_else(random::uuid, |previous| previous.series),
            generation: previous.map_or(0, |previous| previous.generation),
            is_note_synced: false,
            journal: None,
            lock: Arc::downgrade(lock),
            absent: LogEntries::new(),
            copies: BTreeSet::new(),
            clean_shutdown: None,
        }
    }

    /// Writes a new manifest of the log directory `dir` that lists `logs`. On success the previous manifest is durably
    /// replaced. On a full disk it is removed instead, so that retention can still delete segments.
    pub(super) fn write(&mut self, dir: &Path, mut logs: LogEntries) -> Result<()> {
        // Without the lock, the directory may belong to the next process.
        let Some(lock) = self.lock.upgrade() else { return Ok(()) };
        self.absent.retain(|name, _| !logs.contains_key(name));
        logs.extend(self.absent.clone());
        self.generation += 1;
        let manifest = Manifest {
            cluster_id: self.owner.cluster_id,
            node_id: self.owner.node_id,
            directory_id: self.directory_id,
            series: self.series,
            generation: self.generation,
            clean_shutdown: self.clean_shutdown,
            logs,
            copies: self.copies.clone(),
        };
        let path = dir.join(MANIFEST);
        let written = fs::replace(&path, &ENVELOPE.seal(&manifest), Durable::Now);
        match written.and_then(|()| self.write_note(&lock, &dir.join(LOCK))) {
            Err(error) if error.is_full() => {
                warn!(%error, "manifest removed until the disk has room for it");
                fs::Change::of(dir).remove([path.with_added_extension("tmp"), path])
            }
            written => written,
        }
    }

    /// Durably writes the id of the log directory's write-ahead journal to its `.lock` file, or removes the id from
    /// that file if `id` is `None`.
    pub(super) fn note_journal(&mut self, dir: &Path, id: Option<Uuid>) -> Result<()> {
        let Some(lock) = self.lock.upgrade() else { return Ok(()) };
        (self.journal, self.is_note_synced) = (id.map(|id| JournalNote { id, synced: 0 }), false);
        self.write_note(&lock, &dir.join(LOCK))
    }

    /// Records that the write-ahead journal's frames up to `sequence` are synced. The next manifest write stores this
    /// durably in the log directory's `.lock` file.
    pub(super) fn on_journal_synced(&mut self, sequence: u64) {
        if let Some(journal) = self.journal.as_mut().filter(|journal| journal.synced < sequence) {
            (journal.synced, self.is_note_synced) = (sequence, false);
        }
    }

    /// Rewrites `meta.properties` with the journal's id, or without one if `journal_id` is `None`.
    pub(super) fn write_identity(&self, dir: &Path, journal_id: Option<Uuid>) -> Result<()> {
        let text = identity::format(self.owner, self.directory_id);
        identity::rewrite(dir, &identity::with_journal_id(&text, journal_id))
    }

    fn write_note(&mut self, lock: &File, path: &Path) -> Result<()> {
        let note = format_note(self.series, self.generation);
        let note = self.journal.map(|journal| journal.added_to(&note)).unwrap_or(note);
        lower_digits(lock, path, &note)?;
        if self.is_note_synced {
            return fs::write(lock, path, note.as_bytes(), 0);
        }
        write_synced_note(lock, path, &note)?;
        self.is_note_synced = true;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;
    use crate::metadata::config::Durability;
    use crate::storage::fs::tape::{Crash, Tape};
    use crate::storage::tests::test_support::{Disk, small_config};

    #[test]
    fn a_torn_note_claims_no_later_manifest_or_frame_than_was_synced() {
        let disk = Disk::new(Durability::PageCache);
        let dir = disk.create("t", &small_config()).dir();
        let mut writer = dir.manifest.lock();
        let writer = writer.as_mut().unwrap();
        writer.note_journal(&dir.path, Some(Uuid([2; 16]))).unwrap();
        writer.generation = 7;
        writer.write(&dir.path, LogEntries::new()).unwrap();
        let tape = Tape::record(&dir.path);
        // With no new frame, the notes of generations 9 and 10 need no sync.
        for synced in [0, 0, 3, 10, 199, 204] {
            let before = tape.len();
            writer.on_journal_synced(synced);
            writer.write(&dir.path, LogEntries::new()).unwrap();
            let torn = (0..600).step_by(11).map(Crash::Torn);
            for crash in torn.chain((0..20).map(Crash::Reordered)) {
                for len in before..=tape.len() {
                    let temp = tempfile::tempdir().unwrap();
                    tape.restore(len, crash, temp.path());
                    let lock = File::open(temp.path().join(LOCK)).unwrap();
                    let (_, generation, journal) = read_note(&lock).unwrap();
                    let claimed = journal.unwrap().synced;
                    assert!(generation <= writer.generation, "{crash:?}: generation {generation}");
                    assert!(claimed <= synced, "{crash:?}: frame {claimed}, not {synced}");
                }
            }
            let (_, generation, journal) = read_note(&writer.lock.upgrade().unwrap()).unwrap();
            assert_eq!((generation, journal.unwrap().synced), (writer.generation, synced));
        }
    }

    #[test]
    fn the_manifest_matches_its_golden_bytes() {
        let note = format_note(Uuid([1; 16]), 7);
        let journaled = JournalNote { id: Uuid([2; 16]), synced: 9 }.added_to(&note);
        Golden::new("log-manifest")
            .with::<Manifest>("Manifest")
            .with_bytes("lock-note", "series and generation in .lock", note.as_bytes())
            .with_bytes("lock-note-journal", "the same with a journal", journaled.as_bytes())
            .check();
    }
}
