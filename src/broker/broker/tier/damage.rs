//! Missing and corrupt objects: the leader reports them, and uploads them again while its log has their records.
//!
//! Invariant: an object is uploaded again only with the bytes that it had. So that needs no commit, and it also repairs
//! the backups that refer to the object.

use std::collections::BTreeSet;

use super::bucket::Listed;
use super::check::lacking;
use super::lead::Lead;
use super::{Error, Miss, Replica, Result, off_worker};
use crate::metadata::tier::{Kind, Part};
use crate::types::log::warn;

impl Replica {
    /// Reports it like a failed read.
    pub(super) fn note_damage(&self, part: &Part, damage: &Error) {
        if matches!(damage, Error::Corrupt { .. }) {
            self.problems.lock().corrupt.insert(part.id);
        }
        let _ = self.note_read::<()>(Err(Miss::Failed(damage.to_string())));
    }
}

impl Lead {
    /// Of the objects that a listing lacks, and those that a check has found corrupt. Returns whether there were any.
    pub(super) async fn repair_objects(&mut self) -> Result<bool> {
        let (tiering, row, number) = (self.tiering.clone(), self.row()?, self.folder.partition);
        let Some(root) = row.live_root() else { return Ok(false) };
        let bucket = tiering.bucket()?;
        let parts = bucket.read_closure(root, number).await?;
        let listed = bucket.list_objects(self.folder, None).await?;
        let suspects = self.replica.problems.lock().corrupt.clone();
        let damaged = self.find_damaged(&parts, &listed, |it| suspects.contains(&it.id)).await?;
        let has_any = !damaged.is_empty();
        self.upload_damaged(damaged).await?.map_or(Ok(has_any), Err)
    }

    /// Adopting a root lets the log drop the records that its `parts` hold, so this verifies and repairs those objects first.
    /// Returns the first damage that this log cannot repair.
    pub(super) async fn repair_overlap(
        &mut self,
        mut parts: Vec<Part>,
        listed: &[Listed],
    ) -> Result<Option<Error>> {
        let start = self.log().start_offset().max(self.row()?.end());
        let end = self.log().end_offset();
        parts.retain(|it| self.folder.owns(&it.id) && it.base.max(start) < it.end.min(end));
        let damaged = self.find_damaged(&parts, listed, |_| true).await?;
        self.upload_damaged(damaged).await
    }

    /// Compares `parts` with the listing, and downloads the remaining data objects that `reads` selects.
    async fn find_damaged(
        &self,
        parts: &[Part],
        listed: &[Listed],
        reads: impl Fn(&Part) -> bool,
    ) -> Result<Vec<(Part, Error)>> {
        let mut damaged = lacking(self.folder, parts, listed);
        let known = BTreeSet::from_iter(damaged.iter().map(|(part, _)| part.id));
        for part in parts {
            if part.id.kind != Kind::Data || known.contains(&part.id) || !reads(part) {
                continue;
            }
            match self.tiering.bucket()?.read_object(part, self.folder.partition).await {
                Err(damage @ Error::Corrupt { .. }) => damaged.push((*part, damage)),
                read => drop(read?),
            }
        }
        Ok(damaged)
    }

    /// Returns the first damage that this log cannot repair.
    pub(super) async fn upload_damaged(
        &mut self,
        damaged: Vec<(Part, Error)>,
    ) -> Result<Option<Error>> {
        let mut first = None;
        for (part, damage) in damaged {
            if part.end <= self.row()?.start {
                continue;
            }
            if self.upload_again(part).await? {
                warn!(partition = %self.partition.name(), %damage, "an object was uploaded again from the local log");
            } else {
                self.replica.note_damage(&part, &damage);
                first.get_or_insert(damage);
            }
        }
        Ok(first)
    }

    /// False if the log no longer has those batches: they were evicted or compacted.
    async fn upload_again(&mut self, part: Part) -> Result<bool> {
        let (tiering, log) = (self.tiering.clone(), self.log().clone());
        if part.id.kind != Kind::Data || part.base < log.start_offset() {
            return Ok(false);
        }
        let _memory = tiering.uploads.acquire().await;
        let rebuilt = off_worker(move || {
            let object = log.read_object(part.base..part.end).ok();
            Ok(object.and_then(|it| it.finish(part.id, part.age_base_ms)))
        });
        match rebuilt.await? {
            Some((rebuilt, bytes)) if rebuilt == part => {
                self.put_data(&part.id, bytes).await.map(|()| true)
            }
            _ => Ok(false),
        }
    }
}
