//! Rebuilds a lost root or page (the object lists of a partition), or a lost identity mark of the bucket. They hold nothing
//! that the tier metadata, the data objects and the log do not have.
//!
//! Invariant: a rebuilt root covers the offsets of the old one, and never mixes two states of a compacted log.

use super::Result;
use super::lead::Lead;
use super::recovery::unless_damaged;
use crate::metadata::tier::{Kind, Part, Tier};
use crate::storage::remote::{Folder, List, Progress};
use crate::types::log::warn;
use crate::types::probes::mark;
use crate::types::time;

/// The pause after a rebuild of a partition's object lists failed because data objects are missing, in multiples of
/// `remote.log.manager.task.interval.ms`. Each attempt lists the partition's whole folder in the bucket.
const RETRY_AFTER: u32 = 600;

impl Lead {
    /// Rebuilds the partition's root and pages if they cannot be read. If they cannot be rebuilt, they
    /// stay recorded as damaged.
    pub(super) async fn rebuild_damaged_lists(&mut self) -> Result<()> {
        let (tiering, row) = (self.tiering.clone(), self.row()?);
        let Some(root) = row.live_root() else { return Ok(()) };
        let damage = match tiering.bucket()?.read_closure(root, self.folder.partition).await {
            Err(damage) if damage.is_damage() => damage,
            read => return read.map(drop),
        };
        self.replica.note_damage(root, &damage);
        if time::now() < self.rebuild_at {
            return Ok(());
        }
        self.replica.problems.lock().gap_end = None;
        let Some(mut parts) = self.find_parts(root).await? else {
            self.rebuild_at = time::now() + tiering.settings().interval * RETRY_AFTER;
            warn!(partition = %self.partition.name(), %damage, "cannot rebuild the list of objects from the bucket and the log");
            return Ok(());
        };
        parts.retain(|it| it.end > row.start);
        let borrowed_end = parts.iter().rfind(|it| !self.folder.owns(&it.id)).map(|it| it.end);
        let borrowed = borrowed_end.map_or(0..0, |end| row.start..end);
        let progress = Progress { cleaned: row.cleaned, borrowed, ..Progress::default() };
        let topic = self.partition.name().topic.to_string();
        self.pass = None;
        self.publish(List { topic, start: row.start, progress, parts }).await?;
        self.surveyed.clear();
        self.replica.forget_damage(|id| id.kind != Kind::Data);
        mark!("a leader rebuilds its lists");
        warn!(partition = %self.partition.name(), %damage, "the list of objects was rebuilt");
        Ok(())
    }

    /// Finds data objects that cover the offsets of the damaged object list `root`, uploading the records that only the
    /// local log has. `None` if the offsets cannot be covered safely.
    async fn find_parts(&mut self, root: &Part) -> Result<Option<Vec<Part>>> {
        let tiering = self.tiering.clone();
        let (bucket, folder) = (tiering.bucket()?, Folder::of(&root.id, self.folder.partition));
        let mut listed = bucket.list_objects(self.folder, None).await?;
        // The metadata is older than the bucket. A commit would let the sweep delete the newer objects.
        if (root.end < self.log().start_offset() && root.id.generation == self.generation)
            || listed.iter().any(|it| it.id.generation > self.generation + 1)
        {
            return Ok(None);
        }
        if folder != self.folder {
            listed = bucket.list_objects(folder, None).await?;
        }
        let mut survey = self.survey(*root, &listed).await?;
        let (is_compacted, start) = (self.may_be_compacted(), self.row()?.start);
        if !is_compacted {
            survey.drop_superseded();
            for part in std::mem::take(&mut survey.objects) {
                if part.end <= self.log().start_offset()
                    || self.shares_batch(&part, part.end).await?
                {
                    survey.objects.push(part);
                }
            }
        }
        if let Some(parts) = survey.exact() {
            return Ok(Some(parts));
        }
        let mut parts = if is_compacted { Vec::new() } else { survey.contiguous(start) };
        let next = parts.last().map_or(start, |it| it.end);
        if next < self.log().start_offset().min(root.end) {
            let local = self.log().start_offset().min(root.end);
            let later = survey.covering(start).into_iter().rev().filter(|_| !is_compacted);
            let gap_end =
                later.fold(local, |from, it| if it.end >= from { it.base.min(from) } else { from });
            self.replica.problems.lock().gap_end = Some(gap_end);
            return Ok(None);
        }
        if next < root.end {
            parts.extend(self.upload_range(next..root.end).await?);
        }
        Ok(Some(parts))
    }

    /// Rewrites the marker object that identifies the cluster's bucket, if it is missing but the bucket has the current
    /// objects of a partition. While no partition has objects, any object of the cluster is proof enough. Returns true
    /// if it wrote the marker.
    pub(super) async fn restore_mark(&mut self) -> Result<bool> {
        let tiering = self.tiering.clone();
        let Some(mark) = tiering.mark() else { return Ok(false) };
        if tiering.confirm_bucket().await.is_ok() {
            return Ok(false);
        }
        let rows = tiering.publication.image().rows::<Tier>();
        let own = self.row()?.live_root().map(|root| (*root, self.folder.partition));
        let witness = own
            .or_else(|| rows.iter().find_map(|(id, row)| Some((*row.live_root()?, id.partition))));
        let bucket = tiering.bucket()?;
        let is_ours = match witness {
            Some((root, number)) => self.has_records(root, number).await?,
            None => !bucket.list(&tiering.cluster_id.to_string()).await?.is_empty(),
        };
        if is_ours {
            tiering.write_mark(mark).await?;
            warn!(%mark, "the mark of the bucket was restored");
        }
        Ok(is_ours)
    }

    async fn has_records(&mut self, root: Part, partition: i32) -> Result<bool> {
        let bucket = self.tiering.bucket()?;
        if unless_damaged(bucket.find_objects(&root, partition).await)?.is_some() {
            return Ok(true);
        }
        let listed = bucket.list_objects(Folder::of(&root.id, partition), None).await?;
        let survey = self.survey(root, &listed).await?;
        let parts = survey.exact().unwrap_or_else(|| survey.contiguous(root.base));
        Ok(parts.last().is_some_and(|it| it.end == root.end))
    }
}
