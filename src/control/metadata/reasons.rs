//! The reasons that one node gives and another acts on, each with the sentence that people read.
//!
//! Invariant: format level 8 stores and sends only the sentence, and nodes of that level read it too. So a sentence
//! keeps its exact words, and only `format::level_8::reasons` turns it back into its reason.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::protocol::{ErrorCode, Refusal};
use crate::types::text::{count, nodes};
use crate::types::{NodeId, TopicPartition};

/// Why the controller has refused a request, for the refusals that a receiver acts on.
#[derive(Debug, Clone, PartialEq, Eq)]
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
}

/// One limit that a change would break.
#[derive(Debug, Clone, PartialEq, Eq)]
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
        }
    }
}

impl From<RefusalReason> for Refusal {
    fn from(reason: RefusalReason) -> Self {
        Self::new(reason.code(), reason.to_string())
    }
}

/// The request with which the absence of a broker began.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub enum AbsenceReason {
    /// The broker has registered, and has not served under that registration yet.
    Registered { node_id: NodeId, after_clean_stop: bool },
    /// The controller has fenced the broker.
    Fenced { node_id: NodeId, cause: String },
    /// The summary of any other request. Empty if the batch names none.
    Other(String),
}

impl fmt::Display for AbsenceReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Registered { node_id, after_clean_stop } => {
                let remark = if *after_clean_stop { "" } else { ", not after a clean stop" };
                write!(f, "register broker {node_id}{remark}")
            }
            Self::Fenced { node_id, cause } => write!(f, "fence broker {node_id}: {cause}"),
            Self::Other(summary) => f.write_str(summary),
        }
    }
}

/// Why a replica is offline although its broker runs and has no failed log directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReplicaFault {
    /// Only the replica's broker knows this. The metadata takes such a replica for damaged.
    NotCreated {
        cause: String,
    },
    Damaged(Repair),
}

/// Where a damaged log gets its records back from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Repair {
    FromLeader,
    NoLeader,
    IsLeader,
}

impl fmt::Display for ReplicaFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotCreated { cause } => write!(f, "its log cannot be created: {cause}"),
            Self::Damaged(repair) => f.write_str(match repair {
                Repair::FromLeader => "its log is damaged, and waits for repair from the leader",
                Repair::NoLeader => "its log is damaged, and no leader can repair it",
                Repair::IsLeader => "its log is damaged",
            }),
        }
    }
}

/// What a note of a cluster link says, for the notes that a command acts on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NoteReason {
    /// The link selects the topic, and creates no mirror for it.
    NotMirrored { cause: String },
    /// The group still has consumers at the source. Only a full sync pass finds this.
    HasMembers,
    /// So many ACLs of the source deny Write to all users, as those of `link promote --fence-source` do.
    FencesNotCopied(usize),
}

impl fmt::Display for NoteReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotMirrored { cause } => write!(f, "it is selected and has no mirror: {cause}"),
            Self::HasMembers => f.write_str(
                "it still has members at the source; what they commit after a cut-over is not copied",
            ),
            Self::FencesNotCopied(number) => write!(
                f,
                "not copied: {} denying all users to write, which would stop producers after the cut-over",
                count(*number, "ACL")
            ),
        }
    }
}
