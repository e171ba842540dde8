//! OffsetCommit: a group says how far it has read.

use super::dispatch::{Call, Reply};
use crate::protocol::kafka::{OffsetCommitRequest, OffsetCommitResponse};

pub(super) async fn handle(
    call: Call,
    request: OffsetCommitRequest,
) -> Reply<OffsetCommitResponse> {
    let topics =
        call.service().commit_offsets(&call.context, request, None, Some(call.version)).await;
    OffsetCommitResponse { topics, ..Default::default() }.into()
}
