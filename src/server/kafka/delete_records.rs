//! DeleteRecords: answered once all live replicas have the new log start.

use super::dispatch::{Call, Reply};
use super::{timeout, view};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    DeleteRecordsPartitionResult, DeleteRecordsRequest, DeleteRecordsResponse,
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
    for topic in request.topics {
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
