//! OffsetCommit: a group says how far it has read.

use super::dispatch::{Call, Reply};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{OffsetCommitRequest, OffsetCommitResponse, OffsetCommitTopicResponse};

/// From this version on, topics are named by id.
const IDS_FROM: i16 = 10;

pub(super) async fn handle(
    call: Call,
    request: OffsetCommitRequest,
) -> Reply<OffsetCommitResponse> {
    let mut topics =
        call.service().commit_offsets(&call.context, request, None, Some(call.version)).await;
    if call.version >= IDS_FROM {
        refuse_zero_ids(&mut topics);
    }
    OffsetCommitResponse { topics, ..Default::default() }.into()
}

/// For versions that name topics by id. The coordinator takes a zero id for a topic with an empty name.
pub(super) fn refuse_zero_ids(topics: &mut [OffsetCommitTopicResponse]) {
    let rows = topics.iter_mut().filter(|it| it.topic_id.is_zero()).flat_map(|it| &mut it.partitions);
    for row in rows.filter(|it| it.error_code != ErrorCode::GroupAuthorizationFailed.code()) {
        row.error_code = ErrorCode::UnknownTopicId.code();
    }
}
