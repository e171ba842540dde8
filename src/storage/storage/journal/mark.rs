//! The journal marks: the journal's id in a log directory's `meta.properties` and `.lock`, which says that the
//! directory has a journal.
//!
//! While a mark is present, releases without journal support refuse the directory. Either mark alone is enough for a
//! replay.

use std::fs::File;
use std::path::Path;

use super::super::log_dir::LogDir;
use super::super::manifest::JournalNote;
use super::super::{Result, fs, identity, manifest};
use super::JOURNAL;
use crate::types::Uuid;

/// Reads the journal ids from the directory's `.lock` and `meta.properties`. They differ only if one of the files is a
/// stale copy.
pub(super) fn read(dir: &Path, lock: Option<&File>) -> Result<Vec<JournalNote>> {
    let noted = lock.and_then(manifest::read_journal_note);
    let named = identity::read_journal_id(dir)?.map(|id| JournalNote { id, synced: 0 });
    Ok(noted.into_iter().chain(named).collect())
}

/// Writes the journal id to a running node's `.lock` and `meta.properties`, or removes it if `id` is `None`. `.lock` is
/// set first and cleared last, because startup restores a lost `meta.properties` without the id.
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

/// Removes the journal id from `meta.properties` and `.lock` after the journal has been replayed.
pub(super) fn clear(dir: &Path, lock: Option<&File>) -> Result<()> {
    identity::clear_journal_id(dir)?;
    lock.map_or(Ok(()), |lock| manifest::clear_journal_note(dir, lock))
}

/// Runs `clear`, which removes the journal's id from the log directory's files, once no record needs the journal. If
/// the disk is too full even for that overwrite, removes the journal file and tries again.
pub(super) fn clear_making_room(dir: &Path, clear: impl Fn() -> Result<()>) -> Result<()> {
    match clear() {
        Err(error) if error.is_full() => {
            fs::Change::of(dir).remove([dir.join(JOURNAL)])?;
            clear()
        }
        cleared => cleared,
    }
}
