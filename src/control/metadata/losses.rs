//! Losses that the settings or an operator have permitted, or that a recovery could not prevent. Each stays in the
//! metadata until an operator confirms it (`docs/recovery.md`, "After a loss").

use std::fmt;

use serde::{Deserialize, Serialize};

use super::MetadataImage;
use super::envelope::Row;
use crate::protocol::envelope::{Message, Schema};
use crate::types::{LeaderEpoch, NodeId, Offset};

/// The most losses that one line of the history names.
const DESCRIBED_MAX: usize = 100;

/// One loss. Its partition is named, because the topic may be gone from the metadata.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Loss {
    /// A replica that may lack acknowledged records was elected. `end` is where its log ended, if the controller knew.
    Election {
        topic: String,
        partition: i32,
        leader: NodeId,
        epoch: LeaderEpoch,
        end: Option<Offset>,
    },
    /// A replica gave up the offsets from `from` to before `to`, which may have been acknowledged.
    Records {
        topic: String,
        partition: i32,
        node: NodeId,
        from: Offset,
        to: Offset,
        is_saved: bool,
    },
    /// A node had applied changes of the metadata that the quorum has lost.
    Metadata { node: NodeId },
}

impl Loss {
    pub fn topic(&self) -> Option<&str> {
        match self {
            Self::Election { topic, .. } | Self::Records { topic, .. } => Some(topic),
            Self::Metadata { .. } => None,
        }
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Election { topic, partition, leader, epoch, end } => {
                write!(
                    f,
                    "unclean election of broker {leader} for {topic}-{partition} in epoch {epoch}: "
                )?;
                match end {
                    Some(end) => write!(f, "any earlier records from offset {end} on are lost"),
                    None => write!(f, "any earlier records beyond its log are lost"),
                }
            }
            Self::Records { topic, partition, node, from, to, is_saved } => {
                let fate =
                    if *is_saved { "are in a -stray directory" } else { "could not be saved" };
                write!(
                    f,
                    "broker {node} gave up offsets {from} to {} of {topic}-{partition}, which {fate}",
                    to - 1
                )
            }
            Self::Metadata { node } => write!(
                f,
                "node {node} knew changes of topics, configs, users or ACLs that the quorum has lost; its metadata \
                 directory has them in set-aside-N"
            ),
        }
    }
}

/// Describes the first `max` of `losses`, and counts the others.
pub fn listed(losses: &[Loss], max: usize) -> String {
    let first = losses.iter().take(max).map(ToString::to_string);
    let more =
        losses.len().checked_sub(max).filter(|it| *it > 0).map(|it| format!("and {it} more"));
    Vec::from_iter(first.chain(more)).join("; ")
}

/// The unconfirmed losses of one decision. Its key is the [`LossCount`] before them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Losses(pub Vec<Loss>);

impl Message for Losses {
    const SCHEMA: Schema = Schema { name: "Losses", number: 232, version: 1, level: 9 };
}

impl Row for Losses {
    type Key = u64;

    fn describe(_: &MetadataImage, _: &u64, row: Option<&Self>) -> Option<String> {
        Some(listed(&row?.0, DESCRIBED_MAX))
    }
}

/// The number of losses in the life of the cluster, confirmed or not.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LossCount(pub u64);

impl Message for LossCount {
    const SCHEMA: Schema = Schema { name: "LossCount", number: 233, version: 1, level: 9 };
}

impl Row for LossCount {
    type Key = ();

    fn describe(_: &MetadataImage, (): &(), _: Option<&Self>) -> Option<String> {
        None
    }
}

impl MetadataImage {
    pub fn loss_count(&self) -> u64 {
        self.rows::<LossCount>().get(&()).map_or(0, |it| it.0)
    }

    /// The losses that no operator has confirmed, oldest first.
    pub fn unconfirmed_losses(&self) -> Vec<Loss> {
        let mut rows = Vec::from_iter(self.rows::<Losses>().iter());
        rows.sort_by_key(|(key, _)| *key);
        rows.into_iter().flat_map(|(_, row)| row.0).collect()
    }
}
