//! The sweep: deletes the objects of a partition that no root (top-level object list) needs. It is the only way in
//! which a partition's objects are deleted, whatever left them behind.
//!
//! Invariant (INV-34): an object is deleted only if a committed `Tier` metadata row has reached its generation and
//! does not refer to it. No later row can refer to it then, so even a deposed leader sweeps safely. That row is
//! older than `remote.log.delete.delay.ms`, so readers of earlier rows have finished. The roots that backups have
//! pinned stay too, with their objects.

use std::collections::BTreeSet;
use std::time::Duration;

use super::bucket::objects_among;
use super::lead::Lead;
use super::{Error, Result};
use crate::metadata::tier::{Kind, ObjectId, Tier};
use crate::types::gather::Gather;
use crate::types::log::debug;
use crate::types::probes::{mark, regressed};
use crate::types::time;

/// The delay before a sweep, per object of the partition. A sweep lists every object, so large
/// partitions are swept less often.
const WAIT_PER_OBJECT_MS: u64 = if cfg!(feature = "simulation") { 1 } else { 100 };
const WAIT_MAX: Duration = Duration::from_hours(1);
/// The time after which an idle partition's objects are listed again, to delete unreferenced uploads that arrived late.
/// In multiples of `remote.log.delete.delay.ms`: a day by default.
const IDLE_DELAYS: u32 = 288;
/// The time between sweeps (deletions of a partition's unreferenced objects) while a backup still protects some of
/// those objects. In multiples of `remote.log.delete.delay.ms`: an hour by default.
const PINNED_DELAYS: u32 = 12;
const IDLE_MIN: Duration = Duration::from_secs(20);

impl Lead {
    pub(super) async fn sweep(&mut self) -> Result<bool> {
        let (row, now, delay) = (self.row()?, time::now(), self.tiering.settings().delete_delay);
        if self.sweep.is_none() && (now >= self.plan_sweep_at || self.replica.has_read_errors()) {
            let count = row.root.map_or(0, |root| root.count);
            let wait =
                Duration::from_millis(count.saturating_mul(WAIT_PER_OBJECT_MS)).min(WAIT_MAX);
            self.sweep = Some((row, now + wait.max(delay)));
            self.plan_sweep_at = now + (delay * IDLE_DELAYS).max(IDLE_MIN);
        }
        if let Some((row, _)) = self.sweep.take_if(|(_, due)| now >= *due) {
            self.sweep_against(&row).await.inspect_err(|_| self.plan_sweep_at = now)?;
        }
        Ok(false)
    }

    /// Returns this partition's objects that backups protect (pin) through object lists other than the current one in
    /// `row`, the partition's tiered storage metadata. `None` while a backup is still writing its pin.
    async fn pinned(&self, row: &Tier) -> Result<Option<BTreeSet<ObjectId>>> {
        let Some(pins) = self.tiering.pins().await? else { return Ok(None) };
        let (id, mut pinned) = (self.partition.id(), BTreeSet::new());
        for root in pins.iter().filter_map(|it| it.rows.get(&id)?.root) {
            if Some(root) != row.root && !pinned.contains(&root.id) {
                let parts = match self.tiering.bucket()?.read_closure(&root, id.partition).await {
                    Err(Error::Missing(name) | Error::Corrupt { name, .. }) => {
                        Err(Error::Failed(format!(
                            "a backup refers to {name}, which is missing or corrupt; see `kontiki backup verify`"
                        )))
                    }
                    parts => parts,
                };
                pinned.extend(parts?.iter().map(|it| it.id));
            }
        }
        Ok(Some(pinned))
    }

    async fn sweep_against(&mut self, row: &Tier) -> Result<()> {
        let tiering = self.tiering.clone();
        let (_turn, bucket) = (tiering.listings.acquire().await, tiering.bucket()?);
        tiering.confirm_bucket().await?;
        let listed =
            objects_among(tiering.list_marked(&self.folder.to_string()).await?, self.folder, "");
        self.check_not_behind(&listed).await?;
        let mut parts = Vec::new();
        if let Some(root) = &row.root {
            parts = bucket.read_closure(root, self.folder.partition).await?;
        }
        let mut suspects = self.replica.suspects();
        suspects.retain(|id| id.generation <= row.generation || !self.folder.owns(id));
        let damaged =
            self.find_damaged(&parts, &listed, |it| self.replica.is_among(&suspects, it)).await?;
        damaged.iter().for_each(|it| _ = suspects.remove(&it.0.id));
        self.replica.forget_damage(|id| suspects.contains(id));
        if self.upload_damaged(damaged).await?.is_some() {
            // An object that compaction has replaced may have the last copy.
            self.plan_sweep_at = time::now();
            return Ok(());
        }
        let needed = parts.into_iter().map(|it| it.id).gather::<BTreeSet<_>>();
        let settled = if regressed!(SweepUnsettledObjects) { u64::MAX } else { row.generation };
        let dead = listed.iter().filter(|it| it.id.generation <= settled);
        let mut dead = Vec::from_iter(dead.filter(|it| !it.is_whole || !needed.contains(&it.id)));
        if !dead.is_empty() {
            let Some(pinned) = self.pinned(row).await? else {
                self.plan_sweep_at = time::now();
                return Ok(());
            };
            if dead.extract_if(.., |it| it.is_whole && pinned.contains(&it.id)).count() > 0 {
                mark!("a backup keeps objects");
                let wait = tiering.settings().delete_delay.max(tiering.settings().interval)
                    * PINNED_DELAYS;
                self.plan_sweep_at = self.plan_sweep_at.min(time::now() + wait);
            }
        }
        // Roots go first, so that no root in the bucket names a missing object.
        let (roots, others): (Vec<_>, Vec<_>) =
            dead.into_iter().partition(|it| it.id.kind == Kind::Root);
        for objects in [roots, others].into_iter().filter(|it| !it.is_empty()) {
            bucket.delete(&Vec::from_iter(objects.iter().map(|it| it.name.clone()))).await?;
            mark!("a leader deletes objects");
            debug!(partition = %self.partition.name(), count = objects.len(), "objects deleted");
        }
        // What an interrupted upload has left is settled by the next generation, and an idle partition has none.
        let generation = self.generation + 1;
        if self.staged.is_empty() && listed.iter().any(|it| it.id.generation == generation) {
            mark!("a leader gives up abandoned uploads");
            self.commit(Tier { generation, ..self.row()? }).await?;
        }
        Ok(())
    }
}
