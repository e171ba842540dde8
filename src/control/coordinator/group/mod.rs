//! Groups of consumers and how far they have read: a shard of `__consumer_offsets`.
//!
//! A group that only keeps offsets (its members assign partitions themselves) has no entry of its own: it is there as
//! long as its offsets are.

mod classic;
mod commit;
mod config;
pub mod consumer;
mod expiry;
mod footprint;
pub mod linked;
mod manage;
mod modern;
mod offsets;
pub mod positions;
pub mod rebalance;
mod record;
mod renames;
#[cfg(test)]
mod renames_test;
pub mod share;
#[cfg(test)]
mod simulation_test;
pub mod streams;
#[cfg(test)]
mod test_support;
#[cfg(test)]
mod transaction_test;
mod typed;
mod usage;

use std::collections::BTreeMap;
use std::sync::Arc;

pub use classic::Caller;
pub use config::{GroupConfig, MigrationPolicy};

use self::classic::{Classic, Turn};
use self::consumer::ConsumerGroups;
use self::offsets::Offsets;
use self::rebalance::{Cause, RebalanceObserver};
use self::record::{GroupRecord, offset_in_place};
use self::streams::StreamsGroups;
use self::typed::TypedGroups;
use super::{Changes, Context, Malformed, Producer, RecordView, StateMachine, Ticket};
use crate::metadata::config::GroupSettings;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    GroupMetadataValue, HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeavingMember,
    SyncGroupRequest, SyncGroupResponse,
};
use crate::types::quota::Asker;
use crate::types::{Agenda, TimestampMs};

/// One shard of all groups.
#[derive(Debug)]
pub struct GroupShard {
    config: Arc<GroupConfig>,
    settings: Arc<GroupSettings>,
    offsets: Offsets,
    share: share::ShareGroups,
    /// Groups of the classic protocol as the log has them, until it is read to its end.
    stored: BTreeMap<Arc<str>, GroupMetadataValue>,
    /// Groups of the classic protocol.
    groups: BTreeMap<Arc<str>, Classic>,
    classic_sizes: footprint::Sizes,
    /// Groups whose assignment is made here.
    consumer: ConsumerGroups,
    streams: StreamsGroups,
    /// When groups want to hear of the time, none of them too late.
    wakes: Agenda<Arc<str>, TimestampMs>,
    /// When offsets are to be looked at; `None` before the shard is loaded.
    expiry_due_ms: Option<TimestampMs>,
    /// See [`StateMachine::set_expiry_limit`].
    expiry_limit_ms: Option<TimestampMs>,
    usage: Option<usage::Usage>,
    observer: Option<Arc<dyn RebalanceObserver>>,
}

/// Answers to members that waited for the others.
#[derive(Debug, Clone, PartialEq)]
pub enum Late {
    Joined(JoinGroupResponse),
    Synced(SyncGroupResponse),
}

/// Groups ask nothing of anyone else.
#[derive(Debug)]
pub enum Effect {}

impl GroupShard {
    pub fn new(config: Arc<GroupConfig>, settings: Arc<GroupSettings>) -> Self {
        Self {
            config,
            settings,
            offsets: Offsets::default(),
            share: share::ShareGroups::default(),
            stored: BTreeMap::new(),
            groups: BTreeMap::new(),
            classic_sizes: footprint::Sizes::default(),
            consumer: ConsumerGroups::default(),
            streams: StreamsGroups::default(),
            wakes: Agenda::default(),
            expiry_due_ms: None,
            expiry_limit_ms: Some(TimestampMs::MAX),
            usage: None,
            observer: None,
        }
    }

    /// The answer comes under the ticket.
    pub fn join(
        &mut self,
        ticket: Ticket,
        request: &JoinGroupRequest,
        caller: &Caller,
        context: &Context<'_>,
    ) -> Changes<Self> {
        let config = self.config.clone();
        let mut turn = Turn::new(&request.group_id, &config, context);
        let timeouts = config.session_timeout_min_ms..=config.session_timeout_max_ms;
        let is_modern = self.is_modern(&request.group_id);
        let is_known = is_modern || self.groups.contains_key(&*request.group_id);
        let replaces_streams = self.streams.find(&request.group_id).is_some_and(|it| it.is_empty());
        let refused = if request.group_id.is_empty() {
            Some(ErrorCode::InvalidGroupId)
        } else if !timeouts.contains(&request.session_timeout_ms) {
            Some(ErrorCode::InvalidSessionTimeout)
        } else if self.type_of(&request.group_id).is_some() && !replaces_streams {
            Some(ErrorCode::InconsistentGroupProtocol)
        } else if !is_known && !request.member_id.is_empty() {
            Some(ErrorCode::UnknownMemberId)
        } else {
            self.admit_group(&request.group_id).err().map(|_| ErrorCode::PolicyViolation)
        };
        if let Some(code) = refused {
            turn.refuse_join(ticket, request.member_id.clone(), code);
            return turn.changes;
        }
        if is_modern {
            self.join_modern(ticket, request, caller, &mut turn);
            return turn.changes;
        }
        let (growth, asker) = Classic::join_growth(self.groups.get(&*request.group_id), request, caller);
        if let Err(refusal) = self.admit_growth(growth, asker) {
            if let Some(group) = self.groups.get_mut(&*request.group_id) {
                group.withdraw(&request.member_id, &mut turn);
            }
            turn.refuse_join(ticket, request.member_id.detached(), refusal.code);
            self.arm(&request.group_id);
            return turn.changes;
        }
        if let Some(empty) = self.consumer.find(&request.group_id).cloned() {
            self.downgrade(&self.consumer.name(&request.group_id), &empty, &mut turn);
        }
        turn.changes.records.extend(self.streams.tombstones(&request.group_id));
        let id = self.id(&request.group_id);
        let group = self.groups.entry(id.clone()).or_default();
        group.join(ticket, request, caller, &mut turn);
        let changes = turn.changes;
        self.arm(&id);
        changes
    }

