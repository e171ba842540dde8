//! A replica's part in commits on a majority of syncs (`docs/decisions/0046-majority-sync.md`).

use super::Partition;
use super::state::{AfterUnlock, State};
use crate::metadata::sync_quorum::SyncReplicas;
use crate::replication::Context;

impl Partition {
    /// Takes over the partition's sync quorum from the published metadata, after that row changed.
    pub(in crate::broker) fn on_sync_quorum(&self) {
        self.update(|state, context, after| self.follow_sync_quorum(state, context, after));
    }

    /// As [`Partition::on_sync_quorum`], after a change of the role or of the configs.
    pub(super) fn follow_sync_quorum(
        &self,
        state: &mut State,
        context: Context<'_>,
        after: &mut AfterUnlock,
    ) {
        let stored = self.events.sync_quorum(self.id);
        let was_reporting = std::mem::replace(&mut state.reports_appends, stored.is_some());
        let Some(leader) = state.replica.leader_mut() else {
            if state.reports_appends != was_reporting {
                self.sync_for_quorum(state);
                state.mark_ack();
            }
            return;
        };
        let is_wanted = self.log.config().sync_replicas == SyncReplicas::Majority
            && !self.log.is_page_cache()
            && !self.events.has_page_cache_replica(self.id);
        let effects = leader.set_sync_quorum(stored, is_wanted, context);
        self.take_effects(state, effects, after);
    }

    /// A follower that changes to page-cache mode counts towards the majority until its leader has given up the sync
    /// quorum, so it must keep syncing until then.
    pub(super) fn sync_for_quorum(&self, state: &State) {
        if state.reports_appends && self.log.flushed_offset() < self.log.end_offset() {
            self.log.flush_soon();
        }
    }
}
