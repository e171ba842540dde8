//! Tracks deleted topics until they are undeleted or purged.
//!
//! As in the cluster, a deleted topic keeps its records and offsets under its hidden name.

use super::Model;
use super::topics::{Presence, Topic};
use crate::metadata::deleted::hidden_name;
use crate::model::finding::{Anomaly, Finding};
use crate::model::step::{FaultKind, Op, Outcome, Partition, Step, TopicSpec, Undelete};
use crate::types::{NodeId, TopicId};

/// How long after the end of a disk shortage a broker may still purge for it.
const SHORTAGE_LAG_MS: u64 = 5000;

impl Model {
    /// Records the id of a topic whose creation succeeded. Call it between `begin` and `end`.
    pub fn identify(&mut self, name: &str, id: TopicId) {
        self.update_topic(name, |it| it.id = it.id.or(Some(id)));
    }

    /// The id of the topic that has this name, if it is known.
    pub fn topic_id(&self, name: &str) -> Option<TopicId> {
        self.topics.get(name)?.id
    }

    /// The deleted topics that are not known to be purged.
    pub fn deleted_ids(&self) -> Vec<TopicId> {
        self.kept().map(|(id, _)| id).collect()
    }

    /// The topics of which nothing may soon remain: those that were purged, and those whose window has ended.
    pub fn doomed_ids(&self) -> Vec<TopicId> {
        let is_due = |topic: &Topic| {
            topic.deleted_ms.1 + self.setup.undelete_window_ms <= self.history.now_ms
                && !self.has_had(&[FaultKind::ClockAhead], topic.deleted_ms.0)
        };
        let due = self.kept().filter(|(_, it)| is_due(it)).map(|(id, _)| id);
        due.chain(self.purged.iter().copied()).collect()
    }

    /// Records that the cluster no longer has a deleted topic. Only a command, the end of its window or a shortage of
    /// disk space may be the cause.
    pub fn on_purged(&mut self, id: TopicId) {
        let hidden = hidden_name(id);
        let Some(topic) = self.topics.remove(&*hidden) else { return };
        self.logs.retain(|partition, _| partition.topic != *hidden);
        self.purged.insert(id);
        let (name, since_ms) = (&topic.spec.name, topic.deleted_ms.0);
        self.note(None, &format!("{name} with id {id} is purged"));
        let (age_ms, window_ms) = (self.history.now_ms - since_ms, self.setup.undelete_window_ms);
        let shortages = [FaultKind::FullDisk, FaultKind::SmallDisk];
        if topic.presence != Presence::Purging
            && age_ms < window_ms
            && !self.has_had(&shortages, since_ms.saturating_sub(SHORTAGE_LAG_MS))
        {
            let text = format!("{name} with id {id} is purged after {age_ms} ms of {window_ms} ms");
            self.findings.push(Finding::new(Anomaly::Lost, None, text));
        }
    }

    /// Returns true if the broker may keep the directory `name` of a purged topic. A broker that could not follow a
    /// removal sets its replica aside as a stray (`docs/known-gaps.md`).
    pub fn may_keep(&self, broker: NodeId, name: &str) -> bool {
        let restarts = |(step, _): (&Step, _)| match step {
            Step::Break(fault) => fault.nodes.contains(&broker) && !fault.kind.keeps_running(),
            step => *step == Step::Do(Op::RetireLogDir(broker)),
        };
        name.ends_with("-stray") && self.history.steps(u64::MAX).any(restarts)
    }

    /// Returns true if a fault of one of these kinds was active at any time from `since_ms` on.
    fn has_had(&self, kinds: &[FaultKind], since_ms: u64) -> bool {
        let healed = self
            .history
            .steps(self.history.now_ms - since_ms)
            .filter_map(|(step, _)| if let Step::Heal(fault) = step { Some(fault) } else { None });
        healed.chain(&self.active).any(|it| kinds.contains(&it.kind))
    }

    fn kept(&self) -> impl Iterator<Item = (TopicId, &Topic)> {
        self.topics.values().filter(|it| it.is_hidden()).filter_map(|it| Some((it.id?, it)))
    }

    /// The deleted topics that no unconfirmed step concerns, each with its former name.
    pub fn restorable(&self) -> Vec<(TopicId, String)> {
        let pending =
            Vec::from_iter(self.topics.values().filter_map(|it| Some(it.undelete.as_ref()?.id)));
        let idle = self
            .kept()
            .filter(|(id, it)| it.presence == Presence::Deleted && !pending.contains(id));
        idle.map(|(id, it)| (id, it.spec.name.clone())).collect()
    }

    /// Returns true if a delayed request may still delete or undelete the topic with this id.
    pub(in crate::model) fn has_late_request(&self, id: TopicId) -> bool {
        self.topics.values().any(|it| it.id == Some(id) && it.has_late_request)
    }

