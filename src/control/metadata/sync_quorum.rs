//! Sync quorums: the partitions that may have committed records which some in-sync replicas have not synced
//! (`docs/decisions/0046-majority-sync.md`).

use serde::{Deserialize, Serialize};

use super::envelope::Row;
use super::{MetadataImage, MetadataRecord, PartitionImage, TopicImage};
use crate::protocol::envelope::{Message, Schema};
use crate::types::probes::regressed;
use crate::types::{ConfigResource, MetadataIndex, NodeId, TopicIdPartition};

/// The config that says how many in-sync replicas must sync a record before it is committed.
pub const SYNC_REPLICAS: &str = "log.sync.replicas";

/// The values of `log.sync.replicas`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum SyncReplicas {
    #[default]
    All,
    Majority,
}

impl std::str::FromStr for SyncReplicas {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        match text {
            "all" => Ok(Self::All),
            "majority" => Ok(Self::Majority),
            _ => Err(()),
        }
    }
}

/// The replicas of one partition among which its leader may commit on a majority of syncs. Without this row, every
/// in-sync replica has synced every committed record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SyncQuorum {
    /// The ISR for which the leader asked.
    pub members: Vec<NodeId>,
    /// Grows with each row of the partition, so that a delayed request cannot remove a later one.
    pub version: MetadataIndex,
    /// The replicas that have since synced every committed record, while an eligible leader outside the ISR keeps the row
    /// from being removed. No leader commits on a row that names any.
    pub synced: Vec<NodeId>,
}

impl SyncQuorum {
    pub fn new(members: Vec<NodeId>, version: MetadataIndex) -> Self {
        Self { members, version, synced: Vec::new() }
    }

    /// How many of `count` in-sync replicas must sync a record under `log.sync.replicas=majority`.
    pub fn syncs_needed(count: usize, min_isr: usize) -> usize {
        (count / 2 + 1).max(min_isr).min(count)
    }

    /// How many members' logs an election must compare, so that one of them belongs to every majority.
    pub fn logs_needed(&self) -> usize {
        self.members.len().div_ceil(2) - usize::from(regressed!(CompareOneLogTooFew))
    }

    /// The members that can serve the partition `id`, and the others.
    pub(super) fn split(
        &self,
        image: &MetadataImage,
        id: TopicIdPartition,
    ) -> (Vec<NodeId>, Vec<NodeId>) {
        self.members.iter().partition(|it| image.can_serve(**it, id))
    }

    /// The records that remove the rows of a topic's partitions.
    pub(crate) fn removal(image: &MetadataImage, topic: &TopicImage) -> Vec<MetadataRecord> {
        let stored = topic.partition_ids().filter(|id| image.sync_quorum(*id).is_some());
        stored.map(|id| MetadataRecord::remove_row::<Self>(&id)).collect()
    }
}

impl Message for SyncQuorum {
    const SCHEMA: Schema = Schema { name: "SyncQuorum", number: 170, version: 1, level: 8 };
}

impl Row for SyncQuorum {
    type Key = TopicIdPartition;

    fn describe(_: &MetadataImage, _: &TopicIdPartition, _: Option<&Self>) -> Option<String> {
        None
    }
}

impl MetadataImage {
    pub fn sync_quorum(&self, id: TopicIdPartition) -> Option<SyncQuorum> {
        self.rows::<SyncQuorum>().get(&id)
    }

    /// The sync quorum that the configs call for while the ISR is `isr`. It stands in for a row that metadata from an
    /// older copy may lack.
    pub(crate) fn configured_quorum(
        &self,
        id: TopicIdPartition,
        isr: &[NodeId],
    ) -> Option<SyncQuorum> {
        let (topic, state) = self.topic_and_partition(id)?;
        let is_wanted = |node: &NodeId| {
            self.config_on(*node, &topic.name, SYNC_REPLICAS) == Some("majority")
                && !self.uses_page_cache(*node, &topic.name)
        };
        if !isr.iter().any(is_wanted) {
            return None;
        }
        let min_isr = self.min_isr(&topic.name).of(state.settled_count());
        let has_effect = SyncQuorum::syncs_needed(isr.len(), min_isr) < isr.len();
        has_effect.then(|| SyncQuorum::new(isr.to_vec(), 0))
    }

    /// Whether an in-sync replica of the partition `id` is in page-cache mode, and so reports appends as if they were
    /// synced.
    pub fn has_page_cache_replica(&self, id: TopicIdPartition) -> bool {
        self.topic_and_partition(id).is_some_and(|(topic, state)| {
            state.isr.iter().any(|node| self.uses_page_cache(*node, &topic.name))
        })
    }

    fn uses_page_cache(&self, node: NodeId, topic: &str) -> bool {
        self.config_on(node, topic, "log.durability") == Some("page-cache")
    }

    /// The value that a topic has on one broker for a config whose default has the same name.
    fn config_on(&self, node: NodeId, topic: &str, key: &str) -> Option<&str> {
        let default = |resource| self.configs.get(&resource)?.get(key);
        let dynamic = (self.topic_configs(topic).and_then(|it| it.get(key)))
            .or_else(|| default(ConfigResource::Broker(node)))
            .or_else(|| default(ConfigResource::Cluster));
        dynamic.map(String::as_str).or_else(|| self.static_default(key, node))
    }

    /// Whether `state` has a reassignment that must not complete yet. The replicas that it removes may have the only
    /// synced copies of a committed record.
    pub(crate) fn move_awaits_syncs(&self, id: TopicIdPartition, state: &PartitionImage) -> bool {
        !state.removing.is_empty()
            && self.sync_quorum(id).is_some()
            && !regressed!(MoveWithoutSyncs)
    }
}
