//! Committed offsets of groups. A denied group fails the request; a denied topic fails only its own partitions.

use std::convert::identity;
use std::sync::Arc;

use serde_json::json;

use super::AclOperation::{self, Delete, Describe, Read, Write};
use super::denied::Denied;
use super::{BrokerService, RequestContext, Resource};
use crate::broker::TransactionProtocol;
use crate::coordinator::Producer;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    OffsetCommitRequest, OffsetCommitResponse, OffsetCommitTopic, OffsetCommitTopicResponse,
    OffsetDeleteRequest, OffsetDeleteResponse, OffsetFetchGroup, OffsetFetchGroupResponse,
    OffsetFetchPartitionResponse, OffsetFetchTopics, OffsetFetchTopicsResponse, PartitionCode,
    Text, TopicCodes,
};
use crate::security::audit::Change;
use crate::types::{TopicId, Uuid};

/// The transaction that a commit of offsets is part of.
#[derive(Debug)]
pub struct OffsetTransaction {
    pub id: Arc<str>,
    pub producer: Producer,
    pub protocol: TransactionProtocol,
}

impl BrokerService {
    /// Commits a group's offsets and returns one row for each topic of the request. In a transaction, the
    /// offsets take effect when the transaction commits. `version` is the API version of an OffsetCommit
    /// request.
    pub async fn commit_offsets(
        &self,
        context: &RequestContext,
        mut request: OffsetCommitRequest,
        transaction: Option<OffsetTransaction>,
        version: Option<i16>,
    ) -> Vec<OffsetCommitTopicResponse> {
        let require = |operation, resource| self.policy.require(context, operation, resource);
        let admitted = (transaction.as_ref())
            .map_or(Ok(()), |it| require(Write, Resource::TransactionalId(&it.id)))
            .and_then(|()| require(Read, Resource::Group(&request.group_id)));
        let is_from_outside = transaction.is_none() && request.generation_id_or_member_epoch < 0;
        let mut trail = self.trail(context, || {
            request.topics.iter().filter(|_| is_from_outside).map(|it| {
                let topic = if it.topic_id.is_zero() {
                    it.name.to_string()
                } else {
                    self.topic_label(it.topic_id)
                };
                Change::new("AlterOffsets", "Group", &request.group_id)
                    .with(json!({ "topic": topic }))
                    .routine()
            })
        });
        let denied = Denied::remove(&mut request.topics, |topic| {
            admitted
                .and_then(|()| self.authorize_offsets(context, Read, &topic.name, topic.topic_id))
                .map_err(|code| failed_commit(topic, code))
        });
        trail.refuse(&denied, |row| topic_outcome(&row.partitions));
        if admitted.is_err() || (request.topics.is_empty() && !denied.is_empty()) {
            return denied.merge_with(Vec::new(), identity);
        }
        let rows = match self.store_offsets(request.clone(), transaction, version).await {
            Ok(response) => response.topics,
            Err(code) => request.topics.iter().map(|topic| failed_commit(topic, code)).collect(),
        };
        trail.finish_each(rows.iter().map(|row| Some(topic_outcome(&row.partitions))));
        denied.merge_with(rows, identity)
    }

    async fn store_offsets(
        &self,
        request: OffsetCommitRequest,
        transaction: Option<OffsetTransaction>,
        version: Option<i16>,
    ) -> Result<OffsetCommitResponse, ErrorCode> {
        let (shards, group) = (&self.broker.coordinators().groups, request.group_id.clone());
        let (producer, guard) = match transaction {
            None => (None, None),
            Some(_) if group.is_empty() => return Err(ErrorCode::InvalidGroupId),
            Some(OffsetTransaction { id, producer, protocol }) => {
                let partition =
                    shards.partition_of(&group).ok_or(ErrorCode::CoordinatorNotAvailable)?;
                let guard = self.broker.enlist_offsets(id, producer, partition, protocol).await;
                (Some(producer), guard.map_err(|code| as_group_error(code, protocol))?)
            }
        };
        shards
            .run_in_transaction(&group, guard, move |shard, turn| {
                shard.commit_offsets(&request, producer, version, turn)
            })
            .await
    }

    /// Fetches a group's committed offsets; the read is queued at the coordinator before this function returns.
    /// A request for all topics gets only those that the caller may describe.
    pub(crate) fn fetch_offsets(
        &self,
        context: &RequestContext,
        mut asked: OffsetFetchGroup,
        require_stable: bool,
    ) -> impl Future<Output = Result<OffsetFetchGroupResponse, ErrorCode>> {
        let (mut denied, wants_all) = (Denied::none(), asked.topics.is_none());
        let answer = self.on_group(context, Describe, asked.group_id.clone(), |shards, group| {
            if let Some(topics) = &mut asked.topics {
                denied = Denied::remove(topics, |topic| {
                    self.authorize_offsets(context, Describe, &topic.name, topic.topic_id)
                        .map_err(|code| failed_offset_fetch(topic, code))
                });
            }
            shards.read(group, move |shard, turn| shard.fetch_offsets(&asked, require_stable, turn))
        });
        async move {
            let mut group = answer.await?;
            if wants_all {
                group.topics.retain(|it| self.allows(context, Describe, Resource::Topic(&it.name)));
            } else if group.error_code == 0 {
                group.topics = denied.merge_with(group.topics, identity);
            }
            Ok(group)
        }
    }

