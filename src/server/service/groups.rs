//! Membership and administration of the consumer groups that this broker coordinates.
//!
//! An operation that returns a future without being `async` is queued at the coordinator before it returns.

use std::time::Duration;

use futures_util::future::{Either, Ready, ready};
use serde_json::json;

use super::AclOperation::{self, Delete, Describe, Read};
use super::{BrokerService, RequestContext, Resource};
use crate::broker::{Pending, Shards};
use crate::controller::envelope::Request;
use crate::controller::former_offsets::NoteFormerOffsets;
use crate::controller::{ControllerCall, Refusal};
use crate::coordinator::Changes;
use crate::coordinator::group::consumer::{Matches, RegexScope};
use crate::coordinator::group::{Caller, GroupShard, Late};
use crate::metadata::former_offsets::FormerOffsets;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, DescribedConsumerGroup,
    DescribedGroup, HeartbeatRequest, JoinGroupRequest, LeavingMember, ListGroupsRequest,
    ListedGroup, SyncGroupRequest, Text,
};
use crate::security::audit::Change;
use crate::types::log::warn;
use crate::types::tasks;

/// A future of the group coordinator's answer, or of an immediate authorization error. It does not keep the
/// request in memory.
pub(crate) type GroupAnswer<R> = Either<Pending<R>, Ready<Result<R, ErrorCode>>>;

impl BrokerService {
    /// Calls `ask` with this broker's group coordinator shards (one per `__consumer_offsets` partition) if the caller
    /// may perform `operation` on `group`. Otherwise returns the denial.
    pub(super) fn on_group<R>(
        &self,
        context: &RequestContext,
        operation: AclOperation,
        group: Text,
        ask: impl FnOnce(&Shards<GroupShard>, &str) -> Pending<R>,
    ) -> GroupAnswer<R> {
        match self.policy.require(context, operation, Resource::Group(&group)) {
            Ok(()) => Either::Left(ask(&self.broker.coordinators().groups, &group)),
            Err(code) => Either::Right(ready(Err(code))),
        }
    }

    /// As [`BrokerService::on_group`], for the requests in which Kafka refuses an empty group id.
    pub(super) fn on_named_group<R>(
        &self,
        context: &RequestContext,
        operation: AclOperation,
        group: Text,
        ask: impl FnOnce(&Shards<GroupShard>, &str) -> Pending<R>,
    ) -> GroupAnswer<R> {
        if group.is_empty() && self.allows(context, operation, Resource::Group(&group)) {
            return Either::Right(ready(Err(ErrorCode::InvalidGroupId)));
        }
        self.on_group(context, operation, group, ask)
    }

    /// Handles JoinGroup. `reservation` accounts for the request's memory, and is dropped together with the
    /// request.
    pub(crate) fn join_group(
        &self,
        context: &RequestContext,
        version: i16,
        request: JoinGroupRequest,
        reservation: impl Send + 'static,
    ) -> GroupAnswer<Late> {
        let member = member(context, version);
        self.on_group(context, Read, request.group_id.clone(), |shards, group| {
            shards.run_late(group, move |shard, ticket, turn| {
                let _reservation = reservation;
                shard.join(ticket, &request, &member, turn)
            })
        })
    }

    /// Handles SyncGroup. `reservation` accounts for the request's memory, as in [`BrokerService::join_group`].
    pub(crate) fn sync_group(
        &self,
        context: &RequestContext,
        request: SyncGroupRequest,
        reservation: impl Send + 'static,
    ) -> GroupAnswer<Late> {
        self.on_named_group(context, Read, request.group_id.clone(), |shards, group| {
            shards.run_late(group, move |shard, ticket, turn| {
                let _reservation = reservation;
                shard.sync(ticket, &request, turn)
            })
        })
    }

    pub(crate) fn group_heartbeat(
        &self,
        context: &RequestContext,
        request: HeartbeatRequest,
    ) -> GroupAnswer<Result<(), ErrorCode>> {
        self.on_named_group(context, Read, request.group_id.clone(), |shards, group| {
            shards.run(group, move |shard, turn| (Changes::none(), shard.heartbeat(&request, turn)))
        })
    }

