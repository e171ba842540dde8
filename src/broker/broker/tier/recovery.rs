//! Compares a partition's tier metadata with the roots (object lists) in the bucket, before a leader
//! writes or deletes anything.
//!
//! A root one generation ahead was written by an earlier leader, which may or may not have committed it. A root further
//! ahead means that older metadata was restored, or that a copy of this cluster uses the same prefix.

use std::cmp::Reverse;
use std::sync::atomic::Ordering;

use super::bucket::Listed;
use super::check::lacking;
use super::lead::Lead;
use super::{Error, Result, off_worker};
use crate::metadata::tier::{Kind, Part, Tier};
use crate::storage::KnownTier;
use crate::storage::remote::{List, Progress, ROOTS, object_name};
use crate::types::log::warn;
use crate::types::probes::mark;
use crate::types::{LeaderEpoch, Offset, random};

/// Returns the roots (top-level object lists) in `listed` that are newer than `generation`, newest first.
fn newer_roots(listed: &[Listed], generation: u64) -> Vec<&Listed> {
    let is_newer =
        |it: &&Listed| it.id.kind == Kind::Root && it.is_whole && it.id.generation > generation;
    let mut roots = Vec::from_iter(listed.iter().filter(is_newer));
    roots.sort_unstable_by_key(|it| Reverse(it.id));
    roots
}

/// Converts the error for a missing or corrupt object into `Ok(None)`. Other errors are passed on.
pub(super) fn unless_damaged<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if error.is_damage() => Ok(None),
        result => result.map(Some),
    }
}

impl Lead {
    pub(super) async fn verify(&mut self) -> Result<()> {
        let tiering = self.tiering.clone();
        let _turn = tiering.listings.acquire().await;
        tiering.confirm_bucket().await?;
        let listed = tiering.bucket()?.list_objects(self.folder, Some(ROOTS)).await?;
        self.check_not_behind(&listed).await?;
        let row = self.row()?;
        let is_gone =
            |root: &Part| self.folder.owns(&root.id) && listed.iter().all(|it| it.id != root.id);
        let is_gone = row.live_root().is_some_and(is_gone);
        if is_gone && self.was_emptied_after(&row) {
            return Err(Error::failed(
                "tiering was turned off before older metadata was restored, and the objects are deleted; turn it off again",
            ));
        }
        // Then a newer root was committed, even if it cannot be read now.
        let is_outdated = self.known_generation() > row.generation
            || is_gone
            || row.live_root().is_some_and(|it| it.end < self.log().start_offset());
        let mut end_min = row.end() + i64::from(!is_gone);
        let mut adopted = None;
        for candidate in
            newer_roots(&listed, row.generation).into_iter().filter(|_| self.is_enabled)
        {
            if let Some((root, list)) = unless_damaged(self.read_root(candidate).await)?
                && root.end >= end_min
                && unless_damaged(self.fits(&root).await)? == Some(true)
            {
                (end_min, adopted) = (root.end + 1, Some((root, list)));
            }
        }
        if let Some((root, list)) = adopted {
            mark!("a leader adopts the root of an earlier one");
            let (generation, cleaned) = (root.id.generation, list.progress.cleaned);
            self.commit(Tier {
                generation,
                start: list.start,
                cleaned,
                root: Some(root),
                borrowed_end: list.progress.borrowed_end(),
                ..Tier::default()
            })
            .await?;
        } else if is_outdated && !newer_roots(&listed, row.generation).is_empty() {
            return self.hold(row.generation + 1).await;
        }
        if self.log().unlisted().is_some() {
            return self.hold(self.known_generation()).await;
        }
        self.replica.is_compared.store(true, Ordering::Relaxed);
        Box::pin(self.rebuild_damaged_lists()).await?;
        self.progress = Progress::default();
        if let Some(root) = self.row()?.live_root() {
            self.progress = tiering.list(root, self.folder.partition).await?.progress.clone();
            if !self.folder.owns(&root.id) {
                self.progress.borrowed = root.base..root.end;
            }
        }
        self.is_verified = true;
        self.replica.is_held.store(false, Ordering::Relaxed);
        Ok(())
    }

