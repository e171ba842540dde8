//! Whether a batch is in the log, when its response was lost and the broker calls the next attempt out of order. Pure.
//!
//! Apache Kafka recognises the last five batches of a producer, but its snapshot holds only the last one. After a restart it
//! therefore refuses the others with `OUT_OF_ORDER_SEQUENCE_NUMBER`, as if they were missing. It still recognises the last
//! batch, so the later ones decide: if one is acknowledged, all before it are in the log; if all are refused, none is.

use crate::protocol::native::Produced;

/// What earlier attempts of a batch have left open.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Doubt {
    /// No attempt is in the log.
    None,
    /// An attempt may be in the log.
    Open,
    /// An attempt may be in the log, and no later batch can tell.
    Lasting,
    /// The acknowledgement of a later batch shows that it is in the log.
    Written(Produced),
}

/// The offset of an acknowledged batch minus its sequence number.
///
/// While the log has all batches of a producer, this stays the same, or grows by the records of other producers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Skew(i64);

impl Skew {
    pub(super) fn of(produced: &Produced, base_sequence: i32) -> Option<Self> {
        (produced.base_offset >= 0).then(|| Self(produced.base_offset - i64::from(base_sequence)))
    }
}

/// The acknowledgement of a batch that came after some in doubt.
#[derive(Debug, Clone, Copy)]
pub(super) struct LaterAck {
    /// Of the last batch that was acknowledged before those in doubt.
    pub(super) skew_before: Option<Skew>,
    pub(super) skew: Option<Skew>,
    /// The broker has just refused a sequence number. One that has forgotten the producer takes any, even after a gap.
    pub(super) checks_sequences: bool,
}

impl Doubt {
    /// The doubt about the batch at `base_sequence` after this acknowledgement.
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
