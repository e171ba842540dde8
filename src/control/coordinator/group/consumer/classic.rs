//! Members of the classic protocol in a consumer group (online migration). A join is a heartbeat that says everything,
//! and is answered at once: nobody waits for others, as nobody but the coordinator assigns. A sync fetches what the
//! member has. Heartbeats tell it to join again whenever that would bring it further.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};

use super::heartbeat::{fenced_instance, unknown_instance, unknown_member};
use super::member::parts;
use super::{
    ClassicMember, Client, ConsumerGroup, ConsumerSettings, Current, Decision, MemberState,
    Partitions, Plan, Subscription, Timer, TimerChange,
};
use crate::controller::Refusal;
use crate::coordinator::{Context, by_topic};
use crate::metadata::MetadataImage;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    ConsumerProtocolAssignment, ConsumerProtocolSubscription, HeartbeatRequest, JoinGroupRequest,
    JoinGroupResponse, Reader, SyncGroupRequest, Text, TopicPartitions, Wire, encode_stored,
};
use crate::types::TopicIdPartition;
use crate::types::gather::Gather;

/// The type of protocols that consumers speak among themselves.
pub(in crate::coordinator::group) const CONSUMER_PROTOCOL: &str = "consumer";

/// The last version of subscriptions; later ones begin as it does.
const SUBSCRIPTION_VERSION_MAX: i16 = 3;

/// The time-outs that a request of a member sets, whatever it is told.
pub(in crate::coordinator::group) type Told<T> = (Vec<TimerChange>, Result<T, Refusal>);

/// A subscription from a client. There are clients that say a version and leave out its fields.
pub(in crate::coordinator::group) fn read_subscription(
    bytes: &[u8],
) -> Option<ConsumerProtocolSubscription> {
    let (version, rest) = bytes.split_first_chunk()?;
    let said = i16::from_be_bytes(*version).min(SUBSCRIPTION_VERSION_MAX);
    let read = |version: i16| {
        let mut reader = Reader::new(BytesMut::from(rest));
        reader.set_version(version, false);
        ConsumerProtocolSubscription::read(&mut reader).ok()
    };
    read(said).or_else(|| read(0)).filter(|_| said >= 0)
}

/// What a member is told to have.
pub(super) fn assignment(current: &Current, image: &MetadataImage) -> Bytes {
    let of_topic = |topic_id, partitions| {
        let topic = image.live_topic(topic_id)?.name.clone().into();
        Some(TopicPartitions { topic, partitions })
    };
    let assigned_partitions = by_topic(current.assigned.keys().map(parts), of_topic);
    let assignment = ConsumerProtocolAssignment { assigned_partitions, ..Default::default() };
    encode_stored(0, false, &assignment).expect("names of topics are short").into()
}

pub(super) fn partitions(topics: &[TopicPartitions], image: &MetadataImage) -> Partitions {
    let of = |topic: &TopicPartitions| {
        let topic_id = image.topic(&topic.topic)?.topic_id;
        let numbers: BTreeSet<i32> = topic.partitions.iter().copied().gather();
        Some(numbers.into_iter().map(move |partition| TopicIdPartition { topic_id, partition }))
    };
    topics.iter().filter_map(of).flatten().collect()
}

impl ConsumerGroup {
    /// Whether a member of the classic protocol with these assignors would understand those that are here.
    fn admits(&self, protocol_type: &str, protocols: &[Arc<str>]) -> bool {
        let classic: Vec<&ClassicMember> =
            self.members.values().filter_map(|member| member.classic.as_ref()).collect();
        let speak = |it: &ClassicMember, name| it.protocols.iter().any(|(other, _)| other == name);
        protocol_type == CONSUMER_PROTOCOL
            && protocols.iter().any(|name| classic.iter().all(|it| speak(it, name)))
    }