    /// Returns true if the local log has seen tiered storage metadata newer than `row` that dropped all objects without
    /// raising the log start offset past them, as turning tiering off does.
    fn was_emptied_after(&self, row: &Tier) -> bool {
        let later = self.log().known_tier().filter(|it| it.generation > row.generation);
        later.is_some_and(|it| it.end <= it.start && it.start < row.end())
    }

    /// Returns the newest version of the partition's tiered object list that the local log has seen committed, or 0.
    fn known_generation(&self) -> u64 {
        self.log().known_tier().map_or(0, |it| it.generation)
    }

    pub(super) async fn check_not_behind(&mut self, listed: &[Listed]) -> Result<()> {
        match newer_roots(listed, self.generation + 1).first() {
            Some(newest) => {
                self.recall_evictions(newest).await?;
                self.hold(newest.id.generation).await
            }
            None => Ok(()),
        }
    }

    /// Restores the local log's note of which offsets it has evicted to tiered storage, from the `newest` top-level
    /// object list. A log written by an earlier release has no such note, so its evicted records would count as
    /// deleted.
    async fn recall_evictions(&mut self, newest: &Listed) -> Result<()> {
        let local = self.log().start_offset();
        if local > self.row()?.end()
            && self.known_generation() <= self.generation
            && let Some((root, list)) = unless_damaged(self.read_root(newest).await)?
        {
            self.confirm().await?;
            let (generation, start) = (root.id.generation, list.start.min(local));
            self.log().learn_tier(KnownTier { generation, start, end: root.end });
        }
        Ok(())
    }

    /// Suspends the partition's uploads and deletions, because the bucket has a version (`newest`) of its object list
    /// that is ahead of the cluster metadata. Always returns an error.
    async fn hold(&mut self, newest: u64) -> Result<()> {
        self.is_verified = false;
        // A leader that was replaced without noticing sees the roots of its successor.
        self.confirm().await?;
        self.replica.is_held.store(true, Ordering::Relaxed);
        Err(Error::Failed(format!(
            "the bucket is at generation {newest} and the metadata at {}, so nothing is uploaded or deleted; if older \
             metadata was restored, run `kontiki tier repair {}`; if a copy of this cluster runs, stop it",
            self.generation,
            self.partition.name().topic,
        )))
    }

    async fn read_root(&self, listed: &Listed) -> Result<(Part, List)> {
        let bytes = self.tiering.bucket()?.get(&listed.name, None).await?;
        let corrupt = |reason: String| Error::Corrupt { name: listed.name.clone(), reason };
        let list = List::decode(&bytes).map_err(|error| corrupt(error.to_string()))?;
        let root = list.summary(listed.id, &bytes);
        Ok((root.ok_or_else(|| corrupt("it lists no object".to_owned()))?, list))
    }

    /// Returns true if the tiered records listed by `root` agree with the local log. Leader epochs alone cannot prove
    /// that, because the same epochs are assigned again after older metadata is restored.
    async fn fits(&self, root: &Part) -> Result<bool> {
        let (log, known_end) = (self.log().clone(), self.row()?.end());
        if root.end > log.end_offset() || self.partition.contradicts(root) {
            return Ok(false);
        }
        // It has nothing new, or this replica has evicted on the strength of a later root.
        if root.end <= known_end
            || self.row()?.live_root().is_some_and(|it| it.end < log.start_offset())
            || root.end <= log.start_offset()
        {
            return Ok(true);
        }
        self.shares_batch(root, root.end).await
    }

