//! Consumer groups at the shard: heartbeats, members of the classic protocol among them, and how a group changes its kind
//! while it has members (`group.consumer.migration.policy`).
//!
//! A group is of one kind at a time: with an entry among the consumer groups, or among the classic ones. Offsets belong to
//! its name, whatever it is.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::GroupShard;
use super::classic::{Caller, Classic, KNOWN_ID_FROM, Turn, new_member_id};
use super::consumer::{Client, ConsumerGroup, Decision, RegexScope, Timer, Told, check_heartbeat};
use super::rebalance::Cause;
use super::record::group_record;
use crate::controller::Refusal;
use crate::coordinator::{Changes, Context, CoordinatorRecord, Ticket};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, DescribedConsumerGroup,
    HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeavingMember, SyncGroupRequest,
    SyncGroupResponse,
};
use crate::types::quota::Asker;
use crate::types::random::Seeded;

/// Members whose sessions end at a time, so that the batch that says so is not too large. The others follow at once.
const DUE_MAX: usize = 5_000;

impl GroupShard {
    /// ConsumerGroupHeartbeat. The first one makes the group, of an empty or a classic one if need be.
    /// Only the regular expressions in `scope` are resolved.
    pub fn consumer_heartbeat(
        &mut self,
        request: &ConsumerGroupHeartbeatRequest,
        caller: &Caller,
        scope: RegexScope<'_>,
        context: &Context<'_>,
    ) -> (Changes<Self>, Result<ConsumerGroupHeartbeatResponse, Refusal>) {
        let config = self.config.clone();
        let mut turn = Turn::new(&request.group_id, &config, context);
        let reply = self.try_consumer_heartbeat(request, caller, scope, &mut turn);
        (turn.changes, reply)
    }

    /// The regular expressions that the heartbeat may need, and that `scope` does not have ready.
    pub fn unmatched_patterns(
        &self,
        request: &ConsumerGroupHeartbeatRequest,
        scope: RegexScope<'_>,
        context: &Context<'_>,
    ) -> BTreeSet<Arc<str>> {
        let (name, member) = (&*request.group_id, &*request.member_id);
        let is_steady = request.member_epoch > 0
            && request.subscribed_topic_names.is_none()
            && [&request.subscribed_topic_regex, &request.rack_id, &request.server_assignor].iter().all(|it| it.is_none())
            && self.consumer.has_seen(name, context)
            && self.consumer.has_resolved(name, member, context);
        let group = self.consumer.find(name).filter(|_| !is_steady && request.member_epoch >= 0);
        let own = request.subscribed_topic_regex.as_deref().filter(|it| !it.is_empty());
        let all = group.into_iter().flat_map(|it| it.patterns(member, scope)).chain(own.map(Arc::from));
        all.filter(|it| !scope.is_ready(it)).collect()
    }

