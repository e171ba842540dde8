//! DeleteRecords: answered once all live replicas have the new log start.

use std::collections::BTreeMap;

use super::dispatch::{Call, Reply};
use super::{timeout, view};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    DeleteRecordsPartitionResult, DeleteRecordsRequest, DeleteRecordsResponse, DeleteRecordsTopic,
    DeleteRecordsTopicResult,
};
use crate::service::AclOperation::Delete;
use crate::types::TopicIdPartition;

pub(super) async fn handle(
    call: Call,
    request: DeleteRecordsRequest,
) -> Reply<DeleteRecordsResponse> {
    let image = call.service().view(&call.context);
    let mut entries = Vec::new();
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in merged(request.topics) {
        let found = image.topic(Delete, &topic.name);
        let partitions = topic.partitions.iter().map(|partition| {
            if let Ok(topic) = &found {
                let partition_index = partition.partition_index;
                let id = TopicIdPartition { topic_id: topic.topic_id, partition: partition_index };
                entries.push((id, partition.offset));
            }
            DeleteRecordsPartitionResult {
                partition_index: partition.partition_index,
                error_code: found.as_ref().map_or_else(|code| code.code(), |_| 0),
                ..Default::default()
            }
        });
        let partitions = partitions.collect();
        topics.push(DeleteRecordsTopicResult { partitions, name: topic.name });
    }
    let results =
        call.service().delete_records(&call.context, entries, timeout(request.timeout_ms)).await;
    let mut results = results.into_iter();
    let asked = topics.iter_mut().flat_map(|topic| &mut topic.partitions);
    for partition in asked.filter(|partition| partition.error_code == 0) {
        match results.next() {
            Some(Ok(low_watermark)) => partition.low_watermark = low_watermark,
            Some(Err(error)) => partition.error_code = view::vanished(error.code, false).code(),
            None => partition.error_code = ErrorCode::UnknownServerError.code(),
        }
    }
    DeleteRecordsResponse { topics, ..Default::default() }.into()
}

/// Each topic and partition once, at its first position. As in Kafka, the last offset of a repeated partition counts.
fn merged(asked: Vec<DeleteRecordsTopic>) -> Vec<DeleteRecordsTopic> {
    let (mut topics, mut topic_at, mut partition_at) =
        (Vec::new(), BTreeMap::new(), BTreeMap::new());
    for DeleteRecordsTopic { name, partitions } in asked {
        let at = *topic_at.entry(name.to_string()).or_insert_with(|| {
            topics.push(DeleteRecordsTopic { name, partitions: Vec::new() });
            topics.len() - 1
        });
        let kept = &mut topics[at].partitions;
        for partition in partitions {
            let position =
                *partition_at.entry((at, partition.partition_index)).or_insert(kept.len());
            match kept.get_mut(position) {
                Some(earlier) => *earlier = partition,
                None => kept.push(partition),
            }
        }
    }
    topics
}
