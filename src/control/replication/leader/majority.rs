//! The leader's rules for `log.sync.replicas=majority` (`docs/decisions/0046-majority-sync.md`).
//!
//! Invariant (INV-37): a record is committed before every in-sync replica has synced it only while the metadata has a
//! sync quorum with exactly the ISR's members. The leader asks to replace that quorum only when all have synced every
//! committed record, and never uses it afterwards.

use super::Leader;
use crate::controller::sync_quorum::QuorumChange;
use crate::metadata::PartitionImage;
use crate::metadata::sync_quorum::SyncQuorum;
use crate::replication::{Context, Effects};
use crate::types::probes::{mark, regressed};
use crate::types::{MetadataIndex, NodeId, Offset};

/// What a leader knows about its partition's sync quorum.
#[derive(Debug, Clone, Default)]
pub(super) struct Majority {
    /// The configs ask for commits on a majority.
    is_wanted: bool,
    /// The sync quorum in the metadata.
    stored: Option<Box<SyncQuorum>>,
    /// The last version that this leader has asked to replace.
    retired: Option<MetadataIndex>,
    /// A reassignment is in progress.
    is_moving: bool,
    /// There are eligible leaders outside the ISR. Nobody knows how far they have synced.
    has_unknown_syncs: bool,
}

impl Majority {
    pub(super) fn install(&mut self, image: &PartitionImage) {
        let is_settled = |node| image.isr.contains(node) || image.removing.contains(node);
        self.is_moving = image.is_moving();
        // Otherwise the end of the quorum completes a reassignment, which removes them.
        self.has_unknown_syncs = !image.elr.is_empty() && !image.replicas.iter().all(is_settled);
    }

    /// Whether an election would rely on this replica's log.
    pub(super) fn has_member(&self, node: NodeId) -> bool {
        self.stored.as_ref().is_some_and(|it| it.members.contains(&node))
    }
}

impl Leader {
    /// Takes over the partition's sync quorum from the metadata. `is_wanted`: the configs ask for one.
    pub fn set_sync_quorum(
        &mut self,
        stored: Option<SyncQuorum>,
        is_wanted: bool,
        context: Context<'_>,
    ) -> Effects {
        (self.majority.stored, self.majority.is_wanted) = (stored.map(Box::new), is_wanted);
        self.advance_high_watermark(context)
    }

    /// Returns the change that the controller must make to the sync quorum, once it is safe. The same change is
    /// returned until the metadata has it.
    pub fn take_quorum_change(&mut self) -> Option<QuorumChange> {
        // An earlier leader may have committed anything below the start of this epoch.
        let committed = self.high_watermark.max(self.epoch_start);
        let mut in_sync = self.remotes.iter().filter(|it| self.isr.maximal_contains(it.node));
        let is_synced = self.ends.durable >= committed
            && in_sync.all(|it| it.acknowledged() >= Some(committed));
        if !self.needs_quorum_change() || !(is_synced || regressed!(EndQuorumWithoutSyncs)) {
            return None;
        }
        let replaces = self.majority.stored.as_ref().map(|it| it.version);
        self.majority.retired = self.majority.retired.max(replaces);
        let is_wanted = self.wanted_syncs().is_some();
        let members = if is_wanted { self.isr.committed().to_vec() } else { Vec::new() };
        Some(QuorumChange { leader_epoch: self.epoch, replaces, members })
    }

    /// Whether the metadata has another sync quorum than this leader needs.
    #[inline]
    pub(super) fn needs_quorum_change(&self) -> bool {
        match &self.majority.stored {
            // An idle partition needs none.
            None => self.wanted_syncs().is_some() && self.ends.end > self.epoch_start,
            Some(stored) => {
                self.syncs_in_force().is_none()
                    && (!self.majority.has_unknown_syncs || stored.synced.is_empty())
            }
        }
    }

    /// How many in-sync replicas should have to sync a record. `None` if that is all of them.
    #[inline]
    fn wanted_syncs(&self) -> Option<usize> {
        if !self.majority.is_wanted || self.majority.is_moving {
            return None;
        }
        let count = self.isr.committed().len();
        Some(SyncQuorum::syncs_needed(count, self.min_isr())).filter(|needed| *needed < count)
    }

    /// As [`Leader::wanted_syncs`], if the sync quorum in the metadata allows it.
    #[inline]
    pub(super) fn syncs_in_force(&self) -> Option<usize> {
        let (stored, isr) = (self.majority.stored.as_ref()?, self.isr.committed());
        let is_usable = Some(stored.version) > self.majority.retired
            && stored.synced.is_empty()
            && stored.members.len() == isr.len()
            && isr.iter().all(|node| stored.members.contains(node));
        self.wanted_syncs().filter(|_| is_usable)
    }

    /// The offset up to which all members of the ISR have appended the log, and `needed` of them have synced it.
    pub(super) fn majority_end(&self, needed: usize) -> Offset {
        let needed = needed - usize::from(regressed!(SyncOneReplicaTooFew));
        let followers = || self.remotes.iter().filter(|it| self.isr.committed().contains(&it.node));
        let synced =
            || followers().map(|it| it.acknowledged().unwrap_or(0)).chain([self.ends.durable]);
        let has_majority = |offset: &Offset| synced().filter(|it| it >= offset).count() >= needed;
        let appended = followers().map(|it| it.end_offset().unwrap_or(0));
        let end = appended.fold(synced().filter(has_majority).max().unwrap_or(0), Offset::min);
        if end > self.high_watermark && synced().any(|it| it < end) {
            mark!("a record is committed before all replicas have synced it");
        }
        end.min(self.ends.end)
    }
}
