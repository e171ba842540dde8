//! Produce: appends while it is started, answers when the batches count as written.

use std::sync::Arc;

use bytes::BytesMut;

use super::dispatch::{Begun, Call, Reply};
use super::view::{self, LeaderHints};
use crate::broker::TransactionProtocol;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    Api, ProducePartition, ProducePartitionResponse, ProduceRequest, ProduceResponse,
    ProduceTopicResponse, RecordError, Records, Text,
};
use crate::protocol::native::{PartitionError, Produced};
use crate::service::AclOperation::Write;
use crate::service::TransactionalWrite;
use crate::types::TopicIdPartition;

/// From here on, a topic is named by its id.
const IDS_FROM: i16 = 13;
/// From here on, a client knows TRANSACTION_ABORTABLE, and that a write adds its partition to the transaction.
const ABORTABLE_FROM: i16 = 11;
const IMPLICIT_FROM: i16 = 12;
/// From here on, a client may compress with zstd.
const ZSTD_FROM: i16 = 7;

/// Where a batch says how it is compressed, and whether it is part of a transaction (kafka-protocol.md 3.1).
const ATTRIBUTES_AT: usize = 22;
const CODEC_ZSTD: u8 = 4;
const TRANSACTIONAL: u8 = 0x10;

/// A response under construction: refusals are in it already, the rest waits for the broker.
struct Draft {
    topics: Vec<ProduceTopicResponse>,
    /// For each batch at the broker: its partition, and the row of its result.
    rows: Vec<(TopicIdPartition, usize, usize)>,
}

pub(super) fn handle(call: Call, request: ProduceRequest) -> Begun<ProduceResponse> {
    let (acks, timeout) = (request.acks, super::timeout(request.timeout_ms));
    let transaction = request.transactional_id.as_ref().map(|id| Arc::from(id.as_str()));
    let (draft, entries) = draft(&call, request);
    let service = call.service();
    let Some(id) = transaction else {
        let results = service.produce(&call.context, entries, acks, timeout);
        return Begun::Done(Box::pin(finish(detached(call), draft, results, acks)));
    };
    let protocol = protocol(call.version);
    match service.produce_in_transaction(&call.context, id, protocol, entries, acks, timeout) {
        TransactionalWrite::Appended(results) => {
            Begun::Done(Box::pin(finish(detached(call), draft, results, acks)))
        }
        TransactionalWrite::Enlisting(appended) => Begun::NotYet(Box::pin(async move {
            let results = appended.await;
            Reply::Later(Box::pin(finish(detached(call), draft, results, acks)))
        })),
    }
}

/// A slice of the request, like the names below, would keep its records in memory until the answer.
fn detached(mut call: Call) -> Call {
    call.context.release_client_id();
    call
}

/// What a client that sends this version knows of transactions.
fn protocol(version: i16) -> TransactionProtocol {
    match version {
        ..ABORTABLE_FROM => TransactionProtocol::Oldest,
        ABORTABLE_FROM..IMPLICIT_FROM => TransactionProtocol::Abortable,
        _ => TransactionProtocol::Implicit,
    }
}

/// Sorts out what cannot be appended, and what is to be.
fn draft(call: &Call, request: ProduceRequest) -> (Draft, Vec<(TopicIdPartition, BytesMut)>) {
    let image = call.service().view(&call.context);
    let refusal = refusal_of_all(call.version, &request).or_else(|| denial_of_all(call, &request));
    let by_id = call.version >= IDS_FROM;
    let has_id = request.transactional_id.is_some();
    let count = request.topic_data.iter().map(|data| data.partition_data.len()).sum();
    let topics = Vec::with_capacity(request.topic_data.len());
    let mut draft = Draft { topics, rows: Vec::with_capacity(count) };
    let mut entries = Vec::with_capacity(count);
    for data in request.topic_data {
        let found = view::topic(&image, Write, &data.name, data.topic_id, by_id);
        let name = match &found {
            Ok(topic) => topic.name.clone().into(),
            Err(_) => data.name.detached(),
        };
        let mut responses = Vec::with_capacity(data.partition_data.len());
        for partition in data.partition_data {
            let index = partition.index;
            let checked = match (&refusal, &found) {
                (Some((code, message)), _) => Err((*code, *message)),
                (None, Err(code @ ErrorCode::TopicAuthorizationFailed)) => {
                    Err((*code, "topic authorization failed"))
                }
                (None, Err(code)) => Err((*code, "the topic does not exist")),
                (None, Ok(topic)) => batch(call.version, has_id, partition).map(|batch| {
                    let id = TopicIdPartition { topic_id: topic.topic_id, partition: index };
                    draft.rows.push((id, draft.topics.len(), responses.len()));
                    entries.push((id, batch));
                }),
            };
            let mut response =
                ProducePartitionResponse { index, base_offset: -1, ..Default::default() };
            if let Err((code, message)) = checked {
                response.error_code = code.code();
                response.error_message = Some(message.into());
            }
            responses.push(response);
        }
        draft.topics.push(ProduceTopicResponse {
            name,
            topic_id: data.topic_id,
            partition_responses: responses,
        });
    }
    (draft, entries)
}

/// Why nothing of a request is appended.
fn refusal_of_all(version: i16, request: &ProduceRequest) -> Option<(ErrorCode, &'static str)> {
    if !Api::Produce.served().contains(&version) {
        // Listed only so that old librdkafka compresses (`api_table!`).
        Some((ErrorCode::UnsupportedVersion, "Produce requires version 3 or later"))
    } else if !(-1..=1).contains(&request.acks) {
        Some((ErrorCode::InvalidRequiredAcks, "acks must be -1, 0 or 1"))
    } else {
        None
    }
}

