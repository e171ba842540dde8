//! Keys 8, 9 and 47: how far groups have read.

use super::super::message::message;
use super::super::text::Text;
use super::{PartitionCode, TopicCodes, TopicIndexes};
use crate::types::Uuid;

message! {
    pub struct OffsetCommitRequest {
        [0..] group_id: Text,
        [1..] generation_id_or_member_epoch: i32 = -1,
        [1..] member_id: Text,
        [7..] group_instance_id: Option<Text>,
        /// -1: offsets are kept as long as the cluster is configured to keep them.
        [2..=4] retention_time_ms: i64 = -1,
        [0..] topics: Vec<OffsetCommitTopic>,
    }

    pub struct OffsetCommitTopic {
        [0..=9] name: Text,
        [10..] topic_id: Uuid = Uuid::ZERO,
        [0..] partitions: Vec<OffsetCommitPartition>,
    }

    pub struct OffsetCommitPartition {
        [0..] partition_index: i32,
        [0..] committed_offset: i64,
        [6..] committed_leader_epoch: i32 = -1,
        [0..] committed_metadata: Option<Text>,
    }

    pub struct OffsetCommitResponse {
        [3..] throttle_time_ms: i32,
        [0..] topics: Vec<OffsetCommitTopicResponse>,
    }

    pub struct OffsetCommitTopicResponse {
        [0..=9] name: Text,
        [10..] topic_id: Uuid = Uuid::ZERO,
        [0..] partitions: Vec<PartitionCode>,
    }

    pub struct OffsetFetchRequest {
        [0..=7] group_id: Text,
        /// Null asks for all.
        [0..=7] topics: Option<Vec<TopicIndexes>> = Some(Vec::new()),
        [8..] groups: Vec<OffsetFetchGroup>,
        [7..] require_stable: bool,
    }

    pub struct OffsetFetchGroup {
        [8..] group_id: Text,
        [9..] member_id: Option<Text>,
        [9..] member_epoch: i32 = -1,
        /// Null asks for all.
        [8..] topics: Option<Vec<OffsetFetchTopics>>,
    }

    pub struct OffsetFetchTopics {
        [8..=9] name: Text,
        [10..] topic_id: Uuid = Uuid::ZERO,
        [8..] partition_indexes: Vec<i32>,
    }

    pub struct OffsetFetchResponse {
        [3..] throttle_time_ms: i32,
        [0..=7] topics: Vec<OffsetFetchTopicResponse>,
        [2..=7] error_code: i16,
        [8..] groups: Vec<OffsetFetchGroupResponse>,
    }

    pub struct OffsetFetchTopicResponse {
        [0..] name: Text,
        [0..] partitions: Vec<OffsetFetchPartitionResponse>,
    }

    pub struct OffsetFetchGroupResponse {
        [8..] group_id: Text,
        [8..] topics: Vec<OffsetFetchTopicsResponse>,
        [8..] error_code: i16,
    }

    pub struct OffsetFetchTopicsResponse {
        [8..=9] name: Text,
        [10..] topic_id: Uuid = Uuid::ZERO,
        [8..] partitions: Vec<OffsetFetchPartitionResponse>,
    }

    pub struct OffsetFetchPartitionResponse {
        [0..] partition_index: i32,
        [0..] committed_offset: i64,
        [5..] committed_leader_epoch: i32 = -1,
        [0..] metadata: Option<Text>,
        [0..] error_code: i16,
    }

    pub struct OffsetDeleteRequest {
        [0..] group_id: Text,
        [0..] topics: Vec<OffsetDeleteTopic>,
    }

    pub struct OffsetDeleteTopic {
        [0..] name: Text,
        [0..] partitions: Vec<OffsetDeletePartition>,
    }

    pub struct OffsetDeletePartition {
        [0..] partition_index: i32,
    }

    pub struct OffsetDeleteResponse {
        [0..] error_code: i16,
        [0..] throttle_time_ms: i32,
        [0..] topics: Vec<TopicCodes>,
    }
}
