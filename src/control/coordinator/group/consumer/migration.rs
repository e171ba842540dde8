//! Online migration: a classic group of consumers becomes a consumer group when the first member of the new protocol
//! joins, and a classic one again when the last of them goes (`group.consumer.migration.policy`). What the one kind of
//! group knows comes out as records of the other.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::classic::{CONSUMER_PROTOCOL, assignment, partitions, read_subscription};
use super::{
    ClassicMember, ConsumerGroup, ConsumerRecord, Current, GroupEpoch, MemberState, Partitions,
    Subscription,
};
use crate::coordinator::Context;
use crate::metadata::MetadataImage;
use crate::protocol::kafka::{
    ConsumerProtocolAssignment, GroupMetadataMember, GroupMetadataValue, Records, Text,
    decode_stored,
};
use crate::types::TimestampMs;
use crate::types::gather::Gather;

/// Assignors whose members need no data in their assignments. Some clients put some there all the same: as leader,
/// librdkafka returns what a member has said in its subscription.
const STICKY: [&str; 2] = ["sticky", "cooperative-sticky"];

impl ConsumerGroup {
    /// A classic group as a consumer group, and the records that make it. `None` when what its members subscribe to, or
    /// have, is not said in a form known here.
    pub fn upgraded(
        stored: &GroupMetadataValue,
        context: &Context<'_>,
    ) -> Option<(Self, Vec<ConsumerRecord>)> {
        if &*stored.protocol_type != CONSUMER_PROTOCOL {
            return None;
        }
        let (mut group, mut records) = (Self::default(), Vec::new());
        let mut taken = Partitions::new();
        for member in &stored.members {
            let id: Arc<str> = member.member_id.as_str().into();
            let protocol = stored.protocol.as_deref()?;
            let subscription = subscription(member, protocol)?;
            // A partition that two have is with the first; the other is told to give it up.
            let mut target = assigned(member, protocol, context.image)?;
            target.retain(|partition| taken.insert(*partition));
            let current = Current {
                epoch: stored.generation,
                previous_epoch: stored.generation,
                state: MemberState::Stable,
                assigned: target.iter().map(|partition| (*partition, stored.generation)).collect(),
                ..Default::default()
            };
            records.extend([
                ConsumerRecord::Member(id.clone(), Some(Arc::new(subscription))),
                ConsumerRecord::Target(id.clone(), Some(Arc::new(target))),
                ConsumerRecord::Current(id, Some(Arc::new(current))),
            ]);
        }
        records.iter().for_each(|record| group.replay(record.clone()));
        let epoch = stored.generation.max(1);
        let metadata_hash = group.metadata_hash(context.image);
        let of_group = [
            ConsumerRecord::TargetEpoch(Some((epoch, context.wall_ms))),
            ConsumerRecord::Epoch(Some(GroupEpoch { epoch, metadata_hash })),
        ];
        of_group.iter().for_each(|record| group.replay(record.clone()));
        records.extend(of_group);
        Some((group, records))
    }

    /// Whether all of its members, and there are some, speak the classic protocol.
    pub fn is_all_classic(&self) -> bool {
        !self.is_empty() && self.members.values().all(|member| member.classic.is_some())
    }

    /// As a classic group, for one whose members are all classic. It has no leader, which says that its members must
    /// join again: what those had who went is with nobody.
    pub fn downgraded(&self, image: &MetadataImage, wall_ms: TimestampMs) -> GroupMetadataValue {
        let classic = |it: &Subscription| it.classic.clone().unwrap_or_default();
        let of_all: Vec<ClassicMember> = self.members.values().map(|it| classic(it)).collect();
        let speak = |name: &Arc<str>| of_all.iter().all(|it| it.metadata(name).is_some());
        let names = of_all.first().into_iter().flat_map(|it| &it.protocols);
        let protocol = names.map(|(name, _)| name.clone()).find(speak).unwrap_or_default();
        let text = |text: &Arc<str>| Text::from(text.clone());
        let members = self.members.iter().map(|(id, member)| GroupMetadataMember {
            member_id: text(id),
            group_instance_id: member.instance_id.as_ref().map(text),
            client_id: text(&member.client_id),
            client_host: text(&member.client_host),
            rebalance_timeout: member.rebalance_timeout_ms,
            session_timeout: classic(member).session_timeout_ms,
            subscription: classic(member).metadata(&protocol).cloned().unwrap_or_default(),
            assignment: assignment(&self.current(id), image),
        });
        GroupMetadataValue {
            protocol_type: CONSUMER_PROTOCOL.into(),
            // None of them has been in a later one.
            generation: self.currents.values().map(|it| it.epoch).max().unwrap_or_default(),
            protocol: Some(text(&protocol)),
            leader: None,
            current_state_timestamp: wall_ms,
            members: members.collect(),
        }
    }

    /// Facts that make all of it forgotten.
    pub fn dissolved(&self) -> Vec<ConsumerRecord> {
        let ids: BTreeSet<&Arc<str>> =
            self.members.keys().chain(self.currents.keys()).chain(self.targets.keys()).gather();
        let of_members = ids.into_iter().flat_map(|id| {
            [
                ConsumerRecord::Current(id.clone(), None),
                ConsumerRecord::Target(id.clone(), None),
                ConsumerRecord::Member(id.clone(), None),
            ]
        });
        let regexes = self.regexes.keys().map(|regex| ConsumerRecord::Regex(regex.clone(), None));
        let of_group = [
            ConsumerRecord::TargetEpoch(None),
            ConsumerRecord::PartitionMetadata,
            ConsumerRecord::Epoch(None),
        ];
        of_members.chain(regexes).chain(of_group).collect()
    }
}

impl ClassicMember {
    fn metadata(&self, protocol: &str) -> Option<&bytes::Bytes> {
        self.protocols.iter().find(|(name, _)| **name == *protocol).map(|(_, metadata)| metadata)
    }
}

fn subscription(member: &GroupMetadataMember, protocol: &str) -> Option<Subscription> {
    let said = read_subscription(&member.subscription)?;
    Some(Subscription {
        instance_id: member.group_instance_id.as_deref().map(Into::into),
        rack_id: said.rack_id.as_deref().map(Into::into),
        client_id: member.client_id.as_str().into(),
        client_host: member.client_host.as_str().into(),
        topics: said.topics.iter().map(|topic| topic.as_str().into()).collect(),
        regex: None,
        rebalance_timeout_ms: member.rebalance_timeout,
        assignor: None,
        classic: Some(ClassicMember {
            session_timeout_ms: member.session_timeout,
            protocols: vec![(protocol.into(), member.subscription.to_vec().into())],
        }),
    })
}

/// What the leader gave it. `None` if that cannot be read, or comes with data that the member may need: no assignment
/// made here would have it.
fn assigned(
    member: &GroupMetadataMember,
    protocol: &str,
    image: &MetadataImage,
) -> Option<Partitions> {
    if member.assignment.is_empty() {
        // It has not synced yet.
        return Some(Partitions::new());
    }
    let read: ConsumerProtocolAssignment =
        decode_stored(&member.assignment, |_| Some(false)).ok()?;
    match read.user_data {
        Records::Bytes(data) if !data.is_empty() && !STICKY.contains(&protocol) => None,
        _ => Some(partitions(&read.assigned_partitions, image)),
    }
}
