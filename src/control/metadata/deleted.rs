//! Deleted topics that can still be undeleted.
//!
//! A deletion renames the topic to its *hidden name*, `~TOPIC_ID`, and takes it out of `MetadataImage::topic_ids`. No
//! look-up by name finds it, but it keeps its id, partitions and configs, so replication, elections and tiered storage
//! go on. An undelete renames it back. A purge is the `RemoveTopic` record.
//!
//! Invariant: a topic has its hidden name exactly while it has a [`SoftDeletion`] row, and every rename raises the
//! leader epoch of each partition.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::envelope::{Row, RowChange};
use super::{MetadataImage, PartitionImage, TopicImage};
use crate::protocol::envelope::{Message, Schema};
use crate::types::{ConfigResource, LeaderEpoch, TimestampMs, TopicId};

/// The broker setting for how long a deleted topic is kept.
pub const UNDELETE_WINDOW: &str = "topic.undelete.window.ms";
pub(super) const UNDELETE_WINDOW_DEFAULT: &str = "86400000";

/// The topic name that stands for all deleted topics in DescribeLogDirs, which otherwise leaves them out. Kontiki's own
/// tools need their replicas to plan moves and to empty a log directory.
pub const ALL_DELETED: &str = "~";

/// The type of `MetadataImage::topic_ids`.
pub type TopicNames = imbl::OrdMap<Arc<str>, TopicId>;

/// The envelope schema of a row or request about deleted topics.
pub const fn schema(name: &'static str, number: u16) -> Schema {
    Schema { name, number, version: 1, level: 8 }
}

/// The name that a topic has while it is deleted. No client can create a topic of such a name.
pub fn hidden_name(topic_id: TopicId) -> Arc<str> {
    format!("~{topic_id}").into()
}

/// The topic id in `name`, if it is a [`hidden_name`].
#[inline]
pub fn hidden_id(name: &str) -> Option<TopicId> {
    name.strip_prefix('~')?.parse().ok()
}

/// Whether `name` is the [`hidden_name`] of a topic.
#[inline]
pub fn is_hidden(name: &str) -> bool {
    hidden_id(name).is_some()
}

/// The row of a deleted topic, by topic id. Writing it hides the topic.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SoftDeletion {
    /// The topic's name before the deletion.
    pub name: String,
    pub principal: String,
    pub deleted_ms: TimestampMs,
    /// When the topic is purged. A later change of the window does not move it.
    pub purge_ms: TimestampMs,
}

impl Message for SoftDeletion {
    const SCHEMA: Schema = schema("SoftDeletion", 100);
}

impl Row for SoftDeletion {
    type Key = TopicId;

    fn describe(_: &MetadataImage, id: &TopicId, row: Option<&Self>) -> Option<String> {
        Some(format!("topic {} with id {id} deleted, and kept for an undelete", row?.name))
    }
}

/// The record that undeletes a topic, by topic id. It has the form of a row, but is applied and not stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Undeletion {
    pub name: String,
    /// Every leader epoch rises above this one; see [`MetadataImage::former_epoch`].
    pub epoch_floor: LeaderEpoch,
}

impl Message for Undeletion {
    const SCHEMA: Schema = schema("Undeletion", 101);
}

impl Row for Undeletion {
    type Key = TopicId;

    fn describe(_: &MetadataImage, id: &TopicId, row: Option<&Self>) -> Option<String> {
        Some(format!("topic with id {id} undeleted as {}", row?.name))
    }
}

/// The row of a topic that was undeleted, by topic id. It tells which batches are from before the latest undelete.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct UndeletedAfter {
    /// The last leader epoch of those batches.
    pub epoch: LeaderEpoch,
    /// The time of the undelete, for batches whose epoch a log has forgotten.
    pub time_ms: TimestampMs,
    /// True if another topic has had its name meanwhile, so that producers may have gone on there.
    pub had_successor: bool,
}

impl Message for UndeletedAfter {
    const SCHEMA: Schema = Schema { name: "UndeletedAfter", number: 235, version: 1, level: 9 };
}

