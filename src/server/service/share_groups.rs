//! Membership, offsets and stored state of the share groups that this broker coordinates.

use std::collections::BTreeMap;

use serde_json::json;

use super::AclOperation::{self, ClusterAction, Delete, Describe, Read};
use super::denied::Denied;
use super::groups::{member, refusal};
use super::{BrokerService, RequestContext, Resource};
use crate::controller::Refusal;
use crate::coordinator::group::GroupShard;
use crate::coordinator::group::positions::known_lag;
use crate::coordinator::group::share::Progress;
use crate::coordinator::{Changes, Context, CoordinatorRecord, InternalTopic};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    DescribedShareGroup, NodeEndpoint, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse,
    ShareOffset, ShareOffsetsQuery, ShareOffsetsQueryTopic, ShareOffsetsTopic, SharePartitionValue,
    Text,
};
use crate::security::audit::Change;
use crate::types::{LeaderEpoch, Offset, TopicId, TopicIdPartition, Uuid};

/// One result for each item, unless the whole request is refused.
type Results<T> = Result<Vec<Result<T, Refusal>>, Refusal>;

impl BrokerService {
    pub(crate) async fn share_group_heartbeat(
        &self,
        context: &RequestContext,
        request: ShareGroupHeartbeatRequest,
    ) -> Result<ShareGroupHeartbeatResponse, Refusal> {
        let (group, member) = (request.group_id.clone(), member(context, 0));
        self.authorize(context, Read, Resource::Group(&group))?;
        for topic in request.subscribed_topic_names.iter().flatten() {
            self.authorize(context, Describe, Resource::Topic(topic))?;
        }
        let shards = &self.broker.coordinators().groups;
        let answer =
            shards.run(&group, move |shard, turn| shard.share_heartbeat(&request, &member, turn));
        let note =
            |it: &Refusal| self.policy.note_failed_join(&group, "group.share.max.size", it.code);
        answer.await.map_err(refusal)?.inspect_err(note)
    }

    /// Describes a share group. As in Kafka, the caller must also be allowed to describe every assigned topic.
    pub(crate) async fn describe_share_group(
        &self,
        context: &RequestContext,
        id: Text,
    ) -> Result<DescribedShareGroup, Refusal> {
        let answer = self.on_named_group(context, Describe, id.clone(), |shards, group| {
            shards.read(group, move |shard, turn| shard.describe_share_group(&id, turn))
        });
        let group = answer.await.map_err(refusal)??;
        for topic in group.members.iter().flat_map(|it| &it.assignment.topic_partitions) {
            self.authorize(context, Describe, Resource::Topic(&topic.topic_name))?;
        }
        Ok(group)
    }

    /// Returns a share group's start offset and lag per partition, with -1 where there is none. If the query names no
    /// topics, covers the group's topics that the caller may describe.
    pub(crate) async fn describe_share_offsets(
        &self,
        context: &RequestContext,
        ShareOffsetsQuery { group_id, topics }: ShareOffsetsQuery,
    ) -> Result<Vec<ShareOffsetsTopic>, Refusal> {
        let answer = self.on_group(context, Describe, group_id.clone(), |shards, group| {
            shards.read(group, move |shard, _| shard.share_progress(&group_id))
        });
        let progress = answer.await.map_err(refusal)?;
        let topics = topics.unwrap_or_else(|| self.topics_with_progress(context, &progress));
        let topics: Vec<_> = topics
            .into_iter()
            .map(|it| (self.topic_id(context, Describe, &it.topic_name), it))
            .collect();
        let ids = topics.iter().filter_map(|(id, topic)| Some((*id.as_ref().ok()?, topic)));
        let ids = ids.flat_map(|(topic_id, topic)| {
            topic.partitions.iter().map(move |&partition| TopicIdPartition { topic_id, partition })
        });
        let ids: Vec<_> = ids.filter(|id| progress.contains_key(id)).collect();
        let ends = self.broker.high_watermarks_of(ids).await;
        let row = |topic_id: &Result<TopicId, Refusal>, partition| {
            let mut row = ShareOffset {
                partition_index: partition,
                start_offset: -1,
                leader_epoch: 0,
                ..Default::default()
            };
            match topic_id {
                Ok(topic_id) => {
                    let id = TopicIdPartition { topic_id: *topic_id, partition };
                    let Some(progress) = progress.get(&id) else { return row };
                    (row.start_offset, row.leader_epoch) =
                        (progress.start_offset, progress.leader_epoch.max(0));
                    let lag = ends
                        .get(&id)
                        .zip(progress.position())
                        .and_then(|(end, at)| known_lag(*end, at));
                    row.lag = lag.unwrap_or(-1);
                }
                Err(denial) if denial.code == ErrorCode::TopicAuthorizationFailed => {
                    (row.error_code, row.error_message) =
                        (denial.code.code(), Some(denial.message.clone().into()));
                }
                Err(_) => {}
            }
            row
        };
        let described = topics.into_iter().map(|(id, topic)| ShareOffsetsTopic {
            partitions: topic.partitions.iter().map(|partition| row(&id, *partition)).collect(),
            topic_name: topic.topic_name,
            topic_id: id.unwrap_or(Uuid::ZERO),
        });
        Ok(described.collect())
    }

