//! The end of offsets and of groups that nobody uses any more.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::GroupShard;
use super::classic::Phase;
use super::record::group_record;
use super::renames::owner;
use super::typed::TypedGroups;
use crate::coordinator::{Changes, Context, CoordinatorRecord, EXPIRY_RETRY_MS};
use crate::metadata::deleted::is_hidden;
use crate::types::gather::Gather;

/// Records that one look writes. More are left to the next, a moment later.
const RECORDS_MAX: usize = 5_000;
const NEXT_LOOK_MS: i64 = 100;

impl GroupShard {
    /// Forgets what is older than its retention, and the groups that have nothing left.
    pub(super) fn expire(&mut self, context: &Context<'_>) -> Changes<Self> {
        let Some(limit_ms) = self.expiry_limit_ms else {
            self.expiry_due_ms = Some(context.now_ms.saturating_add(EXPIRY_RETRY_MS));
            return Changes::none();
        };
        let context = &Context { wall_ms: context.wall_ms.min(limit_ms), ..*context };
        self.offsets.forget_unused_topics();
        let mut records = Vec::new();
        for id in self.ids() {
            if records.len() >= RECORDS_MAX {
                break;
            }
            records.extend(self.expired(&id, context));
        }
        let wait_ms = match records.len() >= RECORDS_MAX {
            true => NEXT_LOOK_MS,
            false => self.config.retention_check_ms,
        };
        self.expiry_due_ms = Some(context.now_ms.saturating_add(wait_ms));
        Changes::of(records)
    }

    pub(super) fn ids(&self) -> BTreeSet<Arc<str>> {
        let modern = self.consumer.iter().map(|(id, _)| id).chain(self.typed_ids());
        self.groups.keys().chain(modern).chain(self.offsets.groups()).cloned().gather()
    }

    fn expired(&self, id: &str, context: &Context<'_>) -> Vec<CoordinatorRecord> {
        if self.offsets.has_any_pending(id) {
            return Vec::new();
        }
        let (now_ms, retention_ms) = (context.wall_ms, self.config.retention_ms);
        let unused = |empty_since_ms: Option<i64>, subscribes_to: &dyn Fn(&str) -> bool| {
            let mut records = self.offsets.tombstones(id, |topic, _, _, committed| {
                let used_ms = empty_since_ms.unwrap_or_default().max(committed.commit_ms);
                committed.is_expired(used_ms, now_ms, retention_ms) && !subscribes_to(topic) && !is_hidden(topic)
            });
            if records.len() == self.offsets.count(id) {
                records.extend(self.end_of_empty(id));
                records.extend(self.streams.tombstones(id));
            }
            records
        };
        if let Some(group) = self.consumer.find(id) {
            return unused(group.empty_since_ms(), &|topic| group.subscribes_to(topic));
        }
        if let Some(group) = self.streams.find(id) {
            return unused(group.empty_since_ms(), &|topic| group.subscribes_to(topic));
        }
        let group = self.groups.get(id);
        // Topics that members read do not expire, however rarely something is committed; nor does anything while it is
        // not settled who reads what.
        let mut subscribed = None;
        let mut empty_since_ms = 0;
        match group.filter(|group| group.protocol_type.is_some()) {
            None => {}
            Some(group) if group.phase == Phase::Empty => {
                empty_since_ms = group.phase_since_ms;
            }
            Some(group) if group.phase == Phase::Stable && group.is_consumer() => {
                let Some(topics) = group.topics() else { return Vec::new() };
                subscribed = Some(topics);
            }
            Some(_) => return Vec::new(),
        }
        let mut records = self.offsets.tombstones(id, |topic, _, _, committed| {
            let is_used = subscribed.as_ref().is_some_and(|topics| topics.contains(topic));
            let used_ms = empty_since_ms.max(committed.commit_ms);
            !is_used && !is_hidden(topic) && committed.is_expired(used_ms, now_ms, retention_ms)
        });
        let is_vacant = group.is_some_and(|group| group.is_vacant());
        if is_vacant && records.len() == self.offsets.count(id) {
            records.push(group_record(id, None));
        }
        records
    }

    /// Tombstones for offsets of topics that are not there any more, or not as they were.
    pub(super) fn of_gone_topics(&self, context: &Context<'_>) -> Vec<CoordinatorRecord> {
        let is_gone = |topic: &str, id: crate::types::TopicId| {
            owner(context.image, topic, id).is_none()
        };
        // Topics first: there are far fewer of them than partitions.
        let concerned = self.offsets.groups_of(is_gone).into_iter();
        let gone = concerned
            .flat_map(|group| self.offsets.tombstones(group, |topic, _, id, _| is_gone(topic, id)));
        gone.collect()
    }
}
