//! One group of the classic protocol (replication.md 4.2): its members agree on a generation, and one of them says who
//! does what.
//!
//! ```text
//!            a member comes            everybody has joined           the leader has synced
//! Empty -----------------> Preparing ------------------> Completing ------------------> Stable
//!   ^                        |   ^                           |                             |
//!   +---- nobody is left ----+   +--- a member comes, changes, goes, or does not sync -----+
//! ```
//! What is in the log is the last generation that was stable or empty. All of this is soft state, made from it when the
//! shard is loaded; whoever was in the middle of something joins again.
//!
//! Invariant: members of one generation have one protocol, and each gets its assignment from one sync of one leader (24).

mod cause;
mod footprint;
mod join;
mod leave;
mod sync;
mod timers;
mod turn;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;

pub(super) use self::join::{KNOWN_ID_FROM, new_member_id};
pub(super) use self::turn::Turn;
use super::consumer::{CONSUMER_PROTOCOL, read_subscription};
use super::rebalance::Rebalance;
use crate::coordinator::{CoordinatorRecord, Ticket};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    GroupMetadataMember, GroupMetadataValue, JoinGroupProtocol, JoinGroupRequest, Text,
};
use crate::types::TimestampMs;

/// Not on any clock.
const NEVER: TimestampMs = TimestampMs::MAX;

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Phase {
    Empty,
    Preparing {
        /// Then whoever has not joined is left behind.
        due_ms: TimestampMs,
        /// Of a group that was empty: for how long it may still wait for others.
        initial_left_ms: Option<TimestampMs>,
        has_new_members: bool,
    },
    Completing,
    Stable,
}

impl Phase {
    /// As Kafka spells it.
    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Preparing { .. } => "PreparingRebalance",
            Self::Completing => "CompletingRebalance",
            Self::Stable => "Stable",
        }
    }
}

#[derive(Debug)]
pub(super) struct Classic {
    pub(super) phase: Phase,
    /// Since when, by the wall clock.
    pub(super) phase_since_ms: TimestampMs,
    /// `None` before the first member.
    pub(super) protocol_type: Option<Text>,
    pub(super) protocol: Option<Text>,
    pub(super) generation: i32,
    pub(super) leader: Option<Text>,
    pub(super) members: BTreeMap<Arc<str>, Member>,
    /// The members that have a name of their own for themselves.
    static_members: BTreeMap<Arc<str>, Arc<str>>,
    /// Ids that were given out to new members who have not joined with them yet, and when they end.
    pending: BTreeMap<Arc<str>, TimestampMs>,
    /// Then whoever has not synced is left behind.
    sync_due_ms: TimestampMs,
    /// Not after the next deadline of any kind.
    pub(super) wake_ms: TimestampMs,
    next_rank: u64,
    /// Members have gone whose share nobody has taken over yet.
    is_short: bool,
    /// Whether the log has a record of it, or will have as soon as what is decided is written.
    pub(super) is_recorded: bool,
    /// A rebalance that has begun, until the shard reports it.
    pub(super) unreported: Option<Box<Rebalance>>,
}

#[derive(Debug)]
pub(super) struct Member {
    pub(super) instance_id: Option<Text>,
    pub(super) client_id: Text,
    pub(super) client_host: Text,
    rebalance_timeout_ms: i32,
    session_timeout_ms: i32,
    protocols: Vec<JoinGroupProtocol>,
    pub(super) assignment: Bytes,
    /// End of the session; it does not count while the member waits for an answer.
    expires_ms: TimestampMs,
    joining: Option<Ticket>,
    syncing: Option<Ticket>,
    has_synced: bool,
    /// Waits for its first generation, for a bounded time: its client may have gone without a word.
    is_new: bool,
    /// Who came first.
    rank: u64,
}

/// Who sends a request, beside what it says.
#[derive(Debug, Clone, Default)]
pub struct Caller {
    pub version: i16,
    pub client_id: Text,
    /// As Kafka writes it: "/127.0.0.1".
    pub client_host: Text,
}

impl Default for Classic {
    fn default() -> Self {
        Self {
            phase: Phase::Empty,
            phase_since_ms: -1,
            protocol_type: None,
            protocol: None,
            generation: 0,
            leader: None,
            members: BTreeMap::new(),
            static_members: BTreeMap::new(),
            pending: BTreeMap::new(),
            sync_due_ms: NEVER,
            wake_ms: NEVER,
            next_rank: 0,
            is_short: false,
            is_recorded: false,
            unreported: None,
        }
    }
}