    pub(crate) async fn leave_group(
        &self,
        context: &RequestContext,
        id: Text,
        members: Vec<LeavingMember>,
    ) -> Result<Vec<Result<(), ErrorCode>>, ErrorCode> {
        // A member that leaves by itself gives its member id.
        let is_removal = members.iter().any(|it| it.member_id.is_empty());
        let mut trail = self.trail(context, || {
            members.iter().filter(|_| is_removal).map(|it| {
                let details = json!({ "instance_id": it.group_instance_id.as_deref() });
                Change::new("RemoveStaticMember", "Group", &id).with(details).routine()
            })
        });
        let answer = self.on_named_group(context, Read, id.clone(), |shards, group| {
            shards.run(group, move |shard, turn| shard.leave(&id, &members, turn))
        });
        let results = answer.await.inspect_err(|code| trail.finish(Some(*code)))?;
        trail.finish_each(results.iter().map(|it| it.err()));
        Ok(results)
    }

    pub(crate) async fn consumer_group_heartbeat(
        &self,
        context: &RequestContext,
        version: i16,
        request: ConsumerGroupHeartbeatRequest,
    ) -> Result<ConsumerGroupHeartbeatResponse, Refusal> {
        let group = request.group_id.clone();
        self.authorize(context, Read, Resource::Group(&group))?;
        for topic in request.subscribed_topic_names.iter().flatten() {
            self.authorize(context, Describe, Resource::Topic(topic))?;
        }
        let (shards, member) = (&self.broker.coordinators().groups, member(context, version));
        let viewer = (!self.policy.allows_all()).then(|| (self.policy.clone(), context.clone()));
        let (mut beat, mut ready) = ((request, member, viewer), std::collections::BTreeMap::new());
        let answer = loop {
            let answer = shards.run(&group, move |shard, turn| {
                let (request, member, viewer) = &beat;
                let is_visible = |name: &str| {
                    viewer.iter().all(|(policy, context)| {
                        policy.allows(context, Describe, Resource::Topic(name))
                    })
                };
                let is_visible = viewer.is_some().then_some(&is_visible as &dyn Fn(&str) -> bool);
                let scope = RegexScope { is_visible, ready: Some(&ready) };
                let unmatched = shard.unmatched_patterns(request, scope, turn);
                if !unmatched.is_empty() {
                    return (crate::coordinator::Changes::none(), Err((beat, ready, unmatched)));
                }
                let (changes, reply) = shard.consumer_heartbeat(request, member, scope, turn);
                (changes, Ok(reply))
            });
            let unmatched;
            (beat, ready, unmatched) = match answer.await.map_err(refusal)? {
                Ok(reply) => break reply,
                Err(again) => again,
            };
            let names = self.broker.image().topic_ids.clone();
            let matched = crate::types::tasks::spawn_blocking(move || {
                Vec::from_iter(
                    unmatched.into_iter().map(|it| (it.clone(), Matches::new(&it, &names))),
                )
            });
            ready.extend(matched.await.map_err(|_| refusal(ErrorCode::CoordinatorNotAvailable))?);
        };
        let note =
            |it: &Refusal| self.policy.note_failed_join(&group, "group.consumer.max.size", it.code);
        let response = answer.inspect_err(note)?;
        // Members with the same regular expression share its topics, even if their principals differ. A filtered
        // assignment would never be completed; after an error, clients ask for all of it again.
        if let Some(assignment) = &response.assignment.0 {
            let view = self.view(context);
            let mut topics = (assignment.topic_partitions.iter())
                .filter_map(|assigned| view.image.live_topic(assigned.topic_id));
            if topics.any(|topic| !view.is_visible(&topic.name)) {
                let message = "the member was assigned a topic that it may not describe; give members with the \
                    same subscription the same topic ACLs";
                return Err(Refusal::new(ErrorCode::TopicAuthorizationFailed, message));
            }
        }
        Ok(response)
    }

    /// Describes a group of the classic protocol. The inner `Refusal` means that no classic group has this id.
    pub(crate) fn describe_classic_group(
        &self,
        context: &RequestContext,
        id: Text,
    ) -> GroupAnswer<Result<DescribedGroup, Refusal>> {
        self.on_group(context, Describe, id.clone(), |shards, group| {
            shards.read(group, move |shard, _| shard.describe(&id))
        })
    }

