//! Committed offsets, held compactly: there may be millions.
//!
//! Offsets of an open transaction are pending beside the committed ones until its end is in the log too.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::footprint::{pending_group_size, pending_offset_size};
use super::record::offset_record;
use crate::coordinator::{CoordinatorRecord, Producer};
use crate::protocol::kafka::{OffsetCommitKey, OffsetCommitValue, Text};
use crate::types::gather::Gather;
use crate::types::{ProducerId, TimestampMs, TopicId};

/// Instead of a time: offsets are kept as long as the cluster is configured to keep them.
pub(super) const AS_CONFIGURED: TimestampMs = -1;
/// As [`AS_CONFIGURED`], and marks an offset that a cluster link committed.
pub(super) const COPIED: TimestampMs = -2;

/// Counts the offsets that were written, in the order of the log.
type Write = u64;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Committed {
    pub(super) offset: i64,
    pub(super) commit_ms: TimestampMs,
    /// Mostly empty.
    pub(super) metadata: Box<str>,
    pub(super) leader_epoch: i32,
    /// Of clients that say how long their offsets are kept, else [`AS_CONFIGURED`].
    expire_ms: TimestampMs,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct TopicOffsets {
    /// Zero where no commit knew it.
    pub(super) topic_id: TopicId,
    /// The first write that knew it.
    since: Write,
    pub(super) partitions: BTreeMap<i32, Committed>,
}

impl TopicOffsets {
    fn new(first: &Written) -> Self {
        Self { topic_id: first.topic_id, since: first.write, partitions: BTreeMap::new() }
    }

    fn commit(&mut self, partition: i32, written: Written) {
        let Written { topic_id, write, committed, .. } = written;
        if !topic_id.is_zero() && topic_id != self.topic_id {
            if !self.topic_id.is_zero() {
                if write < self.since {
                    // Of an earlier topic of this name, by a transaction that ended late.
                    return;
                }
                self.partitions.clear();
            }
            (self.topic_id, self.since) = (topic_id, write);
        }
        self.partitions.insert(partition, committed);
    }
}

/// The offsets of one group, by topic.
pub(super) type GroupOffsets = BTreeMap<Arc<str>, TopicOffsets>;

/// A commit as the log has it.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Written {
    topic_id: TopicId,
    write: Write,
    /// Of the producer, if a transaction wrote it.
    epoch: i16,
    committed: Committed,
}

impl Written {
    fn size(&self) -> usize {
        pending_offset_size(&self.committed.metadata)
    }
}

/// One committed or pending offset, with its key.
pub(super) struct Stored<'a> {
    pub(super) group: &'a str,
    pub(super) topic: &'a str,
    pub(super) partition: i32,
    pub(super) topic_id: TopicId,
    pub(super) committed: &'a Committed,
    /// If its transaction is open: its place in the log, and the producer.
    pub(super) pending: Option<(Write, Producer)>,
}

/// What a transaction will commit, by group.
type Pending = BTreeMap<Arc<str>, BTreeMap<(Arc<str>, i32), Written>>;

#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(super) struct Offsets {
    groups: BTreeMap<Arc<str>, GroupOffsets>,
    pending: BTreeMap<ProducerId, Pending>,
    /// The memory of `pending`.
    pub(super) pending_size: usize,
    last_write: Write,
    /// The names of topics, each once.
    pub(super) topics: BTreeSet<Arc<str>>,
}

fn shared<V>(map: &BTreeMap<Arc<str>, V>, name: &str) -> Arc<str> {
    map.get_key_value(name).map_or_else(|| Arc::from(name), |(name, _)| name.clone())
}

impl Offsets {
    pub(super) fn of(&self, group: &str) -> Option<&GroupOffsets> {
        self.groups.get(group)
    }

    pub(super) fn find(&self, group: &str, topic: &str, partition: i32) -> Option<&Committed> {
        self.of(group)?.get(topic)?.partitions.get(&partition)
    }

    pub(super) fn committed(&self) -> &BTreeMap<Arc<str>, GroupOffsets> {
        &self.groups
    }

    /// How many a group has.
    pub(super) fn count(&self, group: &str) -> usize {
        let topics = self.of(group).into_iter().flat_map(BTreeMap::values);
        topics.map(|topic| topic.partitions.len()).sum()
    }

    /// Those with offsets, committed or pending. Some may come more than once.
    pub(super) fn groups(&self) -> impl Iterator<Item = &Arc<str>> {
        self.groups.keys().chain(self.pending.values().flat_map(BTreeMap::keys))
    }

