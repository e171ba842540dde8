//! Blocks of producer ids. A broker hands them out one by one without asking again.
//!
//! They go by the clock: logs may know producers that this image does not, of another cluster that they were imported
//! from, or of blocks that a lost majority had handed out. Whoever got the id of one would be taken for it, and what it
//! writes first for a copy. Ids that a lost controller handed out while its clock was ahead may still come again.

use super::brokers::registered_broker;
use super::{ControllerReply, Decision, Refusal};
use crate::metadata::{MetadataImage, MetadataRecord};
use crate::protocol::ErrorCode;
use crate::types::{BrokerEpoch, NodeId, TimestampMs};

const BLOCK: i64 = 1000;

pub(super) fn allocate(
    image: &MetadataImage,
    now_ms: TimestampMs,
    node_id: NodeId,
    broker_epoch: BrokerEpoch,
) -> Result<Decision, Refusal> {
    registered_broker(image, node_id, broker_epoch)?;
    let first = image.next_producer_id.max(now_ms.saturating_mul(BLOCK));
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
}
