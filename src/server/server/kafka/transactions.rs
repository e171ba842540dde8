//! What the handlers of transactions share.

use crate::protocol::ErrorCode;

/// PRODUCER_FENCED only for clients that know it.
pub(super) fn known_to(version: i16, fenced_from: i16, code: ErrorCode) -> ErrorCode {
    match code {
        ErrorCode::ProducerFenced if version < fenced_from => ErrorCode::InvalidProducerEpoch,
        code => code,
    }
}
