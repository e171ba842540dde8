//! Compares the replicas of partitions below the high watermark.
//!
//! Each broker returns the digest of a range of its replica. Bytes are fetched only where digests differ.

use std::fmt;

use schemars::JsonSchema;
use serde::Serialize;

use super::difference::{Difference, of_bytes, of_records};
use super::{ClusterService, Error, Result, find_partition};
use crate::client::{Admin, ReadReplicaRequest, ReplicaRange};
use crate::protocol::native::{PartitionView, TopicView};
use crate::service::{AclOperation, RequestContext, Resource};
use crate::types::{ConfigResource, NodeId, Offset, TopicIdPartition};

/// Bytes of one digest, unless a batch is larger.
const CHUNK_SIZE: u32 = 1 << 20;
/// The same range may be larger elsewhere, before compaction.
const CHUNK_SIZE_MAX: u32 = 8 << 20;

/// The result for one partition.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct Comparison {
    topic: String,
    pub(crate) partition: i32,
    /// The others are compared with the first.
    pub(crate) replicas: Vec<NodeId>,
    pub(crate) start_offset: Offset,
    pub(crate) end_offset: Offset,
    pub(crate) size: u64,
    pub(crate) equal: bool,
    pub(crate) problems: Vec<ReplicaProblem>,
}

#[derive(Debug, Serialize, JsonSchema)]
#[serde(untagged)]
pub(crate) enum ReplicaProblem {
    Differs { replica: NodeId, offset: Offset, difference: String },
    Unreadable { replica: NodeId, error: String },
}

impl ReplicaProblem {
    /// A denial says nothing about the replica, so it fails the whole comparison.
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
    /// Compares one partition, or all of the topic. `on_bytes` gets the size of each compared range.
    pub(crate) async fn compare_replicas(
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
        let (mut left, mut committed) = (Vec::new(), 0);
        for node in own.replicas.clone() {
            match replicas.range(node, 0, 0, CHUNK_SIZE).await {
                Ok(status) => {
                    own.start_offset = own.start_offset.max(status.log_start_offset);
                    own.end_offset = own.end_offset.min(status.high_watermark);
                    committed = committed.max(status.high_watermark);
                    left.push(node);
                }
                Err(error) => own.problems.push(ReplicaProblem::unreadable(node, error)?),
            }
        }
        if left.is_empty() {
            own.end_offset = own.start_offset;
        }
        // Only the common range is compared below, which would hide a replica that is too short.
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

    /// Fails when the first replica cannot be read, or access is denied.
    async fn compare(
        &mut self,
        replicas: &Replicas<'_>,
        first: NodeId,
        mut others: Vec<NodeId>,
        on_bytes: &impl Fn(u64),
    ) -> Result<()> {
        let mut from = self.start_offset;
        while from < self.end_offset && !others.is_empty() {
            let range = replicas.range(first, from, self.end_offset, CHUNK_SIZE).await?;
            // Above the last batch there may be a gap on this replica only.
            let upper = if range.size == 0 { self.end_offset } else { range.next_offset };
            let mut equal = Vec::new();
            for node in others {
                match replicas.find(first, node, (from, upper), &range).await {
                    Ok(None) => equal.push(node),
                    Ok(Some(difference)) => {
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
        Ok(())
    }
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

    /// Everything from `from` on and below `upper`.
    async fn bytes(&self, node: NodeId, from: Offset, upper: Offset) -> Result<Vec<u8>> {
        let mut bytes = Vec::new();
        let mut from = from;
        while from < upper {
            let request = ReadReplicaRequest {
                partition: self.partition,
                from,
                upper,
                bytes_max: CHUNK_SIZE,
                with_bytes: true,
            };
            let (range, some) = self.admin.read_replica(node, request).await?;
            if some.is_empty() {
                break;
            }
            bytes.extend_from_slice(&some);
            from = range.next_offset;
        }
        Ok(bytes)
    }

    /// The first difference between two replicas in a range, of which one has told its digest.
    async fn find(
        &self,
        first: NodeId,
        other: NodeId,
        (from, upper): (Offset, Offset),
        range: &ReplicaRange,
    ) -> Result<Option<Difference>> {
        let there = self.range(other, from, upper, CHUNK_SIZE_MAX).await?;
        if (there.size, there.digest) == (range.size, range.digest) {
            return Ok(None);
        }
        let (one, other) =
            (self.bytes(first, from, upper).await?, self.bytes(other, from, upper).await?);
        let is_compacted = self.is_compacted().await?;
        Ok(if is_compacted { of_records(&one, &other) } else { of_bytes(&one, &other) })
    }

    /// By a config of the topic, or of the cluster.
    async fn is_compacted(&self) -> Result<bool> {
        let configs = self.admin.describe_configs(ConfigResource::Topic(self.topic.into())).await?;
        let policy = configs.iter().find(|config| config.name == "cleanup.policy");
        let policy = policy.and_then(|config| config.value.as_deref());
        Ok(policy.is_some_and(|policy| policy.contains("compact")))
    }
}