    /// JoinGroup. `fresh_id` is for a member that has none yet.
    pub fn classic_join(
        &self,
        request: &JoinGroupRequest,
        client: Client<'_>,
        image_changed: bool,
        fresh_id: impl FnOnce() -> Arc<str>,
        context: &Context<'_>,
        settings: &ConsumerSettings,
    ) -> Result<Decision<JoinGroupResponse>, Refusal> {
        let protocols = request.protocols.iter();
        let protocols: Vec<(Arc<str>, Bytes)> =
            protocols.map(|it| (it.name.as_str().into(), it.metadata.to_vec().into())).collect();
        let names: Vec<Arc<str>> = protocols.iter().map(|(name, _)| name.clone()).collect();
        let subscribed = protocols.first().and_then(|(_, metadata)| read_subscription(metadata));
        let Some(subscribed) = subscribed.filter(|_| self.admits(&request.protocol_type, &names))
        else {
            let message = "The member has no protocol in common with the group.";
            return Err(Refusal::new(ErrorCode::InconsistentGroupProtocol, message));
        };
        let mut plan = Plan::new(&request.group_id, self, context, settings);
        let id = match &*request.member_id {
            "" => fresh_id(),
            id => id.into(),
        };
        plan.admit_classic(&id, request)?;
        let owned = partitions(&subscribed.owned_partitions, context.image);
        let next = Subscription {
            instance_id: request.group_instance_id.as_deref().map(Into::into),
            rack_id: subscribed.rack_id.as_deref().map(Into::into),
            client_id: client.id.into(),
            client_host: client.host.into(),
            topics: subscribed.topics.iter().map(|topic| topic.as_str().into()).collect(),
            regex: None,
            rebalance_timeout_ms: match request.rebalance_timeout_ms {
                -1 => request.session_timeout_ms,
                ms => ms,
            },
            assignor: None,
            classic: Some(ClassicMember {
                session_timeout_ms: request.session_timeout_ms,
                protocols,
            }),
        };
        let rebalance_timeout_ms = next.rebalance_timeout_ms;
        let resubscribed = plan.subscribe(&id, next);
        plan.refresh(resubscribed, image_changed);
        let (current, _) = plan.reconcile(&id, Some(&owned));
        plan.set_timer(&id, Timer::Join, None);
        plan.set_timer(&id, Timer::Session, Some(request.session_timeout_ms));
        plan.set_timer(&id, Timer::Sync, Some(rebalance_timeout_ms));
        Ok(plan.done(JoinGroupResponse {
            generation_id: current.epoch,
            protocol_type: Some(CONSUMER_PROTOCOL.into()),
            protocol_name: request.protocols.first().map(|protocol| protocol.name.detached()),
            member_id: id.into(),
            ..Default::default()
        }))
    }

    /// SyncGroup: the member's own part of the assignment, unless it must join again first.
    pub(in crate::coordinator::group) fn classic_sync(
        &self,
        request: &SyncGroupRequest,
        image: &MetadataImage,
    ) -> Result<Told<Bytes>, Refusal> {
        let (id, subscription, classic) =
            self.classic_member(&request.member_id, request.group_instance_id.as_deref())?;
        let current = self.current(&id);
        check_generation(&current, request.generation_id)?;
        // The one that it was told when it joined.
        let protocol = classic.protocols.first().map(|(name, _)| &**name);
        let is_other = |asked: &Option<Text>, own| asked.is_some() && asked.as_deref() != own;
        if is_other(&request.protocol_type, Some(CONSUMER_PROTOCOL))
            || is_other(&request.protocol_name, protocol)
        {
            let message = "The member has joined with another protocol.";
            return Err(Refusal::new(ErrorCode::InconsistentGroupProtocol, message));
        }
        let timer = |timer, after_ms| TimerChange { member: id.clone(), timer, after_ms };
        if self.epoch.epoch > current.epoch && current.state != MemberState::UnrevokedPartitions {
            let join = timer(Timer::Join, Some(subscription.rebalance_timeout_ms));
            return Ok((vec![join], Err(rejoin())));
        }
        let session = timer(Timer::Session, Some(classic.session_timeout_ms));
        Ok((vec![timer(Timer::Sync, None), session], Ok(assignment(&current, image))))
    }

