//! InitProducerId: an identity for an idempotent producer, or the one of a transactional id.

use super::dispatch::{Call, Reply};
use super::transactions::known_to;
use crate::coordinator::Producer;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{InitProducerIdRequest, InitProducerIdResponse};

/// From here on, clients know PRODUCER_FENCED.
const FENCED_FROM: i16 = 4;

pub(super) async fn handle(
    call: Call,
    request: InitProducerIdRequest,
) -> Reply<InitProducerIdResponse> {
    let service = call.service();
    let result = match (&request.transactional_id, expected(&request)) {
        (_, Err(code)) => Err(code),
        (None, _) => service.init_producer_id(&call.context).await.map_err(|refusal| refusal.code),
        (Some(id), Ok(expected)) => {
            let timeout_ms = request.transaction_timeout_ms;
            service.init_transactional_producer(&call.context, id, timeout_ms, expected).await
        }
    };
    let mut response = InitProducerIdResponse::default();
    match result {
        Ok(producer) => {
            response.producer_id = producer.id;
            response.producer_epoch = producer.epoch;
        }
        Err(code) => {
            response.error_code = known_to(call.version, FENCED_FROM, code).code();
            response.producer_epoch = -1;
        }
    }
    response.into()
}

/// Who the caller was, if it says so.
fn expected(request: &InitProducerIdRequest) -> Result<Option<Producer>, ErrorCode> {
    let producer = Producer { id: request.producer_id, epoch: request.producer_epoch };
    match (producer.id < 0, producer.epoch < 0) {
        (true, true) => Ok(None),
        (false, false) => Ok(Some(producer)),
        _ => Err(ErrorCode::InvalidRequest),
    }
}
