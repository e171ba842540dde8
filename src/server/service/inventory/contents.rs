//! The parts of the HTTP views that report sizes, record counts, consumers and disk use. `cluster::contents` fills them in.

use schemars::JsonSchema;
use serde::Serialize;

use crate::broker::usage::backlog::Backlog;
use crate::types::{Offset, TimestampMs};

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
    /// Null if it is unknown.
    pub backlog: Option<Backlog>,
}

/// The worst values among the groups that have offsets in a topic, and that the caller may describe.
#[derive(Debug, Default, Serialize, JsonSchema)]
pub struct TopicLag {
    /// The number of those groups. Null if a coordinator did not answer.
    pub groups: Option<usize>,
    /// The largest lag, without the lost records. Null without a group, or if it is unknown.
    pub unread: Option<i64>,
    /// `lost` is the sum over the groups. Null without a group, or if it is unknown.
    pub backlog: Option<Backlog>,
}

/// When clients last used a topic. An empty fetch is a read. Backups and the console are no use.
#[derive(Debug, Default, Serialize, JsonSchema)]
pub struct TopicLastUse {
    /// Nothing is known about the use before this time. Null in about the first minute of a topic.
    pub observed_since_ms: Option<TimestampMs>,
    /// Null if no write was observed. After a broker's crash, these times can be up to six hours too early.
    pub last_write_ms: Option<TimestampMs>,
    pub last_read_ms: Option<TimestampMs>,
    /// The latest 16 principals, the most recent first.
    pub users: Vec<TopicUser>,
    pub has_more_users: bool,
    /// For how long the topic has certainly not been used. Null if that is unknown.
    pub unused_for_ms: Option<i64>,
    /// The reason why a later use may be missing.
    pub unknown: Option<String>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct TopicUser {
    pub principal: String,
    pub last_write_ms: Option<TimestampMs>,
    pub last_read_ms: Option<TimestampMs>,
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
    /// The growth of the file system that will be full first, or else of the fastest growing one. Null if it is unknown, as in
    /// a broker's first minutes.
    pub growth: Option<DiskGrowth>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct DiskGrowth {
    /// A log directory on the file system.
    pub path: String,
    /// The recent growth, without the topics that their retention keeps level.
    pub bytes_per_second: u64,
    /// The time until clients are refused. Null if the growth ends before that.
    pub full_in_ms: Option<i64>,
    /// The topics that grow most, and that the caller may describe.
    pub topics: Vec<GrowingTopic>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct GrowingTopic {
    pub name: String,
    pub bytes_per_second: u64,
}