impl Row for UndeletedAfter {
    type Key = TopicId;

    fn describe(_: &MetadataImage, _: &TopicId, _: Option<&Self>) -> Option<String> {
        None
    }
}

/// The time at which a topic was last deleted under a name, by name and topic id. The row stays after an undelete,
/// because clients, committed offsets and brokers that were down may still know the topic by that name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerName(pub TimestampMs);

impl Message for FormerName {
    const SCHEMA: Schema = Schema { name: "FormerName", number: 239, version: 1, level: 9 };
}

impl Row for FormerName {
    type Key = (String, TopicId);

    fn describe(_: &MetadataImage, _: &Self::Key, _: Option<&Self>) -> Option<String> {
        None
    }
}

/// What format level 8 stores in place of [`FormerName`]: all topics of one name, oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerTopics(pub Vec<(TopicId, TimestampMs)>);

impl Message for FormerTopics {
    const SCHEMA: Schema = schema("FormerTopics", 102);
}

impl Row for FormerTopics {
    type Key = String;

    fn describe(_: &MetadataImage, _: &String, _: Option<&Self>) -> Option<String> {
        None
    }
}

/// The deleted topics that were purged before their time to make room. The table has at most one row.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EarlyPurges {
    pub count: u64,
    /// What lacked room at the latest of these purges. It names no topic.
    pub cause: String,
    /// When the last of these topics would have been purged anyway. The row is removed then.
    pub until_ms: TimestampMs,
}

impl Message for EarlyPurges {
    const SCHEMA: Schema = schema("EarlyPurges", 103);
}

impl Row for EarlyPurges {
    type Key = ();

    fn describe(_: &MetadataImage, (): &(), row: Option<&Self>) -> Option<String> {
        Some(format!("deleted topics purged early, because {}", row?.cause))
    }
}

impl TopicImage {
    /// Whether the topic is deleted, and only kept for an undelete.
    #[inline]
    pub fn is_deleted(&self) -> bool {
        self.name.starts_with('~')
    }

    /// The highest leader epoch among the partitions.
    pub fn highest_epoch(&self) -> LeaderEpoch {
        self.partitions.iter().map(|state| state.leader_epoch).max().unwrap_or(LeaderEpoch::NONE)
    }
}

impl MetadataImage {
    /// How long a topic that is deleted now is kept. With 0, a deletion removes it at once.
    pub fn undelete_window_ms(&self) -> TimestampMs {
        let dynamic =
            self.configs.get(&ConfigResource::Cluster).and_then(|it| it.get(UNDELETE_WINDOW));
        let value = dynamic.map(String::as_str).or_else(|| self.agreed_default(UNDELETE_WINDOW));
        value.unwrap_or(UNDELETE_WINDOW_DEFAULT).parse().unwrap_or(0)
    }

    /// The topics that clients see: all but the deleted ones.
    pub fn live_topics(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.topics.values().filter(|topic| !topic.is_deleted())
    }

    /// The topic with this id, unless it is deleted. Look up an id from a client with this method.
    #[inline]
    pub fn live_topic(&self, id: TopicId) -> Option<&Arc<TopicImage>> {
        self.topic_by_id(id).filter(|topic| !topic.is_deleted())
    }

    /// The topic of this name, which may be a hidden name. A hidden name also finds a topic that was undeleted since.
    pub fn any_topic(&self, name: &str) -> Option<&Arc<TopicImage>> {
        hidden_id(name).map_or_else(|| self.topic(name), |id| self.topic_by_id(id))
    }

    /// All deleted topics, the earliest deletion first.
    pub fn deleted_topics(&self) -> Vec<(&Arc<TopicImage>, SoftDeletion)> {
        let rows = self.rows::<SoftDeletion>();
        let mut all =
            Vec::from_iter(rows.iter().filter_map(|(id, row)| Some((self.topic_by_id(id)?, row))));
        all.sort_by_key(|(topic, row)| (row.deleted_ms, topic.topic_id));
        all
    }

