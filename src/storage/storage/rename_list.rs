//! `kontiki-renames`: the logs that were renamed since the manifest and the checkpoints were last written.
//!
//! Those files know logs by name, and are written whole. A rename only appends to this list, which a start applies to
//! what it has read from them. The next write of any checkpoint writes them all, and then removes the list.
//!
//! Invariant: a rename is listed before the directory gets its new name.

use std::collections::BTreeMap;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::checkpoint::OffsetMap;
use super::expectation::Checkpoint;
use super::fs::{self, Change};
use super::log_dir::partition_dir;
use super::manifest::{LogEntry, Manifest};
use super::{Result, ownership};
use crate::codec::Envelope;
use crate::types::{TopicPartition, Uuid};

pub(super) const RENAMES: &str = "kontiki-renames";
const ENVELOPE: Envelope =
    Envelope { what: "list of renamed logs", magic: *b"KTrn", version: 1, size_max: 1 << 32 };

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Rename {
    pub(super) old: TopicPartition,
    pub(super) new: TopicPartition,
    /// What the manifest would say of the log now.
    pub(super) entry: LogEntry,
    /// The series and the generation of the manifest that this amends. A later one knows of the rename.
    pub(super) amends: (Uuid, u64),
}

/// The writer of the list of one log directory.
#[derive(Debug, Default)]
pub(super) struct RenameList {
    exists: bool,
    /// Where the next entry goes, or 0 if the list is not one that this process has synced.
    size: u64,
    /// How often the list was removed. While this stays the same, it has every entry that was appended.
    pub(super) removals: u64,
}

impl RenameList {
    pub(super) fn found(exists: bool) -> Self {
        Self { exists, ..Self::default() }
    }

    pub(super) fn exists(&self) -> bool {
        self.exists
    }

    /// Appends durably. Returns false if the manifest and the checkpoints must be written instead.
    pub(super) fn append(&mut self, dir: &Path, renames: &[Rename]) -> bool {
        if std::mem::replace(&mut self.exists, true) && self.size == 0 {
            return false;
        }
        let (path, bytes) = (dir.join(RENAMES), ENVELOPE.seal(renames));
        let position = std::mem::take(&mut self.size);
        let write = || {
            let file = fs::open_or_create(&path)?;
            fs::write(&file, &path, &bytes, position)?;
            fs::sync(&file, &path)?;
            if position == 0 { Change::of(dir).sync() } else { Ok(()) }
        };
        if write().is_ok() {
            self.size = position + bytes.len() as u64;
        }
        self.size > 0
    }

    /// Call it when the manifest and all checkpoints are written.
    pub(super) fn remove(&mut self, dir: &Path) -> Result<()> {
        if self.exists {
            (self.size, self.removals) = (0, self.removals + 1);
            Change::of(dir).remove([dir.join(RENAMES)])?;
            self.exists = false;
        }
        Ok(())
    }
}

/// Applies the list in `dir` to the manifest and the checkpoints that were read there. Returns false if there is none.
pub(super) fn apply(
    dir: &Path,
    manifest: Option<&mut Manifest>,
    checkpoints: &mut [OffsetMap; 4],
) -> Result<bool> {
    let Some(content) = fs::read_lossy(&dir.join(RENAMES))? else { return Ok(false) };
    let mut latest = BTreeMap::new();
    for rename in ENVELOPE.open_each::<Vec<Rename>>(&content).flatten() {
        for offsets in checkpoints.iter_mut() {
            offsets.remove(&rename.old);
            offsets.remove(&rename.new);
        }
        latest.insert((rename.entry.topic_id, rename.old.partition), rename);
    }
    let written = manifest.as_ref().map(|it| (it.series, it.generation));
    let is_newer = |it: &Rename| {
        written
            .is_some_and(|(series, generation)| it.amends.0 == series && it.amends.1 >= generation)
    };
    let mut logs = manifest.map(|it| &mut it.logs);
    if let Some(logs) = &mut logs {
        logs.retain(|name, entry| {
            !latest.get(&(entry.topic_id, name.partition)).is_some_and(is_newer)
        });
    }
    for rename in latest.values() {
        let Rename { old, new, entry, .. } = rename;
        let is_undone = ownership::find_topic_id(&partition_dir(dir, old)) == Some(entry.topic_id);
        let name = if is_undone { old } else { new };
        for (offsets, checkpoint) in checkpoints.iter_mut().zip(Checkpoint::ALL) {
            offsets
                .extend(Some((name.clone(), checkpoint.of(&entry.offsets))).filter(|it| it.1 > 0));
        }
        if let Some(logs) = logs.as_mut().filter(|_| is_newer(rename)) {
            logs.insert(name.clone(), entry.clone());
        }
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;

    #[test]
    fn an_entry_matches_its_golden_bytes() {
        Golden::new("rename-list").with::<Rename>("Rename").check();
    }
}
