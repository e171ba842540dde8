//! Fetch: long polls, answered with slices of log files.

use std::time::Duration;

use super::dispatch::{Call, Reply};
use super::fetch_sessions::Plan;
use super::view::{self, LeaderHints};
use crate::broker::{self, FetchQuery, FetchedSlice};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    AbortedTransaction, DivergingEpoch, FetchPartition, FetchPartitionResponse, FetchRequest,
    FetchResponse, FetchTopic, FetchTopicResponse, Records,
};
use crate::protocol::native::PartitionError;
use crate::service::AclOperation::Read;
use crate::storage::{Aborted, Slice};
use crate::types::{LeaderEpoch, NodeId, TopicId, TopicIdPartition, time};

/// From here on, clients know KAFKA_STORAGE_ERROR.
const STORAGE_ERROR_FROM: i16 = 6;

/// From here on, a topic is named by its id.
const IDS_FROM: i16 = 13;

/// From here on, clients look for the leader beside an error.
const HINTS_FROM: i16 = 16;

/// The id under which tools compare replicas: they want each as it is.
pub(super) const DEBUGGING: i32 = -2;

/// Asks for nothing of open transactions, and which of the others were aborted.
pub(super) const READ_COMMITTED: i8 = 1;

pub(super) async fn handle(call: Call, mut request: FetchRequest) -> Reply<FetchResponse> {
    let replica = match request.replica_id {
        -1 => request.replica_state.replica_id,
        id => id,
    };
    if replica >= 0 {
        if let Err(code) = call.service().authorize_follower(&call.context) {
            return all_failed(request.topics, code).into();
        }
        return Reply::Close(format!(
            "follower fetch from Apache Kafka broker {replica} is not supported"
        ));
    }
    let plan = match call.front.fetch_sessions.begin(&mut request, call.version, time::now()) {
        Ok(plan) => plan,
        Err(code) => {
            return FetchResponse { error_code: code.code(), ..Default::default() }.into();
        }
    };
    let rows = request.topics.iter().map(|topic| 1 + topic.partitions.len()).sum();
    let asked_wait = super::timeout(request.max_wait_ms);
    let wait = call.account.reserve_fetch(rows, asked_wait).await;
    let (draft, entries) = draft(&call, request.topics);
    let size = |size: i32| usize::try_from(size).unwrap_or(0);
    // An error is worth telling at once.
    let some_are_unknown = draft.iter().any(|(_, found)| found.is_err());
    // Only readers that say where they are look for the leader again when a follower refuses them.
    let rack = Some(request.rack_id.to_string()).filter(|rack| !rack.is_empty());
    let query = FetchQuery {
        wait: if some_are_unknown { Duration::ZERO } else { wait },
        bytes_min: size(request.min_bytes),
        bytes_max: size(request.max_bytes).min(call.front.config.fetch_size_max),
        committed_only: request.isolation_level == READ_COMMITTED,
        from_followers: rack.is_some() || replica == DEBUGGING,
        rack: rack.filter(|_| call.front.config.nearest_replicas),
        entries,
    };
    let results = call.service().fetch(&call.context, query).await;
    let fetched = || results.iter().flatten().map(|it| it.slice.size).sum::<usize>();
    if wait != asked_wait && fetched() >= size(request.min_bytes).min(size(request.max_bytes)) {
        call.account.on_fetch_satisfied();
    }
    finish(&call, draft, results, request.isolation_level, plan)
}

/// The topics of a request with their ids. The response is built only after the wait, because it is much larger.
type Draft = Vec<(FetchTopic, Result<TopicId, ErrorCode>)>;

fn draft(call: &Call, asked: Vec<FetchTopic>) -> (Draft, Vec<broker::FetchPartition>) {
    let image = call.service().view(&call.context);
    let mut draft = Draft::with_capacity(asked.len());
    let mut entries = Vec::with_capacity(asked.iter().map(|it| it.partitions.len()).sum());
    for topic in asked {
        let by_id = call.version >= IDS_FROM;
        let found = view::topic(&image, Read, &topic.topic, topic.topic_id, by_id);
        let found = found.map(|found| found.topic_id);
        if let Ok(topic_id) = found {
            let id = |partition| TopicIdPartition { topic_id, partition };
            entries.extend(topic.partitions.iter().map(|it| entry(id(it.partition), it)));
        }
        draft.push((topic, found));
    }
    (draft, entries)
}

fn finish(
    call: &Call,
    draft: Draft,
    results: Vec<Result<FetchedSlice, PartitionError>>,
    isolation_level: i8,
    plan: Plan,
) -> Reply<FetchResponse> {
    let image = call.service().view(&call.context);
    let mut hints = LeaderHints::new(&image, call.service().may_be_outdated());
    let mut slices = Vec::new();
    let mut results = results.into_iter();
    let mut responses = Vec::with_capacity(draft.len());
    for (FetchTopic { topic, topic_id, partitions: asked }, known) in draft {
        let row = |asked: &FetchPartition| {
            let id = match known {
                Ok(topic_id) => TopicIdPartition { topic_id, partition: asked.partition },
                Err(code) => return failed(asked.partition, code),
            };
            match results.next().expect("each entry has a result") {
                Ok(fetched) => found(id, fetched, isolation_level, &mut slices),
                Err(error) => {
                    let mut response = failed(id.partition, known_to(call.version, error.code));
                    if call.version >= HINTS_FROM {
                        response.current_leader = hints.hint(id, &error);
                    }
                    response
                }
            }
        };
        let partitions = asked.iter().map(row).collect();
        responses.push(FetchTopicResponse { topic, topic_id, partitions });
    }
    let node_endpoints = hints.endpoints;
    let mut response = FetchResponse { responses, node_endpoints, ..Default::default() };
    call.front.fetch_sessions.finish(plan, &mut response, &call.fetch_session, time::now());
    if response.error_code != 0 {
        slices.clear();
    }
    Reply::Response { response, slices }
}