    /// The answer comes under the ticket.
    pub fn sync(
        &mut self,
        ticket: Ticket,
        request: &SyncGroupRequest,
        context: &Context<'_>,
    ) -> Changes<Self> {
        let config = self.config.clone();
        let mut turn = Turn::new(&request.group_id, &config, context);
        if self.is_modern(&request.group_id) {
            match self.sync_modern(request, context) {
                Ok(response) => turn.synced(ticket, response),
                Err(code) => turn.refuse_sync(ticket, code),
            }
            return turn.changes;
        }
        let growth = self.groups.get(&*request.group_id).map_or(0, |it| it.sync_growth(request));
        let fits = self.admit_growth(growth, Asker::Admitted).is_ok();
        match self.groups.get_mut(&*request.group_id) {
            // Every client backs off after this one.
            Some(_) if !fits => turn.refuse_sync(ticket, ErrorCode::CoordinatorNotAvailable),
            Some(group) => group.sync(ticket, request, &mut turn),
            None => turn.refuse_sync(ticket, ErrorCode::UnknownMemberId),
        }
        let changes = turn.changes;
        self.arm(&request.group_id);
        changes
    }

    pub fn heartbeat(
        &mut self,
        request: &HeartbeatRequest,
        context: &Context<'_>,
    ) -> Result<(), ErrorCode> {
        if self.is_modern(&request.group_id) {
            return self.heartbeat_modern(request, context);
        }
        let turn = Turn::new(&request.group_id, &self.config, context);
        let group = self.groups.get_mut(&*request.group_id).ok_or(ErrorCode::UnknownMemberId)?;
        group.heartbeat(request, &turn)
    }

    /// One result per member.
    pub fn leave(
        &mut self,
        group_id: &str,
        members: &[LeavingMember],
        context: &Context<'_>,
    ) -> (Changes<Self>, Vec<Result<(), ErrorCode>>) {
        let config = self.config.clone();
        let mut turn = Turn::new(group_id, &config, context);
        if self.is_modern(group_id) {
            let results = self.leave_modern(members, &mut turn);
            return (turn.changes, results);
        }
        let results = match self.groups.get_mut(group_id) {
            Some(group) => {
                let results = group.leave(members, &mut turn);
                // As in Kafka, a group outlives a member that left before its first generation.
                turn.changes.records.extend(group.first_record(group_id));
                results
            }
            None => members.iter().map(|_| Err(ErrorCode::UnknownMemberId)).collect(),
        };
        let changes = turn.changes;
        self.arm(group_id);
        (changes, results)
    }

    /// Whether anything is known under the name.
    fn exists(&self, group: &str) -> bool {
        self.groups.contains_key(group)
            || self.consumer.find(group).is_some()
            || self.type_of(group).is_some()
            || self.offsets.of(group).is_some()
            || self.offsets.has_any_pending(group)
    }

    /// The name of a group, shared where it is known.
    fn id(&self, group: &str) -> Arc<str> {
        self.groups.get_key_value(group).map_or_else(|| group.into(), |(id, _)| id.clone())
    }

    /// Sees to it that the group hears of the time, or forgets it if nothing is left of it.
    fn arm(&mut self, id: &str) {
        let begun = self.groups.get_mut(id).and_then(|group| group.unreported.take());
        self.report(id, begun.map(|begun| *begun));
        self.classic_sizes.set(id, self.groups.get(id).map_or(0, Classic::footprint));
        self.count_members();
        let Some((id, group)) = self.groups.get_key_value(id) else { return };
        let wake_ms = group.wake_ms;
        let is_over = group.is_vacant() && !group.is_recorded;
        let id = id.clone();
        if is_over {
            self.wakes.remove(&id);
            self.groups.remove(&id);
            self.recount_soon();
        } else if wake_ms != TimestampMs::MAX {
            self.wakes.bring_forward(&id, wake_ms);
        }
    }

