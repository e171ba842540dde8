//! OffsetDelete: a group forgets how far it has read of some partitions.

use super::dispatch::{Call, Reply};
use crate::protocol::kafka::{OffsetDeleteRequest, OffsetDeleteResponse};

pub(super) async fn handle(
    call: Call,
    request: OffsetDeleteRequest,
) -> Reply<OffsetDeleteResponse> {
    let deleted = call.service().delete_offsets(&call.context, request);
    let refused = |code: crate::protocol::ErrorCode| OffsetDeleteResponse {
        error_code: code.code(),
        ..Default::default()
    };
    deleted.await.unwrap_or_else(refused).into()
}
