//! Blocks of producer ids. A broker hands them out one by one without asking again.
//!
//! They go by the clock: logs may know producers that this image does not, of another cluster that they were imported
//! from, or of blocks that a lost majority had handed out. Whoever got the id of one would be taken for it, and what it
//! writes first for a copy. A lost controller's clock may have been ahead, so the recovery of a quorum also starts a new
//! era: a range of ids of its own, within which they go by the clock again.

use super::brokers::registered_broker;
use super::{ControllerReply, Decision, Refusal};
use crate::metadata::{MetadataImage, MetadataRecord};
use crate::protocol::ErrorCode;
use crate::types::{BrokerEpoch, NodeId, TimestampMs};

const BLOCK: i64 = 1000;
/// The ids of one era last until the year 2255.
const ERA: i64 = 1 << 53;
/// From here on, ids belong to restored producers.
const ERAS_END: i64 = 1 << 62;

/// The record that starts the next era; `None` after the last one.
pub fn next_era(image: &MetadataImage) -> Option<MetadataRecord> {
    let next = era_start(image).saturating_add(ERA);
    (next < ERAS_END).then_some(MetadataRecord::ProducerIds { next })
}

/// How many recoveries of the quorum this metadata has been through.
pub fn era(image: &MetadataImage) -> i64 {
    image.next_producer_id / ERA
}

fn era_start(image: &MetadataImage) -> i64 {
    image.next_producer_id - image.next_producer_id % ERA
}

pub(super) fn allocate(
    image: &MetadataImage,
    now_ms: TimestampMs,
    node_id: NodeId,
    broker_epoch: BrokerEpoch,
) -> Result<Decision, Refusal> {
    registered_broker(image, node_id, broker_epoch)?;
    let by_clock = era_start(image).saturating_add(now_ms.saturating_mul(BLOCK));
    let first = image.next_producer_id.max(by_clock);
    let next = first
        .checked_add(BLOCK)
        .ok_or_else(|| Refusal::new(ErrorCode::UnknownServerError, "producer ids are exhausted"))?;
    Ok(Decision {
        records: vec![MetadataRecord::ProducerIds { next }],
        reply: Ok(ControllerReply::AllocateProducerIds { first, count: BLOCK }),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::test_support::*;

    #[test]
    fn blocks_are_disjoint_and_ask_for_a_registration() {
        let mut image = image_with_brokers(1);
        let epoch = image.broker(NodeId(1)).unwrap().broker_epoch;
        // The clock may stand still, and go back.
        for (now_ms, first) in [(7, 7000), (7, 8000), (5, 9000), (12, 12_000)] {
            let decision = allocate(&image, now_ms, NodeId(1), epoch).unwrap();
            let expected = ControllerReply::AllocateProducerIds { first, count: 1000 };
            assert_eq!(decision.reply, Ok(expected));
            apply(&mut image, decision.records);
        }
        let code = |node, epoch| allocate(&image, 0, NodeId(node), epoch).unwrap_err().code;
        assert_eq!(code(1, BrokerEpoch(0)), ErrorCode::StaleBrokerEpoch);
        assert_eq!(code(2, epoch), ErrorCode::BrokerIdNotRegistered);
    }

    #[test]
    fn a_new_era_leaves_the_ids_of_a_fast_clock_behind_and_follows_the_clock_again() {
        let mut survivor = image_with_brokers(1);
        let epoch = survivor.broker(NodeId(1)).unwrap().broker_epoch;
        let first = |image: &MetadataImage, now_ms| match allocate(image, now_ms, NodeId(1), epoch)
        {
            Ok(Decision {
                reply: Ok(ControllerReply::AllocateProducerIds { first, .. }), ..
            }) => first,
            other => panic!("{other:?}"),
        };
        let (now_ms, ahead_ms) = (1_800_000_000_000, 1_900_000_000_000);
        let known = allocate(&survivor, ahead_ms, NodeId(1), epoch).unwrap().records;
        apply(&mut survivor, known);
        let lost = first(&survivor, ahead_ms);
        assert_eq!(first(&survivor, now_ms), lost, "without a new era");
        assert_eq!(era(&survivor), 0);
        let next = next_era(&survivor).unwrap();
        apply(&mut survivor, vec![next]);
        assert_eq!(era(&survivor), 1);
        assert!(first(&survivor, now_ms) >= lost + BLOCK);
        assert_eq!(first(&survivor, now_ms + 1), first(&survivor, now_ms) + BLOCK);
    }
}
