//! ShareGroupHeartbeat, ShareGroupDescribe and session time-outs.
//!
//! No member owns a partition, so nothing is revoked: a member gets the current assignment with its next heartbeat.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::record::ShareRecord;
use super::{Member, ShareGroups, assignor, member_size};
use crate::controller::{Refusal, invalid};
use crate::coordinator::group::rebalance::{Cause, Culprit, Rebalance};
use crate::coordinator::group::{Caller, GroupShard};
use crate::coordinator::{Changes, Context, CoordinatorRecord};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    ConsumerGroupAssignment, DescribedAssignedTopic, DescribedAssignment, DescribedShareGroup,
    DescribedShareMember, LEAVE_EPOCH, Nullable, ShareGroupHeartbeatRequest,
    ShareGroupHeartbeatResponse, ShareGroupMemberMetadataValue, ShareGroupMetadataValue, Text,
    TopicIdPartitions,
};
use crate::types::TimestampMs;
use crate::types::gather::Gather;
use crate::types::quota::Asker;

/// The maximum size in bytes of one share group member's stored record.
const MEMBER_SIZE_MAX: usize = 256 << 10;

fn check_heartbeat(request: &ShareGroupHeartbeatRequest) -> Result<(), Refusal> {
    let is_blank = |text: &str| text.trim().is_empty();
    let has_topics = request.subscribed_topic_names.as_ref().is_some_and(|it| !it.is_empty());
    match request.member_epoch {
        _ if is_blank(&request.group_id) => invalid("the group id is empty"),
        _ if is_blank(&request.member_id) => invalid("the member id is empty"),
        _ if request.rack_id.as_deref().is_some_and(is_blank) => invalid("the rack id is empty"),
        0 if !has_topics => invalid("the first heartbeat must name the subscribed topics"),
        epoch if epoch < LEAVE_EPOCH => invalid(format!("member epoch {epoch} is invalid")),
        _ => Ok(()),
    }
}

impl GroupShard {
    /// Handles a ShareGroupHeartbeat request. The first heartbeat creates the group.
    pub fn share_heartbeat(
        &mut self,
        request: &ShareGroupHeartbeatRequest,
        caller: &Caller,
        context: &Context<'_>,
    ) -> (Changes<Self>, Result<ShareGroupHeartbeatResponse, Refusal>) {
        match self.try_share_heartbeat(request, caller, context) {
            Ok((records, response)) => (Changes::of(records), Ok(response)),
            Err(refusal) => (Changes::none(), Err(refusal)),
        }
    }

    fn try_share_heartbeat(
        &mut self,
        request: &ShareGroupHeartbeatRequest,
        caller: &Caller,
        context: &Context<'_>,
    ) -> Result<(Vec<CoordinatorRecord>, ShareGroupHeartbeatResponse), Refusal> {
        check_heartbeat(request)?;
        let name = self.share.name(&request.group_id);
        let id = Arc::<str>::from(request.member_id.as_str());
        let known = self.admit_share_member(request, context)?;
        let member_id = Some(id.clone().into());
        if request.member_epoch == LEAVE_EPOCH {
            let records = self.remove_share_members(&name, &[id], Cause::MemberLeft, context);
            let member_epoch = LEAVE_EPOCH;
            let response =
                ShareGroupHeartbeatResponse { member_id, member_epoch, ..Default::default() };
            return Ok((records, response));
        }

        let stated = stated(request, caller, known.as_ref());
        let cause = match &known {
            None => Some(Cause::MemberJoined),
            Some(known) => (known.subscribed_topic_names != stated.subscribed_topic_names)
                .then_some(Cause::SubscriptionChanged),
        };
        let culprit = cause.map(|_| Culprit::new(&id, &stated.client_id, &stated.client_host));
        let mut records = Vec::new();
        if known.as_ref() != Some(&stated) {
            let before = known.as_ref().map_or(0, |known| member_size(&id, known));
            let growth = member_size(&id, &stated).saturating_sub(before);
            let record = ShareRecord::Member(id.clone(), Some(stated));
            let encoded = record.encode(&name);
            if encoded.size() > MEMBER_SIZE_MAX || !encoded.fits(context) {
                let size = encoded.size();
                return invalid(format!("a subscription of {size} bytes is too large to store"));
            }
            self.admit_growth(
                growth,
                if known.is_some() { Asker::Admitted } else { Asker::Newcomer },
            )?;
            records.push(self.share.decide(&name, record));
        }
        let group = self.share.entry(&name);
        let has_seen =
            group.seen.replace(context.image.batch_index) == Some(context.image.batch_index);
        let cause = cause.or_else(|| {
            (!has_seen && group.topics_hash(context.image) != group.metadata.metadata_hash)
                .then_some(Cause::TopicsChanged)
        });
        records.extend(cause.map(|cause| self.bump_share_epoch(&name, cause, culprit, context)));
        if cause.is_some() || !has_seen {
            records.extend(self.start_subscribed_partitions(&name, context));
        }
        let response = self.answer_share_member(&name, &id, request, context);
        Ok((records, ShareGroupHeartbeatResponse { member_id, ..response }))
    }

