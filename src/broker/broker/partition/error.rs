//! Why a partition refuses.

use std::time::Duration;

use crate::protocol::ErrorCode;
use crate::protocol::native::PartitionError;
use crate::record;
use crate::replication::FollowerRefusal;
use crate::storage::{AppendError, Error as StorageError};
use crate::types::{LeaderEpoch, NodeId};

pub(super) fn not_leader(me: NodeId, leader: Option<(NodeId, LeaderEpoch)>) -> PartitionError {
    let leader = leader.filter(|(node, _)| *node != me);
    let message = match leader {
        Some((node, epoch)) => format!("the leader is broker {node} (leader epoch {epoch})"),
        None => "the leader is unknown".to_owned(),
    };
    PartitionError {
        code: ErrorCode::NotLeaderOrFollower,
        message,
        leader,
        record_errors: Vec::new(),
    }
}

/// For a request that was under way when its topic was deleted. Kafka gives this code even if the request has topic ids.
pub(super) fn topic_deleted() -> PartitionError {
    PartitionError::new(ErrorCode::UnknownTopicOrPartition, "the topic was deleted")
}

/// Why a follower could not do what the leader's message said.
#[derive(Debug, thiserror::Error)]
pub enum FollowerError {
    #[error(transparent)]
    Refused(#[from] FollowerRefusal),
    #[error("received a batch of leader epoch {found} in leader epoch {current}")]
    ForeignEpoch { found: LeaderEpoch, current: LeaderEpoch },
    #[error("malformed batch: {0}")]
    Malformed(#[from] record::Refusal),
    #[error(transparent)]
    Append(#[from] AppendError),
    #[error(transparent)]
    Storage(#[from] StorageError),
}

/// What the follower's side of the stream does about a partition now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NextStep {
    /// Nothing: the message was of a subscription that is over.
    Ignore,
    /// Subscribes under a new slot.
    SubscribeAgain,
    /// The same, after a while.
    SubscribeAfter(Duration),
    /// Waits for an image with a new leader epoch.
    AwaitImage,
}

/// Followers retry this soon: mostly the leader's image is a moment behind.
pub(super) const BACKOFF: Duration = Duration::from_millis(20);
/// After trouble with the bytes: they will not be better at once.
const TROUBLE_BACKOFF: Duration = Duration::from_millis(500);

impl FollowerError {
    /// The disk is the reason.
    pub fn is_storage(&self) -> bool {
        matches!(self, Self::Append(AppendError::Storage(_)) | Self::Storage(_))
    }

    pub fn next_step(&self) -> NextStep {
        match self {
            Self::Refused(FollowerRefusal::StaleSlot) => NextStep::Ignore,
            Self::Refused(FollowerRefusal::Gap { .. }) => NextStep::SubscribeAfter(BACKOFF),
            Self::ForeignEpoch { .. } | Self::Malformed(_) => {
                NextStep::SubscribeAfter(TROUBLE_BACKOFF)
            }
            // The directory stays in service, so no image is on its way.
            Self::Append(AppendError::Storage(error)) | Self::Storage(error) if error.passes() => {
                NextStep::SubscribeAfter(TROUBLE_BACKOFF)
            }
            Self::Append(AppendError::Storage(_) | AppendError::Closed)
            | Self::Refused(FollowerRefusal::BelowHighWatermark { .. })
            | Self::Storage(_) => NextStep::AwaitImage,
            Self::Append(_) => NextStep::SubscribeAfter(TROUBLE_BACKOFF),
        }
    }

    pub(in crate::broker) fn is_gap(&self) -> bool {
        matches!(self, Self::Refused(FollowerRefusal::Gap { .. }))
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::sync::Arc;

    use rustix::io::Errno;

    use super::*;

    #[test]
    fn what_leaves_the_directory_in_service_is_tried_again() {
        let next_step = |errno: Errno| {
            let source = Arc::new(io::Error::from_raw_os_error(errno.raw_os_error()));
            let error = StorageError::Io { action: "create", path: "t-0/0.log".into(), source };
            let in_append = FollowerError::Append(AppendError::Storage(error.clone()));
            assert_eq!(in_append.next_step(), FollowerError::Storage(error).next_step());
            in_append.next_step()
        };
        for passes in [Errno::NOSPC, Errno::DQUOT, Errno::MFILE, Errno::NFILE] {
            assert_eq!(next_step(passes), NextStep::SubscribeAfter(TROUBLE_BACKOFF), "{passes:?}");
        }
        assert_eq!(next_step(Errno::IO), NextStep::AwaitImage, "the directory goes offline");
    }
}