    /// Returns true if the local log and the tiered objects listed by `root` have the same batch at offset `end - 1`.
    pub(super) async fn shares_batch(&self, root: &Part, end: Offset) -> Result<bool> {
        let remote =
            self.tiering.bucket()?.read_batch(*root, self.folder.partition, end - 1).await?;
        let log = self.log().clone();
        off_worker(move || {
            let mut local = Vec::new();
            let slice = log.read(end - 1, end, 0, true).map_err(Error::failed)?;
            slice.read_into(&mut local).map_err(Error::failed)?;
            Ok(remote == Some(local))
        })
        .await
    }

    /// Returns true if the local log, which ends at `end`, is a proper prefix of the tiered records listed by `root`.
    async fn is_continued_by(&self, root: &Part, end: Offset) -> Result<bool> {
        let is_uploaded = end <= self.row()?.end() || end == self.log().start_offset();
        Ok(end < root.end && (is_uploaded || self.shares_batch(root, end).await?))
    }

    /// Truncates the object list `list` to the end offset of the tiered storage metadata `row`. Splits an object in
    /// which compaction has merged records from both sides of that offset.
    async fn cut(&mut self, list: &mut List, row: &Tier, generation: u64) -> Result<()> {
        let end = row.end();
        let at = self.open_page(list, end).await?;
        let across = list.parts.get(at).copied().filter(|it| it.base < end && list.start < end);
        list.parts.truncate(at);
        if let Some(part) = across {
            let object = self.tiering.bucket()?.read_object(&part, self.folder.partition).await?;
            let mut kept = object.copy(part.base, end);
            kept.skip_to(end, row.root.map_or(LeaderEpoch::NONE, |it| it.epochs[1]));
            let id = self.folder.id(generation, random::seed(), Kind::Data);
            let (part, bytes) = kept.finish(id, part.age_base_ms).ok_or(Error::Superseded)?;
            self.put_data(&id, bytes).await?;
            list.parts.push(part);
        }
        list.start = list.start.min(end);
        list.progress.cleaned = list.progress.cleaned.min(end);
        list.progress.compacted_end = list.progress.compacted_end.min(end);
        Ok(())
    }

    /// Adopts a root (top-level object list) in the bucket that is newer than the partition's tiered storage metadata.
    /// If `discards`, gives up the records that the local log contradicts or has not reached. Returns true if the
    /// metadata changed.
    pub(super) async fn repair(&mut self, discards: bool) -> Result<bool> {
        let (tiering, row) = (self.tiering.clone(), self.row()?);
        tiering.confirm_bucket().await?;
        let listed = tiering.bucket()?.list_objects(self.folder, None).await?;
        let roots = newer_roots(&listed, row.generation);
        if roots.first().is_none_or(|it| it.id.generation == row.generation + 1) {
            let verified = self.verify().await;
            if verified.is_ok() || !self.replica.is_held.load(Ordering::Relaxed) {
                return verified.map(|()| self.generation != row.generation);
            }
        }
        let generation =
            listed.iter().map(|it| it.id.generation).fold(self.known_generation(), u64::max) + 1;
        match (self.is_enabled, discards) {
            (true, false) => {}
            (true, true) => return self.discard(&roots, &listed, generation).await,
            (false, true) => return self.give_up(generation).await,
            (false, false) => {
                let reason = "the topic is not tiered; set remote.storage.enable=true and its former retention, or delete the newer objects with --discard";
                return Err(Error::failed(reason));
            }
        }
        let damage = match self.adopt(&roots, &listed, generation).await {
            Err(damage) if damage.is_damage() => damage,
            adopted => return adopted,
        };
        if Box::pin(self.relist(&listed, generation, false)).await? {
            return Ok(true);
        }
        Err(Error::Failed(format!(
            "{damage}; put it back, or --discard deletes the records from offset {} on that the leader's log lacks",
            row.end()
        )))
    }

    /// Returns true if the local log has evicted records that are missing from the object list `root`, and appear only
    /// in a later version of that list.
    fn has_passed(&self, root: &Part) -> bool {
        let known_end = self.log().known_tier().map_or(0, |it| it.end);
        self.log().unlisted().is_some_and(|it| root.end < it.end.min(known_end))
    }

