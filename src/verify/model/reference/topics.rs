//! Tracks which topics exist, and their partition counts and replication factors.

use std::collections::BTreeSet;

use super::Model;
use super::expiry::Timeline;
use crate::metadata::deleted::hidden_name;
use crate::model::step::{Op, Outcome, Partition, Policy, Retention, TopicSpec, Undelete};
use crate::model::tier::TierChange;
use crate::types::TopicId;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Presence {
    /// The topic's creation is not confirmed, so the topic may or may not exist.
    Creating,
    Present,
    /// The topic's deletion is not confirmed, so the topic may or may not be gone.
    Deleting,
    /// The topic is kept under its hidden name, unless the cluster has purged it.
    Deleted,
    /// The purge of the deleted topic is not confirmed.
    Purging,
}

#[derive(Debug, Clone)]
#[expect(clippy::struct_excessive_bools, reason = "independent doubts about one topic")]
pub(super) struct Topic {
    pub(super) id: Option<TopicId>,
    pub(super) spec: TopicSpec,
    pub(super) presence: Presence,
    /// The topic's partition count, as far as the cluster has confirmed it.
    pub(super) partitions: i32,
    /// Every replication factor that a partition of this topic may have at present, as far as the model can tell.
    pub(super) factors: BTreeSet<usize>,
    /// The topic's replication factor that was last requested and not refused. Generated reassignments keep it.
    factor: usize,
    /// The history of the cleanup policy and the retention, which one request sets together.
    pub(super) cleanups: Timeline<(Policy, Retention)>,
    /// True if a config change had an unknown outcome, and so may still be applied late, even to a recreated topic of
    /// this name.
    pub(super) has_late_change: bool,
    /// True if a delayed request may still create a topic of this name.
    pub(super) has_late_creation: bool,
    /// True if a delayed request may still delete or undelete the topic with this id.
    pub(super) has_late_request: bool,
    /// The unconfirmed undelete that gives this name to another topic.
    pub(super) undelete: Option<Undelete>,
    /// When the topic's last deletion was first requested, and when it was confirmed.
    pub(super) deleted_ms: (u64, u64),
    /// The topic's name in the copied cluster metadata, if the copy has all its partitions.
    pub(super) name_in_copy: Option<String>,
    /// True if the topic was created, deleted or given partitions since the `OldMetadata` fault copied the cluster
    /// metadata, which it later restores.
    pub(super) is_newer_than_copy: bool,
}

impl Topic {
    pub(super) fn is_hidden(&self) -> bool {
        matches!(self.presence, Presence::Deleted | Presence::Purging)
    }
}

impl Model {
    /// The partitions that are known to exist.
    pub fn partitions(&self) -> Vec<Partition> {
        let mut partitions = Vec::new();
        for (name, topic) in self.topics.iter().filter(|(_, it)| self.is_judged(it)) {
            partitions.extend(
                (0..topic.partitions).map(|index| Partition { topic: name.clone(), index }),
            );
        }
        partitions
    }

    /// The spec with which the topic was created.
    pub fn spec(&self, topic: &str) -> Option<&TopicSpec> {
        self.topics.get(topic).map(|it| &it.spec)
    }

    pub(super) fn is_judged(&self, topic: &Topic) -> bool {
        topic.presence == Presence::Present
            && topic.undelete.is_none()
            && !(self.is_rolled_back && topic.is_newer_than_copy)
    }

    pub(in crate::model) fn topic_count(&self) -> usize {
        self.topics.values().filter(|it| !it.is_hidden()).count()
    }

    /// Returns true if the next step for this name is a creation.
    pub(in crate::model) fn is_vacant(&self, name: &str) -> bool {
        self.topics
            .get(name)
            .is_some_and(|it| it.presence == Presence::Creating && it.undelete.is_none())
    }

    /// The replication factor that a generated reassignment of the topic must keep: the last one requested and not
    /// refused.
    pub(in crate::model) fn factor(&self, topic: &str) -> usize {
        self.topics.get(topic).map_or(1, |it| it.factor)
    }

    /// Returns the operations that repeat each deletion, undelete, purge or creation whose outcome is unknown, so that afterwards
    /// every topic certainly exists.
    pub(in crate::model) fn unsettled_topics(&self) -> Vec<Op> {
        let mut ops = Vec::new();
        for (name, topic) in &self.topics {
            ops.extend(topic.undelete.clone().map(Op::UndeleteTopic));
            let create = || Op::CreateTopic(topic.spec.clone());
            match (topic.presence, topic.id) {
                (Presence::Creating, _) => ops.push(create()),
                (Presence::Deleting, _) => {
                    ops.extend([Op::DeleteTopic { topic: name.clone() }, create()])
                }
                (Presence::Purging, Some(id)) => {
                    ops.push(Op::PurgeTopic { id, former_name: topic.spec.name.clone() })
                }
                _ => {}
            }
        }
        ops
    }

    /// The replication factors that the cluster may give a topic that is created without one. They depend on the number
    /// of brokers, including those that are down or drained.
    pub(super) fn default_factors(&self) -> std::ops::RangeInclusive<usize> {
        let brokers = self.setup.shape.brokers;
        brokers.saturating_sub(self.leaving.len()).min(3)..=brokers.min(3)
    }

    /// Returns true if the topic may have been compacted at one time, and not at another.
    pub fn has_mixed_policies(&self, topic: &str) -> bool {
        self.may_be_compacted(topic)
            && self.topics[topic].cleanups.values().any(|it| it.0 == Policy::Delete)
    }

    pub fn may_be_compacted(&self, topic: &str) -> bool {
        self.topics
            .get(topic)
            .is_some_and(|it| it.cleanups.values().any(|it| it.0 != Policy::Delete))
    }

