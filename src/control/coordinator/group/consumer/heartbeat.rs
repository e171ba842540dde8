//! The one request of members: join, go on, say what changed, and leave.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::member::parts;
use super::{
    Assignor, ConsumerGroup, ConsumerRecord, ConsumerSettings, Current, Decision, MemberState,
    Partitions, Plan, RegexScope, Subscription, Timer,
};
use crate::controller::Refusal;
use crate::coordinator::{Context, by_topic};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    ConsumerGroupAssignment, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
    LEAVE_EPOCH, Nullable, STATIC_LEAVE_EPOCH, Text, TopicIdPartitions,
};
use crate::types::TopicIdPartition;
use crate::types::gather::Gather;

/// From this version on, members make their ids.
const OWN_ID_FROM: i16 = 1;

/// Longest id, in bytes: records have no room for longer ones.
const ID_LENGTH_MAX: usize = 0x7fff;

/// Who sent a request, as far as the connection knows.
#[derive(Debug, Clone, Copy)]
pub struct Client<'a> {
    pub id: &'a str,
    pub host: &'a str,
}

/// What is wrong with a heartbeat whatever the group is.
pub fn check_heartbeat(
    request: &ConsumerGroupHeartbeatRequest,
    version: i16,
    settings: &ConsumerSettings,
    scope: RegexScope<'_>,
) -> Result<(), Refusal> {
    let invalid = |message: &str| Err(Refusal::new(ErrorCode::InvalidRequest, message));
    let is_empty = |text: &Option<Text>| text.as_deref() == Some("");
    let ids = [Some(&request.group_id), Some(&request.member_id), request.instance_id.as_ref()];
    let epoch = request.member_epoch;
    let needs_id = version >= OWN_ID_FROM || epoch > 0 || epoch == LEAVE_EPOCH;
    if request.member_id.is_empty() && needs_id {
        return invalid("MemberId can't be empty.");
    }
    if request.group_id.is_empty() {
        return invalid("GroupId can't be empty.");
    }
    if is_empty(&request.instance_id) {
        return invalid("InstanceId can't be empty.");
    }
    if is_empty(&request.rack_id) {
        return invalid("RackId can't be empty.");
    }
    if ids.into_iter().flatten().any(|id| id.len() > ID_LENGTH_MAX) {
        return invalid("An id is longer than 32767 bytes.");
    }
    let subscribes =
        request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some();
    match epoch {
        0 if request.rebalance_timeout_ms == -1 => {
            return invalid("RebalanceTimeoutMs must be provided in first request.");
        }
        0 if request.topic_partitions.as_ref().is_none_or(|owned| !owned.is_empty()) => {
            return invalid("TopicPartitions must be empty when (re-)joining.");
        }
        0 if !subscribes => {
            return invalid(
                "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining.",
            );
        }
        STATIC_LEAVE_EPOCH if request.instance_id.is_none() => {
            return invalid("InstanceId can't be null.");
        }
        STATIC_LEAVE_EPOCH.. => {}
        _ => return invalid("MemberEpoch is invalid."),
    }
    let allowed =
        |name: &str| name.parse().is_ok_and(|it: Assignor| settings.assignors.contains(&it));
    if let Some(assignor) = request.server_assignor.as_deref().filter(|name| !allowed(name)) {
        let names: Vec<&str> = settings.assignors.iter().map(|it| it.name()).collect();
        let names = names.join(", ");
        let message =
            format!("ServerAssignor {assignor} is not supported. Supported assignors: {names}.");
        return Err(Refusal::new(ErrorCode::UnsupportedAssignor, message));
    }
    let regex = request.subscribed_topic_regex.as_deref().filter(|it| !it.is_empty());
    regex.map_or(Ok(()), |it| scope.matches(it).check())
}

