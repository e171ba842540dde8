//! JoinGroup, and the way from one generation to the next.

use std::sync::Arc;

use bytes::Bytes;

use super::{Caller, Classic, Member, Phase, Turn};
use crate::coordinator::Ticket;
use crate::coordinator::group::rebalance::Cause;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{JoinGroupMember, JoinGroupRequest, JoinGroupResponse, Text};
use crate::types::TimestampMs;
use crate::types::random::Seeded;

/// From here on, a new member must come back with the id that it is given: so an answer that is lost leaves no member
/// behind (KIP-394).
pub(in crate::coordinator::group) const KNOWN_ID_FROM: i16 = 4;
/// From here on, a leader can be told that there is nothing to assign (KIP-814).
const SKIP_FROM: i16 = 9;
/// Ids of a group that nobody has joined with yet: there are clients that only ever ask for one.
pub(super) const PENDING_MAX: usize = 5_000;
/// A new member is waited for so long at most, before its first generation.
const NEW_MEMBER_TIMEOUT_MS: TimestampMs = 300_000;
/// Characters of the name of a client in the id that it is given. The id must fit a string of its own.
const NAME_SIZE_MAX: usize = 255;
/// Static members that have not joined are waited for in steps of so long at least, even if they want no waiting at all.
const STATIC_WAIT_MIN_MS: TimestampMs = 1_000;

impl Classic {
    /// The answer comes under the ticket, perhaps from a later operation.
    pub(in crate::coordinator::group) fn join(
        &mut self,
        ticket: Ticket,
        request: &JoinGroupRequest,
        caller: &Caller,
        turn: &mut Turn<'_>,
    ) {
        let asked = &request.member_id;
        if let Err(code) = self.try_join(ticket, request, caller, turn) {
            let member_id = match code {
                ErrorCode::GroupMaxSizeReached => Text::default(),
                _ => asked.clone(),
            };
            turn.refuse_join(ticket, member_id, code);
        }
    }

