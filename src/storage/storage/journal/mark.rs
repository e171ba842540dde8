//! The two places that say that a log directory has a journal, and which one: `meta.properties` and `.lock`.
//!
//! While they name one, releases without a journal refuse the directory. Either file alone is enough for a replay.

use std::fs::File;
use std::path::Path;

use super::super::log_dir::LogDir;
use super::super::manifest::JournalNote;
use super::super::{Result, fs, identity, manifest};
use super::JOURNAL;
use crate::types::Uuid;

/// The journals that the directory names; they differ only if one of the two files is a stale copy.
pub(super) fn read(dir: &Path, lock: Option<&File>) -> Result<Vec<JournalNote>> {
    let noted = lock.and_then(manifest::read_journal_note);
    let named = identity::read_journal_id(dir)?.map(|id| JournalNote { id, synced: 0 });
    Ok(noted.into_iter().chain(named).collect())
}

/// For a running node. `.lock` comes first and goes last, because a start restores `meta.properties` without the id.
pub(super) fn set(dir: &LogDir, id: Option<Uuid>) -> Result<()> {
    let Some(manifest) = &mut *dir.manifest.lock() else { return Ok(()) };
    if id.is_none() {
        manifest.write_identity(&dir.path, None)?;
    }
    manifest.note_journal(&dir.path, id)?;
    if id.is_some() {
        manifest.write_identity(&dir.path, id)?;
    }
    Ok(())
}

/// After a replay.
pub(super) fn clear(dir: &Path, lock: Option<&File>) -> Result<()> {
    identity::clear_journal_id(dir)?;
    lock.map_or(Ok(()), |lock| manifest::clear_journal_note(dir, lock))
}

/// Runs `clear`, when no record needs the journal any more. Where even an overwrite finds no room, the file goes first.
pub(super) fn clear_making_room(dir: &Path, clear: impl Fn() -> Result<()>) -> Result<()> {
    match clear() {
        Err(error) if error.is_full() => {
            fs::Change::of(dir).remove([dir.join(JOURNAL)])?;
            clear()
        }
        cleared => cleared,
    }
}
