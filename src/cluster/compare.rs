//! Compares the replicas of partitions below the high watermark.
//!
//! Each broker returns the digest of a range of its replica. Bytes are fetched only where digests differ.

pub(super) mod latest;

use std::collections::BTreeSet;
use std::fmt;
use std::ops::{Range, RangeInclusive};

use schemars::JsonSchema;
use serde::Serialize;

use self::latest::Latest;
use super::difference::{Difference, of_bytes, of_records};
use super::{ClusterService, Error, Result, find_partition};
use crate::client::{Admin, ReadReplicaRequest, ReplicaRange};
use crate::metadata::tier;
use crate::protocol::native::{PartitionView, TopicView};
use crate::service::{AclOperation, RequestContext, Resource};
use crate::types::{ConfigResource, NodeId, Offset, TopicIdPartition};

/// The bytes of log that one digest covers, unless a single batch is larger.
const CHUNK_SIZE: u32 = 1 << 20;
/// The byte limit for the same offset range on another replica, where it may be larger because it
/// is not yet compacted.
const CHUNK_SIZE_MAX: u32 = 8 << 20;
/// The most record keys of one replica that are held in memory at once, at about 40 bytes each.
const KEYS_MAX: usize = 500_000;

/// The result of comparing the replicas of one partition.
#[derive(Debug, Serialize, JsonSchema)]
pub struct Comparison {
    topic: String,
    pub partition: i32,
    /// The partition's replicas. The first is the reference with which the others are compared.
    pub replicas: Vec<NodeId>,
    pub start_offset: Offset,
    pub end_offset: Offset,
    pub size: u64,
    pub equal: bool,
    pub problems: Vec<ReplicaProblem>,
}

#[derive(Debug, Serialize, JsonSchema)]
#[serde(untagged)]
pub enum ReplicaProblem {
    Differs { replica: NodeId, offset: Offset, difference: String },
    Unreadable { replica: NodeId, error: String },
}

impl ReplicaProblem {
    /// Records a read error as a problem of `replica`. An authorization error says nothing about the replica, so it
    /// fails the whole comparison instead.
    fn unreadable(replica: NodeId, error: Error) -> Result<Self> {
        if error.is_access_denied() {
            return Err(error);
        }
        Ok(Self::Unreadable { replica, error: error.to_string() })
    }

    fn differs(replica: NodeId, Difference { offset, reason }: Difference) -> Self {
        Self::Differs { replica, offset, difference: reason }
    }
}

impl fmt::Display for ReplicaProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Differs { replica, offset, difference } => {
                write!(f, "replica {replica} DIFFERS at offset {offset}: {difference}")
            }
            Self::Unreadable { replica, error } => write!(f, "replica {replica}: {error}"),
        }
    }
}

impl ClusterService {
    /// Compares the replicas of one partition, or of all partitions of `topic`. `on_bytes` is called with the size
    /// of each compared range.
    pub async fn compare_replicas(
        &self,
        context: &RequestContext,
        topic: &str,
        partition: Option<i32>,
        on_bytes: impl Fn(u64),
    ) -> Result<Vec<Comparison>> {
        let admin = self.admin_for(context, AclOperation::Read, Resource::Topic(topic)).await?;
        admin.refresh().await?;
        let topic = admin.describe_topic(topic).await?;
        let views = match partition {
            Some(partition) => std::slice::from_ref(find_partition(&topic, partition)?),
            None => &topic.partitions[..],
        };
        let mut compared = Vec::new();
        for view in views {
            compared.push(Comparison::run(admin, &topic, view, &on_bytes).await?);
        }
        Ok(compared)
    }
}

