//! What topics and disks hold. `cluster::contents` fills these parts of the views in.

use schemars::JsonSchema;
use serde::Serialize;

use crate::types::Offset;

/// A number is null unless it covers every partition.
#[derive(Debug, Default, Serialize, JsonSchema)]
pub(crate) struct TopicContents {
    /// Of one copy: the leaders' segments, as compressed.
    pub(crate) size_bytes: Option<u64>,
    /// In the bucket of tiered storage. Null unless the topic is tiered.
    pub(crate) remote_bytes: Option<u64>,
    /// End offsets minus start offsets. Consumers get at most this many records.
    pub(crate) record_count: Option<i64>,
    /// The known reasons why consumers may get fewer: `compaction` while the topic is compacted, and `transactions`
    /// while a leader remembers a transactional producer.
    pub(crate) overcounts: Vec<&'static str>,
    /// Rates cover the last 10 seconds, without replication.
    pub(crate) produced_bytes_per_second: Option<u64>,
    pub(crate) produced_records_per_second: Option<f64>,
    pub(crate) fetched_bytes_per_second: Option<u64>,
    /// Why numbers are null.
    pub(crate) unknown: Option<String>,
}

/// All null if no leader answers.
#[derive(Debug, Clone, Copy, Default, Serialize, JsonSchema)]
pub(crate) struct PartitionContents {
    pub(crate) start_offset: Option<Offset>,
    /// The high watermark.
    pub(crate) end_offset: Option<Offset>,
    /// An upper bound, like that of the topic.
    pub(crate) record_count: Option<i64>,
    pub(crate) size_bytes: Option<u64>,
    pub(crate) remote_bytes: Option<u64>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct TopicConsumers {
    /// The groups with offsets in the topic that the caller may describe, sorted by name.
    pub(crate) groups: Vec<TopicGroup>,
    /// Why further groups may be missing.
    pub(crate) unknown: Option<String>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct TopicGroup {
    pub(crate) name: String,
    pub(crate) r#type: String,
    pub(crate) state: String,
    /// The sum over this topic's partitions with a committed offset, or over all for a share group; null if one is unknown.
    pub(crate) lag: Option<i64>,
}

/// Of a broker's online log directories.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct DiskUse {
    /// The segments of all its replicas.
    pub(crate) log_bytes: Option<u64>,
    /// Summed over its file systems. One of them can be full while others have room.
    pub(crate) free_bytes: Option<u64>,
    pub(crate) total_bytes: Option<u64>,
    /// Why the numbers are null.
    pub(crate) unknown: Option<String>,
}
