//! What time does to a group.

use std::sync::Arc;

use super::{Classic, NEVER, Phase, Turn};
use crate::coordinator::group::rebalance::Cause;
use crate::types::TimestampMs;

impl Classic {
    /// Everything that is due now.
    pub(in crate::coordinator::group) fn on_time(&mut self, turn: &mut Turn<'_>) {
        let now_ms = turn.context.now_ms;
        self.pending.retain(|_, until_ms| *until_ms > now_ms);
        let is_late = |group: &Self, is_late: &dyn Fn(&super::Member) -> bool| {
            let late = group.members.iter().filter(|(_, member)| is_late(member));
            late.map(|(id, _)| id.clone()).collect::<Vec<Arc<str>>>()
        };
        let mut gone = is_late(self, &|member| member.deadline_ms() <= now_ms);
        let cause = if gone.is_empty() { Cause::RebalanceTimeout } else { Cause::SessionTimeout };
        if self.sync_due_ms <= now_ms {
            self.sync_due_ms = NEVER;
            if matches!(self.phase, Phase::Completing | Phase::Stable) {
                gone.extend(is_late(self, &|member| !member.has_synced));
            }
        }
        for id in gone {
            self.note_cause(cause, Some(&id), None);
            self.remove(&id, turn);
        }
        self.rebalance_without(turn);
        if matches!(self.phase, Phase::Preparing { due_ms, .. } if due_ms <= now_ms) {
            self.on_join_due(turn);
        }
        self.wake_ms = self.next_deadline_ms();
    }

    fn next_deadline_ms(&self) -> TimestampMs {
        let join_ms = match self.phase {
            Phase::Preparing { due_ms, .. } => due_ms,
            Phase::Empty | Phase::Completing | Phase::Stable => NEVER,
        };
        let members_ms = self.members.values().map(super::Member::deadline_ms).min();
        let pending_ms = self.pending.values().copied().min();
        [Some(join_ms), Some(self.sync_due_ms), members_ms, pending_ms]
            .into_iter()
            .flatten()
            .min()
            .unwrap_or(NEVER)
    }
}