fn denial_of_all(call: &Call, request: &ProduceRequest) -> Option<(ErrorCode, &'static str)> {
    let partitions = request.topic_data.iter().flat_map(|topic| &topic.partition_data);
    let batches = partitions.filter_map(|partition| match &partition.records {
        Records::Bytes(batch) => Some(batch),
        _ => None,
    });
    let id = request.transactional_id.as_deref();
    let code = call.service().authorize_transactional_batches(&call.context, id, batches).err()?;
    Some((code, "transactional id authorization failed"))
}

/// The record set of a partition, if a request of this version, with or without transactional id, may send it.
fn batch(
    version: i16,
    has_id: bool,
    partition: ProducePartition,
) -> Result<BytesMut, (ErrorCode, &'static str)> {
    let Records::Bytes(batch) = partition.records else {
        return Err((ErrorCode::InvalidRecord, "there is no record batch"));
    };
    let attributes = batch.get(ATTRIBUTES_AT).copied().unwrap_or_default();
    if attributes & TRANSACTIONAL != 0 && !has_id {
        let message = "a transactional batch needs a transactional id";
        return Err((ErrorCode::TransactionalIdAuthorizationFailed, message));
    }
    let codec = attributes & 7;
    if codec == CODEC_ZSTD && version < ZSTD_FROM {
        let message = "zstd needs Produce version 7 or later";
        return Err((ErrorCode::UnsupportedCompressionType, message));
    }
    Ok(batch)
}

async fn finish(
    call: Call,
    mut draft: Draft,
    results: impl Future<Output = Vec<Result<Produced, PartitionError>>>,
    acks: i16,
) -> Reply<ProduceResponse> {
    let results = results.await;
    let image = call.service().view(&call.context);
    let by_id = call.version >= IDS_FROM;
    let mut hints = LeaderHints::new(&image, call.service().may_be_outdated());
    for ((id, topic, row), result) in draft.rows.iter().zip(results) {
        let response = &mut draft.topics[*topic].partition_responses[*row];
        match result {
            Ok(produced) => {
                response.base_offset = produced.base_offset;
                response.log_append_time_ms = produced.log_append_time_ms;
                response.log_start_offset = produced.log_start_offset;
            }
            Err(error) => {
                response.error_code = view::vanished(error.code, by_id).code();
                response.current_leader = hints.hint(*id, &error);
                // Of a batch that is too large, clients have a sentence of their own, which tools look for.
                let is_known = error.code == ErrorCode::MessageTooLarge;
                response.error_message = (!is_known).then(|| error.message.into());
                let record_error = |(batch_index, reason): (i32, String)| RecordError {
                    batch_index,
                    batch_index_error_message: Some(reason.into()),
                };
                response.record_errors =
                    error.record_errors.into_iter().map(record_error).collect();
            }
        }
    }
    if acks == 0 {
        return silence(&draft.topics);
    }
    let node_endpoints = hints.endpoints;
    ProduceResponse { responses: draft.topics, node_endpoints, ..Default::default() }.into()
}

/// A client that wants no answer learns of an error by the end of its connection.
fn silence(topics: &[ProduceTopicResponse]) -> Reply<ProduceResponse> {
    let rows = topics.iter().flat_map(|topic| {
        topic.partition_responses.iter().map(move |response| (&topic.name, response))
    });
    match rows.into_iter().find(|(_, response)| response.error_code != 0) {
        None => Reply::Silence,
        Some((name, response)) => {
            let code = ErrorCode::from_code(response.error_code).name();
            let message = response.error_message.as_ref().map_or("", Text::as_str);
            let index = response.index;
            Reply::Close(format!(
                "a produce with acks=0 to {name}-{index} failed: {code}: {message}"
            ))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn partition(attributes: u8) -> ProducePartition {
        let mut batch = BytesMut::zeroed(61);
        batch[ATTRIBUTES_AT] = attributes;
        ProducePartition { index: 0, records: Records::Bytes(batch) }
    }

    #[test]
    fn zstd_needs_version_7_and_a_transaction_its_id() {
        assert!(batch(6, false, partition(3)).is_ok());
        assert!(batch(7, false, partition(4)).is_ok());
        assert!(batch(7, true, partition(0x14)).is_ok());
        let refused = |version, it| batch(version, false, it).expect_err("refused").0;
        assert_eq!(refused(6, partition(4 | 8)), ErrorCode::UnsupportedCompressionType);
        assert_eq!(refused(9, partition(0x10)), ErrorCode::TransactionalIdAuthorizationFailed);
        let nothing = ProducePartition { index: 0, records: Records::Null };
        assert_eq!(refused(9, nothing), ErrorCode::InvalidRecord);
    }

    #[test]
    fn whole_requests_are_refused_for_what_cannot_be_served() {
        let code = |version, acks| {
            let request = ProduceRequest { acks, ..Default::default() };
            refusal_of_all(version, &request).map(|(code, _)| code)
        };
        assert_eq!(code(3, -1), None);
        assert_eq!(code(13, 0), None);
        assert_eq!(code(2, 1), Some(ErrorCode::UnsupportedVersion));
        assert_eq!(code(9, 2), Some(ErrorCode::InvalidRequiredAcks));
    }

    #[test]
    fn without_a_response_an_error_ends_the_connection() {
        let topic = |error_code| ProduceTopicResponse {
            name: "t".into(),
            partition_responses: vec![ProducePartitionResponse {
                index: 3,
                error_code,
                ..Default::default()
            }],
            ..Default::default()
        };
        assert!(matches!(silence(&[topic(0)]), Reply::Silence));
        let Reply::Close(reason) = silence(&[topic(0), topic(6)]) else { panic!("no error") };
        assert!(reason.contains("t-3") && reason.contains("NOT_LEADER_OR_FOLLOWER"), "{reason}");
    }
}