impl ConsumerGroup {
    /// A heartbeat that [`check_heartbeat`] found nothing wrong with. `image_changed`: since the group's last one.
    /// `fresh_id` is for a member of version 0 that has no id yet.
    /// Only the regular expressions in `scope` are resolved, and new targets are made at most once in `interval_ms`.
    pub(crate) fn heartbeat(
        &self,
        request: &ConsumerGroupHeartbeatRequest,
        client: Client<'_>,
        (image_changed, scope): (bool, RegexScope<'_>),
        fresh_id: impl FnOnce() -> Arc<str>,
        context: &Context<'_>,
        (settings, interval_ms): (&ConsumerSettings, i64),
    ) -> Result<Decision<ConsumerGroupHeartbeatResponse>, Refusal> {
        let mut plan = Plan::new(&request.group_id, self, context, settings);
        if request.member_epoch < 0 {
            plan.leave(request)?;
            let (member_id, member_epoch) = (request.member_id.detached(), request.member_epoch);
            return Ok(plan.done(ConsumerGroupHeartbeatResponse {
                member_id: Some(member_id),
                member_epoch,
                ..Default::default()
            }));
        }
        let id = match &*request.member_id {
            "" => fresh_id(),
            id => id.into(),
        };
        let owned = request.topic_partitions.as_deref().map(partitions);
        plan.admit(&id, request, owned.as_ref())?;

        let before = plan.group.members.get(&id).cloned();
        let next = subscription(before.as_deref(), request, client);
        let resubscribed = plan.subscribe(&id, next);
        if resubscribed || image_changed {
            plan.resolve_regexes(&id, scope);
        }
        // A clock that went back does not prolong the wait.
        let is_recent = (0..interval_ms).contains(&context.wall_ms.saturating_sub(self.assigned_ms));
        plan.take_up(resubscribed, image_changed);
        if !is_recent || self.is_empty() || self.assignment_epoch <= 0 || plan.has_stale_target(&id) {
            plan.make_targets();
        }
        let (current, changed) = plan.reconcile(&id, owned.as_ref());
        let session_timeout_ms = settings.session_timeout_ms;
        plan.set_timer(&id, Timer::Session, Some(session_timeout_ms));

        let is_full = request.rebalance_timeout_ms != -1
            && owned.is_some()
            && (request.subscribed_topic_names.is_some()
                || request.subscribed_topic_regex.is_some());
        let of_topic = |topic_id, partitions| Some(TopicIdPartitions { topic_id, partitions });
        let assignment = (request.member_epoch == 0 || is_full || changed).then(|| {
            let topic_partitions = by_topic(current.assigned.keys().map(parts), of_topic);
            ConsumerGroupAssignment { topic_partitions }
        });
        Ok(plan.done(ConsumerGroupHeartbeatResponse {
            member_id: Some(id.into()),
            member_epoch: current.epoch,
            heartbeat_interval_ms: settings.heartbeat_interval_ms,
            assignment: Nullable(assignment),
            ..Default::default()
        }))
    }
}

impl Plan<'_> {
    /// Whether the member is who it says it is, at an epoch that it may be at. A static member that comes back under
    /// another id takes the place of the one before, if that has said that it goes, or spoke the classic protocol, in
    /// which nobody says so.
    fn admit(
        &mut self,
        id: &Arc<str>,
        request: &ConsumerGroupHeartbeatRequest,
        owned: Option<&Partitions>,
    ) -> Result<(), Refusal> {
        let joins = request.member_epoch == 0;
        let instance = request.instance_id.as_deref();
        let is_known = self.group.members.contains_key(id);
        let of_instance = instance.and_then(|it| self.group.instances.get(it)).cloned();
        self.check_size(is_known || of_instance.is_some())?;
        match (of_instance, instance) {
            (None, Some(instance)) if !joins => Err(unknown_instance(instance)),
            (Some(other), Some(instance)) if joins => {
                if other != *id {
                    let is_classic = |it: &Arc<Subscription>| it.classic.is_some();
                    if self.group.current(&other).epoch != STATIC_LEAVE_EPOCH
                        && !self.group.members.get(&other).is_some_and(is_classic)
                    {
                        let message = format!(
                            "Static member {id} with instance id {instance} cannot join the group because the instance id is owned by {other} member."
                        );
                        return Err(Refusal::new(ErrorCode::UnreleasedInstanceId, message));
                    }
                    self.replace(&other, id);
                } else if self.group.current(id).epoch == STATIC_LEAVE_EPOCH {
                    self.come_back(id);
                }
                Ok(())
            }
            (Some(other), Some(instance)) if other != *id => {
                Err(fenced_instance(id, instance, &other))
            }
            _ if joins => Ok(()),
            _ if !is_known => Err(unknown_member(id)),
            _ => check_epoch(&self.group.current(id), request.member_epoch, owned),
        }
    }

