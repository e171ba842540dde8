//! Checks the acknowledgement batches of a request.

use std::ops::Range;

use super::OFFSET_MAX;
use crate::controller::Refusal;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    ACKNOWLEDGE_GAP, ACKNOWLEDGE_REJECT, ACKNOWLEDGE_RENEW, AcknowledgementBatch,
};
use crate::types::Offset;

/// Consecutive offsets with one acknowledge type.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Acknowledgement {
    pub offsets: Range<Offset>,
    pub kind: i8,
}

/// The maximum number of acknowledge types for one partition in a request. It exceeds the record locks that a member
/// can hold there.
const TYPES_MAX: usize = 1 << 16;

/// Validates the acknowledgement batches of one partition, and returns them as ascending offset ranges. `is_renewal` is
/// the request's `is_renew_ack`.
pub fn parse_acknowledgements(
    batches: &[AcknowledgementBatch],
    is_renewal: bool,
) -> Result<Vec<Acknowledgement>, Refusal> {
    let kind_max = if is_renewal { ACKNOWLEDGE_RENEW } else { ACKNOWLEDGE_REJECT };
    let mut all: Vec<Acknowledgement> = Vec::with_capacity(batches.len().min(TYPES_MAX));
    for batch in batches {
        let (first, last, kinds) =
            (batch.first_offset, batch.last_offset, &batch.acknowledge_types);
        let invalid = |reason: String| {
            let message = format!("invalid acknowledgement of offsets {first} to {last}: {reason}");
            Err(Refusal::new(ErrorCode::InvalidRequest, message))
        };
        if first < all.last().map_or(0, |it| it.offsets.end) || first > last || last > OFFSET_MAX {
            return invalid("offsets must ascend and must not overlap".to_owned());
        }
        if kinds.len() != 1 && kinds.len() as u64 != last.abs_diff(first) + 1 {
            return invalid(format!("{} acknowledge types; give one, or one each", kinds.len()));
        }
        if all.len() + kinds.len() > TYPES_MAX {
            return invalid(format!("more than {TYPES_MAX} acknowledge types for one partition"));
        }
        if let Some(kind) = kinds.iter().find(|it| !(ACKNOWLEDGE_GAP..=kind_max).contains(it)) {
            return invalid(format!("acknowledge type {kind} is not allowed in this request"));
        }
        let mut start = first;
        for same in kinds.chunk_by(|a, b| a == b) {
            let end = if kinds.len() == 1 { last + 1 } else { start + same.len() as i64 };
            all.push(Acknowledgement { offsets: start..end, kind: same[0] });
            start = end;
        }
    }
    Ok(all)
}
