//! What storage is told at start.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use super::CompactionConfig;
use super::{Opener, Owner};
use super::recovery_progress::RecoveryProgress;
use crate::metadata::MetadataImage;
use crate::metadata::config::Durability;
use crate::types::{TopicId, TopicIdPartition, TopicPartition};

/// Called when [`super::LogDirs::offline_logs`] may have changed. On any thread, under a log's lock: it must only notify.
pub type OnTrouble = Arc<dyn Fn() + Send + Sync>;

#[derive(Clone)]
pub struct StorageConfig {
    pub opener: Opener,
    pub owner: Owner,
    /// The latest that this node has. Where a replica has lost its `partition.metadata`, this gives the id of its topic.
    pub metadata: Arc<MetadataImage>,
    /// New partitions go to the one with the fewest bytes.
    pub dirs: Vec<PathBuf>,
    /// Of topics that do not say themselves.
    pub durability: Durability,
    /// `log.retention.check.interval.ms`: what expires in one interval goes at its end.
    pub retention_check_interval: Duration,
    /// `producer.id.expiration.ms`: how long an idempotent producer is known that does not write.
    pub producer_expiration_ms: i64,
    /// Threads that recover partitions at start.
    pub recovery_threads: usize,
    /// How far they are.
    pub progress: Arc<RecoveryProgress>,
    pub compaction: CompactionConfig,
    /// `log.dirs.min.free`; `None`: what suits the file system.
    pub min_free: Option<u64>,
    /// `log.journal.bytes`: the size limit of each directory's journal. With 0 there is none.
    pub journal_bytes: u64,
    pub on_trouble: OnTrouble,
}

impl StorageConfig {
    /// With defaults for all that may be left alone, and no floor below which clients cannot write.
    pub fn new(owner: Owner, dirs: Vec<PathBuf>, durability: Durability) -> Self {
        Self {
            opener: Opener::Embedded,
            owner,
            metadata: Arc::default(),
            dirs,
            durability,
            retention_check_interval: Duration::from_secs(300),
            producer_expiration_ms: 86_400_000,
            recovery_threads: 1,
            progress: Arc::default(),
            min_free: Some(0),
            compaction: CompactionConfig::default(),
            journal_bytes: 0,
            on_trouble: Arc::new(|| {}),
        }
    }

    /// The topic of that name, if this node had the replica.
    pub(super) fn topic_id_of(&self, replica: &TopicPartition) -> Option<TopicId> {
        let topic_id = self.metadata.topic(&replica.topic)?.topic_id;
        let id = TopicIdPartition { topic_id, partition: replica.partition };
        let replicas = &self.metadata.partition(id)?.replicas;
        replicas.contains(&self.owner.node_id).then_some(topic_id)
    }

    #[cfg(any(test, feature = "testing"))]
    pub fn test_min(dir: &std::path::Path, durability: Durability) -> Self {
        let cluster_id = crate::types::Uuid([9; 16]);
        let owner = Owner { cluster_id, node_id: crate::types::NodeId(1) };
        Self::new(owner, vec![dir.to_owned()], durability)
    }
}

impl fmt::Debug for StorageConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StorageConfig")
            .field("dirs", &self.dirs)
            .field("durability", &self.durability)
            .field("recovery_threads", &self.recovery_threads)
            .finish_non_exhaustive()
    }
}