    /// Those with offsets, committed or pending, of a topic that is `wanted`.
    pub(super) fn groups_of(&self, wanted: impl Fn(&str, TopicId) -> bool) -> BTreeSet<&str> {
        let committed = self
            .groups
            .iter()
            .filter(|(_, topics)| topics.iter().any(|(topic, it)| wanted(topic, it.topic_id)));
        let pending = self.pending.values().flatten().filter(|(_, offsets)| {
            offsets.iter().any(|((topic, _), it)| wanted(topic, it.topic_id))
        });
        committed.map(|(group, _)| &**group).chain(pending.map(|(group, _)| &**group)).gather()
    }

    /// The group's committed and pending offsets of the topics that are `wanted`.
    pub(super) fn stored<'a>(&'a self, group: &'a str, wanted: impl Fn(&str, TopicId) -> bool) -> Vec<Stored<'a>> {
        let mut all = Vec::new();
        for (topic, it) in self.of(group).into_iter().flatten().filter(|(topic, it)| wanted(topic, it.topic_id)) {
            for (&partition, committed) in &it.partitions {
                all.push(Stored { group, topic, partition, topic_id: it.topic_id, committed, pending: None });
            }
        }
        for (&id, of_producer) in &self.pending {
            let offsets = of_producer.get(group).into_iter().flatten();
            for ((topic, partition), it) in offsets.filter(|((topic, _), it)| wanted(topic, it.topic_id)) {
                let (partition, pending) = (*partition, Some((it.write, Producer { id, epoch: it.epoch })));
                all.push(Stored { group, topic, partition, topic_id: it.topic_id, committed: &it.committed, pending });
            }
        }
        all
    }

    /// The metadata of every committed offset, and of every pending one that will add to them. Those of deleted topics
    /// are left out.
    pub(super) fn metadata(&self) -> impl Iterator<Item = &str> {
        let topics = self.groups.values().flatten().filter(|(name, _)| !crate::metadata::deleted::is_hidden(name));
        let committed = topics.flat_map(|(_, topic)| topic.partitions.values());
        let pending = self.pending.values().flatten().flat_map(move |(group, offsets)| {
            let new = offsets.iter().filter(move |((topic, partition), _)| {
                !crate::metadata::deleted::is_hidden(topic) && self.find(group, topic, *partition).is_none()
            });
            new.map(|(_, written)| &written.committed)
        });
        committed.chain(pending).map(|offset| &*offset.metadata)
    }

    /// Whether a transaction that is still open will commit to the partition.
    pub(super) fn has_pending(&self, group: &str, topic: &str, partition: i32) -> bool {
        self.pending_of(group).any(|offsets| {
            offsets.keys().any(|(name, number)| (&**name, *number) == (topic, partition))
        })
    }

    pub(super) fn has_any_pending(&self, group: &str) -> bool {
        self.pending_of(group).next().is_some()
    }

    fn pending_of(&self, group: &str) -> impl Iterator<Item = &BTreeMap<(Arc<str>, i32), Written>> {
        self.pending.values().filter_map(move |pending| pending.get(group))
    }

    pub(super) fn replay(
        &mut self,
        (group, topic, partition): (&str, &str, i32),
        value: Option<OffsetCommitValue>,
        transaction: Option<Producer>,
    ) {
        self.last_write += 1;
        let write = self.last_write;
        let Some(value) = value else {
            self.supersede(group, topic, partition, write);
            return self.forget(group, topic, partition);
        };
        let topic_id = value.topic_id;
        let committed = Committed {
            offset: value.offset,
            commit_ms: value.commit_timestamp,
            metadata: value.metadata.as_str().into(),
            leader_epoch: value.leader_epoch,
            expire_ms: match value.expire_timestamp_tagged {
                COPIED => COPIED,
                tagged => value.expire_timestamp.max(tagged),
            },
        };
        let written = Written { topic_id, write, epoch: transaction.map_or(-1, |it| it.epoch), committed };
        if let Some(producer) = transaction {
            let (group, topic) = (shared(&self.groups, group), self.topic(topic));
            let of_producer = self.pending.entry(producer.id).or_default();
            if !of_producer.contains_key(&group) {
                self.pending_size += pending_group_size(&group);
            }
            self.pending_size += written.size();
            let old = of_producer.entry(group).or_default().insert((topic, partition), written);
            self.pending_size -= old.map_or(0, |old| old.size());
        } else {
            self.commit(group, topic, partition, written);
        }
    }

    pub(super) fn replay_end(&mut self, producer: Producer, commit: bool) {
        let Some(pending) = self.pending.remove(&producer.id) else { return };
        for (group, offsets) in pending {
            self.pending_size -= pending_group_size(&group);
            for ((topic, partition), written) in offsets {
                self.pending_size -= written.size();
                if commit {
                    self.commit(&group, &topic, partition, written);
                }
            }
        }
    }