impl Classic {
    /// The group as it was written down. Sessions begin anew.
    pub(super) fn load(stored: &GroupMetadataValue, now_ms: TimestampMs) -> Self {
        let mut group = Self {
            phase: if stored.members.is_empty() { Phase::Empty } else { Phase::Stable },
            phase_since_ms: stored.current_state_timestamp,
            protocol_type: Some(stored.protocol_type.detached()).filter(|it| !it.is_empty()),
            protocol: stored.protocol.as_ref().map(Text::detached),
            generation: stored.generation,
            leader: stored.leader.as_ref().map(Text::detached),
            is_recorded: true,
            ..Self::default()
        };
        for member in &stored.members {
            let id: Arc<str> = member.member_id.as_str().into();
            if let Some(instance_id) = &member.group_instance_id {
                group.static_members.insert(instance_id.as_str().into(), id.clone());
            }
            let protocol = JoinGroupProtocol {
                name: group.protocol.clone().unwrap_or_default(),
                metadata: member.subscription.clone(),
            };
            group.next_rank += 1;
            let expires_ms = now_ms + i64::from(member.session_timeout);
            group.wake_ms = group.wake_ms.min(expires_ms);
            let member = Member {
                instance_id: member.group_instance_id.as_ref().map(Text::detached),
                client_id: member.client_id.detached(),
                client_host: member.client_host.detached(),
                rebalance_timeout_ms: member.rebalance_timeout,
                session_timeout_ms: member.session_timeout,
                protocols: vec![protocol],
                assignment: member.assignment.clone(),
                expires_ms,
                joining: None,
                syncing: None,
                has_synced: true,
                is_new: false,
                rank: group.next_rank,
            };
            group.members.insert(id, member);
        }
        group
    }

    /// Whether its members must join anew, as nobody has shared out what is to be done (see `consumer::migration`).
    pub(super) fn is_leaderless(&self) -> bool {
        self.leader.is_none() && !self.members.is_empty()
    }

    fn write(&mut self, record: CoordinatorRecord, turn: &mut Turn<'_>) {
        self.is_recorded = true;
        turn.changes.records.push(record);
    }

    /// The record to write for an empty group that the log does not have yet.
    pub(super) fn first_record(&mut self, group: &str) -> Option<CoordinatorRecord> {
        let is_empty = self.phase == Phase::Empty && self.is_vacant();
        let is_first = is_empty && !std::mem::replace(&mut self.is_recorded, true);
        is_first.then(|| self.record(group))
    }

    /// The record of the group as it is.
    fn record(&self, group: &str) -> CoordinatorRecord {
        super::record::group_record(group, Some(&self.value(self.protocol.as_ref())))
    }

    fn value(&self, protocol: Option<&Text>) -> GroupMetadataValue {
        let members = self.members.iter().map(|(id, member)| GroupMetadataMember {
            member_id: id.clone().into(),
            group_instance_id: member.instance_id.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            rebalance_timeout: member.rebalance_timeout_ms,
            session_timeout: member.session_timeout_ms,
            subscription: member.metadata(protocol),
            assignment: member.assignment.clone(),
        });
        GroupMetadataValue {
            protocol_type: self.protocol_type.clone().unwrap_or_default(),
            generation: self.generation,
            protocol: protocol.cloned(),
            leader: self.leader.clone(),
            current_state_timestamp: self.phase_since_ms,
            members: members.collect(),
        }
    }

    /// The group as it would be written down now, under a protocol that all of its members speak.
    pub(super) fn snapshot(&self) -> GroupMetadataValue {
        self.value(self.elect_protocol().as_ref())
    }

    /// What a member said under the protocol of this generation.
    pub(super) fn metadata(&self, member: &Member) -> Bytes {
        member.metadata(self.protocol.as_ref())
    }

    /// Whether there is nobody in it, nor about to join.
    pub(super) fn is_vacant(&self) -> bool {
        self.members.is_empty() && self.pending.is_empty()
    }

    pub(super) fn is_consumer(&self) -> bool {
        self.protocol_type.as_deref() == Some(CONSUMER_PROTOCOL)
    }

    /// What the members of a group of consumers read, as far as they said it in a way that is understood.
    pub(super) fn topics(&self) -> Option<BTreeSet<String>> {
        let mut topics = BTreeSet::new();
        for member in self.members.values() {
            let subscription = read_subscription(&self.metadata(member))?;
            topics.extend(subscription.topics.iter().map(Text::to_string));
        }
        Some(topics)
    }

