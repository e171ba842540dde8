//! The rows of a mirror topic and of its partitions, and the state that follows from them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::schema;
use crate::metadata::MetadataImage;
use crate::metadata::envelope::Row;
use crate::protocol::envelope::{Message, Schema};
use crate::types::{LeaderEpoch, Offset, ProducerId, TimestampMs, TopicId, TopicIdPartition};

/// Source epochs that are kept below the high watermark, for a leader that was elected with a shorter log.
const EPOCHS_KEPT: usize = 16;

/// What the operator wants of a mirror topic. A topic that stops follows again only after a resync.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Intent {
    Follow,
    Pause,
    Stop,
    /// Stopped and read-only, because its clients return to the source.
    RollBack,
}

impl Intent {
    pub fn follows(self) -> bool {
        matches!(self, Self::Follow | Self::Pause)
    }
}

/// Keyed by the local topic id.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorTopic {
    /// `None` once the link is deleted.
    pub link: Option<String>,
    /// Zero if the source has no topic ids.
    pub(crate) source_topic_id: TopicId,
    pub intent: Intent,
    /// A copy of the link's option.
    pub follows_start: bool,
    /// It was a local topic first, so groups can have outdated offsets up to [`Mirror::began_at`].
    pub is_adopted: bool,
    /// Earlier topics of this name, whose logs brokers set aside instead of deleting them.
    pub replaces: Vec<TopicId>,
}

impl MirrorTopic {
    /// Whether the source's topic with this id can be the mirrored one. A source without ids reports zero.
    pub fn has_source(&self, topic_id: TopicId) -> bool {
        self.source_topic_id == topic_id || self.source_topic_id.is_zero() || topic_id.is_zero()
    }

    /// The values that its logs have in place of the topic's configs.
    pub(crate) fn overruled_configs(&self) -> &'static [(&'static str, &'static str)] {
        const UNCHANGING: [(&str, &str); 3] =
            [("retention.ms", "-1"), ("retention.bytes", "-1"), ("cleanup.policy", "delete")];
        match self.intent {
            // A repeated rollback finds its place at the source by counting the records here.
            Intent::RollBack => &UNCHANGING,
            Intent::Follow | Intent::Pause if self.follows_start => &UNCHANGING[..2],
            _ => &[],
        }
    }
}

/// Keyed by the local partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mirror {
    /// Counts changes, so that a late request cannot undo a newer one.
    pub version: u32,
    /// Lower leader epochs are the source's.
    pub first_epoch: LeaderEpoch,
    /// Where the log ended before the link wrote to it.
    pub began_at: Offset,
    /// Covers every batch that the link has appended.
    pub source_epochs: SourceEpochs,
    /// No tombstone or marker that this mirror needs can have expired before this time plus `delete.retention.ms`.
    pub current_ms: TimestampMs,
    /// Offsets that the source deleted before they were copied.
    pub skipped: i64,
    /// Batches that were converted from message formats 0 and 1. It trails the log by seconds.
    pub converted: u64,
    /// Why copying has stopped.
    pub failure: Option<String>,
    pub cut_over: Option<CutOver>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CutOver {
    /// The end of the mirrored records.
    pub offset: Offset,
    /// The transactions that were open there, by producer and first offset.
    pub aborted: Vec<(ProducerId, Offset)>,
    /// The end of their abort markers, once those are committed. Clients write from there on.
    pub own_from: Option<Offset>,
    /// Of the leader that recorded `offset`. Every batch from there on has at least this epoch.
    pub leader_epoch: LeaderEpoch,
}

impl CutOver {
    /// Whether it applies to a log that ends at `end`, with a batch of `last_epoch`. A cut-over writes no batch, so a
    /// later election can bring back an earlier leader's longer log. An unclean one can bring a shorter log.
    pub fn fits(&self, end: Offset, last_epoch: Option<LeaderEpoch>) -> bool {
        end == self.offset
            || (end > self.offset && last_epoch.is_none_or(|epoch| epoch >= self.leader_epoch))
    }
}

/// The state of a mirror partition.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum MirrorState {
    Failed,
    PendingStopped,
    Paused,
    Active,
    RolledBack,
    Stopped,
}

