//! ListOffsets: offsets at ends and at times.

use std::collections::HashSet;

use tokio::task::yield_now;

use super::dispatch::{Call, Reply};
use super::fetch::{DEBUGGING, READ_COMMITTED};
use super::view;
use crate::broker::{Search, TierQuery};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsResponse,
    ListOffsetsTopic, ListOffsetsTopicResponse, TIMESTAMP_EARLIEST, TIMESTAMP_EARLIEST_LOCAL,
    TIMESTAMP_EARLIEST_PENDING_UPLOAD, TIMESTAMP_LATEST, TIMESTAMP_LATEST_TIERED, TIMESTAMP_MAX,
};
use crate::protocol::native::{ListedOffset, OffsetQuery};
use crate::service::AclOperation::Describe;
use crate::types::{LeaderEpoch, TopicIdPartition, Uuid};

/// From here on, clients know OFFSET_NOT_AVAILABLE.
const NOT_AVAILABLE_FROM: i16 = 5;

pub(super) async fn handle(call: Call, request: ListOffsetsRequest) -> Reply<ListOffsetsResponse> {
    let image = call.service().view(&call.context);
    let repeated = repeated(&request.topics);
    let mut topics = Vec::with_capacity(request.topics.len());
    let mut searches = Vec::new();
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
                Ok(topic) => look_up(&call, topic.topic_id, partition, asked, &request),
                Err(code) => Err(*code),
            };
            let answer = match answer {
                Ok(Begun::Search(search)) => {
                    searches.push((topics.len(), partitions.len(), search));
                    Err(ErrorCode::RequestTimedOut)
                }
                Ok(Begun::Done(listed)) => Ok(listed),
                Err(code) => Err(code),
            };
            partitions.push(row(call.version, partition_index, answer));
            // A look-up by time reads a batch, and others have work too.
            if matches!(asked, Ok(Query::Log(query)) if query.reads_batches()) {
                yield_now().await;
            }
        }
        topics.push(ListOffsetsTopicResponse { partitions, name: topic.name.clone() });
    }
    for (topic, partition, search) in searches {
        let (slot, answer) = (&mut topics[topic].partitions[partition], search.answer().await);
        *slot = row(call.version, slot.partition_index, answer.map_err(|error| error.code));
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

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Query {
    Log(OffsetQuery),
    Tier(TierQuery),
}

enum Begun {
    Done(ListedOffset),
    /// It waits for the bucket, beside those of the other partitions.
    Search(Box<Search>),
}

fn look_up(
    call: &Call,
    topic_id: Uuid,
    partition: &ListOffsetsPartition,
    asked: Result<Query, ErrorCode>,
    request: &ListOffsetsRequest,
) -> Result<Begun, ErrorCode> {
    let id = TopicIdPartition { topic_id, partition: partition.partition_index };
    let (service, epoch) = (call.service(), LeaderEpoch(partition.current_leader_epoch));
    let begun = match asked? {
        Query::Tier(query) => service.tier_offset(&call.context, id, query, epoch).map(Begun::Done),
        Query::Log(query) => {
            let committed_only = request.isolation_level == READ_COMMITTED;
            let search = match request.replica_id {
                DEBUGGING => service.replica_offset(&call.context, id, query, epoch),
                _ => service.list_offset(&call.context, id, query, epoch, committed_only),
            };
            search.and_then(|it| it.into_answer().map_or_else(|it| Ok(Begun::Search(it)), |it| it.map(Begun::Done)))
        }
    };
    begun.map_err(|error| service.with_epoch_checked(id, epoch, error.code))
}

fn row(version: i16, partition_index: i32, answer: Result<ListedOffset, ErrorCode>) -> ListOffsetsPartitionResponse {
    let row = ListOffsetsPartitionResponse { partition_index, ..Default::default() };
    match answer {
        Ok(ListedOffset { offset, timestamp, leader_epoch }) => {
            ListOffsetsPartitionResponse { offset, timestamp, leader_epoch: leader_epoch.0, ..row }
        }
        Err(code) => ListOffsetsPartitionResponse { error_code: known_to(version, code).code(), ..row },
    }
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

fn query(version: i16, timestamp: i64) -> Result<Query, ErrorCode> {
    let (since, query) = match timestamp {
        0.. => (1, Query::Log(OffsetQuery::Timestamp(timestamp))),
        TIMESTAMP_LATEST => (1, Query::Log(OffsetQuery::Latest)),
        TIMESTAMP_EARLIEST => (1, Query::Log(OffsetQuery::Earliest)),
        TIMESTAMP_MAX => (7, Query::Log(OffsetQuery::MaxTimestamp)),
        TIMESTAMP_EARLIEST_LOCAL => (8, Query::Tier(TierQuery::EarliestLocal)),
        TIMESTAMP_LATEST_TIERED => (9, Query::Tier(TierQuery::LatestTiered)),
        TIMESTAMP_EARLIEST_PENDING_UPLOAD => (11, Query::Tier(TierQuery::EarliestPendingUpload)),
        _ => return Err(ErrorCode::UnsupportedVersion),
    };
    if version < since { Err(ErrorCode::UnsupportedVersion) } else { Ok(query) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn special_times_need_their_version() {
        assert_eq!(query(1, 5), Ok(Query::Log(OffsetQuery::Timestamp(5))));
        assert_eq!(query(6, -3), Err(ErrorCode::UnsupportedVersion));
        assert_eq!(query(7, -3), Ok(Query::Log(OffsetQuery::MaxTimestamp)));
        assert_eq!(query(8, -4), Ok(Query::Tier(TierQuery::EarliestLocal)));
        assert_eq!(query(9, -5), Ok(Query::Tier(TierQuery::LatestTiered)));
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
