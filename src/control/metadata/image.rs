//! The immutable state that the metadata log makes. `replay` is its only mutator.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::record::{OfflineImage, PartitionImage, RegisterBrokerRecord};
use super::security::AccessChanges;
use super::tables::Tables;
use crate::types::{
    BrokerEpoch, ConfigResource, LeaderEpoch, MetadataIndex, NodeId, TimestampMs, TopicId,
    TopicIdPartition, Uuid,
};

/// Everything the cluster agrees on, after the entry at `index`.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct MetadataImage {
    /// Last entry of the metadata log that was applied, whatever it held.
    pub index: MetadataIndex,
    /// Last entry that held a batch which was not dropped: the basis of the next one.
    pub batch_index: MetadataIndex,
    /// How many batches were applied.
    pub batch_count: u64,
    pub time_ms: TimestampMs,
    pub brokers: OrdMap<NodeId, Arc<BrokerImage>>,
    pub topics: OrdMap<TopicId, Arc<TopicImage>>,
    /// Lacks the deleted topics that `topics` keeps for an undelete.
    pub topic_ids: OrdMap<Arc<str>, TopicId>,
    pub configs: OrdMap<ConfigResource, OrdMap<String, String>>,
    #[serde(skip)]
    pub tables: Tables,
    #[serde(skip)]
    pub access_changes: AccessChanges,
    pub features: OrdMap<String, i16>,
    pub next_producer_id: i64,
    /// Per broker: its last numbered request and the encoded reply.
    pub sequences: OrdMap<NodeId, (u64, Vec<u8>)>,
    /// Rolling digest of all batches and of what they made (replication.md 1.1 R7).
    pub digest: u128,
    /// Per broker, what it cannot serve. Those that can serve everything are not here.
    pub offline: OrdMap<NodeId, Arc<OfflineImage>>,
    /// Partitions that were ever led by a replica that lacked acknowledged records, and the last leader epoch that began
    /// so. Who has nothing of that epoch may have to give up records that were committed.
    pub unclean: OrdMap<TopicIdPartition, LeaderEpoch>,
    /// Fenced brokers: since when, and on what evidence.
    pub absences: OrdMap<NodeId, Absence>,
    /// To the last changes of clients that gave them an id, latest first: [`ANSWERS_MAX`], and [`ANSWERS_SIZE_MAX`] bytes.
    pub answers: Arc<VecDeque<(Uuid, Arc<[u8]>)>>,
}

/// Nobody asks for so many changes while a message is under way.
pub(super) const ANSWERS_MAX: usize = 1000;
pub(super) const ANSWERS_SIZE_MAX: usize = 16 << 20;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Absence {
    pub since_ms: TimestampMs,
    /// The summary of the request that began it, for people. Empty if the batch names none.
    pub because: String,
    #[serde(skip)]
    pub reason: AbsenceReason,
}

/// The record with which the absence of a broker began.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum AbsenceReason {
    #[default]
    Fenced,
    /// The broker has registered, and has not served under that registration yet.
    Registered,
}

impl Absence {
    /// The summary of the controller's own decision to fence a broker.
    pub fn fencing_summary(node_id: NodeId, cause: &str) -> String {
        format!("fence broker {node_id}: {cause}")
    }

    /// The summary, for a sentence that says already that the broker is fenced.
    pub fn cause(&self, node_id: NodeId) -> &str {
        self.because.strip_prefix(&Self::fencing_summary(node_id, "")).unwrap_or(&self.because)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerImage {
    pub registration: RegisterBrokerRecord,
    pub broker_epoch: BrokerEpoch,
    pub fenced: bool,
    pub in_controlled_shutdown: bool,
    /// Where its last controlled shutdown began.
    pub shutdown_index: MetadataIndex,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicImage {
    pub topic_id: TopicId,
    pub name: Arc<str>,
    /// Indexed by partition number, dense.
    pub partitions: Vec<Arc<PartitionImage>>,
}

impl MetadataImage {
    pub fn topic(&self, name: &str) -> Option<&Arc<TopicImage>> {
        self.topic_ids.get(name).and_then(|id| self.topics.get(id))
    }

    pub fn topic_by_id(&self, id: TopicId) -> Option<&Arc<TopicImage>> {
        self.topics.get(&id)
    }

    pub fn partition(&self, p: TopicIdPartition) -> Option<&Arc<PartitionImage>> {
        self.topic_and_partition(p).map(|(_, partition)| partition)
    }

    pub fn topic_and_partition(
        &self,
        p: TopicIdPartition,
    ) -> Option<(&Arc<TopicImage>, &Arc<PartitionImage>)> {
        let topic = self.topics.get(&p.topic_id)?;
        Some((topic, topic.partition(p.partition)?))
    }

    pub fn broker(&self, id: NodeId) -> Option<&Arc<BrokerImage>> {
        self.brokers.get(&id)
    }

    /// Registered, unfenced, not in controlled shutdown.
    pub fn is_active(&self, id: NodeId) -> bool {
        self.broker(id).is_some_and(|broker| broker.is_active())
    }

    /// Whether the broker has not said that its replica is out of service.
    pub fn is_online(&self, id: NodeId, partition: TopicIdPartition) -> bool {
        self.offline.get(&id).is_none_or(|offline| !offline.replicas.contains(&partition))
    }

    /// Whether the replica may lead, or be in sync, as far as its broker is concerned.
    pub fn can_serve(&self, id: NodeId, partition: TopicIdPartition) -> bool {
        self.is_active(id) && self.is_online(id, partition)
    }
}

impl fmt::Debug for MetadataImage {
    /// Leaves out the tables.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MetadataImage")
            .field("index", &self.index)
            .field("batch_index", &self.batch_index)
            .field("batch_count", &self.batch_count)
            .field("time_ms", &self.time_ms)
            .field("brokers", &self.brokers)
            .field("topics", &self.topics)
            .field("topic_ids", &self.topic_ids)
            .field("configs", &self.configs)
            .field("features", &self.features)
            .field("next_producer_id", &self.next_producer_id)
            .field("sequences", &self.sequences)
            .field("digest", &self.digest)
            .field("offline", &self.offline)
            .field("unclean", &self.unclean)
            .field("absences", &self.absences)
            .field("answers", &self.answers)
            .finish()
    }
}

impl TopicImage {
    pub fn partition_ids(&self) -> impl Iterator<Item = TopicIdPartition> + use<> {
        let (topic_id, numbers) = (self.topic_id, (0..).take(self.partitions.len()));
        numbers.map(move |partition| TopicIdPartition { topic_id, partition })
    }

    pub fn partition(&self, partition: i32) -> Option<&Arc<PartitionImage>> {
        self.partitions.get(usize::try_from(partition).ok()?)
    }

    /// Assigned replicas per partition: those of partition 0, without what a reassignment is about to remove.
    pub fn replication_factor(&self) -> usize {
        let first = self.partitions.first();
        first.map_or(0, |partition| partition.replicas.len() - partition.removing.len())
    }
}

impl BrokerImage {
    pub fn is_active(&self) -> bool {
        !self.fenced && !self.in_controlled_shutdown
    }
}
