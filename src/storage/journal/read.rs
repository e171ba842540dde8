//! Reads the journal that a crash has left: which frames count, and whether any of them is lost.
//!
//! The valid frame with the highest sequence number is the last one, and names the tail. Every frame from the tail to it
//! was synced, so a missing one is corruption. A torn frame after it was never acknowledged.
//!
//! Invariant: nothing is written.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};

use super::super::log_dir::LOCK;
use super::super::{Error, Result, fs};
use super::frame::{ALIGNMENT, Entry, Frame};
use super::{JOURNAL, SIZE_MAX, mark};
use crate::types::Uuid;

const READ_SIZE: usize = 1 << 20;

/// The content of a journal file.
#[derive(Debug)]
pub(crate) struct StoredJournal {
    pub(crate) path: PathBuf,
    bytes: Vec<u8>,
    /// Sequence number to position, of the intact frames that a replay needs.
    frames: BTreeMap<u64, usize>,
    /// Why entries that were synced may be missing.
    pub(crate) damage: Option<String>,
}

/// Whether `path` has the name of a journal, or of one that was set aside.
pub(crate) fn is_journal(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(JOURNAL))
}

impl StoredJournal {
    /// The journal of the log directory `dir`, if it has one. For tools that do not hold its lock.
    pub(crate) fn find(dir: &Path) -> Result<Option<Self>> {
        Self::read(dir, File::open(dir.join(LOCK)).ok().as_ref())
    }

    /// As [`StoredJournal::find`], given the lock file.
    pub(crate) fn read(dir: &Path, lock: Option<&File>) -> Result<Option<Self>> {
        let ids = mark::read(dir, lock)?;
        (!ids.is_empty()).then(|| Self::load(dir.join(JOURNAL), &ids)).transpose()
    }

    /// The file at `path`, with the frames of the journals `ids`; of whichever journal it holds if there are none.
    pub(crate) fn load(path: PathBuf, ids: &[Uuid]) -> Result<Self> {
        let mut journal = Self { path, bytes: Vec::new(), frames: BTreeMap::new(), damage: None };
        journal.read_bytes()?;
        let found = journal.find_frames(ids);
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

    fn find_frames(&mut self, ids: &[Uuid]) -> Result<(), String> {
        let parse = |position: usize| Some((position, Frame::parse(&self.bytes[position..])?));
        let mut found: Vec<(usize, Frame<'_>)> =
            (0..self.bytes.len()).step_by(ALIGNMENT).filter_map(parse).collect();
        let first = found.iter().find(|(_, frame)| ids.is_empty() && frame.is_intact());
        let own = first.map(|(_, frame)| frame.header.journal_id);
        found.retain(|(_, it)| ids.iter().chain(&own).any(|id| *id == it.header.journal_id));
        found.sort_unstable_by_key(|(_, frame)| frame.header.sequence);
        let last = found.iter().rfind(|(_, frame)| frame.is_intact());
        let last = last.ok_or("it has no valid frame of this directory's journal")?.1.header;
        for (position, frame) in &found {
            let is_needed = (last.tail..=last.sequence).contains(&frame.header.sequence);
            if is_needed && frame.is_intact() && frame.entries().is_some() {
                self.frames.insert(frame.header.sequence, *position);
            }
        }
        let mut needed = last.tail..=last.sequence;
        if let Some(lost) = needed.find(|sequence| !self.frames.contains_key(sequence)) {
            return Err(format!("frame {lost} is corrupt, and {} was synced", last.sequence));
        }
        if (self.bytes.len() as u64) < last.file_size {
            return Err(format!("it has {} bytes instead of {}", self.bytes.len(), last.file_size));
        }
        Ok(())
    }

    /// The entries that a replay reads, oldest first, each with the sequence number and position of its frame.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (u64, usize, Entry<'_>)> {
        self.frames.iter().flat_map(|(&sequence, &position)| {
            let entries = Frame::parse(&self.bytes[position..]).and_then(|frame| frame.entries());
            entries.into_iter().flatten().map(move |entry| (sequence, position, entry))
        })
    }
}
