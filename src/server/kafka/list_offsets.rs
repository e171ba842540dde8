//! ListOffsets: offsets at ends and at times.

use std::collections::HashSet;

use tokio::task::yield_now;

use super::dispatch::{Call, Reply};
use super::fetch::READ_COMMITTED;
use super::view;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsResponse,
    ListOffsetsTopic, ListOffsetsTopicResponse, TIMESTAMP_EARLIEST, TIMESTAMP_EARLIEST_LOCAL,
    TIMESTAMP_EARLIEST_PENDING_UPLOAD, TIMESTAMP_LATEST, TIMESTAMP_LATEST_TIERED, TIMESTAMP_MAX,
};
use crate::protocol::native::OffsetQuery;
use crate::service::AclOperation::Describe;
use crate::types::{LeaderEpoch, TopicIdPartition, Uuid};

/// From here on, clients know OFFSET_NOT_AVAILABLE.
const NOT_AVAILABLE_FROM: i16 = 5;

pub(super) async fn handle(call: Call, request: ListOffsetsRequest) -> Reply<ListOffsetsResponse> {
    let image = call.service().view(&call.context);
    let committed_only = request.isolation_level == READ_COMMITTED;
    let repeated = repeated(&request.topics);
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        let found = image.topic(Describe, &topic.name);
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for partition in &topic.partitions {
            let partition_index = partition.partition_index;
            let asked = query(call.version, partition.timestamp);
            let answer = match &found {
                Err(code @ ErrorCode::TopicAuthorizationFailed) => Err(*code),
                _ if repeated.contains(&(topic.name.as_str(), partition_index)) => {
                    Err(ErrorCode::InvalidRequest)
                }
                Ok(topic) => look_up(&call, topic.topic_id, partition, asked, committed_only),
                Err(code) => Err(*code),
            };
            partitions.push(answer.unwrap_or_else(|code| ListOffsetsPartitionResponse {
                partition_index,
                error_code: code.code(),
                ..Default::default()
            }));
            // A look-up by time reads a batch, and others have work too.
            if asked.is_ok_and(|asked| asked.is_some_and(OffsetQuery::reads_batches)) {
                yield_now().await;
            }
        }
        topics.push(ListOffsetsTopicResponse { partitions, name: topic.name.clone() });
    }
    ListOffsetsResponse { topics, ..Default::default() }.into()
}

/// Partitions that are named more than once, which Kafka refuses.
fn repeated(topics: &[ListOffsetsTopic]) -> HashSet<(&str, i32)> {
    let mut seen = HashSet::new();
    let named = topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| (topic.name.as_str(), partition.partition_index))
    });
    named.filter(|partition| !seen.insert(*partition)).collect()
}

fn look_up(
    call: &Call,
    topic_id: Uuid,
    partition: &ListOffsetsPartition,
    asked: Result<Option<OffsetQuery>, ErrorCode>,
    committed_only: bool,
) -> Result<ListOffsetsPartitionResponse, ErrorCode> {
    let partition_index = partition.partition_index;
    let mut response = ListOffsetsPartitionResponse { partition_index, ..Default::default() };
    if let Some(query) = asked? {
        let id = TopicIdPartition { topic_id, partition: partition_index };
        let epoch = LeaderEpoch(partition.current_leader_epoch);
        let listed = call.service().list_offset(&call.context, id, query, epoch, committed_only);
        let listed = listed.map_err(|error| known_to(call.version, error.code))?;
        response.offset = listed.offset;
        response.timestamp = listed.timestamp;
        response.leader_epoch = listed.leader_epoch.0;
    }
    Ok(response)
}

/// An error in the words of a version.
fn known_to(version: i16, code: ErrorCode) -> ErrorCode {
    match view::vanished(code, false) {
        ErrorCode::OffsetNotAvailable if version < NOT_AVAILABLE_FROM => {
            ErrorCode::LeaderNotAvailable
        }
        code => code,
    }
}

/// What is asked for; `None` where the answer is "nowhere", because nothing is in remote storage.
fn query(version: i16, timestamp: i64) -> Result<Option<OffsetQuery>, ErrorCode> {
    let (since, query) = match timestamp {
        0.. => (1, Some(OffsetQuery::Timestamp(timestamp))),
        TIMESTAMP_LATEST => (1, Some(OffsetQuery::Latest)),
        TIMESTAMP_EARLIEST => (1, Some(OffsetQuery::Earliest)),
        TIMESTAMP_MAX => (7, Some(OffsetQuery::MaxTimestamp)),
        TIMESTAMP_EARLIEST_LOCAL => (8, Some(OffsetQuery::Earliest)),
        TIMESTAMP_LATEST_TIERED => (9, None),
        TIMESTAMP_EARLIEST_PENDING_UPLOAD => (11, None),
        _ => (i16::MAX, None),
    };
    if version < since { Err(ErrorCode::UnsupportedVersion) } else { Ok(query) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn special_times_need_their_version() {
        assert_eq!(query(1, 5), Ok(Some(OffsetQuery::Timestamp(5))));
        assert_eq!(query(6, -3), Err(ErrorCode::UnsupportedVersion));
        assert_eq!(query(7, -3), Ok(Some(OffsetQuery::MaxTimestamp)));
        assert_eq!(query(8, -4), Ok(Some(OffsetQuery::Earliest)));
        assert_eq!(query(9, -5), Ok(None));
        assert_eq!(query(10, -6), Err(ErrorCode::UnsupportedVersion));
        assert_eq!(query(11, -7), Err(ErrorCode::UnsupportedVersion));
    }

    #[test]
    fn old_clients_get_codes_that_they_know() {
        use ErrorCode::{
            LeaderNotAvailable, OffsetNotAvailable, UnknownTopicId, UnknownTopicOrPartition,
        };
        for (version, code, told) in [
            (4, OffsetNotAvailable, LeaderNotAvailable),
            (5, OffsetNotAvailable, OffsetNotAvailable),
            (4, UnknownTopicId, UnknownTopicOrPartition),
        ] {
            assert_eq!(known_to(version, code), told, "{version}");
        }
    }

    #[test]
    fn what_is_named_twice_is_found() {
        let topic = |name: &'static str, partitions: &[i32]| ListOffsetsTopic {
            name: name.into(),
            partitions: partitions
                .iter()
                .map(|&partition_index| ListOffsetsPartition {
                    partition_index,
                    ..Default::default()
                })
                .collect(),
        };
        let topics = [topic("a", &[0, 1, 0, 2]), topic("b", &[0, 1]), topic("a", &[2, 3])];
        assert_eq!(repeated(&topics), HashSet::from([("a", 0), ("a", 2)]));
    }
}