    /// Checks the heartbeat's member epoch and the group's size limit. Returns the member's stored metadata, or `None`
    /// for a new member.
    fn admit_share_member(
        &mut self,
        request: &ShareGroupHeartbeatRequest,
        context: &Context<'_>,
    ) -> Result<Option<ShareGroupMemberMetadataValue>, Refusal> {
        let (name, id, epoch) = (&*request.group_id, &*request.member_id, request.member_epoch);
        if epoch == 0 {
            self.admit_share_group(name)?;
        }
        let group = self.share.groups.get(name);
        let size_max = || self.settings.of(context.image, name).share.size_max;
        match group.and_then(|group| Some((group, group.members.get(id)?))) {
            Some((group, member))
                if epoch > 0
                    && !(member.received_epoch..=group.metadata.epoch).contains(&epoch) =>
            {
                let current = member.sent_epoch.unwrap_or(group.metadata.epoch);
                let message = format!(
                    "member {id} sent epoch {epoch}, but has epoch {current}; it must rejoin"
                );
                Err(Refusal::new(ErrorCode::FencedMemberEpoch, message))
            }
            Some((_, member)) => Ok(Some(member.metadata.clone())),
            // A member that has outlived its group rejoins after UNKNOWN_MEMBER_ID; GROUP_ID_NOT_FOUND would end it.
            None if group.is_none() && epoch != 0 && (epoch < 0 || self.exists(name)) => {
                Err(self.not_a(name, "share"))
            }
            None if epoch != 0 => {
                let message = format!("Member {id} is not a member of group {name}.");
                Err(Refusal::new(ErrorCode::UnknownMemberId, message))
            }
            None if group.is_some_and(|group| group.members.len() as i64 >= size_max()) => {
                let message =
                    format!("share group {name} is full: group.share.max.size={}", size_max());
                Err(Refusal::new(ErrorCode::GroupMaxSizeReached, message))
            }
            None => Ok(None),
        }
    }

    /// Renews the member's session and builds the heartbeat response, which includes the assignment unless the member
    /// has it already.
    fn answer_share_member(
        &mut self,
        name: &Arc<str>,
        id: &Arc<str>,
        request: &ShareGroupHeartbeatRequest,
        context: &Context<'_>,
    ) -> ShareGroupHeartbeatResponse {
        let settings = &self.settings.of(context.image, name).share;
        let expires_ms = context.now_ms + settings.session_timeout_ms;
        let mut interval_ms = settings.heartbeat_interval_ms;
        let group = self.share.entry(name);
        let assignment = match group.assignment.take() {
            Some(last) if last.epoch == group.metadata.epoch => last,
            Some(last)
                if let wait_ms @ 1.. =
                    last.computed_ms + settings.assignment_interval_ms - context.now_ms =>
            {
                interval_ms = interval_ms.min(wait_ms);
                last
            }
            _ => group.assign(context.image, context.now_ms),
        };
        let member = group.members.entry(id.clone()).or_default();
        let is_news = request.member_epoch != assignment.epoch
            || member.sent_epoch != Some(assignment.epoch)
            || request.subscribed_topic_names.is_some();
        let told = is_news
            .then(|| ConsumerGroupAssignment { topic_partitions: assignment.of(id).to_vec() });
        let member_epoch = assignment.epoch;
        (member.expires_ms, member.received_epoch) = (expires_ms, request.member_epoch);
        member.sent_epoch = Some(member_epoch);
        group.assignment = Some(assignment);
        self.share.wake_by(name, expires_ms);
        self.share.count_size(name);
        self.count_members();
        ShareGroupHeartbeatResponse {
            member_epoch,
            heartbeat_interval_ms: i32::try_from(interval_ms).unwrap_or(i32::MAX),
            assignment: Nullable(told),
            ..Default::default()
        }
    }

    fn remove_share_members(
        &mut self,
        name: &Arc<str>,
        ids: &[Arc<str>],
        cause: Cause,
        context: &Context<'_>,
    ) -> Vec<CoordinatorRecord> {
        let Some(first) = ids.first() else { return Vec::new() };
        let culprit = (self.share.entry(name).members.get(first))
            .map(|it| Culprit::new(first, &it.metadata.client_id, &it.metadata.client_host));
        let remove = |id: &Arc<str>| self.share.decide(name, ShareRecord::Member(id.clone(), None));
        let mut records: Vec<_> = ids.iter().map(remove).collect();
        records.push(self.bump_share_epoch(name, cause, culprit, context));
        let group = self.share.entry(name);
        if group.members.is_empty() {
            group.assignment = None;
        }
        records
    }

