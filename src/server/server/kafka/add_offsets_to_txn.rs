//! AddOffsetsToTxn: the offsets of a group become part of a transaction.

use super::dispatch::{Call, Reply};
use super::transactions::known_to;
use crate::coordinator::Producer;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};

/// From here on, clients know PRODUCER_FENCED.
const FENCED_FROM: i16 = 2;

pub(super) async fn handle(
    call: Call,
    request: AddOffsetsToTxnRequest,
) -> Reply<AddOffsetsToTxnResponse> {
    let producer = Producer { id: request.producer_id, epoch: request.producer_epoch };
    let (id, group) = (&request.transactional_id, &request.group_id);
    let added = call.service().add_offsets_to_transaction(&call.context, id, producer, group);
    let code = added.await.err().unwrap_or(ErrorCode::None);
    let error_code = known_to(call.version, FENCED_FROM, code).code();
    AddOffsetsToTxnResponse { error_code, ..Default::default() }.into()
}
