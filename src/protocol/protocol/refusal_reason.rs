//! The typed reasons of refusals, and their sentences.
//!
//! Invariant: while format level 8 is served, a sentence keeps its exact words. That level sends only the sentence, and
//! release 0.4.0 finds in it the name to hide.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{ErrorCode, Refusal};
use crate::types::text::{count, nodes};
use crate::types::{NodeId, TopicPartition};

/// Why the controller has refused a request, for the refusals that a receiver acts on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RefusalReason {
    /// The name of a new topic differs from an `existing` one only in '.' and '_'. `None` hides the existing name.
    NameCollision { name: String, existing: Option<String> },
    /// A drain would leave `partition` without a leader. `None` hides the partition's name.
    LastInSyncReplica { node_id: NodeId, partition: Option<TopicPartition> },
    /// A drain would leave so many `partitions` below their minimum ISR. `lagging` has the brokers of their replicas
    /// that are out of sync, or is `None` if they have no replica to wait for.
    DrainStopsWrites { node_id: NodeId, partitions: usize, lagging: Option<Vec<NodeId>> },
    /// A change would break these limits of a topic or a prefix.
    OverLimits(Vec<Breach>),
    /// The caller's access has changed since the metadata by which a node allowed the request.
    OutdatedAccess,
}

/// One limit that a change would break.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Breach {
    /// The figure that is beyond the limit, and how to stay within it.
    pub problem: String,
    /// The command that eases the limit enough.
    pub easing: String,
}

impl RefusalReason {
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::NameCollision { .. } => ErrorCode::InvalidTopicException,
            Self::LastInSyncReplica { .. }
            | Self::DrainStopsWrites { .. }
            | Self::OverLimits(_) => ErrorCode::PolicyViolation,
            Self::OutdatedAccess => ErrorCode::LeaderNotAvailable,
        }
    }
}

impl fmt::Display for RefusalReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NameCollision { name, existing } => {
                let other = existing
                    .as_ref()
                    .map_or_else(|| "another name".to_owned(), |it| format!("existing topic {it}"));
                write!(f, "{name} collides with {other}: metrics show '.' as '_'")
            }
            Self::LastInSyncReplica { node_id, partition } => write!(
                f,
                "node {node_id} is the only in-sync replica of {}, which would have no leader; \
                 wait for another replica, add one, or force the drain",
                partition.as_ref().map_or_else(|| "a partition".to_owned(), ToString::to_string)
            ),
            Self::DrainStopsWrites { node_id, partitions, lagging } => {
                let remedy = match lagging {
                    None => "raise their replication factor".to_owned(),
                    Some(it) => {
                        format!("wait until broker {} is undrained, running and in sync", nodes(it))
                    }
                };
                write!(
                    f,
                    "draining broker {node_id} would stop writes to {} by leaving fewer than \
                     min.insync.replicas in sync; {remedy}, or force the drain",
                    count(*partitions, "partition")
                )
            }
            Self::OverLimits(breaches) => {
                let each = breaches.iter().map(|Breach { problem, easing }| {
                    format!("{problem}, or have an administrator run `{easing}`")
                });
                f.write_str(&Vec::from_iter(each).join(". Also, "))
            }
            Self::OutdatedAccess => f.write_str(
                "nothing was changed: the caller's access has changed, and the node that took the \
                 request does not have that metadata yet; try another node",
            ),
        }
    }
}

impl From<RefusalReason> for Refusal {
    fn from(reason: RefusalReason) -> Self {
        Self { code: reason.code(), message: reason.to_string(), reason: Some(Box::new(reason)) }
    }
}
