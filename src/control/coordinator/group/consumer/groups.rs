//! All consumer groups of one shard: durable state by name, and the time-outs of their members beside it.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{ConsumerGroup, ConsumerRecord, Timer, TimerChange};
use crate::coordinator::group::footprint::Sizes;
use crate::coordinator::{Context, Malformed, RecordView};
use crate::types::{Agenda, MetadataIndex, TimestampMs};

/// A time-out of a member of a group.
type TimerKey = (Arc<str>, Arc<str>, Timer);

#[derive(Debug, Default)]
pub struct ConsumerGroups {
    groups: BTreeMap<Arc<str>, ConsumerGroup>,
    pub(in crate::coordinator::group) sizes: Sizes,
    /// Which image each group has seen last. Not there: none.
    seen: BTreeMap<Arc<str>, MetadataIndex>,
    /// By group: the image with which a member last resolved each regular expression.
    resolved: BTreeMap<Arc<str>, BTreeMap<Arc<str>, MetadataIndex>>,
    /// The end of each running time-out. Every heartbeat moves it.
    timers: BTreeMap<TimerKey, TimestampMs>,
    /// When to look at each time-out: not after its end. An entry follows a later end only when it comes up.
    queue: Agenda<TimerKey, TimestampMs>,
}

/// By group.
pub(super) type DueMembers = BTreeMap<Arc<str>, Vec<(Arc<str>, Timer)>>;

impl ConsumerGroups {
    pub fn find(&self, name: &str) -> Option<&ConsumerGroup> {
        self.groups.get(name)
    }

    /// The name, shared where it is known.
    pub fn name(&self, name: &str) -> Arc<str> {
        self.groups.get_key_value(name).map_or_else(|| name.into(), |(name, _)| name.clone())
    }

    pub fn iter(&self) -> impl Iterator<Item = (&Arc<str>, &ConsumerGroup)> {
        self.groups.iter()
    }

    pub fn replay(&mut self, record: &RecordView<'_>) -> Result<(), Malformed> {
        let (name, record) = ConsumerRecord::decode(record)?;
        let group = self.groups.entry(name.clone()).or_default();
        group.replay(record);
        self.sizes.set(&name, group.footprint());
        if *group == ConsumerGroup::default() {
            self.groups.remove(&name);
            self.seen.remove(&name);
            self.resolved.remove(&name);
        }
        Ok(())
    }

    pub fn next_deadline_ms(&self) -> Option<TimestampMs> {
        self.queue.next()
    }

    /// Members whose time is over, by group, and their time-outs, which run no more. Not more than `count_max`: the others
    /// are due at once.
    pub fn take_due(&mut self, now_ms: TimestampMs, count_max: usize) -> DueMembers {
        let mut due = DueMembers::new();
        let mut count = 0;
        while count < count_max
            && let Some(key) = self.queue.take_due(now_ms)
        {
            let Some(&until_ms) = self.timers.get(&key) else { continue };
            if until_ms > now_ms {
                self.queue.set(&key, until_ms);
                continue;
            }
            self.timers.remove(&key);
            let (name, member, timer) = key;
            due.entry(name).or_default().push((member, timer));
            count += 1;
        }
        due
    }

    /// Whether the group has seen this image.
    pub fn has_seen(&self, name: &str, context: &Context<'_>) -> bool {
        self.seen.get(name) == Some(&context.image.batch_index)
    }

    pub fn on_seen(&mut self, name: &Arc<str>, context: &Context<'_>) {
        self.seen.insert(name.clone(), context.image.batch_index);
    }

    /// Whether the member's regular expression, if it has one, was resolved with this image.
    pub(crate) fn has_resolved(&self, name: &str, member: &str, context: &Context<'_>) -> bool {
        self.find(name).and_then(|group| group.regex_of(member)).is_none_or(|regex| {
            self.resolved.get(name).and_then(|it| it.get(regex)) == Some(&context.image.batch_index)
        })
    }

    pub(crate) fn on_resolved(
        &mut self,
        name: &Arc<str>,
        group: &ConsumerGroup,
        member: &str,
        context: &Context<'_>,
    ) {
        let Some(regex) = group.regex_of(member) else { return };
        let resolved = self.resolved.entry(name.clone()).or_default();
        if resolved.insert(regex.clone(), context.image.batch_index).is_none() {
            resolved.retain(|regex, _| group.regexes_named.contains_key(regex));
        }
    }

    /// No time-out of the group runs any more.
    pub fn stop_all(&mut self, name: &Arc<str>) {
        let from = (name.clone(), Arc::from(""), Timer::Session);
        let of_group = self.timers.range(from..).take_while(|((group, ..), _)| group == name);
        for key in of_group.map(|(key, _)| key.clone()).collect::<Vec<_>>() {
            self.stop(&key);
        }
    }

    fn stop(&mut self, key: &TimerKey) {
        self.timers.remove(key);
        self.queue.remove(key);
    }

    pub fn set_timers(&mut self, name: &Arc<str>, changes: Vec<TimerChange>, now_ms: TimestampMs) {
        for TimerChange { member, timer, after_ms } in changes {
            let key = (name.clone(), member, timer);
            let Some(after_ms) = after_ms else {
                self.stop(&key);
                continue;
            };
            if timer == Timer::Join && self.timers.contains_key(&key) {
                continue;
            }
            let until_ms = now_ms + TimestampMs::from(after_ms);
            self.queue.bring_forward(&key, until_ms);
            self.timers.insert(key, until_ms);
        }
    }
}
