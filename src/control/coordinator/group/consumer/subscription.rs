//! Which topics a group subscribes to, and what that makes of its members' targets.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_64;

use super::{
    Assignor, ConsumerGroup, ConsumerRecord, ConsumerSettings, GroupEpoch, Plan, RegexScope, ResolvedRegex,
    Subscriber, Subscribers, Subscription,
};
use crate::metadata::MetadataImage;
use crate::types::TopicId;
use crate::types::gather::Gather;

impl ConsumerGroup {
    /// The assignor that most members ask for.
    pub(super) fn assignor(&self, settings: &ConsumerSettings) -> Assignor {
        let votes = |assignor: &Assignor| {
            let asked = self.members.values().filter_map(|member| member.assignor.as_deref());
            asked.filter(|name| *name == assignor.name()).count()
        };
        // Of equals the last is taken, which is the first that is configured.
        settings.assignors.iter().rev().copied().max_by_key(votes).unwrap_or(Assignor::Uniform)
    }

    pub(super) fn regex_of(&self, member: &str) -> Option<&Arc<str>> {
        self.members.get(member)?.regex.as_ref()
    }

    /// The regular expressions that a request of `member` resolves.
    pub(crate) fn patterns(&self, member: &str, scope: RegexScope<'_>) -> Vec<Arc<str>> {
        match scope.is_visible {
            None => self.regexes_named.keys().cloned().collect(),
            Some(_) => Vec::from_iter(self.regex_of(member).cloned()),
        }
    }

    /// Names of topics that exist and that a member subscribes to.
    pub(super) fn topics_of<'a>(
        &'a self,
        member: &'a Subscription,
        image: &MetadataImage,
    ) -> BTreeSet<TopicId> {
        let matched = member.regex.as_ref().and_then(|regex| self.regexes.get(regex));
        let names = member.topics.iter().chain(matched.into_iter().flat_map(|it| &it.topics));
        names.filter_map(|name| Some(image.topic(name)?.topic_id)).gather()
    }

    /// Of what an assignor is told about topics: another value means another assignment.
    pub(super) fn metadata_hash(&self, image: &MetadataImage) -> i64 {
        let matched = self.regexes.values().flat_map(|regex| &regex.topics);
        let names: BTreeSet<&Arc<str>> = self.topics_named.keys().chain(matched).gather();
        let mut described = Vec::new();
        for topic in names.into_iter().filter_map(|name| image.topic(name)) {
            described.extend_from_slice(&topic.topic_id.0);
            described.extend_from_slice(&topic.partitions.len().to_be_bytes());
        }
        if described.is_empty() { 0 } else { i64::from_be_bytes(xxh3_64(&described).to_be_bytes()) }
    }
}

impl Plan<'_> {
    /// Forgets the regular expressions that no member has.
    pub(super) fn forget_regexes(&mut self) {
        let unused =
            self.group.regexes.keys().filter(|it| !self.group.regexes_named.contains_key(*it));
        for regex in unused.cloned().collect::<Vec<_>>() {
            self.write(ConsumerRecord::Regex(regex, None));
        }
    }

    /// Matches the regular expressions in `scope` with the topics there are.
    pub(super) fn resolve_regexes(&mut self, member: &str, scope: RegexScope<'_>) {
        self.forget_regexes();
        let image = self.context.image;
        for pattern in self.group.patterns(member, scope) {
            let matched = scope.matches(&pattern).among(&image.topic_ids).into_iter();
            let topics = Vec::from_iter(matched.filter(|name| scope.is_visible.is_none_or(|it| it(name))));
            let known = self.group.regexes.get(&pattern);
            if known.is_some_and(|known| known.topics == topics) {
                continue;
            }
            let version = i64::try_from(image.batch_index).unwrap_or(i64::MAX);
            let resolved = ResolvedRegex { topics, version, time_ms: self.context.wall_ms };
            let record = ConsumerRecord::Regex(pattern, Some(Arc::new(resolved)));
            // With a new one that matches too much its member is refused. One that has come to match too much stays as
            // it was: nobody who asks now is to blame.
            if known.is_none() || record.encode(self.name).fits(self.context) {
                self.write(record);
            }
        }
    }

    /// Begins a group epoch if `changed`, or if the topics that the group subscribes to have.
    pub(super) fn advance_epoch(&mut self, changed: bool) {
        let metadata_hash = self.group.metadata_hash(self.context.image);
        let GroupEpoch { epoch, metadata_hash: before } = self.group.epoch;
        if changed || epoch == 0 || metadata_hash != before {
            // As in Kafka, a new group counts as being at epoch 1.
            let next = GroupEpoch { epoch: epoch.max(1) + 1, metadata_hash };
            self.write(ConsumerRecord::Epoch(Some(next)));
        }
    }

    /// Makes the targets of this group epoch, where they are those of an earlier one.
    pub(super) fn make_targets(&mut self) {
        let epoch = self.group.epoch.epoch;
        if epoch <= self.group.assignment_epoch {
            return;
        }
        let image = self.context.image;
        // Members mostly subscribe to the same: each subscription is looked up once.
        let mut known = BTreeMap::new();
        let mut members = Subscribers::new();
        for (id, member) in &self.group.members {
            let topics = known
                .entry((&member.topics, &member.regex))
                .or_insert_with(|| Arc::new(self.group.topics_of(member, image)))
                .clone();
            let instance_id = member.instance_id.clone();
            let target = self.group.target(id);
            members.insert(id.clone(), Subscriber { instance_id, topics, target });
        }
        let topics = known.values().flat_map(|topics| topics.iter());
        let count = |id: &TopicId| {
            let count = image.topic_by_id(*id)?.partitions.len();
            Some((*id, i32::try_from(count).unwrap_or(i32::MAX)))
        };
        let counts = topics.filter_map(count).collect();
        for (id, target) in self.group.assignor(self.settings).assign(&members, &counts) {
            if *members[&id].target != target {
                self.write(ConsumerRecord::Target(id, Some(Arc::new(target))));
            }
        }
        self.write(ConsumerRecord::TargetEpoch(Some((epoch, self.context.wall_ms))));
    }
}
