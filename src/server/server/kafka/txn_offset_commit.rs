//! TxnOffsetCommit: offsets of a group that count when the transaction of their producer is committed.

use std::sync::Arc;

use super::dispatch::{Call, Reply};
use crate::broker::TransactionProtocol;
use crate::coordinator::Producer;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    OffsetCommitPartition, OffsetCommitRequest, OffsetCommitTopic, TxnOffsetCommitRequest,
    TxnOffsetCommitRequestPartition, TxnOffsetCommitResponse, TxnOffsetCommitResponseTopic,
};
use crate::service::OffsetTransaction;

/// From here on, a client knows TRANSACTION_ABORTABLE, and that a commit adds the group to the transaction.
const ABORTABLE_FROM: i16 = 4;
const IMPLICIT_FROM: i16 = 5;
/// A client of an earlier version gives up for good when it is told STALE_MEMBER_EPOCH.
const STALE_EPOCH_FROM: i16 = 6;
/// The version of OffsetCommit whose error codes a client knows from then on.
const LIKE_OFFSET_COMMIT: i16 = 9;

pub(super) async fn handle(
    call: Call,
    request: TxnOffsetCommitRequest,
) -> Reply<TxnOffsetCommitResponse> {
    let producer = Producer { id: request.producer_id, epoch: request.producer_epoch };
    let id = Arc::from(request.transactional_id.as_str());
    let protocol = match call.version {
        ..ABORTABLE_FROM => TransactionProtocol::Oldest,
        ABORTABLE_FROM..IMPLICIT_FROM => TransactionProtocol::Abortable,
        _ => TransactionProtocol::Implicit,
    };
    let transaction = Some(OffsetTransaction { id, producer, protocol });
    let version = (call.version >= STALE_EPOCH_FROM).then_some(LIKE_OFFSET_COMMIT);
    let mut topics =
        call.service().commit_offsets(&call.context, offsets(request), transaction, version).await;
    if call.version < STALE_EPOCH_FROM {
        for partition in topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
            if partition.error_code == ErrorCode::StaleMemberEpoch.code() {
                partition.error_code = ErrorCode::IllegalGeneration.code();
            }
        }
    } else {
        super::offset_commit::refuse_zero_ids(&mut topics);
    }
    let topics = topics.into_iter().map(|topic| TxnOffsetCommitResponseTopic {
        name: topic.name,
        topic_id: topic.topic_id,
        partitions: topic.partitions,
    });
    TxnOffsetCommitResponse { topics: topics.collect(), ..Default::default() }.into()
}

/// As a member of the group commits them without a transaction.
fn offsets(request: TxnOffsetCommitRequest) -> OffsetCommitRequest {
    let partition = |it: TxnOffsetCommitRequestPartition| OffsetCommitPartition {
        partition_index: it.partition_index,
        committed_offset: it.committed_offset,
        committed_leader_epoch: it.committed_leader_epoch,
        committed_metadata: it.committed_metadata,
    };
    let topics = request.topics.into_iter().map(|topic| OffsetCommitTopic {
        name: topic.name,
        topic_id: topic.topic_id,
        partitions: topic.partitions.into_iter().map(partition).collect(),
    });
    OffsetCommitRequest {
        group_id: request.group_id,
        generation_id_or_member_epoch: request.generation_id,
        member_id: request.member_id,
        group_instance_id: request.group_instance_id,
        topics: topics.collect(),
        ..Default::default()
    }
}
