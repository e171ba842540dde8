//! Decides whether a batch was written when its response was lost and the broker rejects the retry
//! as out of order. No I/O.
//!
//! Apache Kafka remembers the last five batches of a producer, but its snapshot holds only the last one. After a
//! restart it therefore rejects retries of the other four with `OUT_OF_ORDER_SEQUENCE_NUMBER`, as if they were missing.
//! It still recognises the last batch, so the later batches decide: if one is acknowledged, all batches before it are
//! in the log; if all are rejected, none is in the log.

use crate::protocol::native::Produced;

/// What the producer knows about whether an earlier attempt to send a batch was written to the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Doubt {
    /// No earlier attempt wrote the batch to the log.
    None,
    /// An earlier attempt may have written the batch; the response to a later batch can still settle this.
    Open,
    /// An earlier attempt may have written the batch, and the responses to later batches cannot settle this.
    Lasting,
    /// The acknowledgement of a later batch proves that this batch is in the log.
    Written(Produced),
}

/// The base offset of an acknowledged batch minus its base sequence number.
///
/// As long as the log has all batches of a producer, this difference stays the same, or grows by the number of records
/// that other producers wrote in between.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Skew(i64);

impl Skew {
    pub(super) fn of(produced: &Produced, base_sequence: i32) -> Option<Self> {
        (produced.base_offset >= 0).then(|| Self(produced.base_offset - i64::from(base_sequence)))
    }
}

/// The acknowledgement of a batch that was sent after batches whose outcome is unknown.
#[derive(Debug, Clone, Copy)]
pub(super) struct LaterAck {
    /// The skew (offset minus sequence number) of the last batch acknowledged before the batches
    /// whose outcome is unknown.
    pub(super) skew_before: Option<Skew>,
    pub(super) skew: Option<Skew>,
    /// True if the broker has just rejected a sequence number, which proves that it checks them. A broker that has
    /// forgotten the producer accepts any sequence number, even after a gap.
    pub(super) checks_sequences: bool,
}

impl Doubt {
    /// Returns the updated state of the batch at `base_sequence`, given the acknowledgement of a later batch.
    pub(super) fn after(self, ack: LaterAck, base_sequence: i32) -> Self {
        let written = |base_offset| {
            Self::Written(Produced { base_offset, log_append_time_ms: -1, log_start_offset: -1 })
        };
        match (self, ack.skew_before, ack.skew) {
            (Self::None | Self::Lasting | Self::Written(_), ..) => self,
            (Self::Open, Some(before), Some(skew)) if skew == before => {
                written(skew.0 + i64::from(base_sequence))
            }
            (Self::Open, Some(before), Some(skew)) if skew < before => Self::Lasting,
            (Self::Open, ..) if ack.checks_sequences => written(-1),
            (Self::Open, ..) => Self::Lasting,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_acknowledgement_counts_only_if_no_gap_can_hide_before_it() {
        let offset_after = |skew, checks_sequences| {
            let (skew_before, skew) = (Some(Skew(100)), Some(Skew(skew)));
            match Doubt::Open.after(LaterAck { skew_before, skew, checks_sequences }, 7) {
                Doubt::Written(produced) => Some(produced.base_offset),
                doubt => {
                    assert_eq!(doubt, Doubt::Lasting);
                    None
                }
            }
        };
        assert_eq!(offset_after(100, false), Some(107));
        assert_eq!(offset_after(105, true), Some(-1), "others wrote in between");
        assert_eq!(offset_after(105, false), None, "their records may fill a gap");
        assert_eq!(offset_after(99, true), None, "the log has no room for it");
    }
}
