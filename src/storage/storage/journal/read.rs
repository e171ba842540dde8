//! Reads the journal that a crash has left, and determines which frames must be replayed and whether any of them is
//! lost.
//!
//! The valid frame with the highest sequence number is the last one, and names the tail. Every frame from the tail to it
//! was synced, so a missing one is corruption. One torn frame after it was never acknowledged, unless `.lock` or the header
//! of a later frame shows that it was synced.
//!
//! Invariant: nothing is written.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};

use super::super::log_dir::LOCK;
use super::super::manifest::{JournalNote, Loaded, Manifest};
use super::super::{Error, Result, fs};
use super::frame::{ALIGNMENT, Entry, Frame};
use super::{JOURNAL, SIZE_MAX, mark};

const READ_SIZE: usize = 1 << 20;

/// The content of a journal file.
#[derive(Debug)]
pub struct StoredJournal {
    pub path: PathBuf,
    bytes: Vec<u8>,
    /// The file positions of the intact frames that a replay needs, by sequence number.
    frames: BTreeMap<u64, usize>,
    /// If the journal is damaged, the reason why synced entries may be missing.
    pub damage: Option<String>,
    /// True if the log directory's `.lock` or `meta.properties` file records a journal id. That journal then belongs to
    /// the process that crashed, and is not a leftover.
    pub(super) is_marked: bool,
}

/// Whether `path` has the name of a journal, or of one that was set aside.
pub fn is_journal(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(JOURNAL))
}

impl StoredJournal {
    /// The journal of the log directory `dir`, if it has one. For tools that do not hold its lock.
    pub fn find(dir: &Path) -> Result<Option<Self>> {
        Self::read(dir, File::open(dir.join(LOCK)).ok().as_ref())
    }

    /// Like [`StoredJournal::find`], for a caller that has the directory's lock file open.
    pub fn read(dir: &Path, lock: Option<&File>) -> Result<Option<Self>> {
        let (marks, path) = (mark::read(dir, lock)?, dir.join(JOURNAL));
        if marks.is_empty() {
            if path.symlink_metadata().is_err() {
                return Ok(None);
            }
            // As at a start, only a valid manifest shows that the marks were not lost.
            if let Some(Loaded::Valid(_)) =
                lock.map(|lock| Manifest::load(dir, lock)).transpose()?
            {
                return Ok(None);
            }
        }
        Self::load_marked(path, &marks).map(Some)
    }

    /// Reads the journal file at `path`, whichever journal id it has.
    pub fn load(path: PathBuf) -> Result<Self> {
        Self::load_marked(path, &[])
    }

    /// Reads the journal file at `path`. `marks` holds the journal ids that the log directory has recorded; unless it
    /// is empty, only frames with one of these ids are accepted.
    pub(super) fn load_marked(path: PathBuf, marks: &[JournalNote]) -> Result<Self> {
        let (bytes, frames, damage) = Default::default();
        let mut journal = Self { path, bytes, frames, damage, is_marked: !marks.is_empty() };
        journal.read_bytes()?;
        let found = journal.find_frames(marks);
        journal.damage = journal.damage.take().or(found.err());
        Ok(journal)
    }

    fn read_bytes(&mut self) -> Result<()> {
        let file = match File::open(&self.path).map_err(Error::io("open", &self.path)) {
            Err(error) if error.is_not_found() => {
                self.damage = Some("the file is missing".to_owned());
                return Ok(());
            }
            file => file?,
        };
        let size = file.metadata().map_err(Error::io("stat", &self.path))?.len();
        self.bytes = vec![0; usize::try_from(size.min(SIZE_MAX)).unwrap_or(0)];
        for (index, part) in self.bytes.chunks_mut(READ_SIZE).enumerate() {
            let read = fs::read(&file, part, (index * READ_SIZE) as u64);
            match read.map_err(Error::io("read", &self.path)) {
                Err(error) if error.is_unreadable() => self.damage = Some(error.to_string()),
                read => read?,
            }
        }
        Ok(())
    }

    fn find_frames(&mut self, marks: &[JournalNote]) -> Result<(), String> {
        let parse = |position: usize| Some((position, Frame::parse(&self.bytes[position..])?));
        let mut found: Vec<(usize, Frame<'_>)> =
            (0..self.bytes.len()).step_by(ALIGNMENT).filter_map(parse).collect();
        let first = found.iter().find(|(_, frame)| marks.is_empty() && frame.is_intact());
        let own = first.map(|(_, frame)| frame.header.journal_id);
        let ids: Vec<_> = marks.iter().map(|mark| mark.id).chain(own).collect();
        found.retain(|(_, it)| ids.contains(&it.header.journal_id));
        found.sort_unstable_by_key(|(_, frame)| frame.header.sequence);
        let last = found.iter().rfind(|(_, frame)| frame.is_intact());
        let last = last.ok_or("it has no valid frame of this directory's journal")?.1.header;
        for (position, frame) in &found {
            let is_needed = (last.tail..=last.sequence).contains(&frame.header.sequence);
            if is_needed && frame.is_intact() && frame.entries().is_some() {
                self.frames.insert(frame.header.sequence, *position);
            }
        }
        let noted = marks.iter().filter(|mark| mark.id == last.journal_id).map(|mark| mark.synced);
        // A frame is begun only when the one before it is synced.
        let is_begun =
            |it: u64| found.binary_search_by_key(&it, |(_, frame)| frame.header.sequence);
        let followed = (last.sequence..).take_while(|it| is_begun(it + 1).is_ok()).last();
        let synced = noted.chain(followed).fold(last.sequence, u64::max);
        if let Some(lost) = (last.tail..=synced).find(|it| !self.frames.contains_key(it)) {
            return Err(format!("frame {lost} is corrupt, and {synced} was synced"));
        }
        if (self.bytes.len() as u64) < last.file_size {
            return Err(format!("it has {} bytes instead of {}", self.bytes.len(), last.file_size));
        }
        Ok(())
    }

    /// The entries that a replay reads, oldest first, each with the sequence number and position of its frame.
    pub fn entries(&self) -> impl Iterator<Item = (u64, usize, Entry<'_>)> {
        self.frames.iter().flat_map(|(&sequence, &position)| {
            let entries = Frame::parse(&self.bytes[position..]).and_then(|frame| frame.entries());
            entries.into_iter().flatten().map(move |entry| (sequence, position, entry))
        })
    }
}