    fn on_wakes(&mut self, context: &Context<'_>) -> Changes<Self> {
        let (config, mut all) = (self.config.clone(), Changes::none());
        while let Some(id) = self.wakes.take_due(context.now_ms) {
            if let Some(group) = self.groups.get_mut(&id) {
                let mut turn = Turn::new(&id, &config, context);
                group.on_time(&mut turn);
                let changes = turn.changes;
                all = all.and(changes);
            }
            self.arm(&id);
        }
        all
    }
}

impl StateMachine for GroupShard {
    type Late = Late;
    type Effect = Effect;
    /// Members that wait for each other would all have to begin again.
    const OUTLIVES_EPOCHS: bool = true;

    fn replay(&mut self, record: &RecordView<'_>) -> Result<(), Malformed> {
        if let Some((group, topic, partition, value)) = offset_in_place(record) {
            self.replay_offset((group, topic, partition), Some(value), record.transaction);
            return Ok(());
        }
        if record.value.is_none() {
            self.recount_soon();
        }
        match GroupRecord::read(record)? {
            GroupRecord::Offset { key, value } => {
                let id = (&*key.group, &*key.topic, key.partition);
                self.replay_offset(id, value, record.transaction);
            }
            GroupRecord::Group { key, value: Some(value) } => {
                // Once the shard is loaded, the group is what was written down.
                if self.expiry_due_ms.is_none() {
                    self.classic_sizes.set(&key.group, Classic::stored_footprint(&value));
                    self.stored.insert(key.group.as_str().into(), value);
                }
            }
            GroupRecord::Group { key, value: None } => {
                self.stored.remove(&*key.group);
                if let Some(group) = self.groups.get_mut(&*key.group) {
                    group.is_recorded = false;
                }
                self.arm(&key.group);
            }
            GroupRecord::OfConsumers => self.consumer.replay(record)?,
            GroupRecord::OfStreams => self.streams.replay(record)?,
            GroupRecord::OfShareGroup => self.share.replay(record)?,
            GroupRecord::Unknown => {}
        }
        self.count_members();
        Ok(())
    }

    fn replay_end(&mut self, producer: Producer, commit: bool) {
        self.offsets.replay_end(producer, commit);
        self.count_members();
        if !commit {
            self.recount_soon();
        }
    }

    fn on_loaded(&mut self, context: &Context<'_>) -> Changes<Self> {
        let (config, mut all) = (self.config.clone(), Changes::none());
        for (id, stored) in std::mem::take(&mut self.stored) {
            let mut classic = Classic::load(&stored, context.now_ms);
            if classic.is_leaderless() {
                let mut turn = Turn::new(&id, &config, context);
                classic.note_cause(Cause::ProtocolChanged, None, None);
                classic.rebalance(&mut turn);
                all = all.and(turn.changes);
            }
            self.groups.insert(id.clone(), classic);
            self.arm(&id);
        }
        self.start_share_sessions(context);
        self.start_sessions(context);
        self.start_streams_sessions(context);
        self.recount_if_due(context);
        if let Some(usage) = &mut self.usage {
            usage.members.on_loaded();
        }
        self.expiry_due_ms = Some(context.now_ms.saturating_add(self.config.retention_check_ms));
        all
    }

    fn on_image(&mut self, context: &Context<'_>) -> Changes<Self> {
        Changes::of(self.of_gone_topics(context)).and(Changes::of(self.share.of_gone_topics(context)))
    }

    fn on_names(&mut self, context: &Context<'_>) -> Vec<Changes<Self>> {
        self.recount_soon();
        self.move_offsets(context)
    }

    fn next_deadline_ms(&self) -> Option<TimestampMs> {
        let wake_ms = self.wakes.next();
        let is_empty = self.groups.is_empty()
            && self.consumer.iter().next().is_none()
            && self.typed_ids().next().is_none()
            && self.offsets.groups().next().is_none();
        let expiry_ms = self.expiry_due_ms.filter(|_| !is_empty);
        let deadlines =
            [wake_ms, self.consumer.next_deadline_ms(), expiry_ms, self.recount_due_ms()];
        let typed = [self.streams.next_deadline_ms(), self.share.next_deadline_ms()];
        deadlines.into_iter().chain(typed).flatten().min()
    }

    fn set_expiry_limit(&mut self, limit_ms: Option<TimestampMs>) {
        self.expiry_limit_ms = limit_ms;
    }

    fn on_time(&mut self, context: &Context<'_>) -> Changes<Self> {
        self.recount_if_due(context);
        let changes = self.on_wakes(context).and(self.on_sessions_due(context));
        let changes = changes.and(self.on_streams_timeouts(context));
        let changes = changes.and(self.end_share_sessions(context));
        if self.expiry_due_ms.is_some_and(|due_ms| due_ms <= context.now_ms) {
            changes.and(self.expire(context))
        } else {
            changes
        }
    }
}
