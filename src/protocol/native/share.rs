//! Calls that the leader of a share-partition makes to other brokers. They need format level 5.

use serde::{Deserialize, Serialize};

use crate::protocol::ErrorCode;
use crate::types::{LeaderEpoch, Offset, TopicIdPartition};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ShareStateRequest {
    pub(crate) group: String,
    pub(crate) partition: TopicIdPartition,
    pub(crate) leader_epoch: LeaderEpoch,
    /// A random token, new for each load and never 0.
    pub(crate) writer: i64,
    pub(crate) action: ShareStateAction,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ShareStateAction {
    /// Returns the state, and fences all earlier writers.
    Load,
    /// Fails if the writer has been fenced.
    Check,
    /// Replaces the state, unless a write with this sequence number or a higher one came first.
    Write { sequence: i64, snapshot: ShareSnapshot },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ShareStateReply {
    /// For a load: the state and the leader epoch under which it was written.
    pub(crate) loaded: Result<Option<(ShareSnapshot, LeaderEpoch)>, ErrorCode>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ShareSnapshot {
    /// Negative until `share.auto.offset.reset` has been applied.
    pub(crate) start_offset: Offset,
    /// Offsets that no run covers have not been delivered.
    pub(crate) runs: Vec<ShareRun>,
}

/// Consecutive offsets in one state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ShareRun {
    pub(crate) first: Offset,
    pub(crate) last: Offset,
    /// As Kafka numbers delivery states.
    pub(crate) state: i8,
    pub(crate) delivery_count: i16,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DeadLettersRequest {
    pub(crate) partition: TopicIdPartition,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DeadLettersReply {
    pub(crate) appended: Result<(), ErrorCode>,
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
