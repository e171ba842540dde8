//! The operations of streams groups on a shard: heartbeats, descriptions and timeouts.

use std::sync::Arc;

use super::groups::records_of_stored;
use super::heartbeat::{Heartbeat, Outcome};
use super::layout::Layout;
use super::membership::{check_request, unknown_member};
use super::{Plan, StreamsGroup};
use crate::controller::{Refusal, invalid};
use crate::coordinator::group::rebalance::{Cause, Culprit, Rebalance};
use crate::coordinator::group::record::group_record;
use crate::coordinator::group::{Caller, GroupShard, Turn};
use crate::coordinator::{Changes, Context};
use crate::metadata::config::StreamsValues;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    DescribedStreamsGroup, STATIC_LEAVE_EPOCH, StreamsGroupHeartbeatRequest as Request,
    StreamsGroupHeartbeatResponse as Response, StreamsStatus, StreamsTopicInfo,
};
use crate::types::quota::Asker;

/// A streams group heartbeat response, and the application's internal topics that the caller should create.
type Answer = (Response, Vec<StreamsTopicInfo>);

impl GroupShard {
    /// Handles a StreamsGroupHeartbeat request. The first heartbeat creates the group, which replaces any empty classic
    /// group of that name.
    pub fn streams_heartbeat(
        &mut self,
        request: &Request,
        caller: &Caller,
        context: &Context<'_>,
    ) -> (Changes<Self>, Result<Answer, Refusal>) {
        let config = self.config.clone();
        let mut turn = Turn::new(&request.group_id, &config, context);
        let answer = self.streams_group_for(request, context).and_then(|group| {
            if request.member_epoch < 0 {
                self.leave_streams_group(&group, request, &mut turn)
            } else {
                self.stay_in_streams_group(&group, request, caller, &mut turn)
            }
        });
        (turn.changes, answer)
    }

    pub fn describe_streams_group(
        &self,
        name: &str,
        context: &Context<'_>,
    ) -> Result<DescribedStreamsGroup, Refusal> {
        let group = self.streams.find(name).ok_or_else(|| self.not_a(name, "streams"))?;
        Ok(group.describe(name, self.streams.live.get(name), context.image))
    }

    /// The status that says why a streams group's topology does not fit the existing topics. `None` if it fits, or if
    /// the group or its topology is unknown.
    pub fn streams_problem(&self, name: &str, context: &Context<'_>) -> Option<StreamsStatus> {
        Layout::new(self.streams.find(name)?.topology.as_deref()?, context.image).problem
    }

    /// Validates a heartbeat and returns a copy of its group, or an empty group if the heartbeat creates one.
    fn streams_group_for(
        &mut self,
        request: &Request,
        context: &Context<'_>,
    ) -> Result<StreamsGroup, Refusal> {
        let settings = self.settings.of(context.image, request.group_id.as_str());
        if let Some(protocols) = &settings.streams.disabled_by {
            let key = StreamsValues::PROTOCOLS;
            let message = format!("Streams groups are disabled by {key}={protocols}.");
            return Err(Refusal::new(ErrorCode::UnsupportedVersion, message));
        }
        check_request(request)?;
        let name = request.group_id.as_str();
        if let Some(group) = self.streams.find(name) {
            return Ok(group.clone());
        }
        let is_taken = self.consumer.find(name).is_some()
            || self.type_of(name).is_some()
            || self.groups.get(name).is_some_and(|group| !group.members.is_empty());
        match request.member_epoch {
            epoch if is_taken || epoch < 0 => Err(self.not_a(name, "streams")),
            0 => Ok(self.admit_group(name).map(|()| StreamsGroup::default())?),
            // The group was deleted while the member was away. GROUP_ID_NOT_FOUND would stop its application.
            _ => Err(unknown_member(&request.member_id)),
        }
    }

    fn stay_in_streams_group(
        &mut self,
        group: &StreamsGroup,
        request: &Request,
        caller: &Caller,
        turn: &mut Turn<'_>,
    ) -> Result<Answer, Refusal> {
        let context = turn.context;
        let (name, id): (Arc<str>, Arc<str>) =
            (turn.group.into(), request.member_id.as_str().into());
        let settings = &self.settings.of(context.image, &name).streams;
        let (mut plan, live) = (Plan::new(group), self.streams.live.get(&name));
        let heartbeat = Heartbeat { id: &id, request, caller, settings, context, live };
        let Outcome { response, layout, reported } = heartbeat.decide(&mut plan)?;
        let records =
            plan.facts.iter().map(|it| it.encode(&name).ok().filter(|it| it.fits(context)));
        let Some(records) = records.collect::<Option<Vec<_>>>() else {
            return invalid("The topology or the member's metadata is too large to store.");
        };
        let is_new = plan.group.members.len() > group.members.len();
        let asker = if is_new { Asker::Newcomer } else { Asker::Admitted };
        let growth = plan.group.footprint().saturating_sub(group.footprint());
        if let Err(refusal) = self.admit_growth(growth, asker) {
            // A member keeps its tasks while it retries.
            if group.members.contains_key(&id) {
                self.streams.renew(
                    (&name, group),
                    &id,
                    context.now_ms,
                    settings.session_timeout_ms,
                );
            }
            return Err(refusal);
        }

        if let Some(empty) = self.groups.get_mut(&name) {
            empty.dismiss(turn);
            turn.changes.records.push(group_record(&name, None));
        }
        turn.changes.records.extend(records);
        if plan.group.epoch() > group.epoch() {
            let (cause, member) = cause_of_heartbeat(group, &plan.group, &id);
            self.report(&name, Some(rebalance(group, cause, member.map(|id| (id, &plan.group)))));
        }
        self.streams.follow(&name, &plan.facts);
        let timeout_ms = settings.session_timeout_ms;
        let live = self.streams.renew((&name, &plan.group), &id, context.now_ms, timeout_ms);
        if group.is_empty() {
            live.delayed_until_ms = context.now_ms + settings.initial_rebalance_delay_ms;
        }
        if request.shutdown_application {
            live.shutdown_by.get_or_insert_with(|| id.clone());
        }
        live.sessions.entry(id).or_default().reported = reported;
        let missing = layout.missing.clone();
        live.layout = Some((context.image.batch_index, layout));
        Ok((response, missing))
    }

