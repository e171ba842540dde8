//! What the leader of a tiered partition does with the bucket, one step at a time.
//!
//! Invariant: all state here belongs to one leader epoch and to the generation that this leader last saw or committed.
//! Any other change of the row starts it afresh.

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
    /// Every follower was told of tiering before it got a record from here on.
    pub(super) told_at: Offset,
    /// The bucket was compared with the row.
    pub(super) is_verified: bool,
    /// As in the root.
    pub(super) progress: Progress,
    /// Uploaded for the next generation.
    pub(super) staged: Vec<Part>,
    /// Likewise, in place of committed objects.
    pub(super) replacements: Vec<Part>,
    pub(super) pass: Option<Box<Pass>>,
    /// The generation at which compaction last found nothing to do, and when it looks again.
    pub(super) clean_until: Option<(u64, Instant)>,
    /// The row against which the folder is swept, and when.
    pub(super) sweep: Option<(Tier, Instant)>,
    /// When the next sweep is planned.
    pub(super) plan_sweep_at: Instant,
    /// When a rebuild of the lists may be tried again.
    pub(super) rebuild_at: Instant,
    /// The data objects that were read for it.
    pub(super) surveyed: BTreeMap<ObjectId, Part>,
    /// Until when the controller's last answer allows uploads.
    confirmed_until: Instant,
}

impl Lead {
    /// `None` unless this broker leads.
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

    /// Fails unless this broker has led without a break, so its log was not cut either.
    pub(super) fn row(&self) -> Result<Tier> {
        let is_own = |it: &crate::storage::TierState| {
            (it.is_enabled, it.row.generation) == (self.is_enabled, self.generation)
                && self.partition.led_epoch() == Some(self.epoch)
        };
        self.log().tier().filter(is_own).map(|it| it.row).ok_or(Error::Superseded)
    }

    /// Fails unless the active controller has this broker as the leader.
    pub(super) async fn confirm(&mut self) -> Result<()> {
        let asked = time::now();
        self.replica.submit(self.epoch, TierChange::RaiseStart(0, LeaderEpoch::NONE)).await?;
        self.confirmed_until = asked + CONFIRMED_FOR;
        self.row().map(drop)
    }

    /// A broker that is cut off must not go on writing objects of a topic that may be deleted: its purge would miss them.
    pub(super) async fn before_upload(&mut self) -> Result<()> {
        if time::now() >= self.confirmed_until {
            self.confirm().await?;
        }
        // It may never be committed.
        self.plan_sweep_at = time::now();
        self.row().map(drop)
    }

    /// Returns whether there is more to do at once. A step that fails does not hold up the others.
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

    /// Makes `next` the row. After an unknown outcome, the row either changes, which starts this state afresh, or another
    /// commit of the same generation takes its place.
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