    fn try_consumer_heartbeat(
        &mut self,
        request: &ConsumerGroupHeartbeatRequest,
        caller: &Caller,
        scope: RegexScope<'_>,
        turn: &mut Turn<'_>,
    ) -> Result<ConsumerGroupHeartbeatResponse, Refusal> {
        let context = turn.context;
        let settings = turn.config.consumer_settings(&self.settings, &request.group_id, context.image);
        check_heartbeat(request, caller.version, &settings, scope)?;
        let name = self.consumer.name(&request.group_id);
        let joins = request.member_epoch == 0;
        if joins {
            self.admit_group(&name)?;
        }
        let (group, made_of) = match self.consumer.find(&name) {
            Some(group) => (group.clone(), None),
            None if self.type_of(&name).is_some() => return Err(self.not_a(&name, "consumer")),
            None if joins => self.made_of_classic(&name, turn)?,
            // The group ended without this member, which is told to join again: that there is no such group would end
            // its client.
            None if request.member_epoch > 0 => (ConsumerGroup::default(), None),
            None => return Err(self.not_a(&name, "consumer")),
        };
        let is_resolved = self.consumer.has_resolved(&name, &request.member_id, context);
        let interval_ms = self.settings.of(context.image, &name).consumer.assignment_interval_ms;
        let decide = |image_changed, interval_ms| {
            group.heartbeat(
                request,
                Client { id: &caller.client_id, host: &caller.client_host },
                (image_changed, scope),
                || Seeded(context.seed).uuid().to_string().into(),
                context,
                (&settings, interval_ms),
            )
        };
        let mut decision = decide(!is_resolved || !self.consumer.has_seen(&name, context), interval_ms)?;
        let admitted = self.admit_consumer_growth(&name, &group, &decision.after);
        let is_current = admitted.is_ok() || request.member_epoch < 0;
        if joins {
            admitted?;
        } else if !is_current {
            // The member keeps its assignment until there is room for new topics and targets.
            decision = decide(false, i64::MAX)?;
            if let Err(refusal) = self.admit_consumer_growth(&name, &group, &decision.after) {
                decision.timers.retain(|it| it.timer == Timer::Session);
                self.consumer.set_timers(&name, decision.timers, context.now_ms);
                return Err(refusal);
            }
        }
        check_size(made_of.iter().flatten().chain(&decision.records), context)?;
        if let Some(records) = made_of {
            turn.changes.records.extend(records);
            if let Some(classic) = self.groups.get_mut(&name) {
                classic.dismiss(turn);
            }
            self.consumer.set_timers(&name, group.timers(&settings), context.now_ms);
        }
        if request.member_epoch >= 0 && is_current {
            self.consumer.on_seen(&name, context);
            self.consumer.on_resolved(&name, &decision.after, &request.member_id, context);
        }
        self.report(&name, group.rebalance_to(&decision.after, &[]));
        Ok(self.take(&name, decision, turn).0)
    }

    /// `before` may have been made of a classic group, which `after` then replaces.
    fn admit_consumer_growth(
        &self,
        name: &str,
        before: &ConsumerGroup,
        after: &ConsumerGroup,
    ) -> Result<(), Refusal> {
        let counted = self.consumer.sizes.of(name) + self.classic_sizes.of(name);
        let asker = if after.size() > before.size() { Asker::Newcomer } else { Asker::Admitted };
        self.admit_growth(after.footprint().saturating_sub(counted), asker)
    }

    /// The consumer group that a classic one, or none, becomes, and the records that say so.
    fn made_of_classic(
        &self,
        name: &str,
        turn: &Turn<'_>,
    ) -> Result<(ConsumerGroup, Option<Vec<CoordinatorRecord>>), Refusal> {
        let Some(group) = self.groups.get(name) else {
            return Ok((ConsumerGroup::default(), None));
        };
        let classic_is_gone = group_record(name, None);
        if group.members.is_empty() {
            return Ok((ConsumerGroup::default(), Some(vec![classic_is_gone])));
        }
        let fits = group.members.len() <= turn.config.consumer.size_max;
        let upgraded = (turn.config.migration.upgrades && fits && group.is_consumer())
            .then(|| ConsumerGroup::upgraded(&group.snapshot(), turn.context))
            .flatten();
        let Some((group, records)) = upgraded else { return Err(self.not_a(name, "consumer")) };
        let records = records.iter().map(|record| record.encode(name));
        Ok((group, Some(std::iter::once(classic_is_gone).chain(records).collect())))
    }

    /// Why there is no group of this kind under the name.
    pub(super) fn not_a(&self, name: &str, kind: &str) -> Refusal {
        let message = match self.exists(name) {
            true => format!("Group {name} is not a {kind} group."),
            false => format!("Group {name} not found."),
        };
        Refusal::new(ErrorCode::GroupIdNotFound, message)
    }

    /// Takes over what was decided. A group that only members of the classic protocol are left in becomes a classic one,
    /// if it can; whether it has is said beside the reply.
    fn take<R>(
        &mut self,
        name: &Arc<str>,
        decision: Decision<R>,
        turn: &mut Turn<'_>,
    ) -> (R, bool) {
        let Decision { records, timers, after, reply } = decision;
        let config = turn.config;
        turn.changes.records.extend(records);
        let may_be_classic = config.migration.downgrades
            && after.is_all_classic()
            && after.size() <= config.size_max;
        let is_classic = may_be_classic && self.downgrade(name, &after, turn);
        if !is_classic {
            self.consumer.set_timers(name, timers, turn.context.now_ms);
        }
        (reply, is_classic)
    }

