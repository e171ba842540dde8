//! The parts of the HTTP views that report sizes, record counts, consumers and disk use. `cluster::contents` fills them in.

use schemars::JsonSchema;
use serde::Serialize;

use crate::types::Offset;

/// A number is null unless it covers every partition.
#[derive(Debug, Default, Serialize, JsonSchema)]
pub struct TopicContents {
    /// Of one copy: the leaders' segments, as compressed.
    pub size_bytes: Option<u64>,
    /// In the bucket of tiered storage. Null unless the topic is tiered.
    pub remote_bytes: Option<u64>,
    /// End offsets minus start offsets. Consumers get at most this many records.
    pub record_count: Option<i64>,
    /// The known reasons why consumers may get fewer: `compaction` while the topic is compacted, and `transactions`
    /// while a leader remembers a transactional producer.
    pub overcounts: Vec<&'static str>,
    /// Rates cover the last 10 seconds, without replication.
    pub produced_bytes_per_second: Option<u64>,
    pub produced_records_per_second: Option<f64>,
    pub fetched_bytes_per_second: Option<u64>,
    /// Why numbers are null.
    pub unknown: Option<String>,
}

/// All null if no leader answers.
#[derive(Debug, Clone, Copy, Default, Serialize, JsonSchema)]
pub struct PartitionContents {
    pub start_offset: Option<Offset>,
    /// The high watermark.
    pub end_offset: Option<Offset>,
    /// An upper bound, like that of the topic.
    pub record_count: Option<i64>,
    pub size_bytes: Option<u64>,
    pub remote_bytes: Option<u64>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct TopicConsumers {
    /// The groups with offsets in the topic that the caller may describe, sorted by name.
    pub groups: Vec<TopicGroup>,
    /// Why further groups may be missing.
    pub unknown: Option<String>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct TopicGroup {
    pub name: String,
    pub r#type: String,
    pub state: String,
    /// The sum over this topic's partitions with a committed offset, or over all for a share group; null if one is unknown.
    pub lag: Option<i64>,
}

/// Of a broker's online log directories.
#[derive(Debug, Serialize, JsonSchema)]
pub struct DiskUse {
    /// The segments of all its replicas.
    pub log_bytes: Option<u64>,
    /// Summed over its file systems. One of them can be full while others have room.
    pub free_bytes: Option<u64>,
    pub total_bytes: Option<u64>,
    /// Why the numbers are null.
    pub unknown: Option<String>,
}