    /// Heartbeat: whether the member should join again.
    pub(in crate::coordinator::group) fn classic_heartbeat(
        &self,
        request: &HeartbeatRequest,
    ) -> Result<Told<()>, Refusal> {
        let (id, subscription, classic) =
            self.classic_member(&request.member_id, request.group_instance_id.as_deref())?;
        let current = self.current(&id);
        check_generation(&current, request.generation_id)?;
        let timer = |timer, after_ms| TimerChange { member: id.clone(), timer, after_ms };
        let mut timers = vec![timer(Timer::Session, Some(classic.session_timeout_ms))];
        let waits = || {
            let target = self.target(&id);
            let missing = target.iter().filter(|it| !current.assigned.contains_key(*it));
            missing.into_iter().all(|it| self.holders.contains_key(it))
        };
        let is_behind = match current.state {
            _ if current.epoch < self.epoch.epoch => true,
            MemberState::Stable => false,
            MemberState::UnrevokedPartitions => true,
            MemberState::UnreleasedPartitions => !waits(),
        };
        if !is_behind {
            return Ok((timers, Ok(())));
        }
        timers.push(timer(Timer::Join, Some(subscription.rebalance_timeout_ms)));
        Ok((timers, Err(rejoin())))
    }

    /// The member that a LeaveGroup names. By its instance id alone anybody may take a static one out.
    pub fn leaving(&self, member: &str, instance: Option<&str>) -> Result<Arc<str>, Refusal> {
        match instance.and_then(|instance| self.instances.get(instance)) {
            Some(owner) if member.is_empty() => Ok(owner.clone()),
            _ => Ok(self.member(member, instance)?.0),
        }
    }

    fn classic_member(
        &self,
        member: &str,
        instance: Option<&str>,
    ) -> Result<(Arc<str>, &Subscription, &ClassicMember), Refusal> {
        let (id, subscription) = self.member(member, instance)?;
        let classic = subscription.classic.as_ref().ok_or_else(|| unknown_member(member))?;
        Ok((id, subscription, classic))
    }

    /// The member of this id, which must have the instance id if one is given.
    fn member(
        &self,
        member: &str,
        instance: Option<&str>,
    ) -> Result<(Arc<str>, &Subscription), Refusal> {
        if let Some(instance) = instance {
            let owner = self.instances.get(instance).ok_or_else(|| unknown_instance(instance))?;
            if **owner != *member {
                return Err(fenced_instance(member, instance, owner));
            }
        }
        let (id, subscription) =
            self.members.get_key_value(member).ok_or_else(|| unknown_member(member))?;
        Ok((id.clone(), subscription))
    }
}

impl Plan<'_> {
    fn admit_classic(&mut self, id: &Arc<str>, request: &JoinGroupRequest) -> Result<(), Refusal> {
        let instance = request.group_instance_id.as_deref();
        let of_instance = instance.and_then(|it| self.group.instances.get(it)).cloned();
        self.check_size(self.group.members.contains_key(id) || of_instance.is_some())?;
        match (of_instance, instance) {
            (Some(other), Some(instance)) if other != *id => {
                if !request.member_id.is_empty() {
                    return Err(fenced_instance(id, instance, &other));
                }
                self.replace(&other, id);
                Ok(())
            }
            (None, Some(instance)) if !request.member_id.is_empty() => {
                Err(unknown_instance(instance))
            }
            _ => Ok(()),
        }
    }
}

fn check_generation(current: &Current, generation: i32) -> Result<(), Refusal> {
    if generation == current.epoch {
        return Ok(());
    }
    let message = format!(
        "Generation {generation} does not match the member's generation {}.",
        current.epoch
    );
    Err(Refusal::new(ErrorCode::IllegalGeneration, message))
}

fn rejoin() -> Refusal {
    Refusal::new(ErrorCode::RebalanceInProgress, "The member must join again.")
}