    fn is_leader(&self, id: &str) -> bool {
        self.leader.as_deref() == Some(id)
    }

    fn wake_at(&mut self, at_ms: TimestampMs) {
        self.wake_ms = self.wake_ms.min(at_ms);
    }

    fn enter(&mut self, phase: Phase, turn: &Turn<'_>) {
        self.phase = phase;
        self.phase_since_ms = turn.context.wall_ms;
    }

    /// The longest that any member wants to be waited for.
    fn rebalance_timeout_ms(&self) -> TimestampMs {
        let longest = self.members.values().map(|member| member.rebalance_timeout_ms).max();
        longest.unwrap_or(0).max(0).into()
    }

    /// That a request comes from a member, under the name that it has for itself.
    pub(super) fn check_member(
        &self,
        id: &str,
        instance_id: Option<&Text>,
    ) -> Result<(), ErrorCode> {
        match instance_id.map(|instance_id| self.static_members.get(&**instance_id)) {
            Some(None) => Err(ErrorCode::UnknownMemberId),
            Some(Some(owner)) if **owner != *id => Err(ErrorCode::FencedInstanceId),
            None if !self.members.contains_key(id) => Err(ErrorCode::UnknownMemberId),
            _ => Ok(()),
        }
    }

    pub(super) fn check_generation(&self, generation: i32) -> Result<(), ErrorCode> {
        if generation == self.generation { Ok(()) } else { Err(ErrorCode::IllegalGeneration) }
    }

    /// The member has been heard of.
    pub(super) fn refresh(&mut self, id: &str, now_ms: TimestampMs) {
        if let Some(member) = self.members.get_mut(id) {
            member.refresh(now_ms, &mut self.wake_ms);
        }
    }

    /// Whether a member with these protocols can take part.
    fn supports(&self, request: &JoinGroupRequest) -> bool {
        if request.protocol_type.is_empty() || request.protocols.is_empty() {
            return false;
        }
        if self.members.is_empty() {
            return true;
        }
        let has_all = |name: &Text| self.members.values().all(|member| member.speaks(name));
        self.protocol_type.as_ref() == Some(&request.protocol_type)
            && request.protocols.iter().any(|protocol| has_all(&protocol.name))
    }

    /// The protocol that most members like best, of those that all speak.
    fn elect_protocol(&self) -> Option<Text> {
        let mut by_rank: Vec<&Member> = self.members.values().collect();
        by_rank.sort_by_key(|member| member.rank);
        let is_common = |name: &Text| by_rank.iter().all(|member| member.speaks(name));
        let mut votes: Vec<(Text, usize)> = Vec::new();
        for member in &by_rank {
            let Some(vote) = member.protocols.iter().find(|it| is_common(&it.name)) else {
                continue;
            };
            match votes.iter_mut().find(|(name, _)| *name == vote.name) {
                Some((_, count)) => *count += 1,
                None => votes.push((vote.name.clone(), 1)),
            }
        }
        let most = votes.iter().map(|(_, count)| *count).max()?;
        votes.into_iter().find(|(_, count)| *count == most).map(|(name, _)| name)
    }
}

impl Member {
    /// Its session begins anew; the group wakes at the end of it.
    fn refresh(&mut self, now_ms: TimestampMs, wake_ms: &mut TimestampMs) {
        self.expires_ms = now_ms + i64::from(self.session_timeout_ms);
        *wake_ms = self.expires_ms.min(*wake_ms);
    }

    fn metadata(&self, protocol: Option<&Text>) -> Bytes {
        let metadata = self.protocols.iter().find(|it| Some(&it.name) == protocol);
        metadata.map(|it| it.metadata.clone()).unwrap_or_default()
    }

    fn speaks(&self, protocol: &Text) -> bool {
        self.protocols.iter().any(|it| it.name == *protocol)
    }

    fn is_waiting(&self) -> bool {
        self.joining.is_some() || self.syncing.is_some()
    }

    /// Whether a waiting member is waited for no longer than another: only one that is new is.
    fn deadline_ms(&self) -> TimestampMs {
        if self.is_waiting() && !self.is_new { NEVER } else { self.expires_ms }
    }
}

#[cfg(test)]
#[path = "classic_test.rs"]
mod tests;
