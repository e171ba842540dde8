//! Key 55: the metadata quorum, as the partition of a log that Kafka keeps its metadata in.

use super::super::message::message;
use super::super::text::Text;
use crate::types::Uuid;

message! {
    pub struct DescribeQuorumRequest {
        [0..] topics: Vec<DescribeQuorumTopic>,
    }

    pub struct DescribeQuorumTopic {
        [0..] topic_name: Text,
        [0..] partitions: Vec<DescribeQuorumPartition>,
    }

    pub struct DescribeQuorumPartition {
        [0..] partition_index: i32,
    }

    pub struct DescribeQuorumResponse {
        [0..] error_code: i16,
        [2..] error_message: Option<Text>,
        [0..] topics: Vec<QuorumTopic>,
        [2..] nodes: Vec<QuorumNode>,
    }

    pub struct QuorumTopic {
        [0..] topic_name: Text,
        [0..] partitions: Vec<QuorumPartition>,
    }

    pub struct QuorumPartition {
        [0..] partition_index: i32,
        [0..] error_code: i16,
        [2..] error_message: Option<Text>,
        [0..] leader_id: i32,
        [0..] leader_epoch: i32,
        [0..] high_watermark: i64,
        [0..] current_voters: Vec<QuorumReplica>,
        [0..] observers: Vec<QuorumReplica>,
    }

    pub struct QuorumReplica {
        [0..] replica_id: i32,
        [2..] replica_directory_id: Uuid = Uuid::ZERO,
        [0..] log_end_offset: i64,
        /// -1: not known.
        [1..] last_fetch_timestamp: i64 = -1,
        [1..] last_caught_up_timestamp: i64 = -1,
    }

    pub struct QuorumNode {
        [2..] node_id: i32,
        [2..] listeners: Vec<QuorumListener>,
    }

    pub struct QuorumListener {
        [2..] name: Text,
        [2..] host: Text,
        [2..] port: u16,
    }
}

/// What Kafka calls the log of the quorum. It has one partition, 0.
pub const METADATA_TOPIC: &str = "__cluster_metadata";