    /// Makes a classic group of one without members of the other protocol, unless that is too large for its one record.
    pub(super) fn downgrade(
        &mut self,
        name: &Arc<str>,
        group: &ConsumerGroup,
        turn: &mut Turn<'_>,
    ) -> bool {
        let context = turn.context;
        // The offsets of an empty one go on growing old.
        let since_ms = group.empty_since_ms().unwrap_or(context.wall_ms);
        let stored = group.downgraded(context.image, since_ms);
        let record = group_record(name, Some(&stored));
        if !record.fits(context) {
            return false;
        }
        turn.changes.records.extend(group.dissolved().iter().map(|record| record.encode(name)));
        turn.changes.records.push(record);
        self.consumer.stop_all(name);
        let mut classic = Classic::load(&stored, context.now_ms);
        if classic.is_leaderless() {
            classic.note_cause(Cause::ProtocolChanged, None, None);
            classic.rebalance(turn);
        }
        self.groups.insert(name.clone(), classic);
        self.arm(name);
        true
    }

    pub fn describe_consumer_group(
        &self,
        name: &str,
        context: &Context<'_>,
    ) -> Result<DescribedConsumerGroup, Refusal> {
        let group = self.consumer.find(name).ok_or_else(|| self.not_a(name, "consumer"))?;
        let settings = self.config.consumer_settings(&self.settings, name, context.image);
        Ok(group.describe(name, context.image, &settings))
    }

    /// Whether members of the classic protocol are to be served by the consumer group of this name.
    pub(super) fn is_modern(&self, name: &str) -> bool {
        self.consumer.find(name).is_some_and(|group| !group.is_empty())
    }

    /// Records that end a consumer group, if there is an empty one.
    pub(super) fn end_of_empty(&self, name: &str) -> Vec<CoordinatorRecord> {
        let group = self.consumer.find(name).filter(|group| group.is_empty());
        let facts = group.map(ConsumerGroup::dissolved).unwrap_or_default();
        facts.iter().map(|fact| fact.encode(name)).collect()
    }

    /// JoinGroup of a member of the classic protocol.
    pub(super) fn join_modern(
        &mut self,
        ticket: Ticket,
        request: &JoinGroupRequest,
        caller: &Caller,
        turn: &mut Turn<'_>,
    ) {
        let is_new = request.member_id.is_empty();
        let policy = turn.config.migration;
        let is_member = self.consumer.find(&request.group_id).is_some_and(|it| it.has_member(&request.member_id));
        if !is_member && !policy.upgrades && !policy.downgrades {
            let id = request.member_id.clone();
            return turn.refuse_join(ticket, id, ErrorCode::InconsistentGroupProtocol);
        }
        let new_id = || new_member_id(request, caller, turn.context.seed);
        if is_new && request.group_instance_id.is_none() && caller.version >= KNOWN_ID_FROM {
            let id = new_id().into();
            return turn.refuse_join(ticket, id, ErrorCode::MemberIdRequired);
        }
        match self.try_join_modern(request, caller, new_id, turn) {
            Ok(response) => turn.joined(ticket, response),
            Err(code) => turn.refuse_join(ticket, request.member_id.clone(), code),
        }
    }

    fn try_join_modern(
        &mut self,
        request: &JoinGroupRequest,
        caller: &Caller,
        new_id: impl FnOnce() -> Arc<str>,
        turn: &mut Turn<'_>,
    ) -> Result<JoinGroupResponse, ErrorCode> {
        let context = turn.context;
        let name = self.consumer.name(&request.group_id);
        let group = self.consumer.find(&name).ok_or(ErrorCode::UnknownMemberId)?;
        let joined = group.classic_join(
            request,
            Client { id: &caller.client_id, host: &caller.client_host },
            !self.consumer.has_seen(&name, context),
            new_id,
            context,
            &turn.config.consumer_settings(&self.settings, &name, context.image),
        );
        let decision = joined.map_err(|refusal| refusal.code)?;
        check_size(decision.records.iter(), context).map_err(|refusal| refusal.code)?;
        self.admit_consumer_growth(&name, group, &decision.after).map_err(|refusal| refusal.code)?;
        self.report(&name, group.rebalance_to(&decision.after, &[]));
        self.consumer.on_seen(&name, context);
        match self.take(&name, decision, turn) {
            (response, false) => Ok(response),
            // It took the place of the last member of the other protocol, and joins the classic group again.
            (_, true) => Err(ErrorCode::RebalanceInProgress),
        }
    }