impl Comparison {
    async fn run(
        admin: &Admin,
        topic: &TopicView,
        view: &PartitionView,
        on_bytes: &impl Fn(u64),
    ) -> Result<Self> {
        let mut replicas = view.replicas.clone();
        // A replica that was fenced may hold anything; the leader is right by definition.
        replicas.sort_by_key(|node| (*node != view.leader, !view.isr.contains(node)));
        let partition = TopicIdPartition { topic_id: topic.topic_id, partition: view.partition };
        let mut own = Self {
            topic: topic.name.clone(),
            partition: view.partition,
            replicas,
            start_offset: 0,
            end_offset: Offset::MAX,
            size: 0,
            equal: false,
            problems: Vec::new(),
        };
        let replicas = Replicas { admin, topic: &topic.name, partition };
        let (mut left, mut starts, mut committed) = (Vec::new(), Vec::new(), 0);
        for node in own.replicas.clone() {
            match replicas.range(node, 0, 0, CHUNK_SIZE).await {
                // It would shorten the range that the others are compared in.
                Ok(status) if !view.isr.contains(&node) && status.high_watermark < committed => {
                    let error = format!(
                        "not compared, because it is out of sync at offset {} of {committed}",
                        status.high_watermark
                    );
                    own.problems.push(ReplicaProblem::Unreadable { replica: node, error });
                }
                Ok(status) => {
                    own.start_offset = own.start_offset.max(status.log_start_offset);
                    own.end_offset = own.end_offset.min(status.high_watermark);
                    committed = committed.max(status.high_watermark);
                    starts.push((node, status.log_start_offset));
                    left.push(node);
                }
                Err(error) => own.problems.push(ReplicaProblem::unreadable(node, error)?),
            }
        }
        if left.is_empty() {
            own.end_offset = own.start_offset;
        }
        // Only the common range is compared below, which would hide a replica that is too short at either end.
        if starts.first().is_some_and(|it| it.0 == view.leader && it.1 < own.start_offset) {
            match replicas.later_starts(view.leader, &starts).await {
                Ok(found) => own.problems.extend(found),
                Err(error) => own.problems.push(ReplicaProblem::unreadable(view.leader, error)?),
            }
        }
        for &node in &left {
            if view.isr.contains(&node)
                && let Ok(state) = admin.replica_state(node, partition).await
                && state.end_offset < committed
            {
                let reason =
                    format!("it is in the ISR and ends below the high watermark, {committed}");
                let difference = Difference { offset: state.end_offset, reason };
                own.problems.push(ReplicaProblem::differs(node, difference));
            }
        }
        if let Some((first, others)) = left.split_first()
            && let Err(error) = own.compare(&replicas, *first, others.to_vec(), on_bytes).await
        {
            own.problems.push(ReplicaProblem::unreadable(*first, error)?);
        }
        own.equal = own.problems.is_empty();
        Ok(own)
    }

    /// Compares `others` with replica `first`, and records the differences in `self.problems`. Fails if `first`
    /// cannot be read, or if access is denied.
    async fn compare(
        &mut self,
        replicas: &Replicas<'_>,
        first: NodeId,
        mut others: Vec<NodeId>,
        on_bytes: &impl Fn(u64),
    ) -> Result<()> {
        let (mut from, mut compacted) = (self.start_offset, BTreeSet::new());
        while from < self.end_offset && !others.is_empty() {
            let range = replicas.range(first, from, self.end_offset, CHUNK_SIZE).await?;
            // Above the last batch there may be a gap on this replica only.
            let upper = if range.size == 0 { self.end_offset } else { range.next_offset };
            let mut equal = Vec::new();
            for node in others {
                match replicas.find(first, node, (from, upper), &range).await {
                    Ok(Found::SameBytes) => equal.push(node),
                    Ok(Found::OtherCompaction) => {
                        compacted.insert(node);
                        equal.push(node);
                    }
                    Ok(Found::Difference(difference)) => {
                        self.problems.push(ReplicaProblem::differs(node, difference));
                    }
                    Err(error) => self.problems.push(ReplicaProblem::unreadable(node, error)?),
                }
            }
            others = equal;
            self.size += u64::from(range.size);
            on_bytes(range.size.into());
            from = upper;
        }
        for node in others.into_iter().filter(|node| compacted.contains(node)) {
            match replicas.find_by_key([first, node], self.start_offset..self.end_offset).await {
                Ok(found) => {
                    self.problems.extend(found.map(|it| ReplicaProblem::differs(node, it)))
                }
                Err(error) => self.problems.push(ReplicaProblem::unreadable(node, error)?),
            }
        }
        Ok(())
    }
}

/// How two replicas compare in one range.
enum Found {
    SameBytes,
    /// The bytes differ, but the records that both replicas have are equal. Only a scan of the whole log shows
    /// whether compaction explains the rest.
    OtherCompaction,
    Difference(Difference),
}

struct Replicas<'a> {
    admin: &'a Admin,
    topic: &'a str,
    partition: TopicIdPartition,
}

