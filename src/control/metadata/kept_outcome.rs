//! The outcomes of transactions that a deleted topic could not take when they ended.
//!
//! The coordinator stores the outcome here and lets its producer go on. The partition's leader writes the marker when
//! it can, before or after an undelete, and then has the row removed.
//!
//! Invariant: while a partition has the row of a producer, it takes no batch and no other marker of that producer. A leader
//! that may lack the row asks the coordinator about each batch.

use serde::{Deserialize, Serialize};

use super::MetadataImage;
use super::envelope::Row;
use crate::protocol::envelope::{Message, Schema};
use crate::types::{IncarnationId, LeaderEpoch, NodeId, ProducerId, TimestampMs, TopicIdPartition};

pub type OutcomeKey = (TopicIdPartition, ProducerId);

/// A transaction marker that is still to be written, by partition and producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptOutcome {
    pub producer_epoch: i16,
    pub commit: bool,
    pub coordinator_epoch: LeaderEpoch,
    pub is_epoch_bumped: bool,
    /// When the topic was deleted. It tells one deletion of the topic from the next.
    pub deleted_ms: TimestampMs,
    /// The coordinator's process, and the last of its requests for markers that it has given up. Such a request may
    /// still arrive, and must not end a later transaction.
    pub given_up: (NodeId, IncarnationId, u64),
}

impl Message for KeptOutcome {
    const SCHEMA: Schema = Schema { name: "KeptOutcome", number: 237, version: 1, level: 9 };
}

impl Row for KeptOutcome {
    type Key = OutcomeKey;

    fn describe(_: &MetadataImage, _: &OutcomeKey, _: Option<&Self>) -> Option<String> {
        None
    }
}

impl MetadataImage {
    #[inline]
    pub fn kept_outcome(&self, key: &OutcomeKey) -> Option<KeptOutcome> {
        self.rows().get(key)
    }
}