    /// The undelete of `id` under its former name, in place of the topic that has the name now. `None` if it is unknown
    /// which topic that is.
    pub(in crate::model) fn undelete_in_place(&self, id: TopicId, name: &str) -> Option<Undelete> {
        let holder = self.topics.get(name).filter(|it| it.undelete.is_none())?;
        let replaces = match holder.presence {
            Presence::Present if !holder.has_late_request => Some(holder.id?),
            Presence::Creating if !holder.has_late_creation => None,
            _ => return None,
        };
        Some(Undelete { id, former_name: name.to_owned(), name: name.to_owned(), replaces })
    }

    /// The spec that the topic has once it is undeleted.
    pub(in crate::model) fn spec_after(&self, undelete: &Undelete) -> Option<TopicSpec> {
        let spec = self.spec(&hidden_name(undelete.id))?;
        Some(TopicSpec { name: undelete.name.clone(), ..spec.clone() })
    }

    pub(super) fn begin_undelete(&mut self, undelete: &Undelete) {
        let name = &undelete.name;
        if let Some(spec) = self.spec_after(undelete).filter(|_| !self.topics.contains_key(name)) {
            self.begin_topic_op(&Op::CreateTopic(spec));
        }
        let now_ms = self.history.now_ms;
        self.update_topic(name, |it| {
            if it.undelete.replace(undelete.clone()).is_none() {
                it.deleted_ms.0 = now_ms;
            }
        });
    }

    pub(super) fn end_undelete(&mut self, undelete: &Undelete, outcome: Outcome) {
        let (hidden, name) = (hidden_name(undelete.id), &undelete.name);
        if outcome == Outcome::Refused && !self.has_late_request(undelete.id) {
            return self.update_topic(name, |it| it.undelete = None);
        } else if outcome != Outcome::Ok {
            return self.update_topic(&hidden, |it| it.has_late_request = true);
        }
        self.update_topic(name, |it| it.undelete = None);
        // Otherwise it was purged, and nothing has changed.
        if self.topics.contains_key(&*hidden) {
            if undelete.replaces.is_some() {
                self.on_deleted(name);
            }
            self.bring_back(&hidden, name);
            self.update_topic(name, |it| it.is_newer_than_copy = true);
        }
    }

    /// Keeps a copy of the topic, and its logs, under its hidden name.
    pub(super) fn hide(&mut self, name: &str) {
        let Some(mut topic) = self.topics.get(name).cloned() else { return };
        let Some(hidden) = topic.id.map(|id| hidden_name(id).to_string()) else { return };
        (topic.presence, topic.deleted_ms.1) = (Presence::Deleted, self.history.now_ms);
        self.move_logs(name, &hidden);
        self.topics.insert(hidden, topic);
    }

    /// Gives a deleted topic a name whose topic is gone. Delayed requests for that name can now change it.
    fn bring_back(&mut self, hidden: &str, name: &str) {
        let Some(mut topic) = self.topics.remove(hidden) else { return };
        (topic.presence, topic.spec.name) = (Presence::Present, name.to_owned());
        if let Some(earlier) = self.topics.get(name) {
            topic.factors.extend(&earlier.factors);
            topic.has_late_creation = earlier.has_late_creation;
            if earlier.has_late_change {
                topic.has_late_change = true;
                earlier.cleanups.values().for_each(|it| topic.cleanups.push(it, 0));
            }
        }
        self.move_logs(hidden, name);
        self.topics.insert(name.to_owned(), topic);
    }

    fn move_logs(&mut self, from: &str, to: &str) {
        self.logs.retain(|partition, _| partition.topic != to);
        for (partition, log) in Vec::from_iter(self.logs.extract_if(.., |it, _| it.topic == from)) {
            self.logs.insert(Partition { topic: to.to_owned(), ..partition }, log);
        }
        if self.may_lose_tier.contains(from) {
            self.may_lose_tier.insert(to.to_owned());
        }
    }

    /// Older metadata undoes the deletions and undeletes since its copy: each topic gets back the name that it had then.
    pub(super) fn undo_renames(&mut self) {
        for (name, mut topic) in self.topics.clone() {
            let is_unsure = topic.undelete.take().is_some() || topic.presence == Presence::Deleting;
            if is_unsure {
                (topic.presence, topic.is_newer_than_copy) = (Presence::Present, true);
                topic.name_in_copy = None;
                self.topics.insert(name, topic);
            } else if topic.presence == Presence::Present && topic.is_newer_than_copy {
                self.hide(&name);
            }
        }
        for (id, topic) in Vec::from_iter(self.kept().map(|(id, it)| (id, it.clone()))) {
            if let Some(name) = topic.name_in_copy.filter(|_| !topic.has_late_request) {
                self.bring_back(&hidden_name(id), &name);
                self.update_topic(&name, |it| it.is_newer_than_copy = false);
            }
        }
        self.topics.retain(|_, it| !it.is_hidden());
        self.purged.clear();
    }
}