impl Replicas<'_> {
    async fn range(
        &self,
        node: NodeId,
        from: Offset,
        upper: Offset,
        bytes_max: u32,
    ) -> Result<ReplicaRange> {
        let partition = self.partition;
        let request = ReadReplicaRequest { partition, from, upper, bytes_max, with_bytes: false };
        let read = self.admin.read_replica(node, request).await;
        read.map(|(range, _)| range)
    }

    fn chunk(&self, from: Offset, upper: Offset) -> ReadReplicaRequest {
        let partition = self.partition;
        ReadReplicaRequest { partition, from, upper, bytes_max: CHUNK_SIZE, with_bytes: true }
    }

    /// Reads the batches of the replica on `node` from offset `from` up to, but excluding, `upper`.
    async fn bytes(&self, node: NodeId, from: Offset, upper: Offset) -> Result<Vec<u8>> {
        let mut bytes = Vec::new();
        let mut from = from;
        while from < upper {
            let (range, some) = self.admin.read_replica(node, self.chunk(from, upper)).await?;
            if some.is_empty() {
                break;
            }
            bytes.extend_from_slice(&some);
            from = range.next_offset;
        }
        Ok(bytes)
    }

    /// Compares the offsets `from..upper` on replicas `first` and `other`. `range` holds the digest that `first`
    /// has returned for them.
    async fn find(
        &self,
        first: NodeId,
        other: NodeId,
        (from, upper): (Offset, Offset),
        range: &ReplicaRange,
    ) -> Result<Found> {
        let there = self.range(other, from, upper, CHUNK_SIZE_MAX).await?;
        if (there.size, there.digest) == (range.size, range.digest) {
            return Ok(Found::SameBytes);
        }
        let (one, other) =
            (self.bytes(first, from, upper).await?, self.bytes(other, from, upper).await?);
        Ok(if self.is_compacted().await? {
            of_records(&one, &other).map_or(Found::OtherCompaction, Found::Difference)
        } else {
            of_bytes(&one, &other).map_or(Found::SameBytes, Found::Difference)
        })
    }

    /// Finds a difference between two replicas that compaction does not explain, by comparing the
    /// latest value of each key.
    async fn find_by_key(
        &self,
        [first, other]: [NodeId; 2],
        offsets: Range<Offset>,
    ) -> Result<Option<Difference>> {
        let (mut next, mut suspected) = (Some(0), BTreeSet::new());
        while let Some(from) = next {
            let here = self.latest(first, from..=u64::MAX, &offsets).await?;
            let there = self.latest(other, here.hashes.clone(), &offsets).await?;
            let found = here.differences(&there);
            // The cleaner can remove a tombstone after its key was read, so a difference must show twice.
            if let Some((&offset, (what, side))) = found.iter().find(|it| suspected.contains(it.0))
            {
                return Ok(Some(Difference { offset, reason: format!("{what} only {side}") }));
            }
            if suspected.is_empty() && !found.is_empty() {
                suspected.extend(found.into_keys());
            } else {
                suspected.clear();
                next = there.hashes.end().checked_add(1);
            }
        }
        Ok(None)
    }

    /// Reads the replica on `node` up to its own high watermark, and collects the latest entry of each key whose
    /// hash is in `hashes`.
    async fn latest(
        &self,
        node: NodeId,
        hashes: RangeInclusive<u64>,
        offsets: &Range<Offset>,
    ) -> Result<Latest> {
        let mut latest = Latest::new(hashes, KEYS_MAX, offsets.end);
        let (mut from, mut upper) = (offsets.start, Offset::MAX);
        while from < upper {
            let (range, bytes) = self.admin.read_replica(node, self.chunk(from, upper)).await?;
            latest.start_offset = offsets.start.max(range.log_start_offset);
            if bytes.is_empty() {
                break;
            }
            latest.read(&bytes).map_err(|refusal| Error::Protocol(refusal.to_string()))?;
            (from, upper) = (range.next_offset, upper.min(range.high_watermark));
        }
        Ok(latest)
    }

    /// Reports the replicas whose log starts later than the leader's. Tiered topics are exempt, because their
    /// replicas evict local segments independently.
    async fn later_starts(
        &self,
        leader: NodeId,
        starts: &[(NodeId, Offset)],
    ) -> Result<Vec<ReplicaProblem>> {
        let configs = self.admin.describe_configs(ConfigResource::Topic(self.topic.into())).await?;
        if configs.iter().any(|it| it.name == tier::ENABLE && it.value.as_deref() == Some("true")) {
            return Ok(Vec::new());
        }
        // Retention may have moved the leader's start since it was first asked.
        let offset = self.range(leader, 0, 0, CHUNK_SIZE).await?.log_start_offset;
        let later = starts.iter().filter(|(_, start)| *start > offset).map(|(node, start)| {
            let reason =
                format!("its log starts at {start}, so it lacks records that the leader serves");
            ReplicaProblem::differs(*node, Difference { offset, reason })
        });
        Ok(later.collect())
    }

    /// Returns true if the topic's effective `cleanup.policy` includes `compact`.
    async fn is_compacted(&self) -> Result<bool> {
        Ok(super::trim::cleanup_policy(self.admin, self.topic).await?.compact)
    }
}