    /// Whether a protection covers the former name of a deleted topic. Such a topic is not purged.
    pub fn is_protected(&self, deletion: &SoftDeletion) -> bool {
        !self.protections_of(&deletion.name).is_empty()
    }

    /// The topics that were deleted under `name` and still exist, oldest first; see [`FormerName`].
    pub fn former_topics(&self, name: &str) -> Vec<(TopicId, TimestampMs)> {
        let (name, rows) = (name.to_owned(), self.rows::<FormerName>());
        let mut newer =
            Vec::from_iter(rows.starting_with(&name).into_iter().map(|((_, id), it)| (id, it.0)));
        newer.sort_unstable_by_key(|(id, deleted_ms)| (*deleted_ms, *id));
        let mut former = self.rows::<FormerTopics>().get(&name).unwrap_or_default().0;
        former.retain(|(id, _)| rows.get(&(name.clone(), *id)).is_none());
        former.append(&mut newer);
        former.retain(|(id, _)| self.topics.contains_key(id));
        former
    }

    /// The highest leader epoch of the [former topics](Self::former_topics) of `name`. Whatever gets that name starts
    /// above it, because clients ignore metadata whose epoch is lower than one that they have seen (KAFKA-12257).
    pub fn former_epoch(&self, name: &str) -> LeaderEpoch {
        let former =
            self.former_topics(name).into_iter().filter_map(|(id, _)| self.topic_by_id(id));
        former.map(|topic| topic.highest_epoch()).max().unwrap_or(LeaderEpoch::NONE)
    }

    /// Whether the topic with this id has `name` now, or has had it, or has it as its hidden name.
    pub fn has_had_name(&self, id: TopicId, name: &str) -> bool {
        self.any_topic(name).is_some_and(|topic| topic.topic_id == id)
            || self.former_topics(name).iter().any(|(former, _)| *former == id)
    }

    /// Applies `change` if it deletes or undeletes a topic. Returns true if it must not be stored as a row.
    pub(super) fn replay_rename(&mut self, change: &RowChange) -> Result<bool, String> {
        if let Some((id, _)) = change.written::<SoftDeletion>() {
            let topic =
                self.topic_by_id(id).ok_or_else(|| format!("topic {id} cannot be deleted"))?;
            // The row of a topic that is deleted already only gets a new deadline.
            if !topic.is_deleted() {
                self.rename_topic(id, hidden_name(id), LeaderEpoch::NONE);
            }
        } else if let Some((id, Undeletion { name, epoch_floor })) = change.written::<Undeletion>()
        {
            let is_deleted = self.topic_by_id(id).is_some_and(|topic| topic.is_deleted());
            if !is_deleted || self.topic(&name).is_some() || name.starts_with('~') {
                return Err(format!("topic {id} cannot be undeleted as {name}"));
            }
            self.rename_topic(id, name.into(), epoch_floor);
            return Ok(true);
        }
        Ok(false)
    }

    /// Brokers close and reopen a renamed replica, so it loses its state as a leader. The new epochs fence what it had
    /// under way.
    fn rename_topic(&mut self, id: TopicId, name: Arc<str>, epoch_floor: LeaderEpoch) {
        let Some(topic) = self.topics.get_mut(&id).map(Arc::make_mut) else { return };
        let former = std::mem::replace(&mut topic.name, name.clone());
        for state in &mut topic.partitions {
            let PartitionImage { leader_epoch, partition_epoch, .. } = Arc::make_mut(state);
            *leader_epoch = epoch_floor.max(*leader_epoch).next();
            *partition_epoch = partition_epoch.next();
        }
        self.topic_ids.remove(&former);
        if !topic.is_deleted() {
            self.topic_ids.insert(name.clone(), id);
        }
        if let Some(throttles) = self.configs.get_mut(&ConfigResource::KeptThrottles)
            && let Some(kept) = throttles.remove(&*former)
        {
            throttles.insert(name.to_string(), kept);
        }
        if let Some(configs) = self.configs.remove(&ConfigResource::Topic(former)) {
            self.configs.insert(ConfigResource::Topic(name), configs);
        }
    }
}