    fn try_join(
        &mut self,
        ticket: Ticket,
        request: &JoinGroupRequest,
        caller: &Caller,
        turn: &mut Turn<'_>,
    ) -> Result<(), ErrorCode> {
        let (id, instance_id) = (&*request.member_id, request.group_instance_id.as_ref());
        // A static member that has started anew does not know its id.
        let owner = instance_id.filter(|_| id.is_empty());
        let owner = owner.and_then(|instance_id| self.static_members.get(&**instance_id)).cloned();
        self.check_size(owner.as_deref().unwrap_or(id), turn)?;
        if !self.supports(request) {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        if id.is_empty() {
            let new_id = new_member_id(request, caller, turn.context.seed);
            match owner {
                Some(old_id) => self.replace_static(&old_id, new_id, ticket, request, caller, turn),
                None if instance_id.is_none() && caller.version >= KNOWN_ID_FROM => {
                    let until_ms = turn.context.now_ms + i64::from(request.session_timeout_ms);
                    if self.pending.len() >= PENDING_MAX {
                        // Whoever has it asks for another one.
                        let first = self.pending.iter().min_by_key(|(_, until_ms)| **until_ms);
                        if let Some(id) = first.map(|(id, _)| id.clone()) {
                            self.pending.remove(&id);
                        }
                    }
                    self.pending.insert(new_id.clone(), until_ms);
                    self.wake_at(until_ms);
                    turn.refuse_join(ticket, new_id.into(), ErrorCode::MemberIdRequired);
                }
                None => self.add(new_id, ticket, request, caller, turn),
            }
            return Ok(());
        }
        if instance_id.is_none()
            && let Some((id, _)) = self.pending.remove_entry(id)
        {
            self.add(id, ticket, request, caller, turn);
            return Ok(());
        }
        self.check_member(id, instance_id)?;
        let member = self.members.get(id).ok_or(ErrorCode::UnknownMemberId)?;
        let is_unchanged = member.protocols == request.protocols;
        match self.phase {
            // A retry whose answer was lost, or a follower that asks again for no reason: nothing has changed.
            Phase::Completing if is_unchanged => self.tell_generation(id, ticket, turn),
            Phase::Stable if is_unchanged && !self.is_leader(id) => {
                self.tell_generation(id, ticket, turn);
            }
            Phase::Preparing { .. } | Phase::Completing | Phase::Stable => {
                let cause =
                    if is_unchanged { Cause::LeaderRejoined } else { Cause::SubscriptionChanged };
                self.note_cause(cause, Some(id), request.reason.as_deref());
                self.update(id, ticket, request, turn);
                self.rebalance(turn);
            }
            Phase::Empty => return Err(ErrorCode::UnknownMemberId),
        }
        Ok(())
    }

    fn check_size(&self, id: &str, turn: &Turn<'_>) -> Result<(), ErrorCode> {
        let is_full = match &self.phase {
            Phase::Empty => false,
            Phase::Preparing { .. } => {
                let joining = self.members.values().filter(|it| it.joining.is_some()).count();
                let has_joined = self.members.get(id).is_some_and(|it| it.joining.is_some());
                !has_joined && joining >= turn.config.size_max
            }
            Phase::Completing | Phase::Stable => {
                !self.members.contains_key(id) && self.members.len() >= turn.config.size_max
            }
        };
        if is_full { Err(ErrorCode::GroupMaxSizeReached) } else { Ok(()) }
    }

    fn add(
        &mut self,
        id: Arc<str>,
        ticket: Ticket,
        request: &JoinGroupRequest,
        caller: &Caller,
        turn: &mut Turn<'_>,
    ) {
        self.next_rank += 1;
        let expires_ms = turn.context.now_ms + NEW_MEMBER_TIMEOUT_MS;
        let member = Member {
            instance_id: request.group_instance_id.as_ref().map(Text::detached),
            client_id: caller.client_id.detached(),
            client_host: caller.client_host.detached(),
            rebalance_timeout_ms: 0,
            session_timeout_ms: 0,
            protocols: Vec::new(),
            assignment: Bytes::new(),
            expires_ms,
            joining: None,
            syncing: None,
            has_synced: false,
            is_new: true,
            rank: self.next_rank,
        };
        if let Some(instance_id) = &member.instance_id {
            self.static_members.insert(instance_id.as_str().into(), id.clone());
        }
        if self.members.is_empty() {
            self.protocol_type = Some(request.protocol_type.detached());
        }
        self.members.insert(id.clone(), member);
        self.wake_at(expires_ms);
        self.update(&id, ticket, request, turn);
        if let Phase::Preparing { has_new_members, .. } = &mut self.phase {
            *has_new_members = true;
        }
        self.note_cause(Cause::MemberJoined, Some(&id), request.reason.as_deref());
        self.rebalance(turn);
    }

    /// What a member says now; it waits for the next generation.
    fn update(
        &mut self,
        id: &str,
        ticket: Ticket,
        request: &JoinGroupRequest,
        turn: &mut Turn<'_>,
    ) {
        let Some(member) = self.members.get_mut(id) else { return };
        member.session_timeout_ms = request.session_timeout_ms;
        // Version 0 has one time for both.
        member.rebalance_timeout_ms = match request.rebalance_timeout_ms {
            -1 => request.session_timeout_ms,
            timeout_ms => timeout_ms,
        };
        member.protocols = request.protocols.clone();
        for protocol in &mut member.protocols {
            // Slices of the request would keep all of it in memory.
            protocol.name = protocol.name.detached();
            protocol.metadata = Bytes::copy_from_slice(&protocol.metadata);
        }
        if let Some(earlier) = member.joining.replace(ticket) {
            turn.refuse_join(earlier, id.to_owned().into(), ErrorCode::RebalanceInProgress);
        }
    }

    /// A static member has started anew, and takes over what it had (KIP-345).
    fn replace_static(
        &mut self,
        old_id: &str,
        new_id: Arc<str>,
        ticket: Ticket,
        request: &JoinGroupRequest,
        caller: &Caller,
        turn: &mut Turn<'_>,
    ) {
        let Some(mut member) = self.members.remove(old_id) else { return };
        if let Some(earlier) = member.joining.take() {
            turn.refuse_join(earlier, old_id.to_owned().into(), ErrorCode::FencedInstanceId);
        }
        if let Some(earlier) = member.syncing.take() {
            turn.refuse_sync(earlier, ErrorCode::FencedInstanceId);
        }
        let was_leader = self.is_leader(old_id);
        member.client_id = caller.client_id.detached();
        member.client_host = caller.client_host.detached();
        if let Some(instance_id) = &member.instance_id {
            self.static_members.insert(instance_id.as_str().into(), new_id.clone());
        }
        if was_leader {
            self.leader = Some(new_id.clone().into());
        }
        self.members.insert(new_id.clone(), member);
        self.update(&new_id, ticket, request, turn);
        let (is_stable, record) = (self.phase == Phase::Stable, self.record(turn.group));
        if !is_stable || self.elect_protocol() != self.protocol || !record.fits(turn.context) {
            self.note_cause(Cause::StaticMemberReplaced, Some(&new_id), request.reason.as_deref());
            return self.rebalance(turn);
        }
        // Nothing changes for anybody; but after a fail-over, too, the member must be known by its new id.
        self.write(record, turn);
        if let Some(member) = self.members.get_mut(&new_id) {
            member.joining = None;
            member.refresh(turn.context.now_ms, &mut self.wake_ms);
        }
        let mut response = self.generation_for(&new_id);
        if was_leader {
            if caller.version >= SKIP_FROM {
                response.skip_assignment = true;
                response.members = self.joined_members();
            } else {
                // As a follower it does not assign anew.
                response.leader = old_id.to_owned().into();
                response.members = Vec::new();
            }
        }
        turn.joined(ticket, response);
    }

    fn tell_generation(&mut self, id: &str, ticket: Ticket, turn: &mut Turn<'_>) {
        self.refresh(id, turn.context.now_ms);
        turn.joined(ticket, self.generation_for(id));
    }

    /// The present generation, as a member is told of it: all members, if it is the leader.
    fn generation_for(&self, id: &str) -> JoinGroupResponse {
        JoinGroupResponse {
            generation_id: self.generation,
            protocol_type: self.protocol_type.clone(),
            protocol_name: self.protocol.clone(),
            leader: self.leader.clone().unwrap_or_default(),
            member_id: id.to_owned().into(),
            members: if self.is_leader(id) { self.joined_members() } else { Vec::new() },
            ..Default::default()
        }
    }

    fn joined_members(&self) -> Vec<JoinGroupMember> {
        let members = self.members.iter().map(|(id, member)| JoinGroupMember {
            member_id: id.clone().into(),
            group_instance_id: member.instance_id.clone(),
            metadata: self.metadata(member),
        });
        members.collect()
    }

    /// Members have come, changed or gone: there must be another generation.
    pub(in crate::coordinator::group) fn rebalance(&mut self, turn: &mut Turn<'_>) {
        if matches!(self.phase, Phase::Preparing { .. }) {
            return self.complete_if_all_joined(turn);
        }
        for member in self.members.values_mut() {
            if let Some(ticket) = member.syncing.take() {
                member.refresh(turn.context.now_ms, &mut self.wake_ms);
                turn.refuse_sync(ticket, ErrorCode::RebalanceInProgress);
            }
        }
        self.sync_due_ms = super::NEVER;
        let timeout_ms = self.rebalance_timeout_ms();
        let delay_ms = timeout_ms.min(turn.config.initial_rebalance_delay_ms.into());
        let was_empty = self.phase == Phase::Empty;
        let wait_ms = if was_empty { delay_ms } else { timeout_ms };
        let due_ms = turn.context.now_ms + wait_ms;
        let phase = Phase::Preparing {
            due_ms,
            initial_left_ms: was_empty.then_some(timeout_ms - delay_ms),
            has_new_members: false,
        };
        self.enter(phase, turn);
        self.wake_at(due_ms);
        if was_empty && delay_ms == 0 {
            self.complete_join(turn);
        } else {
            self.complete_if_all_joined(turn);
        }
    }

    pub(super) fn complete_if_all_joined(&mut self, turn: &mut Turn<'_>) {
        let is_initial = matches!(self.phase, Phase::Preparing { initial_left_ms: Some(_), .. });
        if (!is_initial || self.members.is_empty())
            && self.pending.is_empty()
            && self.members.values().all(|member| member.joining.is_some())
        {
            self.complete_join(turn);
        }
    }

    /// The time to join is over. A group that was empty waits on while new members keep coming.
    pub(super) fn on_join_due(&mut self, turn: &mut Turn<'_>) {
        let delay_ms = i64::from(turn.config.initial_rebalance_delay_ms);
        let now_ms = turn.context.now_ms;
        let mut again_ms = None;
        if let Phase::Preparing { due_ms, initial_left_ms: Some(left_ms), has_new_members } =
            &mut self.phase
            && *has_new_members
            && *left_ms > 0
        {
            let wait_ms = delay_ms.min(*left_ms);
            *has_new_members = false;
            *left_ms -= wait_ms;
            *due_ms = now_ms + wait_ms;
            again_ms = Some(*due_ms);
        }
        match again_ms {
            Some(due_ms) => self.wake_at(due_ms),
            None => self.complete_join(turn),
        }
    }

    /// The next generation is of those who have joined, and of static members.
    fn complete_join(&mut self, turn: &mut Turn<'_>) {
        self.members.retain(|_, member| member.joining.is_some() || member.instance_id.is_some());
        let timeout_ms = self.rebalance_timeout_ms();
        let first = self.members.iter().filter(|(_, member)| member.joining.is_some());
        let first = first.min_by_key(|(_, member)| member.rank).map(|(id, _)| id.clone());
        let Some(first) = first else {
            if self.members.is_empty() {
                return self.become_empty(turn);
            }
            // Static members have until the end of their sessions.
            let due_ms = turn.context.now_ms + timeout_ms.max(STATIC_WAIT_MIN_MS);
            self.phase = Phase::Preparing { due_ms, initial_left_ms: None, has_new_members: false };
            return self.wake_at(due_ms);
        };
        let leader = self.leader.as_deref().and_then(|leader| self.members.get(leader));
        if leader.is_none_or(|leader| leader.joining.is_none()) {
            self.leader = Some(first.into());
        }
        self.generation = self.generation.checked_add(1).unwrap_or(1);
        self.protocol = self.elect_protocol();
        self.enter(Phase::Completing, turn);
        self.sync_due_ms = turn.context.now_ms + timeout_ms;
        self.wake_at(self.sync_due_ms);
        let ids: Vec<Arc<str>> = self.members.keys().cloned().collect();
        for id in ids {
            let response = self.generation_for(&id);
            let Some(member) = self.members.get_mut(&id) else { continue };
            member.has_synced = false;
            member.is_new = false;
            if let Some(ticket) = member.joining.take() {
                member.refresh(turn.context.now_ms, &mut self.wake_ms);
                turn.joined(ticket, response);
            }
        }
    }

    /// Nobody is left.
    fn become_empty(&mut self, turn: &mut Turn<'_>) {
        self.generation = self.generation.checked_add(1).unwrap_or(1);
        (self.protocol, self.leader) = (None, None);
        self.enter(Phase::Empty, turn);
        self.write(self.record(turn.group), turn);
    }
}

/// The name of the client, or of the static member, and a random UUID.
pub(in crate::coordinator::group) fn new_member_id(
    request: &JoinGroupRequest,
    caller: &Caller,
    seed: u64,
) -> Arc<str> {
    let name = request.group_instance_id.as_ref().unwrap_or(&caller.client_id);
    let name: String = name.chars().take(NAME_SIZE_MAX).collect();
    format!("{name}-{}", Seeded(seed).uuid()).into()
}
