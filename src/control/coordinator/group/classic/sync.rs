//! SyncGroup, which hands out assignments, and Heartbeat.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{Classic, Phase, Turn};
use crate::coordinator::Ticket;
use crate::coordinator::group::rebalance::Cause;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{HeartbeatRequest, SyncGroupRequest, SyncGroupResponse};
use crate::types::gather::Gather;

impl Classic {
    /// The answer comes under the ticket: followers wait for the leader.
    pub(in crate::coordinator::group) fn sync(
        &mut self,
        ticket: Ticket,
        request: &SyncGroupRequest,
        turn: &mut Turn<'_>,
    ) {
        if let Err(code) = self.try_sync(ticket, request, turn) {
            turn.refuse_sync(ticket, code);
        }
    }

    fn try_sync(
        &mut self,
        ticket: Ticket,
        request: &SyncGroupRequest,
        turn: &mut Turn<'_>,
    ) -> Result<(), ErrorCode> {
        let id = &*request.member_id;
        self.check_member(id, request.group_instance_id.as_ref())?;
        self.check_generation(request.generation_id)?;
        let differs = |asked: &Option<_>, own: &Option<_>| asked.is_some() && asked != own;
        if differs(&request.protocol_type, &self.protocol_type)
            || differs(&request.protocol_name, &self.protocol)
        {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        let now_ms = turn.context.now_ms;
        match self.phase {
            Phase::Empty => Err(ErrorCode::UnknownMemberId),
            Phase::Preparing { .. } => Err(ErrorCode::RebalanceInProgress),
            Phase::Completing => {
                let member = self.members.get_mut(id).ok_or(ErrorCode::UnknownMemberId)?;
                member.has_synced = true;
                if let Some(earlier) = member.syncing.replace(ticket) {
                    turn.refuse_sync(earlier, ErrorCode::RebalanceInProgress);
                }
                if self.is_leader(id) {
                    self.assign(request, turn);
                }
                Ok(())
            }
            Phase::Stable => {
                if let Some(member) = self.members.get_mut(id) {
                    member.has_synced = true;
                }
                self.refresh(id, now_ms);
                let response = self.assignment_of(id);
                turn.synced(ticket, response);
                Ok(())
            }
        }
    }

    /// The leader has said who does what. Everybody hears of it once that is written down.
    fn assign(&mut self, request: &SyncGroupRequest, turn: &mut Turn<'_>) {
        let assignments = request.assignments.iter().map(|it| (&*it.member_id, &it.assignment));
        let assignments: BTreeMap<&str, &Bytes> = assignments.gather();
        for (id, member) in &mut self.members {
            let assigned = assignments.get(&**id).map_or(&[][..], |assigned| assigned);
            member.assignment = Bytes::copy_from_slice(assigned);
        }
        self.enter(Phase::Stable, turn);
        let record = self.record(turn.group);
        if !record.fits(turn.context) {
            return self.give_up_assignment(turn);
        }
        self.write(record, turn);
        let (protocol_type, protocol_name) = (self.protocol_type.clone(), self.protocol.clone());
        for member in self.members.values_mut() {
            let Some(ticket) = member.syncing.take() else { continue };
            member.refresh(turn.context.now_ms, &mut self.wake_ms);
            let response = SyncGroupResponse {
                protocol_type: protocol_type.clone(),
                protocol_name: protocol_name.clone(),
                assignment: member.assignment.clone(),
                ..Default::default()
            };
            turn.synced(ticket, response);
        }
    }

    /// A group that is too large to be written down has no generation that would outlive its coordinator.
    fn give_up_assignment(&mut self, turn: &mut Turn<'_>) {
        for member in self.members.values_mut() {
            member.assignment = Bytes::new();
            if let Some(ticket) = member.syncing.take() {
                member.refresh(turn.context.now_ms, &mut self.wake_ms);
                turn.refuse_sync(ticket, ErrorCode::UnknownServerError);
            }
        }
        self.note_cause(Cause::AssignmentTooLarge, None, None);
        self.rebalance(turn);
    }

    fn assignment_of(&self, id: &str) -> SyncGroupResponse {
        SyncGroupResponse {
            protocol_type: self.protocol_type.clone(),
            protocol_name: self.protocol.clone(),
            assignment: self.members.get(id).map(|it| it.assignment.clone()).unwrap_or_default(),
            ..Default::default()
        }
    }

    pub(in crate::coordinator::group) fn heartbeat(
        &mut self,
        request: &HeartbeatRequest,
        turn: &Turn<'_>,
    ) -> Result<(), ErrorCode> {
        self.check_member(&request.member_id, request.group_instance_id.as_ref())?;
        self.check_generation(request.generation_id)?;
        self.refresh(&request.member_id, turn.context.now_ms);
        match self.phase {
            Phase::Empty => Err(ErrorCode::UnknownMemberId),
            Phase::Preparing { .. } => Err(ErrorCode::RebalanceInProgress),
            Phase::Completing | Phase::Stable => Ok(()),
        }
    }
}
