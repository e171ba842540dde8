//! EndTxn: answered when the outcome is decided for good; the partitions hear of it afterwards.

use super::dispatch::{Call, Reply};
use super::transactions::known_to;
use crate::coordinator::Producer;
use crate::coordinator::transaction::EPOCH_BUMP_FROM;
use crate::protocol::kafka::{EndTxnRequest, EndTxnResponse};

/// From here on, clients know PRODUCER_FENCED.
const FENCED_FROM: i16 = 2;
/// From here on, they take the identity for their next transaction from the answer.
const EPOCH_BUMPED_FROM: i16 = 5;

pub(super) async fn handle(call: Call, request: EndTxnRequest) -> Reply<EndTxnResponse> {
    let producer = Producer { id: request.producer_id, epoch: request.producer_epoch };
    let version = if call.version < EPOCH_BUMPED_FROM { 0 } else { EPOCH_BUMP_FROM };
    let id = &request.transactional_id;
    let ended = call
        .service()
        .end_transaction(&call.context, id, producer, request.committed, version)
        .await;
    match ended {
        Ok(Producer { id, epoch }) => {
            EndTxnResponse { producer_id: id, producer_epoch: epoch, ..Default::default() }
        }
        Err(code) => EndTxnResponse {
            error_code: known_to(call.version, FENCED_FROM, code).code(),
            ..Default::default()
        },
    }
    .into()
}
