//! The parts of the HTTP views that report sizes, record counts, consumers and disk use. `cluster::contents` fills them in.

use schemars::JsonSchema;
use serde::Serialize;

use crate::types::Offset;

/// The size, record count and traffic of a topic. A number is null unless it covers every partition.
#[derive(Debug, Default, Serialize, JsonSchema)]
pub struct TopicContents {
    /// The size of one copy of the topic: the sum of the leaders' segments, after compression.
    pub size_bytes: Option<u64>,
    /// The topic's size in the tiered storage bucket. Null unless the topic is tiered.
    pub remote_bytes: Option<u64>,
    /// The sum of end offset minus start offset over all partitions. Consumers get at most this many records.
    pub record_count: Option<i64>,
    /// The known reasons why consumers may get fewer records than `record_count`: `compaction` while the topic is
    /// compacted, and `transactions` while a leader has the state of a transactional producer.
    pub overcounts: Vec<&'static str>,
    /// The produce rate. All rates cover the last 10 seconds, and exclude replication traffic.
    pub produced_bytes_per_second: Option<u64>,
    pub produced_records_per_second: Option<f64>,
    pub fetched_bytes_per_second: Option<u64>,
    /// The reason why numbers are null, if they could not be determined.
    pub unknown: Option<String>,
}

/// The offsets and size of a partition. All fields are null if no leader answers.
#[derive(Debug, Clone, Copy, Default, Serialize, JsonSchema)]
pub struct PartitionContents {
    pub start_offset: Option<Offset>,
    /// The high watermark.
    pub end_offset: Option<Offset>,
    /// The end offset minus the start offset. Consumers get at most this many records.
    pub record_count: Option<i64>,
    pub size_bytes: Option<u64>,
    pub remote_bytes: Option<u64>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct TopicConsumers {
    /// The groups that have offsets in the topic and that the caller may describe, sorted by name.
    pub groups: Vec<TopicGroup>,
    /// The reason why `groups` may be incomplete.
    pub unknown: Option<String>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct TopicGroup {
    pub name: String,
    pub r#type: String,
    pub state: String,
    /// The group's total lag over this topic's partitions with a committed offset or, for a share group, over all its
    /// partitions. Null if the lag of one partition is unknown.
    pub lag: Option<i64>,
}

/// The disk usage of a broker's online log directories.
#[derive(Debug, Serialize, JsonSchema)]
pub struct DiskUse {
    /// The total size of the segments of all the broker's replicas.
    pub log_bytes: Option<u64>,
    /// The free space, summed over the broker's file systems. One file system can be full while others have room.
    pub free_bytes: Option<u64>,
    pub total_bytes: Option<u64>,
    /// The reason why numbers are null, if they could not be determined.
    pub unknown: Option<String>,
}