    pub(super) fn check_size(&self, is_member: bool) -> Result<(), Refusal> {
        let size_max = self.settings.size_max;
        if is_member || self.group.members.len() < size_max {
            return Ok(());
        }
        let message =
            format!("The consumer group has reached its maximum capacity of {size_max} members.");
        Err(Refusal::new(ErrorCode::GroupMaxSizeReached, message))
    }

    /// Takes up what members and topics are now, and makes targets of it.
    pub(super) fn refresh(&mut self, resubscribed: bool, image_changed: bool) {
        self.take_up(resubscribed, image_changed);
        self.make_targets();
    }

    /// Whether the member's target has a topic that it no longer subscribes to. Taking that away does not wait.
    fn has_stale_target(&self, id: &Arc<str>) -> bool {
        let is_behind = self.group.epoch.epoch > self.group.assignment_epoch;
        self.group.members.get(id).filter(|_| is_behind).is_some_and(|member| {
            let topics = self.group.topics_of(member, self.context.image);
            self.group.target(id).iter().any(|partition| !topics.contains(&partition.topic_id))
        })
    }

    fn take_up(&mut self, resubscribed: bool, image_changed: bool) {
        if resubscribed || image_changed {
            self.forget_regexes();
            self.advance_epoch(resubscribed);
        }
    }

    /// Lets `id` have all that the static member `old` had.
    pub(super) fn replace(&mut self, old: &Arc<str>, id: &Arc<str>) {
        let subscription = self.group.members.get(old).cloned();
        let (target, current) = (self.group.target(old), self.group.current(old));
        self.forget(old);
        self.write(ConsumerRecord::Member(id.clone(), subscription));
        self.write(ConsumerRecord::Target(id.clone(), Some(target)));
        self.write(ConsumerRecord::Current(id.clone(), Some(current)));
        self.come_back(id);
    }

    /// A static member begins anew, with what it had.
    fn come_back(&mut self, id: &Arc<str>) {
        let current = Current { epoch: 0, previous_epoch: 0, ..(*self.group.current(id)).clone() };
        self.write(ConsumerRecord::Current(id.clone(), Some(Arc::new(current))));
    }

    /// Whether what it subscribes to, or how, has changed.
    pub(super) fn subscribe(&mut self, id: &Arc<str>, next: Subscription) -> bool {
        let before = self.group.members.get(id).cloned();
        if before.as_deref() == Some(&next) {
            return false;
        }
        let subscribed = |it: &Subscription| {
            (it.topics.clone(), it.regex.clone(), it.rack_id.clone(), it.assignor.clone())
        };
        let changed = before.is_none_or(|before| subscribed(&before) != subscribed(&next));
        self.write(ConsumerRecord::Member(id.clone(), Some(Arc::new(next))));
        changed
    }