    fn bump_share_epoch(
        &mut self,
        name: &Arc<str>,
        cause: Cause,
        member: Option<Culprit>,
        context: &Context<'_>,
    ) -> CoordinatorRecord {
        let group = self.share.entry(name);
        let (generation, metadata_hash) = (group.metadata.epoch, group.topics_hash(context.image));
        let protocol = "share";
        self.report(
            name,
            Some(Rebalance { cause, protocol, generation, member, client_reason: None }),
        );
        let value =
            ShareGroupMetadataValue { epoch: generation.max(1).saturating_add(1), metadata_hash };
        self.share.decide(name, ShareRecord::Group(Some(value)))
    }

    /// Starts a full session timeout for every share group member that was loaded from the log.
    pub(in crate::coordinator::group) fn start_share_sessions(&mut self, context: &Context<'_>) {
        let ShareGroups { groups, wakes, .. } = &mut self.share;
        for (name, group) in groups.iter_mut().filter(|(_, group)| !group.members.is_empty()) {
            let timeout_ms = self.settings.of(context.image, name).share.session_timeout_ms;
            let expires_ms = context.now_ms + timeout_ms;
            group.members.values_mut().for_each(|member| member.expires_ms = expires_ms);
            wakes.set(name, expires_ms);
        }
    }

    pub(in crate::coordinator::group) fn end_share_sessions(
        &mut self,
        context: &Context<'_>,
    ) -> Changes<Self> {
        let mut records = Vec::new();
        while let Some(name) = self.share.wakes.take_due(context.now_ms) {
            let Some(group) = self.share.groups.get(&name) else { continue };
            let (over, live): (Vec<_>, Vec<_>) =
                group.members.iter().partition(|(_, member)| member.expires_ms <= context.now_ms);
            let next_ms = live.iter().map(|(_, member)| member.expires_ms).min();
            let over: Vec<_> = over.into_iter().map(|(id, _)| id.clone()).collect();
            records.extend(self.remove_share_members(&name, &over, Cause::SessionTimeout, context));
            if let Some(next_ms) = next_ms {
                self.share.wake_by(&name, next_ms);
            }
        }
        Changes::of(records)
    }

    pub fn describe_share_group(
        &self,
        name: &str,
        context: &Context<'_>,
    ) -> Result<DescribedShareGroup, Refusal> {
        let group = self.share_group(name)?;
        let computed = group.assignment.is_none().then(|| group.assign(context.image, 0));
        let assignment = group.assignment.as_ref().or(computed.as_ref());
        let assignment_epoch = assignment.map_or(0, |it| it.epoch);
        let named = |it: &TopicIdPartitions| {
            let topic_name = context.image.live_topic(it.topic_id)?.name.clone().into();
            let (topic_id, partitions) = (it.topic_id, it.partitions.clone());
            Some(DescribedAssignedTopic { topic_id, topic_name, partitions })
        };
        let describe = |(id, member): (&Arc<str>, &Member)| {
            let topics = assignment.into_iter().flat_map(|it| it.of(id));
            let stored = member.metadata.clone();
            DescribedShareMember {
                member_id: id.clone().into(),
                rack_id: stored.rack_id,
                member_epoch: member.sent_epoch.unwrap_or(assignment_epoch),
                client_id: stored.client_id,
                client_host: stored.client_host,
                subscribed_topic_names: stored.subscribed_topic_names,
                assignment: DescribedAssignment {
                    topic_partitions: topics.filter_map(named).collect(),
                },
            }
        };
        Ok(DescribedShareGroup {
            group_id: name.to_owned().into(),
            group_state: group.state().into(),
            group_epoch: group.metadata.epoch,
            assignment_epoch,
            assignor_name: assignor::NAME.into(),
            members: group.members.iter().map(describe).collect(),
            ..Default::default()
        })
    }
}

impl ShareGroups {
    pub(in crate::coordinator::group) fn next_deadline_ms(&self) -> Option<TimestampMs> {
        self.wakes.next()
    }

    fn wake_by(&mut self, name: &Arc<str>, due_ms: TimestampMs) {
        if self.groups.contains_key(name) {
            self.wakes.bring_forward(name, due_ms);
        }
    }
}

/// The member's metadata after this heartbeat. Fields that are null in the request keep their `known` values.
fn stated(
    request: &ShareGroupHeartbeatRequest,
    caller: &Caller,
    known: Option<&ShareGroupMemberMetadataValue>,
) -> ShareGroupMemberMetadataValue {
    let topics = request.subscribed_topic_names.as_ref().map(|names| {
        let names: BTreeSet<&str> = names.iter().map(Text::as_str).gather();
        names.into_iter().map(|name| name.to_owned().into()).collect()
    });
    let rack_id = request.rack_id.as_ref().map(Text::detached);
    ShareGroupMemberMetadataValue {
        rack_id: rack_id.or_else(|| known?.rack_id.clone()),
        client_id: caller.client_id.detached(),
        client_host: caller.client_host.clone(),
        subscribed_topic_names: topics
            .or_else(|| Some(known?.subscribed_topic_names.clone()))
            .unwrap_or_default(),
    }
}
