//! Calls that the leader of a share-partition makes to other brokers.

use serde::{Deserialize, Serialize};

use crate::protocol::ErrorCode;
use crate::types::{LeaderEpoch, Offset, TopicIdPartition};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareStateRequest {
    pub group: String,
    pub partition: TopicIdPartition,
    pub leader_epoch: LeaderEpoch,
    /// The leader's fencing token: a random non-zero number, chosen anew each time the leader loads
    /// the state.
    pub writer: i64,
    pub action: ShareStateAction,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ShareStateAction {
    /// Returns the state, and fences all earlier writers.
    Load,
    /// Checks that this writer still owns the state, and fails if it has been fenced.
    Check,
    /// Replaces the share-partition's stored state, unless a write with the same or a higher sequence number was
    /// already applied.
    Write { sequence: i64, snapshot: ShareSnapshot },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareStateReply {
    /// The result of a request for a share-partition's state. A load returns the stored state and the leader epoch
    /// under which it was written.
    pub loaded: Result<Option<(ShareSnapshot, LeaderEpoch)>, ErrorCode>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareSnapshot {
    /// The share-partition start offset. Negative until `share.auto.offset.reset` has been applied.
    pub start_offset: Offset,
    /// The offset ranges that have a delivery state. Offsets outside these ranges have not been
    /// delivered.
    pub runs: Vec<ShareRun>,
}

/// A range of consecutive offsets with the same delivery state and delivery count.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareRun {
    pub first: Offset,
    pub last: Offset,
    /// The delivery state, in Kafka's numbering.
    pub state: i8,
    pub delivery_count: i16,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeadLettersRequest {
    pub partition: TopicIdPartition,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeadLettersReply {
    pub appended: Result<(), ErrorCode>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;

    #[test]
    fn share_messages_match_their_golden_bytes() {
        Golden::new("share")
            .with::<ShareStateRequest>("ShareStateRequest")
            .with::<ShareStateReply>("ShareStateReply")
            .with::<DeadLettersRequest>("DeadLettersRequest")
            .with::<DeadLettersReply>("DeadLettersReply")
            .check();
    }
}
