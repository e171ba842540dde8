//! Operations on offsets: commit, fetch, delete.

use super::classic::Phase;
use super::consumer::Committer;
use super::offsets::{AS_CONFIGURED, key};
use super::record::offset_record;
use super::{GroupConfig, GroupShard};
use crate::coordinator::{Changes, Context, Producer};
use crate::metadata::TopicImage;
use crate::metadata::deleted::is_hidden;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    OffsetCommitPartition, OffsetCommitRequest, OffsetCommitResponse, OffsetCommitTopic,
    OffsetCommitTopicResponse, OffsetCommitValue, OffsetFetchGroup, OffsetFetchGroupResponse,
    OffsetFetchPartitionResponse, OffsetFetchTopics, OffsetFetchTopicsResponse, PartitionCode,
    Text,
};
use crate::types::{TopicId, TopicIdPartition};

/// The first version of OffsetCommit that members of consumer and streams groups may send (KIP-848).
const MEMBER_EPOCH_FROM: i16 = 9;

/// The topic that a request means: by id where it gives one, else by name.
fn topic<'a>(context: &Context<'a>, name: &str, id: TopicId) -> Result<&'a TopicImage, ErrorCode> {
    let (found, code) = if id.is_zero() {
        (context.image.topic(name), ErrorCode::UnknownTopicOrPartition)
    } else {
        (context.image.live_topic(id), ErrorCode::UnknownTopicId)
    };
    found.map(|topic| &**topic).ok_or(code)
}

impl GroupShard {
    /// As part of a transaction, if there is one: then offsets count when it is committed.
    /// `version` is that of an OffsetCommit request, which decides some error codes.
    pub fn commit_offsets(
        &mut self,
        request: &OffsetCommitRequest,
        transaction: Option<Producer>,
        version: Option<i16>,
        context: &Context<'_>,
    ) -> (Changes<Self>, OffsetCommitResponse) {
        let expiry = match request.retention_time_ms {
            AS_CONFIGURED => AS_CONFIGURED,
            retention_ms => context.wall_ms.saturating_add(retention_ms).max(AS_CONFIGURED),
        };
        self.commit_until(request, transaction, version, expiry, context)
    }

    pub(super) fn commit_until(
        &mut self,
        request: &OffsetCommitRequest,
        transaction: Option<Producer>,
        version: Option<i16>,
        expire_timestamp_tagged: i64,
        context: &Context<'_>,
    ) -> (Changes<Self>, OffsetCommitResponse) {
        let is_old = version.is_some_and(|version| version < MEMBER_EPOCH_FROM);
        let id = &*request.group_id;
        // Only a commit without a generation creates its group.
        let has_room = request.generation_id_or_member_epoch >= 0 || self.admit_group(id).is_ok();
        let pending = transaction.map_or(Ok(()), |_| self.admit_pending(request));
        let is_copy = expire_timestamp_tagged == super::offsets::COPIED;
        let admitted = match self.consumer.find(id) {
            // A link leaves out the topics that members read.
            _ if is_copy && self.exists(id) && !self.is_share_group(id) => Ok(Committer::Anybody),
            Some(group) if is_old && group.has_modern_member(&request.member_id) => {
                Err(ErrorCode::UnsupportedVersion)
            }
            Some(group) => {
                let (member, epoch) = (&request.member_id, request.generation_id_or_member_epoch);
                let checked = group.check_commit(member, epoch, transaction.is_some());
                checked.map_err(|refusal| refusal.code)
            }
            None if let Some(group) = self.streams.find(id) => group
                .check_commit(request, transaction.is_some(), is_old)
                .map(|()| Committer::Anybody),
            None if !has_room => Err(ErrorCode::PolicyViolation),
            None => self
                .check_commit(request, transaction.is_some(), version, context)
                .map(|()| Committer::Anybody),
        };
        let admitted = admitted.and_then(|it| pending.map(|()| it).map_err(|refusal| refusal.code));
        let (mut records, streams) = (Vec::new(), self.streams.find(id).filter(|_| !is_copy));
        let topics = request.topics.iter().map(|asked| {
            let found = topic(context, &asked.name, asked.topic_id);
            let partitions = asked.partitions.iter().map(|partition| {
                // As in Kafka, the group is asked only about partitions that exist.
                let checked = found.and_then(|topic| {
                    topic
                        .partition(partition.partition_index)
                        .ok_or(ErrorCode::UnknownTopicOrPartition)?;
                    let committer = admitted?;
                    let topic_id = topic.topic_id;
                    let id = TopicIdPartition { topic_id, partition: partition.partition_index };
                    let runs_task =
                        streams.is_none_or(|it| it.may_commit(request, &topic.name, id.partition));
                    match committer.may_commit(id) && runs_task {
                        true => Self::check_partition(&self.config, topic, partition),
                        false => Err(ErrorCode::StaleMemberEpoch),
                    }
                });
                let checked = checked.and_then(|topic| {
                    let Some(usage) = &mut self.usage else { return Ok(topic) };
                    let old = self.offsets.find(id, &topic.name, partition.partition_index);
                    let admitted = usage.admit_offset(old.map(|old| &*old.metadata), partition);
                    admitted.map(|()| topic).map_err(|_| ErrorCode::PolicyViolation)
                });
                if let Ok(topic) = checked {
                    let value = OffsetCommitValue {
                        offset: partition.committed_offset,
                        leader_epoch: partition.committed_leader_epoch,
                        metadata: partition.committed_metadata.clone().unwrap_or_default(),
                        commit_timestamp: context.wall_ms,
                        topic_id: topic.topic_id,
                        expire_timestamp_tagged,
                        ..Default::default()
                    };
                    let key = key(&request.group_id, &topic.name, partition.partition_index);
                    records.push(offset_record(&key, Some(&value)));
                }
                PartitionCode {
                    partition_index: partition.partition_index,
                    error_code: checked.err().unwrap_or(ErrorCode::None).code(),
                }
            });
            answered(asked, partitions.collect())
        });
        let topics = topics.collect();
        let changes = Changes { records, transaction, ..Changes::default() };
        (changes, OffsetCommitResponse { topics, ..Default::default() })
    }