    /// Records the outcome of a change to a topic's tiered storage configs. After tiering is turned off, the model
    /// allows all records written so far to be deleted.
    pub fn end_tier_change(&mut self, change: &TierChange, outcome: Outcome) {
        self.note(None, &format!("{}: {:?}: {outcome:?}", change.topic, change.configs));
        if change.turns_off && outcome == Outcome::Unknown {
            self.may_lose_tier.insert(change.topic.clone());
        }
        let logs = self.logs.iter_mut().filter(|(it, _)| it.topic == change.topic);
        for (_, log) in logs.filter(|_| change.turns_off && outcome == Outcome::Ok) {
            let end = log.owners.last_key_value().map_or(0, |(offset, _)| offset + 1);
            log.trimmed_max = log.trimmed_max.max(end);
        }
    }

    pub(super) fn on_metadata_copied(&mut self) {
        if !self.is_rolled_back {
            for (name, it) in &mut self.topics {
                it.is_newer_than_copy = it.presence != Presence::Present || it.undelete.is_some();
                it.name_in_copy = (!it.is_newer_than_copy).then(|| name.clone());
            }
        }
    }

    pub(super) fn begin_topic_op(&mut self, op: &Op) {
        let now_ms = self.history.now_ms;
        match op {
            Op::AlterDefaultRetention(retention) => {
                self.default_retentions.push(*retention, now_ms)
            }
            Op::CreateTopic(spec) => {
                let factors = spec.factor.map_or(self.default_factors(), |it| it..=it);
                let topic = self.topics.entry(spec.name.clone()).or_insert(Topic {
                    spec: spec.clone(),
                    presence: Presence::Creating,
                    partitions: spec.partitions,
                    factors: BTreeSet::new(),
                    factor: *factors.start(),
                    cleanups: Timeline::new((spec.policy, spec.retention)),
                    has_late_change: false,
                    has_late_creation: false,
                    has_late_request: false,
                    id: None,
                    undelete: None,
                    deleted_ms: (0, 0),
                    name_in_copy: None,
                    is_newer_than_copy: true,
                });
                topic.factors.extend(factors);
            }
            Op::AlterTopic { topic, policy, retention } => self.update_topic(topic, |it| {
                it.cleanups.push((*policy, *retention), now_ms);
            }),
            Op::DeleteTopic { topic } => self.update_topic(topic, |it| {
                if it.presence != Presence::Deleting {
                    it.deleted_ms.0 = now_ms;
                }
                (it.presence, it.is_newer_than_copy) = (Presence::Deleting, true);
            }),
            Op::UndeleteTopic(undelete) => self.begin_undelete(undelete),
            Op::PurgeTopic { id, .. } => {
                self.update_topic(&hidden_name(*id), |it| it.presence = Presence::Purging);
            }
            _ => {}
        }
    }

    pub(super) fn end_topic_op(&mut self, op: &Op, outcome: Outcome) {
        let (is_ok, is_unknown) = (outcome == Outcome::Ok, outcome == Outcome::Unknown);
        match op {
            Op::CreateTopic(spec) if is_ok => self.update_topic(&spec.name, |it| {
                // Otherwise it is the old topic, whose deletion has not been confirmed.
                if it.presence == Presence::Creating {
                    it.presence = Presence::Present;
                }
            }),
            Op::GrowTopic { topic, partitions } if is_ok => self.update_topic(topic, |it| {
                it.partitions = it.partitions.max(*partitions);
                (it.is_newer_than_copy, it.name_in_copy) = (true, None);
            }),
            Op::CreateTopic(spec) => {
                self.update_topic(&spec.name, |it| it.has_late_creation = true)
            }
            Op::AlterTopic { topic, .. } => {
                self.update_topic(topic, |it| it.has_late_change |= is_unknown)
            }
            // A cancel, or a lack of room, leaves partitions at the factor before.
            Op::SetFactor { topic, factor, .. } if is_ok || is_unknown => {
                self.update_topic(topic, |it| {
                    it.factors.insert(*factor);
                    it.factor = *factor;
                })
            }
            Op::DeleteTopic { topic } if is_ok => self.on_deleted(topic),
            Op::DeleteTopic { topic } => self.update_topic(topic, |it| it.has_late_request = true),
            Op::UndeleteTopic(undelete) => self.end_undelete(undelete, outcome),
            Op::PurgeTopic { id, .. } if is_ok => self.on_purged(*id),
            _ => {}
        }
    }

    pub(super) fn on_deleted(&mut self, name: &str) {
        let logs = self.logs.iter().filter(|(it, _)| it.topic == name);
        let entries = logs.flat_map(|(_, log)| &log.entries);
        self.deleted.extend(entries.map(|(id, it)| (*id, it.outcome == Outcome::Unknown)));
        self.hide(name);
        self.logs.retain(|partition, _| partition.topic != name);
        let default = *self.default_factors().start();
        self.update_topic(name, |it| {
            (it.presence, it.partitions) = (Presence::Creating, it.spec.partitions);
            (it.id, it.name_in_copy, it.has_late_request) = (None, None, false);
            it.factor = it.spec.factor.unwrap_or(default);
            let created = (it.spec.policy, it.spec.retention);
            match it.has_late_change {
                true => it.cleanups.push(created, 0),
                false => it.cleanups = Timeline::new(created),
            }
        });
    }

    pub(super) fn update_topic(&mut self, name: &str, update: impl FnOnce(&mut Topic)) {
        if let Some(topic) = self.topics.get_mut(name) {
            update(topic);
        }
    }
}
