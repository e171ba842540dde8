//! The size of a consumer group, as `max.broker.member.bytes` counts it.

use std::sync::Arc;

use super::{ConsumerGroup, ConsumerRecord, ResolvedRegex, Subscription};
use crate::coordinator::group::footprint::{MEMBER_SIZE, texts_size};
use crate::types::gather::Gather;

/// The bytes counted in addition to a topic's name for each member that subscribes to it. `NAME_SIZE` is counted once
/// per group.
const SUBSCRIBED_SIZE: usize = 48;
pub(super) const NAME_SIZE: usize = 128;
/// The bytes counted for each assigned partition: in the target assignment, the current assignment, the map of holders
/// and a group description. All are counted with the target assignment, so reconciliation adds nothing.
const PARTITION_SIZE: usize = 384;

fn member_size(id: &str, member: &Subscription) -> usize {
    let optional = [&member.instance_id, &member.rack_id, &member.regex, &member.assignor];
    let always = [id, &*member.client_id, &*member.client_host];
    let protocols = member.classic.iter().flat_map(|classic| &classic.protocols);
    MEMBER_SIZE
        + texts_size(optional.map(Option::as_deref).into_iter().chain(always.map(Some)))
        + member.topics.iter().map(|name| SUBSCRIBED_SIZE + name.len()).sum::<usize>()
        + protocols.map(|(name, metadata)| NAME_SIZE + name.len() + metadata.len()).sum::<usize>()
}

fn regex_size(pattern: &str, resolved: &ResolvedRegex) -> usize {
    let names = resolved.topics.iter().map(|name| &**name).chain([pattern]);
    names.map(|name| NAME_SIZE + name.len()).sum()
}

impl ConsumerGroup {
    pub(in crate::coordinator::group) fn footprint(&self) -> usize {
        self.counted + PARTITION_SIZE * self.targeted.max(self.holders.len())
    }

    /// Updates the group's size estimate for `record`. Call it before the record is applied.
    pub(super) fn count_size(&mut self, record: &ConsumerRecord) {
        match record {
            ConsumerRecord::Member(id, new) => {
                self.counted += new.as_ref().map_or(0, |it| member_size(id, it));
                self.counted -= self.members.get(id).map_or(0, |it| member_size(id, it));
            }
            ConsumerRecord::Regex(pattern, new) => {
                self.counted += new.as_ref().map_or(0, |it| regex_size(pattern, it));
                self.counted -= self.regexes.get(pattern).map_or(0, |it| regex_size(pattern, it));
            }
            ConsumerRecord::Target(id, new) => {
                self.targeted += new.as_ref().map_or(0, |it| it.len());
                self.targeted -= self.targets.get(id).map_or(0, |it| it.len());
            }
            _ => {}
        }
    }

    /// Replaces the member's topic name strings with the group's existing copies, to save memory.
    pub(super) fn share_names(&self, member: &mut Arc<Subscription>) {
        let shared = |name: &Arc<str>| {
            self.topics_named.get_key_value(name).map_or(name, |(known, _)| known).clone()
        };
        if !self.topics_named.is_empty() {
            let member = Arc::make_mut(member);
            member.topics = member.topics.iter().map(shared).gather();
        }
    }
}
