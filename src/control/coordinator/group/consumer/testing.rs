//! A group for tests: its log, the metadata it sees, and its clock.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::*;
use crate::controller::Refusal;
use crate::coordinator::{BATCH_SIZE_MAX, CoordinatorRecord};
use crate::metadata::test_support::{apply, partition, topic_records, uuid};
use crate::metadata::{MetadataImage, MetadataRecord};
use crate::protocol::kafka::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, Text, TopicIdPartitions,
};
use crate::types::{LeaderEpoch, TimestampMs, TopicIdPartition};

pub(super) const GROUP: &str = "g";

/// A request that says everything, as the first of a member does.
pub(super) fn joining(member: &str, topics: &[&str]) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        group_id: GROUP.into(),
        member_id: member.to_owned().into(),
        rebalance_timeout_ms: 1_000,
        subscribed_topic_names: Some(
            topics.iter().map(|it| Text::from((*it).to_owned())).collect(),
        ),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    }
}

/// A request that says nothing new.
pub(super) fn beat(member: &str, member_epoch: i32) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        group_id: GROUP.into(),
        member_id: member.to_owned().into(),
        member_epoch,
        ..Default::default()
    }
}

pub(super) fn owning(
    member: &str,
    member_epoch: i32,
    owned: &[TopicIdPartition],
) -> ConsumerGroupHeartbeatRequest {
    let topic_partitions = Some(
        owned
            .iter()
            .map(|it| TopicIdPartitions { topic_id: it.topic_id, partitions: vec![it.partition] })
            .collect(),
    );
    ConsumerGroupHeartbeatRequest { topic_partitions, ..beat(member, member_epoch) }
}

/// What a reply assigns, if it says so.
pub(super) fn assigned(reply: &ConsumerGroupHeartbeatResponse) -> Option<Vec<TopicIdPartition>> {
    let topics = reply.assignment.0.as_ref()?.topic_partitions.iter();
    let of = |topic: &TopicIdPartitions| {
        let topic_id = topic.topic_id;
        let numbers = topic.partitions.clone().into_iter();
        numbers.map(move |partition| TopicIdPartition { topic_id, partition })
    };
    Some(topics.flat_map(of).collect())
}

/// The group and what surrounds it.
#[derive(Debug)]
pub(super) struct Bench {
    pub(super) image: MetadataImage,
    pub(super) group: ConsumerGroup,
    pub(super) log: Vec<CoordinatorRecord>,
    pub(super) timers: BTreeMap<(Arc<str>, Timer), TimestampMs>,
    pub(super) settings: ConsumerSettings,
    pub(super) now_ms: TimestampMs,
    pub(super) seen: u64,
}

impl Bench {
    /// With topics of so many partitions; their ids are 1, 2 and so on.
    pub(super) fn new(topics: &[(&str, usize)]) -> Self {
        let mut bench = Self {
            image: MetadataImage::default(),
            group: ConsumerGroup::default(),
            log: Vec::new(),
            timers: BTreeMap::new(),
            settings: ConsumerSettings::default(),
            now_ms: 1_000,
            seen: 0,
        };
        for (id, (name, count)) in (1..).zip(topics) {
            bench.create(name, id, *count);
        }
        bench
    }

    pub(super) fn create(&mut self, name: &str, id: u8, count: usize) {
        apply(&mut self.image, topic_records(name, id, vec![partition(&[1]); count]));
    }

    pub(super) fn delete(&mut self, id: u8) {
        apply(&mut self.image, vec![MetadataRecord::RemoveTopic { topic_id: uuid(id) }]);
    }

    pub(super) fn context(&self) -> Context<'_> {
        Context {
            now_ms: self.now_ms,
            wall_ms: self.now_ms,
            image: &self.image,
            seed: 0,
            leader_epoch: LeaderEpoch(0),
            batch_size_max: BATCH_SIZE_MAX,
        }
    }

    pub(super) fn decide<R>(
        &mut self,
        decide: impl FnOnce(
            &ConsumerGroup,
            &Context<'_>,
            &ConsumerSettings,
        ) -> Result<Decision<R>, Refusal>,
    ) -> Result<R, Refusal> {
        let Decision { records, timers, after, reply } =
            decide(&self.group, &self.context(), &self.settings)?;
        for record in records {
            replay(&mut self.group, &record);
            self.log.push(record);
        }
        assert_eq!(self.group, after, "a decision shows another group than it makes");
        for TimerChange { member, timer, after_ms } in timers {
            match after_ms {
                Some(ms) => self.timers.insert((member, timer), self.now_ms + i64::from(ms)),
                None => self.timers.remove(&(member, timer)),
            };
        }
        Ok(reply)
    }

    pub(super) fn heartbeat(
        &mut self,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> Result<ConsumerGroupHeartbeatResponse, Refusal> {
        check_heartbeat(request, 1, &self.settings, super::RegexScope::default())?;
        let image_changed = self.seen != self.image.batch_index;
        let client = Client { id: "client", host: "/host" };
        let fresh_id = || "fresh".into();
        let reply = self.decide(|group, context, settings| {
            let refresh = (image_changed, super::RegexScope::default());
            group.heartbeat(request, client, refresh, fresh_id, context, (settings, 0))
        })?;
        self.seen = self.image.batch_index;
        Ok(reply)
    }

    /// Lets what is due by then happen, in order.
    pub(super) fn pass(&mut self, ms: TimestampMs) {
        let end = self.now_ms + ms;
        loop {
            let due = self.timers.iter().min_by_key(|(_, at)| **at);
            let Some(((member, timer), at)) = due.map(|(key, at)| (key.clone(), *at)) else {
                break;
            };
            if at > end {
                break;
            }
            self.now_ms = self.now_ms.max(at);
            self.timers.remove(&(member.clone(), timer));
            self.decide(|group, context, settings| {
                Ok(group.expire(GROUP, &[(member, timer)], context, settings))
            })
            .expect("expiry is never refused");
        }
        self.now_ms = end;
    }

    /// The coordinator dies, and the next one reads the log.
    pub(super) fn fail_over(&mut self) {
        let mut group = ConsumerGroup::default();
        for record in &self.log {
            replay(&mut group, record);
        }
        assert_eq!(group, self.group, "the log says something else");
        self.seen = 0;
        self.timers.clear();
        for TimerChange { member, timer, after_ms } in self.group.timers(&self.settings) {
            let at = self.now_ms + i64::from(after_ms.expect("only what runs"));
            self.timers.insert((member, timer), at);
        }
    }

    /// A partition is with one member at most (replication.md 7.24).
    pub(super) fn check(&self) {
        let mut held = BTreeSet::new();
        for (member, current) in &self.group.currents {
            for partition in current.held() {
                assert!(held.insert(*partition), "{partition:?} is also with {member}");
                assert_eq!(self.group.holders.get(partition), Some(member));
            }
        }
        assert_eq!(held.len(), self.group.holders.len());
    }
}

pub(super) fn replay(group: &mut ConsumerGroup, record: &CoordinatorRecord) {
    let (name, read) = ConsumerRecord::decode(&record.view(None)).expect("well formed");
    assert_eq!((&*name, read.encode(&name)), (GROUP, record.clone()));
    group.replay(read);
}
