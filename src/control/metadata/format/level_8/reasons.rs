//! Reads a typed reason from its sentence, which is all that format level 8 stores and sends of it.
//!
//! Invariant: a reason is returned only if it gives exactly the text that it was read from. So the conversion loses
//! nothing, and a text with other words is never half understood.

use std::fmt::Display;

use crate::metadata::reasons::{NoteReason, Repair, ReplicaFault};
use crate::protocol::native::WireError;
use crate::protocol::{Breach, ErrorCode, Refusal, RefusalReason};
use crate::types::{NodeId, TopicPartition};

/// The first of `candidates` whose sentence is `text`.
fn exact<T: Display>(text: &str, candidates: impl IntoIterator<Item = Option<T>>) -> Option<T> {
    candidates.into_iter().flatten().find(|it| it.to_string() == text)
}

/// What stands between the first `before` in `text` and the next `after`.
fn between<'a>(text: &'a str, before: &str, after: &str) -> Option<&'a str> {
    Some(text.split_once(before)?.1.split_once(after)?.0)
}

fn node(text: &str) -> Option<NodeId> {
    text.parse().ok().map(NodeId)
}

/// `None` for a refusal that has no typed reason, or whose names are hidden already.
pub fn refusal_reason(refusal: &Refusal) -> Option<RefusalReason> {
    let text = &*refusal.message;
    let candidates =
        [name_collision(text), last_in_sync_replica(text), stops_writes(text), breaches(text)];
    exact(text, candidates).filter(|it| it.code() == refusal.code)
}

fn name_collision(text: &str) -> Option<RefusalReason> {
    Some(RefusalReason::NameCollision {
        name: text.split_once(' ')?.0.to_owned(),
        existing: Some(between(text, "existing topic ", ":")?.to_owned()),
    })
}

fn last_in_sync_replica(text: &str) -> Option<RefusalReason> {
    Some(RefusalReason::LastInSyncReplica {
        node_id: node(between(text, "node ", " ")?)?,
        partition: Some(TopicPartition::parse(between(text, "replica of ", ",")?)?),
    })
}

fn stops_writes(text: &str) -> Option<RefusalReason> {
    let lagging = between(text, "until broker ", " ");
    Some(RefusalReason::DrainStopsWrites {
        node_id: node(between(text, "broker ", " ")?)?,
        partitions: between(text, "writes to ", " ")?.parse().ok()?,
        lagging: lagging.map(|it| it.split(',').filter_map(node).collect()),
    })
}

fn breaches(text: &str) -> Option<RefusalReason> {
    let each = text.split(". Also, ").map(|text| {
        let (problem, easing) = text.split_once(", or have an administrator run `")?;
        Some(Breach { problem: problem.to_owned(), easing: easing.strip_suffix('`')?.to_owned() })
    });
    each.collect::<Option<_>>().map(RefusalReason::OverLimits)
}

impl ReplicaFault {
    /// `text` is the message of a broker's storage error, or one of the reasons in a `ReplicaVerdict`.
    pub fn of(text: &str) -> Option<Self> {
        let not_created =
            text.split_once(": ").map(|it| Self::NotCreated { cause: it.1.to_owned() });
        let repairs = [Repair::FromLeader, Repair::NoLeader, Repair::IsLeader];
        exact(text, repairs.map(Self::Damaged).map(Some).into_iter().chain([not_created]))
    }
}

impl NoteReason {
    pub fn of(text: &str) -> Self {
        let not_mirrored =
            text.split_once(": ").map(|it| Self::NotMirrored { cause: it.1.to_owned() });
        let fences = between(text, ": ", " ").and_then(|it| it.parse().ok());
        exact(text, [not_mirrored, Some(Self::HasMembers), fences.map(Self::FencesNotCopied)])
            .unwrap_or_else(|| Self::Other(text.to_owned()))
    }
}

/// The error of a native call whose reply has no place for a refusal.
pub fn refusal_as_error(refusal: &Refusal) -> WireError {
    WireError::Failed(refusal.to_string())
}

/// The reverse of [`refusal_as_error`], for a permission that the caller lacks on a topic or the cluster.
pub fn denial_in(error: &WireError) -> Option<Refusal> {
    let WireError::Failed(text) = error else { return None };
    let (_, message) = text.split_once(": ")?;
    let codes = [ErrorCode::TopicAuthorizationFailed, ErrorCode::ClusterAuthorizationFailed];
    exact(text, codes.map(|code| Some(Refusal::new(code, message))))
}