    pub(crate) async fn delete_offsets(
        &self,
        context: &RequestContext,
        mut request: OffsetDeleteRequest,
    ) -> Result<OffsetDeleteResponse, ErrorCode> {
        let mut trail = self.trail(context, || {
            request.topics.iter().map(|it| {
                let partitions: Vec<_> =
                    it.partitions.iter().map(|it| it.partition_index).collect();
                Change::new("DeleteOffsets", "Group", &request.group_id)
                    .with(json!({ "topic": it.name.as_str(), "partitions": partitions }))
            })
        });
        let mut denied = Denied::none();
        let answer =
            self.on_named_group(context, Delete, request.group_id.clone(), |shards, group| {
                denied = Denied::remove(&mut request.topics, |topic| {
                    self.authorize_offsets(context, Read, &topic.name, Uuid::ZERO).map_err(|code| {
                        let partitions = topic.partitions.iter().map(|it| it.partition_index);
                        TopicCodes {
                            name: topic.name.clone(),
                            partitions: failed(partitions, code),
                        }
                    })
                });
                shards.run(group, move |shard, turn| shard.delete_offsets(&request, turn))
            });
        trail.refuse(&denied, |row| topic_outcome(&row.partitions));
        let mut response = answer.await.inspect_err(|code| trail.finish(Some(*code)))?;
        if response.error_code == 0 {
            trail.finish_each(
                response.topics.iter().map(|row| Some(topic_outcome(&row.partitions))),
            );
            response.topics = denied.merge_with(response.topics, identity);
        } else {
            trail.finish(Some(ErrorCode::from_code(response.error_code)));
        }
        Ok(response)
    }

    /// Authorizes `operation` on a topic of an offset request. The topic is identified by `id`, or by `name` if
    /// `id` is zero.
    fn authorize_offsets(
        &self,
        context: &RequestContext,
        operation: AclOperation,
        name: &str,
        id: TopicId,
    ) -> Result<(), ErrorCode> {
        if self.policy.allows_all() {
            Ok(())
        } else if id.is_zero() {
            self.policy.require(context, operation, Resource::Topic(name))
        } else {
            self.view(context).topic_by_id(operation, id).map(drop)
        }
    }
}

/// Reduces a topic's partition error codes to one result for the audit log: success if any partition succeeded.
fn topic_outcome(partitions: &[PartitionCode]) -> ErrorCode {
    let best = partitions.iter().map(|it| it.error_code).min_by_key(|code| *code != 0);
    best.map_or(ErrorCode::InvalidRequest, ErrorCode::from_code)
}

fn failed(partitions: impl Iterator<Item = i32>, code: ErrorCode) -> Vec<PartitionCode> {
    partitions
        .map(|partition_index| PartitionCode { partition_index, error_code: code.code() })
        .collect()
}

fn failed_commit(topic: &OffsetCommitTopic, code: ErrorCode) -> OffsetCommitTopicResponse {
    let partitions = failed(topic.partitions.iter().map(|it| it.partition_index), code);
    OffsetCommitTopicResponse { name: topic.name.clone(), topic_id: topic.topic_id, partitions }
}

/// Builds a topic's entry in an OffsetFetch response, with the error `code` for every partition.
pub(crate) fn failed_offset_fetch(
    topic: &OffsetFetchTopics,
    code: ErrorCode,
) -> OffsetFetchTopicsResponse {
    let row = |&partition_index| OffsetFetchPartitionResponse {
        partition_index,
        committed_offset: -1,
        metadata: Some(Text::default()),
        error_code: code.code(),
        ..Default::default()
    };
    let partitions = topic.partition_indexes.iter().map(row).collect();
    OffsetFetchTopicsResponse { name: topic.name.clone(), topic_id: topic.topic_id, partitions }
}

/// Translates an error of the transaction coordinator for a client of the group coordinator.
fn as_group_error(code: ErrorCode, protocol: TransactionProtocol) -> ErrorCode {
    match code {
        ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
        ErrorCode::TransactionAbortable if protocol == TransactionProtocol::Oldest => {
            ErrorCode::InvalidTxnState
        }
        // The client should retry at this broker.
        ErrorCode::NetworkException
        | ErrorCode::NotCoordinator
        | ErrorCode::CoordinatorNotAvailable => ErrorCode::CoordinatorLoadInProgress,
        ErrorCode::ConcurrentTransactions if protocol != TransactionProtocol::Implicit => {
            ErrorCode::CoordinatorLoadInProgress
        }
        ErrorCode::NotLeaderOrFollower => ErrorCode::NotCoordinator,
        code => code,
    }
}