    fn leave_streams_group(
        &mut self,
        group: &StreamsGroup,
        request: &Request,
        turn: &mut Turn<'_>,
    ) -> Result<Answer, Refusal> {
        group.identify(request)?;
        let (name, id): (Arc<str>, Arc<str>) =
            (turn.group.into(), request.member_id.as_str().into());
        if let Some(live) =
            self.streams.live.get_mut(&name).filter(|_| request.shutdown_application)
        {
            live.shutdown_by.get_or_insert_with(|| id.clone());
        }
        let mut plan = Plan::new(group);
        if request.member_epoch == STATIC_LEAVE_EPOCH {
            plan.suspend(&id);
        } else {
            plan.remove(std::slice::from_ref(&id), turn.context.wall_ms);
            self.report(&name, Some(rebalance(group, Cause::MemberLeft, Some((&id, group)))));
        }
        turn.changes.records.extend(self.take_departure(&name, &plan).records);
        let response = Response {
            member_id: id.into(),
            member_epoch: request.member_epoch,
            status: Some(Vec::new()),
            ..Default::default()
        };
        Ok((response, Vec::new()))
    }

    fn take_departure(&mut self, name: &Arc<str>, plan: &Plan) -> Changes<Self> {
        self.streams.follow(name, &plan.facts);
        if plan.group.is_empty() {
            self.streams.retire(name);
        }
        Changes::of(records_of_stored(name, &plan.facts))
    }

    /// Starts a full session timeout for every streams group member that was loaded from the log.
    pub(in crate::coordinator::group) fn start_streams_sessions(&mut self, context: &Context<'_>) {
        for (name, group) in self.streams.stored.clone() {
            let timeout_ms = self.settings.of(context.image, &name).streams.session_timeout_ms;
            for id in group.members.keys() {
                self.streams.renew((&name, &group), id, context.now_ms, timeout_ms);
            }
        }
    }

    /// Removes the members whose session or rebalance timeout is over.
    pub(in crate::coordinator::group) fn on_streams_timeouts(
        &mut self,
        context: &Context<'_>,
    ) -> Changes<Self> {
        let mut all = Changes::none();
        while let Some((name, expired)) = self.streams.take_due(context.now_ms) {
            let (Some(group), Some((first, cause))) = (self.streams.find(&name), expired.first())
            else {
                continue;
            };
            let (mut plan, ids) = (Plan::new(group), expired.iter().map(|(id, _)| id.clone()));
            plan.remove(&ids.collect::<Vec<_>>(), context.wall_ms);
            self.report(&name, Some(rebalance(group, *cause, Some((first, group)))));
            all = all.and(self.take_departure(&name, &plan));
        }
        all
    }
}

/// Why a heartbeat of member `id` raised the group epoch. Also returns `id` if that member caused it.
fn cause_of_heartbeat<'a>(
    before: &StreamsGroup,
    after: &StreamsGroup,
    id: &'a Arc<str>,
) -> (Cause, Option<&'a Arc<str>>) {
    let hash = |group: &StreamsGroup| group.metadata.as_ref().map(|it| it.metadata_hash);
    match before.members.get(id) {
        None => (Cause::MemberJoined, Some(id)),
        old if old != after.members.get(id) => (Cause::SubscriptionChanged, Some(id)),
        _ if hash(before) != hash(after) => (Cause::TopicsChanged, None),
        _ => (Cause::ConfigChanged, None),
    }
}

/// Describes a rebalance for the observer. `member` is the id of the member that caused it, with a version of the group
/// that contains the member.
fn rebalance(
    before: &StreamsGroup,
    cause: Cause,
    member: Option<(&Arc<str>, &StreamsGroup)>,
) -> Rebalance {
    let member = member.and_then(|(id, group)| {
        group.members.get(id).map(|it| Culprit::new(id, &it.client_id, &it.client_host))
    });
    let generation = before.epoch();
    Rebalance { cause, protocol: "streams", generation, member, client_reason: None }
}
