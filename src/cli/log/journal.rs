//! Lets the `kontiki log` commands report records that are in a crashed node's journal but not yet
//! in its segments.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::super::error::Failure;
use crate::broker::membership::previous_life::kept_page_cache;
use crate::storage::journal::{StoredJournal, find_lacks};
use crate::storage::repair;

/// Caches what each log directory's journal contains, so that each journal is read only once.
#[derive(Default)]
pub(super) struct Journals {
    /// The number of records that are only in the journal, by log directory and partition directory.
    lacks: BTreeMap<PathBuf, BTreeMap<PathBuf, u64>>,
    /// Why a damaged journal may have lost records, by log directory.
    damages: BTreeMap<PathBuf, String>,
}

impl Journals {
    /// Returns how many records of the partition directory `dir` are only in the journal of its log
    /// directory.
    pub(super) fn count_lacking(&mut self, dir: &Path) -> Result<u64, Failure> {
        let Some(parent) = dir.parent() else { return Ok(0) };
        if !self.lacks.contains_key(parent) {
            let mut lacks = BTreeMap::new();
            // While the page cache is intact, as under a running node, the segments have everything.
            if !kept_page_cache(&[parent.to_path_buf()])
                && let Some(journal) = StoredJournal::find(parent)?
            {
                lacks.extend(
                    find_lacks(&journal, false)?.into_iter().map(|it| (it.path, it.records)),
                );
                // The journal of a running node changes while it is read.
                let damage = journal.damage.filter(|_| repair::lock(parent).is_ok());
                self.damages.extend(damage.map(|reason| (parent.to_path_buf(), reason)));
            }
            self.lacks.insert(parent.to_path_buf(), lacks);
        }
        Ok(self.lacks[parent].get(dir).copied().unwrap_or(0))
    }

    /// Returns a message if the journal is damaged, or has records that the partition directory
    /// `dir` lacks.
    pub(super) fn find_problem(&mut self, dir: &Path) -> Result<Option<String>, Failure> {
        let records = self.count_lacking(dir)?;
        if let Some(reason) = dir.parent().and_then(|parent| self.damages.get(parent)) {
            return Ok(Some(format!("its latest records may be lost with the journal: {reason}")));
        }
        Ok((records > 0).then(|| {
            format!(
                "{records} more records are only in the journal; start the node or run `kontiki fsck --repair` to replay it"
            )
        }))
    }
}
