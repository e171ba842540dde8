//! The work of a tiered partition's leader on the bucket, one step at a time.
//!
//! Invariant: all state here belongs to one leader epoch and to the tier generation (which increases with each commit
//! of the object list) that this leader last saw or committed. Any other change of the partition's `Tier` metadata row
//! resets the state.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::compaction::Pass;
use super::{Error, Replica, Result, Tiering, off_worker};
use crate::broker::partition::Partition;
use crate::controller::tier::TierChange;
use crate::metadata::tier::{ObjectId, Part, Tier};
use crate::storage::PartitionLog;
use crate::storage::remote::{Folder, Progress};
use crate::types::{LeaderEpoch, Offset, time};

const CONFIRMED_FOR: Duration = Duration::from_secs(5);

pub(super) struct Lead {
    pub(super) partition: Arc<Partition>,
    pub(super) replica: Arc<Replica>,
    pub(super) tiering: Arc<Tiering>,
    pub(super) folder: Folder,
    pub(super) epoch: LeaderEpoch,
    pub(super) is_enabled: bool,
    pub(super) generation: u64,
    /// Every follower is told that the topic is tiered before it receives any record at or above this offset. Below it,
    /// replicas may have compacted their logs differently.
    pub(super) told_at: Offset,
    /// True once the roots (top-level object lists) in the bucket were compared with the partition's tier metadata.
    pub(super) is_verified: bool,
    /// The progress of compaction, and of copying objects from another cluster's or topic's folder, as recorded in the
    /// partition's current top-level object list.
    pub(super) progress: Progress,
    /// The data objects that are uploaded, but not yet in the partition's committed object list.
    pub(super) staged: Vec<Part>,
    /// The uploaded data objects that replace existing ones at the next commit of the partition's object list.
    pub(super) replacements: Vec<Part>,
    pub(super) pass: Option<Box<Pass>>,
    /// The version of the partition's object list in which compaction last looked for work, and the time of its next
    /// check.
    pub(super) clean_until: Option<(u64, Instant)>,
    /// The pending deletion of unreferenced objects: the tiered storage metadata that decides which objects are
    /// unreferenced, and the time to delete them.
    pub(super) sweep: Option<(Tier, Instant)>,
    /// When to schedule the next sweep, which deletes the partition's unreferenced objects from the bucket.
    pub(super) plan_sweep_at: Instant,
    /// The earliest time for another attempt to rebuild the partition's damaged object lists.
    pub(super) rebuild_at: Instant,
    /// The data objects already downloaded and verified while rebuilding the partition's damaged object lists in the
    /// bucket.
    pub(super) surveyed: BTreeMap<ObjectId, Part>,
    /// Until this time, the broker may upload objects without asking the controller again whether it still leads the
    /// partition.
    confirmed_until: Instant,
}

