//! ShareFetch: acknowledges records and acquires more, which are sent as slices of log files.

use super::dispatch::{Call, Reply};
use super::refusal::{DONE, Outcome, outcome_of, refused};
use super::view::LeaderHints;
use crate::broker::share::ShareQuery;
use crate::controller::Refusal;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    Records, ShareFetchPartitionResponse, ShareFetchRequest, ShareFetchResponse,
    ShareFetchTopicResponse,
};
use crate::protocol::native::PartitionError;
use crate::service::share_fetch::{ShareOutcome, ShareRequest};
use crate::types::TopicIdPartition;

/// Values of `share_acquire_mode`.
const BATCH_OPTIMIZED: i8 = 0;
const RECORD_LIMIT: i8 = 1;

pub(super) async fn handle(call: Call, request: ShareFetchRequest) -> Reply<ShareFetchResponse> {
    match fetch(&call, request).await {
        Ok(outcome) => respond(&call, outcome),
        Err(refusal) => {
            let (error_code, error_message) = outcome_of(&refusal);
            ShareFetchResponse { error_code, error_message, ..Default::default() }.into()
        }
    }
}

async fn fetch(call: &Call, asked: ShareFetchRequest) -> Result<ShareOutcome, Refusal> {
    let invalid = |message: String| Err(Refusal::new(ErrorCode::InvalidRequest, message));
    if ![BATCH_OPTIMIZED, RECORD_LIMIT].contains(&asked.share_acquire_mode) {
        return invalid(format!("unknown share acquire mode {}", asked.share_acquire_mode));
    }
    let limits = [asked.max_wait_ms, asked.min_bytes, asked.max_bytes, asked.max_records];
    if asked.is_renew_ack && limits != [0; 4] {
        return invalid(format!(
            "a renewal cannot fetch: max_wait_ms, min_bytes, max_bytes and max_records are {limits:?}, not 0"
        ));
    }
    let size = |size: i32| usize::try_from(size).unwrap_or(0);
    // The rest of the session is counted with the session.
    let rows = asked.topics.iter().map(|topic| 1 + topic.partitions.len()).sum();
    let query = ShareQuery {
        wait: call.account.reserve_fetch(rows, super::timeout(asked.max_wait_ms)).await,
        bytes_min: size(asked.min_bytes),
        bytes_max: size(asked.max_bytes).min(call.front.config.fetch_size_max),
        records_max: asked.max_records.into(),
        is_strict: asked.share_acquire_mode == RECORD_LIMIT,
        range_size: asked.batch_size.into(),
    };
    let mut forgotten = Vec::new();
    for topic in &asked.forgotten_topics_data {
        let id = |&partition| TopicIdPartition { topic_id: topic.topic_id, partition };
        forgotten.extend(topic.partitions.iter().map(id));
    }
    let request = ShareRequest {
        group_id: asked.group_id,
        member_id: asked.member_id,
        session_epoch: asked.share_session_epoch,
        is_renewal: asked.is_renew_ack,
        topics: asked.topics,
    };
    call.service()
        .share_fetch(&call.context, &request, (query, &forgotten), &call.share_sessions)
        .await
}

pub(super) fn told(error: Option<&PartitionError>) -> Outcome {
    error.map_or(DONE, |error| refused(error.code, error.message.clone()))
}

fn respond(call: &Call, outcome: ShareOutcome) -> Reply<ShareFetchResponse> {
    let view = call.service().view(&call.context);
    let (mut hints, mut slices) =
        (LeaderHints::new(&view, call.service().may_be_outdated()), Vec::new());
    let mut responses: Vec<ShareFetchTopicResponse> = Vec::new();
    for (id, row) in outcome.partitions {
        let (error_code, error_message) = told(row.fetch_error.as_ref());
        let (acknowledge_error_code, acknowledge_error_message) =
            told(row.acknowledge_error.as_ref());
        let error = row.fetch_error.as_ref().or(row.acknowledge_error.as_ref());
        let mut partition = ShareFetchPartitionResponse {
            partition_index: id.partition,
            error_code,
            error_message,
            acknowledge_error_code,
            acknowledge_error_message,
            current_leader: error.map(|error| hints.hint(id, error)).unwrap_or_default(),
            records: Records::Gap(0),
            acquired_records: Vec::new(),
        };
        if let Some(delivered) = row.delivered {
            partition.records = Records::Gap(delivered.slice.size);
            partition.acquired_records = delivered.ranges;
            slices.push(delivered.slice);
        }
        match responses.last_mut().filter(|last| last.topic_id == id.topic_id) {
            Some(last) => last.partitions.push(partition),
            None => responses.push(ShareFetchTopicResponse {
                topic_id: id.topic_id,
                partitions: vec![partition],
            }),
        }
    }
    if !slices.is_empty() {
        call.account.on_fetch_satisfied();
    }
    let response = ShareFetchResponse {
        acquisition_lock_timeout_ms: outcome.lock_ms,
        responses,
        node_endpoints: hints.endpoints,
        ..Default::default()
    };
    Reply::Response { response, slices }
}