/// An error in the words of a version. Old clients that are told of another leader look for one and try again.
fn known_to(version: i16, code: ErrorCode) -> ErrorCode {
    match view::vanished(code, version >= IDS_FROM) {
        ErrorCode::KafkaStorageError if version < STORAGE_ERROR_FROM => {
            ErrorCode::NotLeaderOrFollower
        }
        code => code,
    }
}

fn entry(partition: TopicIdPartition, asked: &FetchPartition) -> broker::FetchPartition {
    broker::FetchPartition {
        partition,
        leader_epoch: LeaderEpoch(asked.current_leader_epoch).max(LeaderEpoch::NONE),
        last_fetched_epoch: LeaderEpoch(asked.last_fetched_epoch),
        fetch_offset: asked.fetch_offset,
        bytes_max: usize::try_from(asked.partition_max_bytes).unwrap_or(0),
    }
}

fn all_failed(asked: Vec<FetchTopic>, code: ErrorCode) -> FetchResponse {
    let responses = asked.into_iter().map(|FetchTopic { topic, topic_id, partitions }| {
        let partitions = partitions.iter().map(|it| failed(it.partition, code)).collect();
        FetchTopicResponse { topic, topic_id, partitions }
    });
    FetchResponse { responses: responses.collect(), ..Default::default() }
}

fn failed(partition_index: i32, code: ErrorCode) -> FetchPartitionResponse {
    FetchPartitionResponse {
        partition_index,
        error_code: code.code(),
        high_watermark: -1,
        // Empty rather than null, which older clients do not expect.
        records: Records::Gap(0),
        ..Default::default()
    }
}

fn found(
    id: TopicIdPartition,
    fetched: FetchedSlice,
    isolation_level: i8,
    slices: &mut Vec<Slice>,
) -> FetchPartitionResponse {
    let size = fetched.slice.size;
    if size > 0 {
        slices.push(fetched.slice);
    }
    let diverging = fetched.diverging;
    FetchPartitionResponse {
        partition_index: id.partition,
        high_watermark: fetched.high_watermark,
        last_stable_offset: fetched.last_stable_offset,
        log_start_offset: fetched.log_start_offset,
        diverging_epoch: diverging.map_or_else(Default::default, |(epoch, end_offset)| {
            DivergingEpoch { epoch: epoch.0, end_offset }
        }),
        aborted_transactions: (isolation_level == READ_COMMITTED).then(|| {
            let entry = |it: &Aborted| AbortedTransaction {
                producer_id: it.producer_id,
                first_offset: it.first_offset,
            };
            fetched.aborted.iter().map(entry).collect()
        }),
        preferred_read_replica: fetched.nearest_replica.unwrap_or(NodeId::NONE).0,
        records: Records::Gap(size),
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Uuid;

    fn fetched(size: usize, diverging: Option<(LeaderEpoch, i64)>) -> FetchedSlice {
        let mut slice = Slice::empty(9);
        slice.size = size;
        FetchedSlice {
            high_watermark: 20,
            last_stable_offset: 15,
            log_start_offset: 3,
            slice,
            diverging,
            aborted: vec![Aborted {
                producer_id: 7,
                first_offset: 4,
                last_offset: 6,
                last_stable_offset: 7,
            }],
            nearest_replica: None,
        }
    }

    #[test]
    fn rows_have_every_field_that_clients_rely_on() {
        let id = TopicIdPartition { topic_id: Uuid::ZERO, partition: 4 };
        let mut slices = Vec::new();
        let empty = found(id, fetched(0, None), 0, &mut slices);
        assert_eq!(
            (empty.partition_index, empty.error_code, &empty.records),
            (4, 0, &Records::Gap(0))
        );
        assert_eq!((empty.preferred_read_replica, empty.aborted_transactions), (-1, None));
        assert!(slices.is_empty(), "nothing to insert for no records");

        let full = found(id, fetched(100, None), READ_COMMITTED, &mut slices);
        assert_eq!(
            (full.high_watermark, full.last_stable_offset, full.log_start_offset),
            (20, 15, 3)
        );
        assert_eq!(
            (full.aborted_transactions, full.records),
            (Some(vec![AbortedTransaction { producer_id: 7, first_offset: 4 }]), Records::Gap(100))
        );
        assert_eq!(slices.len(), 1);

        let diverging = found(id, fetched(0, Some((LeaderEpoch(2), 7))), 0, &mut slices);
        assert_eq!(diverging.diverging_epoch, DivergingEpoch { epoch: 2, end_offset: 7 });
        assert_eq!(diverging.error_code, 0);

        let error = failed(4, ErrorCode::NotLeaderOrFollower);
        assert_eq!(
            (error.error_code, error.high_watermark, error.records),
            (6, -1, Records::Gap(0))
        );
    }

    #[test]
    fn old_clients_get_codes_that_they_know() {
        use ErrorCode::{
            KafkaStorageError, NotLeaderOrFollower, UnknownTopicId, UnknownTopicOrPartition,
        };
        for (version, code, told) in [
            (5, KafkaStorageError, NotLeaderOrFollower),
            (6, KafkaStorageError, KafkaStorageError),
            (12, UnknownTopicId, UnknownTopicOrPartition),
            (13, UnknownTopicId, UnknownTopicId),
        ] {
            assert_eq!(known_to(version, code), told, "{version}");
        }
    }
}