impl Lead {
    /// Returns the partition leader's tiered storage state in `slot`, creating it anew if it is absent or outdated.
    /// `None` unless this replica leads and is usable.
    pub(super) async fn current<'a>(
        slot: &'a mut Option<Self>,
        partition: &Arc<Partition>,
        replica: &Arc<Replica>,
    ) -> Result<Option<&'a mut Self>> {
        slot.take_if(|lead| lead.row().is_err());
        let wanted = partition.led_epoch().zip(partition.log().tier());
        if let Some((epoch, state)) = wanted.filter(|_| slot.is_none() && partition.is_usable()) {
            let held = partition.clone();
            *slot = Some(Self {
                told_at: off_worker(move || Ok(held.tell_tiered())).await?,
                partition: partition.clone(),
                replica: replica.clone(),
                tiering: replica.tiering.clone(),
                folder: replica.folder,
                epoch,
                is_enabled: state.is_enabled,
                generation: state.row.generation,
                is_verified: false,
                progress: Progress::default(),
                staged: Vec::new(),
                replacements: Vec::new(),
                pass: None,
                clean_until: None,
                sweep: None,
                plan_sweep_at: time::now(),
                rebuild_at: time::now(),
                surveyed: BTreeMap::new(),
                confirmed_until: time::now(),
            });
        }
        Ok(slot.as_mut().filter(|_| partition.is_usable()))
    }

    pub(super) fn log(&self) -> &Arc<PartitionLog> {
        self.partition.log()
    }

    /// Returns the partition's tiered storage metadata. Fails if the leader epoch or the version of the object list
    /// differs from this leader state's, or tiering was turned on or off, so success also proves that the log was not
    /// truncated.
    pub(super) fn row(&self) -> Result<Tier> {
        let is_own = |it: &crate::storage::TierState| {
            (it.is_enabled, it.row.generation) == (self.is_enabled, self.generation)
                && self.partition.led_epoch() == Some(self.epoch)
        };
        self.log().tier().filter(is_own).map(|it| it.row).ok_or(Error::Superseded)
    }

    /// Confirms with the active controller that this broker is still the partition's leader, and fails otherwise.
    pub(super) async fn confirm(&mut self) -> Result<()> {
        let asked = time::now();
        self.replica.submit(self.epoch, TierChange::RaiseStart(0, LeaderEpoch::NONE)).await?;
        self.confirmed_until = asked + CONFIRMED_FOR;
        self.row().map(drop)
    }

    /// Confirms the leadership with the controller before an upload, unless that was done recently. A broker that is cut
    /// off must not keep writing objects of a topic that may be deleted, because the purge would miss them.
    pub(super) async fn before_upload(&mut self) -> Result<()> {
        if time::now() >= self.confirmed_until {
            self.confirm().await?;
        }
        // It may never be committed.
        self.plan_sweep_at = time::now();
        self.row().map(drop)
    }

    /// Runs one round of the leader's tiered storage work: uploads segments, unlists deleted records, copies objects of
    /// other clusters or topics, compacts, and deletes unreferenced objects. Returns true if more work is due at once.
    /// A step that fails does not hold up the others.
    pub(super) async fn step(&mut self) -> Result<bool> {
        if !self.is_enabled && (self.tiering.mark().is_none() || !self.tiering.has_bucket()) {
            return Ok(false);
        }
        if !self.is_verified {
            Box::pin(self.verify()).await?;
        }
        let steps = [
            Box::pin(self.upload()).await,
            Box::pin(self.prune()).await,
            Box::pin(self.copy_borrowed()).await,
            Box::pin(self.compact()).await,
            Box::pin(self.sweep()).await,
        ];
        // A root that is gone may have a successor, or must be rebuilt.
        self.is_verified &= !steps.iter().any(|it| it.as_ref().is_err_and(Error::is_damage));
        let has_more = steps.contains(&Ok(true));
        match steps.into_iter().find_map(Result::err) {
            Some(error) if !has_more => Err(error),
            _ => Ok(has_more),
        }
    }

    /// Has the controller commit `next` as the partition's tiered storage metadata. An unknown outcome is safe: either
    /// the metadata changes, which resets this leader state, or a later commit with the same version number
    /// (generation) takes its place.
    pub(super) async fn commit(&mut self, next: Tier) -> Result<()> {
        let replaced = self.row()?.root.filter(|it| Some(*it) != next.root);
        self.plan_sweep_at = time::now();
        let confirmed_until = time::now() + CONFIRMED_FOR;
        let change = TierChange::Commit { previous: self.generation, row: next };
        self.replica.submit(self.epoch, change).await?;
        let row = self.log().tier().map(|it| it.row);
        if !row.is_some_and(|it| (it.generation, it.root) == (next.generation, next.root)) {
            return Err(Error::Superseded);
        }
        (self.generation, self.confirmed_until) = (next.generation, confirmed_until);
        self.staged.clear();
        self.replacements.clear();
        if let Some(root) = replaced {
            self.tiering.cache.lock().forget_list(root.id);
        }
        self.replica.wake.notify_one();
        Ok(())
    }
}