    fn topics_with_progress(
        &self,
        context: &RequestContext,
        progress: &BTreeMap<TopicIdPartition, Progress>,
    ) -> Vec<ShareOffsetsQueryTopic> {
        let (view, mut topics) = (self.view(context), BTreeMap::<_, Vec<_>>::new());
        for id in progress.keys() {
            if let Some(topic) = view.image.topic_by_id(id.topic_id) {
                topics.entry(&topic.name).or_default().push(id.partition);
            }
        }
        let visible = topics.into_iter().filter(|(name, _)| view.is_visible(name));
        visible
            .map(|(name, partitions)| ShareOffsetsQueryTopic {
                topic_name: name.clone().into(),
                partitions,
            })
            .collect()
    }

    /// Sets the start offsets of a group without members. Each result has the id of its topic.
    pub(crate) async fn alter_share_offsets(
        &self,
        context: &RequestContext,
        group: Text,
        offsets: Vec<(Text, i32, Offset)>,
    ) -> Results<TopicId> {
        let change = |(topic, partition, offset): &(Text, i32, Offset)| {
            let details =
                json!({ "topic": topic.as_str(), "partition": partition, "offset": offset });
            Change::new("AlterOffsets", "Group", &group).with(details)
        };
        let topics: Vec<_> = offsets.iter().map(|(topic, ..)| topic.clone()).collect();
        let changes = || offsets.iter().map(change).collect();
        let (name, wanted) = (group.clone(), offsets.clone());
        let alter = move |shard: &mut GroupShard, ids: &[(usize, TopicId)], turn: &Context<'_>| {
            let offset = |&(index, topic_id): &(usize, TopicId)| {
                let (_, partition, offset) = wanted[index];
                (TopicIdPartition { topic_id, partition }, offset)
            };
            shard.alter_share_offsets(&name, &Vec::from_iter(ids.iter().map(offset)), turn)
        };
        self.change_share_offsets(context, (Read, &group), &topics, changes, alter).await
    }

    /// Deletes the offsets of a group without members. Each result has the id of its topic.
    pub(crate) async fn delete_share_offsets(
        &self,
        context: &RequestContext,
        group: Text,
        topics: &[Text],
    ) -> Results<TopicId> {
        let change = |topic: &Text| {
            Change::new("DeleteOffsets", "Group", &group).with(json!({ "topic": topic.as_str() }))
        };
        let (name, changes) = (group.clone(), || topics.iter().map(change).collect());
        let delete = move |shard: &mut GroupShard, ids: &[(usize, TopicId)], _: &Context<'_>| {
            shard.delete_share_offsets(&name, &Vec::from_iter(ids.iter().map(|(_, id)| *id)))
        };
        self.change_share_offsets(context, (Delete, &group), topics, changes, delete).await
    }

    /// Authorizes, audits and applies a change of a share group's offsets, with one item for each of `topics`.
    /// `decide` receives the allowed topics as (position in `topics`, topic id).
    async fn change_share_offsets(
        &self,
        context: &RequestContext,
        (operation, group): (AclOperation, &str),
        topics: &[Text],
        changes: impl FnOnce() -> Vec<Change>,
        decide: impl FnOnce(
            &mut GroupShard,
            &[(usize, TopicId)],
            &Context<'_>,
        ) -> (Changes<GroupShard>, Results<()>)
        + Send
        + 'static,
    ) -> Results<TopicId> {
        let mut trail = self.trail(context, changes);
        let allowed = self.authorize(context, operation, Resource::Group(group));
        allowed.inspect_err(|denial| trail.finish(Some(denial.code)))?;
        let mut ids: Vec<_> = (0..topics.len()).map(|index| (index, Uuid::ZERO)).collect();
        let denied = Denied::remove(&mut ids, |(index, id)| {
            self.topic_id(context, Read, &topics[*index]).map(|found| *id = found)
        });
        trail.refuse(&denied, |denial| denial.code);
        let asked = ids.clone();
        let answer = self
            .broker
            .coordinators()
            .groups
            .run(group, move |shard, turn| decide(shard, &asked, turn));
        let results = answer
            .await
            .map_err(refusal)
            .flatten()
            .inspect_err(|it| trail.finish(Some(it.code)))?;
        trail.finish_each(results.iter().map(|result| result.as_ref().err().map(|it| it.code)));
        Ok(denied.merge(
            results.into_iter().zip(ids).map(|(result, (_, id))| result.map(|()| id)).collect(),
        ))
    }

    fn topic_id(
        &self,
        context: &RequestContext,
        operation: AclOperation,
        name: &str,
    ) -> Result<TopicId, Refusal> {
        self.authorize(context, operation, Resource::Topic(name))?;
        let unknown = || {
            Refusal::new(ErrorCode::UnknownTopicOrPartition, format!("topic {name} does not exist"))
        };
        self.broker.image().topic(name).map(|topic| topic.topic_id).ok_or_else(unknown)
    }

    /// FindCoordinator for share-partition keys, `group:topicId:partition`. The share coordinator of a key is the
    /// coordinator of its group.
    pub(crate) async fn find_share_coordinators(
        &self,
        context: &RequestContext,
        mut keys: Vec<&str>,
    ) -> Results<NodeEndpoint> {
        self.authorize(context, ClusterAction, Resource::Cluster)?;
        let denied =
            Denied::remove(&mut keys, |key| match key.rsplitn(3, ':').collect::<Vec<_>>()[..] {
                [partition, topic, group]
                    if partition.parse::<u32>().is_ok()
                        && topic.parse::<Uuid>().is_ok()
                        && !group.is_empty() =>
                {
                    *key = group;
                    Ok(())
                }
                _ => Err(Refusal::new(
                    ErrorCode::InvalidRequest,
                    format!("key {key} is not GROUP:TOPIC_ID:PARTITION"),
                )),
            });
        Ok(denied
            .merge(self.locate_coordinators(context, InternalTopic::ConsumerOffsets, &keys).await))
    }

    /// Reads the stored state of a share-partition, for Kafka's inter-broker share state APIs.
    pub(crate) async fn read_share_state(
        &self,
        context: &RequestContext,
        (group, id): (&Text, TopicIdPartition),
        leader_epoch: i32,
    ) -> Result<Option<SharePartitionValue>, Refusal> {
        self.authorize(context, ClusterAction, Resource::Cluster)?;
        let name = group.clone();
        let answer = self.broker.coordinators().groups.read(group, move |shard, turn| {
            shard.read_share_state((&name, id), LeaderEpoch(leader_epoch), turn)
        });
        answer.await.map_err(refusal)?
    }

    /// Changes the stored state of a share-partition, for Kafka's inter-broker share state APIs. `operation` is the
    /// change's name in the audit log.
    pub(crate) async fn change_share_state(
        &self,
        context: &RequestContext,
        operation: &'static str,
        (group, id): (&Text, TopicIdPartition),
        change: impl FnOnce(
            &mut GroupShard,
            (&str, TopicIdPartition),
            &Context<'_>,
        ) -> Result<Vec<CoordinatorRecord>, Refusal>
        + Send
        + 'static,
    ) -> Result<(), Refusal> {
        let mut trail = self.trail(context, || {
            let details =
                json!({ "topic": self.topic_label(id.topic_id), "partition": id.partition });
            [Change::new(operation, "Group", group).with(details)]
        });
        let allowed = self.authorize(context, ClusterAction, Resource::Cluster);
        allowed.inspect_err(|denial| trail.finish(Some(denial.code)))?;
        let name = group.clone();
        let answer =
            self.broker.coordinators().groups.run(group, move |shard, turn| {
                match change(shard, (&name, id), turn) {
                    Ok(records) => (Changes::of(records), Ok(())),
                    Err(refusal) => (Changes::none(), Err(refusal)),
                }
            });
        let result = answer.await.map_err(refusal).flatten();
        trail.finish(result.as_ref().err().map(|it| it.code));
        result
    }
}