    /// Reads the top-level object list `root` from the bucket. Returns a reference to it, its content, and all the
    /// objects that it refers to.
    async fn inspect(&self, root: &Listed) -> Result<(Part, List, Vec<Part>)> {
        let (root, list) = self.read_root(root).await?;
        let parts = self.tiering.bucket()?.read_closure(&root, self.folder.partition).await?;
        Ok((root, list, parts))
    }

    /// Makes the best of the newest `roots` (top-level object lists in the bucket) the partition's current one, even if
    /// some of its objects are missing: an older root would lose their offsets permanently.
    async fn adopt(
        &mut self,
        roots: &[&Listed],
        listed: &[Listed],
        generation: u64,
    ) -> Result<bool> {
        let mut newest = Vec::new();
        for root in roots.iter().take_while(|it| it.id.generation == roots[0].id.generation) {
            newest.push(self.inspect(root).await?);
        }
        let newest = newest
            .into_iter()
            .max_by_key(|(root, _, it)| (root.end, lacking(self.folder, it, listed).is_empty()))
            .filter(|it| !self.has_passed(&it.0));
        let (root, list, parts) =
            newest.ok_or_else(|| Error::Missing(format!("{}/{ROOTS}/*", self.folder)))?;
        let (row, end) = (self.row()?, self.log().end_offset());
        self.repair_overlap(parts, listed).await?.map_or(Ok(()), Err)?;
        if self.fits(&root).await? {
            return self.publish_newer(&root, list, generation).await;
        }
        if self.is_continued_by(&root, end).await? {
            let root = object_name(&root.id, self.folder.partition);
            warn!(partition = %self.partition.name(), root, "the log restarts at the end of a newer root");
            return self.restart(list, generation, end).await.map(|()| true);
        }
        let keys = match list.progress.cleaned > row.cleaned {
            true => "; keys that only those records have written again lose their value",
            false => "",
        };
        Err(Error::Failed(format!(
            "the bucket has offsets {} to {}, which the leader's log contradicts; \
             --discard deletes them from the bucket{keys}",
            row.end(),
            root.end - 1
        )))
    }

    /// Implements `kontiki tier repair --discard`: keeps only the tiered records that agree with the local log. Takes
    /// them from the data objects, or else from the newest root (top-level object list) whose new objects all exist.
    async fn discard(
        &mut self,
        roots: &[&Listed],
        listed: &[Listed],
        generation: u64,
    ) -> Result<bool> {
        if Box::pin(self.relist(listed, generation, true)).await? {
            return Ok(true);
        }
        for root in roots {
            if let Some((root, mut list, parts)) = unless_damaged(self.inspect(root).await)?
                && lacking(self.folder, &parts, listed)
                    .iter()
                    .all(|it| it.0.id.generation <= self.generation)
            {
                // The log replaces a corrupt object, unless it has evicted newer records.
                let prefers_log = self.repair_overlap(parts, listed).await?.is_some()
                    && self.log().start_offset() <= self.row()?.end();
                if prefers_log || unless_damaged(self.fits(&root).await)? != Some(true) {
                    self.cut(&mut list, &self.row()?, generation).await?;
                }
                return self.publish_newer(&root, list, generation).await;
            }
        }
        self.give_up(generation).await
    }

    async fn publish_newer(&mut self, root: &Part, list: List, generation: u64) -> Result<bool> {
        self.publish_as(list, generation).await?;
        let root = object_name(&root.id, self.folder.partition);
        warn!(partition = %self.partition.name(), root, "tier repaired from a newer root");
        self.verify().await.map(|()| true)
    }

    /// Commits the partition's current object list again with the higher version number `generation`, so that the newer
    /// objects in the bucket become unreferenced and are deleted.
    async fn give_up(&mut self, generation: u64) -> Result<bool> {
        self.commit(Tier { generation, ..self.row()? }).await?;
        self.verify().await.map(|()| true)
    }
}
