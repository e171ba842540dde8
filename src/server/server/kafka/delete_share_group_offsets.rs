//! DeleteShareGroupOffsets: deletes the offsets that a share group without members has for the
//! given topics.

use super::dispatch::{Call, Reply};
use super::refusal::{outcome, outcome_of};
use super::view;
use crate::protocol::kafka::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse, DeletedShareOffsetsTopic,
};

pub(super) async fn handle(
    call: Call,
    request: DeleteShareGroupOffsetsRequest,
) -> Reply<DeleteShareGroupOffsetsResponse> {
    let mut topics: Vec<_> = request.topics.into_iter().map(|topic| topic.topic_name).collect();
    view::name_once(&mut topics, |name| name.as_str());
    let mut response = DeleteShareGroupOffsetsResponse::default();
    match call.service().delete_share_offsets(&call.context, request.group_id, &topics).await {
        Ok(results) => {
            for (topic_name, result) in topics.into_iter().zip(results) {
                let mut row = DeletedShareOffsetsTopic { topic_name, ..Default::default() };
                (row.error_code, row.error_message) = outcome(result.map(|id| row.topic_id = id));
                response.responses.push(row);
            }
        }
        Err(refusal) => (response.error_code, response.error_message) = outcome_of(&refusal),
    }
    response.into()
}