    fn topic(&mut self, name: &str) -> Arc<str> {
        if let Some(known) = self.topics.get(name) {
            return known.clone();
        }
        let name: Arc<str> = name.into();
        self.topics.insert(name.clone());
        name
    }

    /// Forgets the names of topics that nobody has offsets of.
    pub(super) fn forget_unused_topics(&mut self) {
        self.topics.retain(|name| Arc::strong_count(name) > 1);
    }

    fn commit(&mut self, group: &str, topic: &str, partition: i32, written: Written) {
        self.supersede(group, topic, partition, written.write);
        // Nearly always, so it is done without taking a share of any name.
        if let Some(known) = self.groups.get_mut(group).and_then(|offsets| offsets.get_mut(topic)) {
            return known.commit(partition, written);
        }
        let topic = self.topic(topic);
        let offsets = self.groups.entry(group.into()).or_default();
        let new = offsets.entry(topic).or_insert_with(|| TopicOffsets::new(&written));
        new.commit(partition, written);
    }

    fn forget(&mut self, group: &str, topic: &str, partition: i32) {
        let Some(offsets) = self.groups.get_mut(group) else { return };
        let Some(of_topic) = offsets.get_mut(topic) else { return };
        of_topic.partitions.remove(&partition);
        if of_topic.partitions.is_empty() {
            offsets.remove(topic);
        }
        if offsets.is_empty() {
            self.groups.remove(group);
        }
    }

    /// The group has committed the partition with this write, or forgotten it: whatever a transaction wrote before that
    /// will not count, however late it ends.
    fn supersede(&mut self, group: &str, topic: &str, partition: i32, write: Write) {
        if self.pending.is_empty() {
            return;
        }
        let key = (self.topic(topic), partition);
        for pending in self.pending.values_mut() {
            let Some(offsets) = pending.get_mut(group) else { continue };
            if offsets.get(&key).is_some_and(|it| it.write < write) {
                self.pending_size -= offsets.remove(&key).map_or(0, |old| old.size());
                if offsets.is_empty() {
                    self.pending_size -= pending_group_size(group);
                    pending.remove(group);
                }
            }
        }
    }

    /// Tombstones for those offsets of a group that are `unwanted`, committed or pending.
    pub(super) fn tombstones(
        &self,
        group: &str,
        unwanted: impl Fn(&str, i32, TopicId, &Committed) -> bool,
    ) -> Vec<CoordinatorRecord> {
        let mut doomed = BTreeMap::new();
        for ((topic, partition), it) in self.pending_of(group).flatten() {
            // A tombstone takes all of them: one that is wanted keeps the others until its transaction ends.
            *doomed.entry((&**topic, *partition)).or_insert(true) &=
                unwanted(topic, *partition, it.topic_id, &it.committed);
        }
        for (topic, of_topic) in self.of(group).into_iter().flatten() {
            for (partition, committed) in &of_topic.partitions {
                if unwanted(topic, *partition, of_topic.topic_id, committed) {
                    doomed.entry((&**topic, *partition)).or_insert(true);
                }
            }
        }
        let doomed = doomed.into_iter().filter(|(_, is_doomed)| *is_doomed);
        let tombstone = |(topic, partition)| offset_record(&key(group, topic, partition), None);
        doomed.map(|(partition, _)| tombstone(partition)).collect()
    }
}

impl Committed {
    pub(super) fn to_value(&self, topic_id: TopicId) -> OffsetCommitValue {
        OffsetCommitValue {
            offset: self.offset,
            leader_epoch: self.leader_epoch,
            metadata: Text::from(self.metadata.to_string()),
            commit_timestamp: self.commit_ms,
            topic_id,
            expire_timestamp_tagged: self.expire_ms,
            ..Default::default()
        }
    }

    pub(super) fn is_copied(&self) -> bool {
        self.expire_ms == COPIED
    }

    /// Whether its time is over, when the group has not used it since `used_ms`.
    pub(super) fn is_expired(
        &self,
        used_ms: TimestampMs,
        now_ms: TimestampMs,
        retention_ms: TimestampMs,
    ) -> bool {
        if self.expire_ms >= 0 {
            now_ms >= self.expire_ms
        } else {
            now_ms.saturating_sub(used_ms) >= retention_ms
        }
    }
}

pub(super) fn key(group: &str, topic: &str, partition: i32) -> OffsetCommitKey {
    let text = |text: &str| Text::from(text.to_owned());
    OffsetCommitKey { group: text(group), topic: text(topic), partition }
}
