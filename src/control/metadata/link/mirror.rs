//! The metadata rows of a mirror topic and of its partitions, and the mirror state that is derived from them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::schema;
use crate::metadata::MetadataImage;
use crate::metadata::envelope::Row;
use crate::protocol::envelope::{Message, Schema};
use crate::types::{LeaderEpoch, Offset, ProducerId, TimestampMs, TopicId, TopicIdPartition};

/// How many source leader epochs are kept below the high watermark, in case a leader with a shorter log is elected.
const EPOCHS_KEPT: usize = 16;

/// The state that the operator has requested for a mirror topic. A stopped topic follows its source again only after
/// `kontiki mirror resync`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Intent {
    Follow,
    Pause,
    Stop,
    /// The topic is stopped and read-only, because its clients are moving back to the source cluster.
    RollBack,
}

impl Intent {
    pub fn follows(self) -> bool {
        matches!(self, Self::Follow | Self::Pause)
    }
}

/// What the cluster metadata stores about a mirror topic, keyed by the local topic id.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorTopic {
    /// The name of the topic's cluster link. `None` once the link is deleted.
    pub link: Option<String>,
    /// The topic's id in the source cluster. Zero if the source has no topic ids.
    pub(crate) source_topic_id: TopicId,
    pub intent: Intent,
    /// True if the topic follows the source's log start offset and runs no retention. A copy of
    /// `LinkOptions::follows_start`.
    pub follows_start: bool,
    /// True if the topic existed locally before it became a mirror, so groups may have outdated offsets up to
    /// [`Mirror::began_at`].
    pub is_adopted: bool,
    /// The ids of earlier local topics of this name that this mirror topic has replaced. Brokers keep their logs in
    /// `-stray` directories instead of deleting them.
    pub replaces: Vec<TopicId>,
}

impl MirrorTopic {
    /// Whether the source topic with this id can be the one that is mirrored. A source without topic ids reports zero,
    /// which matches any id.
    pub fn has_source(&self, topic_id: TopicId) -> bool {
        self.source_topic_id == topic_id || self.source_topic_id.is_zero() || topic_id.is_zero()
    }

    /// The topic config overrides that keep a mirror from deleting records by itself. Retention is off while it follows
    /// the source's log start offset; during a rollback to the source, compaction is off too.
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

/// What the cluster metadata stores about a mirror partition, keyed by the local partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mirror {
    /// Incremented with each change of this mirror partition's metadata, so that a delayed request cannot undo a newer
    /// one.
    pub version: u32,
    /// The partition's first local leader epoch as a mirror. A lower epoch in a client's request is taken to be one of
    /// the source cluster's.
    pub first_epoch: LeaderEpoch,
    /// The log end offset before the link first wrote to the partition.
    pub began_at: Offset,
    /// The source's leader epochs for all batches that the link has appended.
    pub source_epochs: SourceEpochs,
    /// A time at which the mirror had caught up with its source. Until `delete.retention.ms` after this time, the
    /// source still has every tombstone and transaction marker that the mirror needs.
    pub current_ms: TimestampMs,
    /// The number of offsets that the source deleted before they were copied.
    pub skipped: i64,
    /// The number of batches that were converted from message formats 0 and 1. The count lags the log by a few seconds.
    pub converted: u64,
    /// The error that has stopped copying, if any.
    pub failure: Option<String>,
    pub cut_over: Option<CutOver>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CutOver {
    /// The offset at which the mirrored records end.
    pub offset: Offset,
    /// The transactions that were open at the cut-over offset and are aborted, as producer id and first offset.
    pub aborted: Vec<(ProducerId, Offset)>,
    /// The first offset for local clients' writes after mirroring has ended. It follows the markers that abort the
    /// transactions left open by the source. `None` until those markers are committed.
    pub own_from: Option<Offset>,
    /// The epoch of the leader that recorded the cut-over at `offset`, where the mirrored records end. Every batch from
    /// `offset` on has at least this epoch.
    pub leader_epoch: LeaderEpoch,
}

impl CutOver {
    /// Whether the recorded cut-over is valid for a log that ends at `end` with a batch of `last_epoch`. A cut-over
    /// writes no batch, so it can become invalid: a later election can bring back an earlier leader's longer log, and
    /// an unclean election a shorter one.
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

    /// Returns a copy of this row with `version` incremented.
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

/// The source cluster's leader epochs of a mirror partition, in the order in which they were recorded. `NONE` marks
/// offsets without an epoch.
///
/// Each entry has the source epoch, the first offset copied under it, and the local epoch of the leader that recorded
/// it. An earlier leader can return with uncommitted batches, so a later leader's entries must not replace the earlier
/// leader's.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceEpochs(Vec<(LeaderEpoch, Offset, LeaderEpoch)>);

impl SourceEpochs {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// The source leader epoch of the batch that ends at `offset` and was appended locally in leader epoch `local`.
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