    /// Brings the member as near to its target as it can be now. Says whether what is assigned to it has changed.
    pub(super) fn reconcile(
        &mut self,
        id: &Arc<str>,
        owned: Option<&Partitions>,
    ) -> (Arc<Current>, bool) {
        let before = self.group.current(id);
        let is_free = |partition: &_| !self.group.holders.contains_key(partition);
        let (epoch, target) = (self.group.assignment_epoch, self.group.target(id));
        let next = before.reconciled(epoch, &target, owned, is_free);
        if *before == next {
            return (before, false);
        }
        let changed = !before.assigned.keys().eq(next.assigned.keys());
        let next = Arc::new(next);
        self.write(ConsumerRecord::Current(id.clone(), Some(next.clone())));
        // Members of the classic protocol have other time-outs.
        let member = self.group.members.get(id).filter(|it| it.classic.is_none());
        let revokes = next.state == MemberState::UnrevokedPartitions;
        let after_ms = member.map(|it| it.rebalance_timeout_ms).filter(|_| revokes);
        self.set_timer(id, Timer::Rebalance, after_ms);
        (next, changed)
    }
}

fn check_epoch(current: &Current, epoch: i32, owned: Option<&Partitions>) -> Result<(), Refusal> {
    let known = current.epoch;
    let word = match epoch.cmp(&known) {
        std::cmp::Ordering::Equal => return Ok(()),
        std::cmp::Ordering::Greater => "greater",
        // The last reply was lost. What it may have had before is what it must say that it has.
        std::cmp::Ordering::Less => {
            let is_part =
                |owned: &Partitions| owned.iter().all(|it| current.assigned.contains_key(it));
            if epoch == current.previous_epoch && owned.is_some_and(is_part) {
                return Ok(());
            }
            "smaller"
        }
    };
    let message = format!(
        "The consumer group member has a {word} member epoch ({epoch}) than the one known by the group coordinator ({known}). The member must abandon all its partitions and rejoin."
    );
    Err(Refusal::new(ErrorCode::FencedMemberEpoch, message))
}

pub(super) fn unknown_member(id: &str) -> Refusal {
    let message = format!("Member {id} is not a member of the group.");
    Refusal::new(ErrorCode::UnknownMemberId, message)
}

pub(super) fn unknown_instance(instance: &str) -> Refusal {
    let message = format!("Instance id {instance} is unknown.");
    Refusal::new(ErrorCode::UnknownMemberId, message)
}

pub(super) fn fenced_instance(id: &str, instance: &str, owner: &str) -> Refusal {
    let message =
        format!("Static member {id} with instance id {instance} was fenced by member {owner}.");
    Refusal::new(ErrorCode::FencedInstanceId, message)
}

/// What was known of the member, with what the request says anew.
fn subscription(
    before: Option<&Subscription>,
    request: &ConsumerGroupHeartbeatRequest,
    client: Client<'_>,
) -> Subscription {
    let mut next = before.cloned().unwrap_or_default();
    let given = |text: &Option<Text>| text.as_deref().map(Arc::<str>::from);
    next.instance_id = given(&request.instance_id).or(next.instance_id);
    next.rack_id = given(&request.rack_id).or(next.rack_id);
    next.assignor = given(&request.server_assignor).or(next.assignor);
    if request.rebalance_timeout_ms != -1 {
        next.rebalance_timeout_ms = request.rebalance_timeout_ms;
    }
    if let Some(names) = &request.subscribed_topic_names {
        next.topics = names.iter().map(|name| name.as_str().into()).collect();
    }
    if let Some(regex) = &request.subscribed_topic_regex {
        // Empty: none any more.
        next.regex = Some(regex.as_str()).filter(|regex| !regex.is_empty()).map(Into::into);
    }
    if *next.client_id != *client.id {
        next.client_id = client.id.into();
    }
    if *next.client_host != *client.host {
        next.client_host = client.host.into();
    }
    next.classic = None;
    next
}

fn partitions(topics: &[TopicIdPartitions]) -> Partitions {
    let of = |topic: &TopicIdPartitions| {
        let topic_id = topic.topic_id;
        let numbers: BTreeSet<i32> = topic.partitions.iter().copied().gather();
        numbers.into_iter().map(move |partition| TopicIdPartition { topic_id, partition })
    };
    topics.iter().flat_map(of).collect()
}
