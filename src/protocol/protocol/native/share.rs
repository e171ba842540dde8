//! Calls that the leader of a share-partition makes to other brokers. They need format level 5.

use serde::{Deserialize, Serialize};

use crate::protocol::ErrorCode;
use crate::types::{LeaderEpoch, Offset, TopicIdPartition};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareStateRequest {
    pub group: String,
    pub partition: TopicIdPartition,
    pub leader_epoch: LeaderEpoch,
    /// A random token, new for each load and never 0.
    pub writer: i64,
    pub action: ShareStateAction,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ShareStateAction {
    /// Returns the state, and fences all earlier writers.
    Load,
    /// Fails if the writer has been fenced.
    Check,
    /// Replaces the state, unless a write with this sequence number or a higher one came first.
    Write { sequence: i64, snapshot: ShareSnapshot },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareStateReply {
    /// For a load: the state and the leader epoch under which it was written.
    pub loaded: Result<Option<(ShareSnapshot, LeaderEpoch)>, ErrorCode>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareSnapshot {
    /// Negative until `share.auto.offset.reset` has been applied.
    pub start_offset: Offset,
    /// Offsets that no run covers have not been delivered.
    pub runs: Vec<ShareRun>,
}

/// Consecutive offsets in one state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareRun {
    pub first: Offset,
    pub last: Offset,
    /// As Kafka numbers delivery states.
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
