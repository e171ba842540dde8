//! LeaveGroup, and every other way to lose a member.

use super::{Classic, Phase, Turn};
use crate::coordinator::group::rebalance::Cause;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{LeavingMember, Text};

impl Classic {
    /// Members may be named by their own names alone.
    pub(in crate::coordinator::group) fn leave(
        &mut self,
        members: &[LeavingMember],
        turn: &mut Turn<'_>,
    ) -> Vec<Result<(), ErrorCode>> {
        let results = members.iter().map(|member| self.leave_one(member, turn)).collect();
        self.rebalance_without(turn);
        results
    }

    fn leave_one(&mut self, leaving: &LeavingMember, turn: &mut Turn<'_>) -> Result<(), ErrorCode> {
        let instance_id = leaving.group_instance_id.as_ref();
        let mut id = leaving.member_id.clone();
        if let Some(instance_id) = instance_id.filter(|_| id.is_empty()) {
            let owner = self.static_members.get(&**instance_id);
            id = owner.cloned().ok_or(ErrorCode::UnknownMemberId)?.into();
        }
        if self.pending.remove(&*id).is_some() {
            return Ok(());
        }
        self.check_member(&id, instance_id)?;
        self.note_cause(Cause::MemberLeft, Some(&id), leaving.reason.as_deref());
        self.remove(&id, turn);
        Ok(())
    }

    /// Whoever waits under its name is told that it is none any more.
    pub(super) fn remove(&mut self, id: &str, turn: &mut Turn<'_>) {
        let Some(member) = self.members.remove(id) else { return };
        if let Some(instance_id) = &member.instance_id {
            self.static_members.remove(&**instance_id);
        }
        if let Some(ticket) = member.joining {
            let nobody = Text::default();
            turn.refuse_join(ticket, nobody, ErrorCode::UnknownMemberId);
        }
        if let Some(ticket) = member.syncing {
            turn.refuse_sync(ticket, ErrorCode::UnknownMemberId);
        }
        self.is_short = true;
    }

    /// Whoever was given an id and has not joined with it asks for another one.
    pub(in crate::coordinator::group) fn forget_pending(&mut self) {
        self.pending.clear();
    }

    /// The group goes on as another kind: whoever waits must ask again.
    pub(in crate::coordinator::group) fn dismiss(&mut self, turn: &mut Turn<'_>) {
        for (id, member) in std::mem::take(self).members {
            if let Some(ticket) = member.joining {
                turn.refuse_join(ticket, id.into(), ErrorCode::RebalanceInProgress);
            }
            if let Some(ticket) = member.syncing {
                turn.refuse_sync(ticket, ErrorCode::RebalanceInProgress);
            }
        }
    }

    /// If members have gone, the others must share anew; if ids that nobody joined with have, waiting may be over.
    pub(super) fn rebalance_without(&mut self, turn: &mut Turn<'_>) {
        match self.phase {
            Phase::Preparing { .. } => self.complete_if_all_joined(turn),
            Phase::Completing | Phase::Stable if self.is_short => self.rebalance(turn),
            Phase::Empty | Phase::Completing | Phase::Stable => {}
        }
        self.is_short = false;
    }
}
