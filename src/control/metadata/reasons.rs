//! The reasons that one node gives and another acts on, each with the sentence that people read.
//!
//! Invariant: format level 8 stores and sends only the sentence, and nodes of that level read it too. So a sentence
//! keeps its exact words, and only `format::level_8::reasons` turns it back into its reason.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::types::text::count;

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

/// What a note of a cluster link says.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum NoteReason {
    /// The link selects the topic, and creates no mirror for it.
    NotMirrored { cause: String },
    /// The group still has consumers at the source. Only a full sync pass finds this.
    HasMembers,
    /// So many ACLs of the source deny Write to all users, as those of `link promote` do.
    FencesNotCopied(usize),
    /// A sentence that is only shown.
    Other(String),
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
            Self::Other(text) => f.write_str(text),
        }
    }
}