impl MirrorState {
    pub const ALL: [Self; 6] = [
        Self::Failed,
        Self::PendingStopped,
        Self::Paused,
        Self::Active,
        Self::RolledBack,
        Self::Stopped,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::Failed => "FAILED",
            Self::PendingStopped => "PENDING_STOPPED",
            Self::Paused => "PAUSED",
            Self::Active => "ACTIVE",
            Self::RolledBack => "ROLLED_BACK",
            Self::Stopped => "STOPPED",
        }
    }

    pub fn follows(self) -> bool {
        matches!(self, Self::Failed | Self::Paused | Self::Active)
    }
}

impl Mirror {
    pub(crate) fn new(first_epoch: LeaderEpoch, began_at: Offset, current_ms: TimestampMs) -> Self {
        Self {
            version: 0,
            first_epoch,
            began_at,
            source_epochs: SourceEpochs::default(),
            current_ms,
            skipped: 0,
            converted: 0,
            failure: None,
            cut_over: None,
        }
    }

    /// A copy with the next version.
    pub fn next(&self) -> Self {
        Self { version: self.version.wrapping_add(1), ..self.clone() }
    }

    pub fn own_from(&self) -> Option<Offset> {
        self.cut_over.as_ref()?.own_from
    }

    pub fn state(&self, intent: Intent, is_link_paused: bool) -> MirrorState {
        match intent {
            Intent::Stop | Intent::RollBack if self.own_from().is_none() => {
                MirrorState::PendingStopped
            }
            Intent::Stop => MirrorState::Stopped,
            Intent::RollBack => MirrorState::RolledBack,
            _ if self.failure.is_some() => MirrorState::Failed,
            Intent::Follow if !is_link_paused => MirrorState::Active,
            Intent::Follow | Intent::Pause => MirrorState::Paused,
        }
    }
}

/// The source's leader epochs, in the order in which they were noted. `NONE` marks offsets without one.
///
/// Each has the first offset that was copied under it, and the local epoch of the leader that noted it. An earlier
/// leader can return with uncommitted batches, so a later one's notes must not replace its own.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceEpochs(Vec<(LeaderEpoch, Offset, LeaderEpoch)>);

impl SourceEpochs {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Of the batch that ends at `offset`, and was appended here under the epoch `local`.
    pub fn at(&self, offset: Offset, local: LeaderEpoch) -> Option<LeaderEpoch> {
        let found = self.0.iter().rfind(|(_, first, by)| *first <= offset && *by <= local);
        found.map(|(epoch, ..)| *epoch)
    }

    pub fn push(&mut self, epoch: LeaderEpoch, first: Offset, local: LeaderEpoch) {
        self.0.push((epoch, first, local));
    }

    pub fn prune(&mut self, high_watermark: Offset) {
        let last = self.0.iter().rposition(|(_, first, _)| *first < high_watermark);
        self.0.drain(..last.map_or(0, |last| (last + 1).saturating_sub(EPOCHS_KEPT)));
    }
}

impl Message for MirrorTopic {
    const SCHEMA: Schema = schema("MirrorTopic", 2);
}

impl Row for MirrorTopic {
    type Key = TopicId;

    fn describe(image: &MetadataImage, id: &TopicId, row: Option<&Self>) -> Option<String> {
        let state = match row?.intent {
            Intent::Follow => "follows its source",
            Intent::Pause => "is paused",
            Intent::Stop => "is cut over",
            Intent::RollBack => "is rolled back",
        };
        Some(format!("mirror topic {} {state}", topic_name(image, *id)))
    }
}

impl Message for Mirror {
    const SCHEMA: Schema = schema("Mirror", 3);
}

impl Row for Mirror {
    type Key = TopicIdPartition;

    fn describe(image: &MetadataImage, id: &Self::Key, row: Option<&Self>) -> Option<String> {
        let name = format!("mirror {}-{}", topic_name(image, id.topic_id), id.partition);
        match (&row?.cut_over, &row?.failure) {
            (Some(cut_over), _) => Some(format!("{name} stopped at offset {}", cut_over.offset)),
            (None, Some(failure)) => Some(format!("{name} failed: {failure}")),
            (None, None) => None,
        }
    }
}

pub(super) fn topic_name(image: &MetadataImage, id: TopicId) -> String {
    image.topic_by_id(id).map_or_else(|| id.to_string(), |topic| topic.name.to_string())
}