    pub(super) fn sync_modern(
        &mut self,
        request: &SyncGroupRequest,
        context: &Context<'_>,
    ) -> Result<SyncGroupResponse, ErrorCode> {
        let assignment = self.ask_modern(&request.group_id, context, |group| {
            group.classic_sync(request, context.image)
        })?;
        Ok(SyncGroupResponse {
            protocol_type: request.protocol_type.clone(),
            protocol_name: request.protocol_name.clone(),
            assignment,
            ..Default::default()
        })
    }

    pub(super) fn heartbeat_modern(
        &mut self,
        request: &HeartbeatRequest,
        context: &Context<'_>,
    ) -> Result<(), ErrorCode> {
        self.ask_modern(&request.group_id, context, |group| group.classic_heartbeat(request))
    }

    /// For a request that writes nothing down.
    fn ask_modern<T>(
        &mut self,
        name: &str,
        context: &Context<'_>,
        ask: impl FnOnce(&ConsumerGroup) -> Result<Told<T>, Refusal>,
    ) -> Result<T, ErrorCode> {
        let name = self.consumer.name(name);
        let group = self.consumer.find(&name).ok_or(ErrorCode::UnknownMemberId)?;
        let (timers, told) = ask(group).map_err(|refusal| refusal.code)?;
        self.consumer.set_timers(&name, timers, context.now_ms);
        told.map_err(|refusal| refusal.code)
    }

    pub(super) fn leave_modern(
        &mut self,
        members: &[LeavingMember],
        turn: &mut Turn<'_>,
    ) -> Vec<Result<(), ErrorCode>> {
        let name = self.consumer.name(turn.group);
        let Some(group) = self.consumer.find(&name) else { return Vec::new() };
        let leaving: Vec<Result<Arc<str>, ErrorCode>> = members
            .iter()
            .map(|member| {
                let instance = member.group_instance_id.as_deref();
                group.leaving(&member.member_id, instance).map_err(|refusal| refusal.code)
            })
            .collect();
        let ids: Vec<Arc<str>> = leaving.iter().flatten().cloned().collect();
        let settings = turn.config.consumer_settings(&self.settings, &name, turn.context.image);
        let decision = group.remove(&name, &ids, turn.context, &settings);
        if !ids.is_empty() {
            self.report(&name, group.rebalance_to(&decision.after, &[]));
            self.take(&name, decision, turn);
        }
        leaving.into_iter().map(|result| result.map(|_| ())).collect()
    }

    /// Sessions begin anew.
    pub(super) fn start_sessions(&mut self, context: &Context<'_>) {
        let config = self.config.clone();
        let timers: Vec<_> = self
            .consumer
            .iter()
            .map(|(name, group)| {
                let settings = config.consumer_settings(&self.settings, name, context.image);
                (name.clone(), group.timers(&settings))
            })
            .collect();
        for (name, timers) in timers {
            self.consumer.set_timers(&name, timers, context.now_ms);
        }
    }

    /// Takes members out whose time is over.
    pub(super) fn on_sessions_due(&mut self, context: &Context<'_>) -> Changes<Self> {
        let (config, mut all) = (self.config.clone(), Changes::none());
        for (name, expired) in self.consumer.take_due(context.now_ms, DUE_MAX) {
            let Some(group) = self.consumer.find(&name) else { continue };
            let settings = config.consumer_settings(&self.settings, &name, context.image);
            let decision = group.expire(&name, &expired, context, &settings);
            self.report(&name, group.rebalance_to(&decision.after, &expired));
            let mut turn = Turn::new(&name, &config, context);
            self.take(&name, decision, &mut turn);
            let changes = turn.changes;
            all = all.and(changes);
        }
        all
    }
}

/// What no batch can hold must not be decided on.
fn check_size<'a>(
    mut records: impl Iterator<Item = &'a CoordinatorRecord>,
    context: &Context<'_>,
) -> Result<(), Refusal> {
    if records.all(|record| record.fits(context)) {
        return Ok(());
    }
    let message = "The member's metadata is too large to store.";
    Err(Refusal::new(ErrorCode::InvalidRequest, message))
}

#[cfg(test)]
#[path = "modern_test.rs"]
mod tests;