    /// Describes a consumer group (KIP-848). As in Kafka, the caller must also be allowed to describe every
    /// assigned topic.
    pub(crate) fn describe_consumer_group(
        &self,
        context: &RequestContext,
        id: Text,
    ) -> impl Future<Output = Result<DescribedConsumerGroup, Refusal>> {
        let answer = self.on_named_group(context, Describe, id.clone(), |shards, group| {
            shards.read(group, move |shard, turn| shard.describe_consumer_group(&id, turn))
        });
        async move {
            let group = answer.await.map_err(refusal)??;
            let assignments =
                group.members.iter().flat_map(|it| [&it.assignment, &it.target_assignment]);
            for topic in assignments.flat_map(|it| &it.topic_partitions) {
                self.authorize(context, Describe, Resource::Topic(&topic.topic_name))?;
            }
            Ok(group)
        }
    }

    /// Lists the groups of each `__consumer_offsets` partition that this broker leads. With Describe on the cluster,
    /// the caller sees all groups; otherwise only those that it may describe.
    pub async fn list_groups(
        &self,
        context: &RequestContext,
        request: &ListGroupsRequest,
    ) -> Vec<Result<Vec<ListedGroup>, ErrorCode>> {
        let shards = &self.broker.coordinators().groups;
        let list = |partition| {
            let request = request.clone();
            shards.read_on(Some(partition), move |shard, _| shard.list(&request))
        };
        let asked: Vec<_> = shards.led().into_iter().map(list).collect();
        let mut answers = Vec::with_capacity(asked.len());
        for answer in asked {
            answers.push(answer.await);
        }
        if !self.allows(context, Describe, Resource::Cluster) {
            for groups in answers.iter_mut().flatten() {
                groups.retain(|it| self.allows(context, Describe, Resource::Group(&it.group_id)));
            }
        }
        answers
    }

    pub fn delete_group<'a>(
        &'a self,
        context: &'a RequestContext,
        id: Text,
    ) -> impl Future<Output = Result<Result<(), ErrorCode>, ErrorCode>> {
        let mut trail = self.trail(context, || [Change::new("DeleteGroup", "Group", &id)]);
        let answer = self.on_group(context, Delete, id.clone(), |shards, group| {
            shards.run(group, move |shard, _| {
                let (group, offsets) = (id.to_string(), shard.commits_of(&id));
                let (changes, result) = shard.delete(&id);
                (changes, result.map(|()| FormerOffsets { group, is_deletion: true, offsets }))
            })
        });
        if matches!(answer, Either::Right(_)) {
            trail.finish(Some(ErrorCode::GroupAuthorizationFailed));
        }
        async move {
            let answer = answer.await.map(|it| it.map(|former| self.keep_offsets(context, former)));
            trail.finish(answer.flatten().err());
            answer
        }
    }

    /// Writes a deleted group's offsets into the history. The deletion does not wait for that, because it needs no quorum.
    fn keep_offsets(&self, context: &RequestContext, mut former: FormerOffsets) {
        former.offsets.retain(|it| self.broker.image().topic(&it.0).is_some());
        if former.offsets.is_empty() {
            return;
        }
        let (node, note) = (self.service.node.clone(), NoteFormerOffsets(former));
        let call = ControllerCall::new(context.principal().as_str(), note.to_request());
        tasks::spawn(tasks::boxed(async move {
            if let Err(refusal) = node.forward(call, Duration::from_secs(30)).await {
                let undo = note.0.undo_command();
                warn!(%refusal, ?undo, "the history lacks the offsets of a deleted group");
            }
        }));
    }
}

pub(super) fn member(context: &RequestContext, version: i16) -> Caller {
    Caller {
        version,
        client_id: context.client_id().cloned().unwrap_or_default(),
        client_host: format!("/{}", context.address()).into(),
    }
}

pub(super) fn refusal(code: ErrorCode) -> Refusal {
    Refusal::new(code, code.name())
}