    pub(super) fn replay_offset(
        &mut self,
        id: (&str, &str, i32),
        value: Option<OffsetCommitValue>,
        transaction: Option<Producer>,
    ) {
        let before = self.offsets.pending_size;
        self.offsets.replay(id, value, transaction);
        if self.offsets.pending_size != before {
            self.count_members();
        }
    }

    fn check_partition<'a>(
        config: &GroupConfig,
        topic: &'a TopicImage,
        asked: &OffsetCommitPartition,
    ) -> Result<&'a TopicImage, ErrorCode> {
        let metadata_size = asked.committed_metadata.as_ref().map_or(0, |text| text.len());
        if metadata_size > config.metadata_size_max {
            Err(ErrorCode::OffsetMetadataTooLarge)
        } else {
            Ok(topic)
        }
    }

    /// Whether the group takes offsets from this member at this time. A transaction may name no member even where
    /// there are some: its producer is fenced in other ways.
    fn check_commit(
        &mut self,
        request: &OffsetCommitRequest,
        is_transactional: bool,
        version: Option<i16>,
        context: &Context<'_>,
    ) -> Result<(), ErrorCode> {
        if self.is_share_group(&request.group_id) {
            return Err(ErrorCode::GroupIdNotFound);
        }
        let (id, instance_id) = (&*request.member_id, request.group_instance_id.as_ref());
        let generation = request.generation_id_or_member_epoch;
        let is_anonymous = generation < 0 && id.is_empty() && instance_id.is_none();
        let group = self.groups.get_mut(&*request.group_id);
        let Some(group) = group else {
            return match version {
                _ if generation < 0 => Ok(()),
                // A group that has only offsets is an empty one.
                _ if self.exists(&request.group_id) => Err(ErrorCode::UnknownMemberId),
                Some(MEMBER_EPOCH_FROM..) => Err(ErrorCode::GroupIdNotFound),
                _ => Err(ErrorCode::IllegalGeneration),
            };
        };
        let is_empty = group.phase == Phase::Empty;
        if generation < 0 && is_empty || is_anonymous && is_transactional {
            return Ok(());
        }
        group.check_member(id, instance_id)?;
        group.check_generation(generation)?;
        group.refresh(id, context.now_ms);
        match group.phase {
            Phase::Completing if !is_transactional => Err(ErrorCode::RebalanceInProgress),
            _ => Ok(()),
        }
    }

    /// `require_stable`: offsets that an open transaction will change are refused.
    pub fn fetch_offsets(
        &self,
        request: &OffsetFetchGroup,
        require_stable: bool,
        context: &Context<'_>,
    ) -> OffsetFetchGroupResponse {
        let group = &*request.group_id;
        if let Some(modern) = self.consumer.find(group) {
            let member = request.member_id.as_deref();
            if let Err(refusal) = modern.check_fetch(member, request.member_epoch) {
                return OffsetFetchGroupResponse {
                    group_id: request.group_id.clone(),
                    error_code: refusal.code.code(),
                    ..Default::default()
                };
            }
        }
        if let Some(Err(code)) = self.streams.find(group).map(|it| it.check_fetch(request)) {
            let (group_id, error_code) = (request.group_id.clone(), code.code());
            return OffsetFetchGroupResponse { group_id, error_code, ..Default::default() };
        }
        let by_topic = match &request.topics {
            Some(asked) => asked
                .iter()
                .map(|asked| self.fetch_asked(group, asked, require_stable, context))
                .collect(),
            None => self.fetch_all(group, require_stable),
        };
        OffsetFetchGroupResponse {
            group_id: request.group_id.clone(),
            topics: by_topic,
            error_code: 0,
        }
    }

    fn fetch_asked(
        &self,
        group: &str,
        asked: &OffsetFetchTopics,
        require_stable: bool,
        context: &Context<'_>,
    ) -> OffsetFetchTopicsResponse {
        // By id, a topic that is not there has no name to look its offsets up by. By name it needs not be there.
        let (name, refused) = match topic(context, &asked.name, asked.topic_id) {
            Ok(topic) => (&*topic.name, None),
            Err(code) if !asked.topic_id.is_zero() => ("", Some(code)),
            Err(_) if is_hidden(&asked.name) => ("", None),
            Err(_) => (&*asked.name, None),
        };
        let partitions = asked.partition_indexes.iter().map(|partition| match refused {
            Some(code) => no_offset(*partition, code),
            None => self.fetch_one(group, name, *partition, require_stable),
        });
        OffsetFetchTopicsResponse {
            partitions: partitions.collect(),
            name: asked.name.clone(),
            topic_id: asked.topic_id,
        }
    }

    fn fetch_all(&self, group: &str, require_stable: bool) -> Vec<OffsetFetchTopicsResponse> {
        let topics = self.offsets.of(group).into_iter().flatten().filter(|(name, _)| !is_hidden(name));
        let topics = topics.map(|(name, of_topic)| {
            let partitions = of_topic
                .partitions
                .keys()
                .map(|partition| self.fetch_one(group, name, *partition, require_stable));
            OffsetFetchTopicsResponse {
                partitions: partitions.collect(),
                topic_id: of_topic.topic_id,
                name: name.clone().into(),
            }
        });
        topics.collect()
    }

    fn fetch_one(
        &self,
        group: &str,
        topic: &str,
        partition: i32,
        require_stable: bool,
    ) -> OffsetFetchPartitionResponse {
        if require_stable && self.offsets.has_pending(group, topic, partition) {
            return no_offset(partition, ErrorCode::UnstableOffsetCommit);
        }
        let Some(committed) = self.offsets.find(group, topic, partition) else {
            return no_offset(partition, ErrorCode::None);
        };
        OffsetFetchPartitionResponse {
            partition_index: partition,
            committed_offset: committed.offset,
            committed_leader_epoch: committed.leader_epoch,
            metadata: Some(Text::from(committed.metadata.to_string())),
            error_code: 0,
        }
    }
}

/// The row of a topic in a response to a commit.
fn answered(
    asked: &OffsetCommitTopic,
    partitions: Vec<PartitionCode>,
) -> OffsetCommitTopicResponse {
    OffsetCommitTopicResponse { name: asked.name.clone(), topic_id: asked.topic_id, partitions }
}

fn no_offset(partition_index: i32, code: ErrorCode) -> OffsetFetchPartitionResponse {
    OffsetFetchPartitionResponse {
        partition_index,
        committed_offset: -1,
        metadata: Some(Text::default()),
        error_code: code.code(),
        ..Default::default()
    }
}
