//! Keys 24 to 28: what a transaction consists of, and how it ends.

use super::super::message::message;
use super::super::text::Text;
use super::{NamedPartitions, PartitionCode, TopicCodes, TopicIndexes};
use crate::types::Uuid;

message! {
    pub struct AddPartitionsToTxnRequest {
        [4..] transactions: Vec<AddPartitionsToTxnTransaction>,
        [0..=3] v3_and_below_transactional_id: Text,
        [0..=3] v3_and_below_producer_id: i64,
        [0..=3] v3_and_below_producer_epoch: i16,
        [0..=3] v3_and_below_topics: Vec<NamedPartitions>,
    }

    pub struct AddPartitionsToTxnTransaction {
        [4..] transactional_id: Text,
        [4..] producer_id: i64,
        [4..] producer_epoch: i16,
        /// Adds nothing: asks whether the partitions are part of the transaction.
        [4..] verify_only: bool,
        [4..] topics: Vec<NamedPartitions>,
    }

    pub struct AddPartitionsToTxnResponse {
        [0..] throttle_time_ms: i32,
        [4..] error_code: i16,
        [4..] results_by_transaction: Vec<AddPartitionsToTxnResult>,
        [0..=3] results_by_topic_v3_and_below: Vec<AddPartitionsToTxnTopicResult>,
    }

    pub struct AddPartitionsToTxnResult {
        [4..] transactional_id: Text,
        [4..] topic_results: Vec<AddPartitionsToTxnTopicResult>,
    }

    pub struct AddPartitionsToTxnTopicResult {
        [0..] name: Text,
        [0..] results_by_partition: Vec<AddPartitionsToTxnPartitionResult>,
    }

    pub struct AddPartitionsToTxnPartitionResult {
        [0..] partition_index: i32,
        [0..] partition_error_code: i16,
    }

    pub struct AddOffsetsToTxnRequest {
        [0..] transactional_id: Text,
        [0..] producer_id: i64,
        [0..] producer_epoch: i16,
        [0..] group_id: Text,
    }

    pub struct AddOffsetsToTxnResponse {
        [0..] throttle_time_ms: i32,
        [0..] error_code: i16,
    }

    pub struct EndTxnRequest {
        [0..] transactional_id: Text,
        [0..] producer_id: i64,
        [0..] producer_epoch: i16,
        [0..] committed: bool,
    }

    pub struct EndTxnResponse {
        [0..] throttle_time_ms: i32,
        [0..] error_code: i16,
        [5..] producer_id: i64 = -1,
        [5..] producer_epoch: i16 = -1,
    }

    pub struct WriteTxnMarkersRequest {
        [0..] markers: Vec<WritableTxnMarker>,
    }

    pub struct WritableTxnMarker {
        [0..] producer_id: i64,
        [0..] producer_epoch: i16,
        /// Whether to commit.
        [0..] transaction_result: bool,
        [0..] topics: Vec<TopicIndexes>,
        [0..] coordinator_epoch: i32,
        [2..] transaction_version: i8,
    }

    pub struct WriteTxnMarkersResponse {
        [0..] markers: Vec<WritableTxnMarkerResult>,
    }

    pub struct WritableTxnMarkerResult {
        [0..] producer_id: i64,
        [0..] topics: Vec<TopicCodes>,
    }

    pub struct TxnOffsetCommitRequest {
        [0..] transactional_id: Text,
        [0..] group_id: Text,
        [0..] producer_id: i64,
        [0..] producer_epoch: i16,
        [3..] generation_id: i32 = -1,
        [3..] member_id: Text,
        [3..] group_instance_id: Option<Text>,
        [0..] topics: Vec<TxnOffsetCommitRequestTopic>,
    }

    pub struct TxnOffsetCommitRequestTopic {
        [0..=5] name: Text,
        [6..] topic_id: Uuid = Uuid::ZERO,
        [0..] partitions: Vec<TxnOffsetCommitRequestPartition>,
    }

    pub struct TxnOffsetCommitRequestPartition {
        [0..] partition_index: i32,
        [0..] committed_offset: i64,
        [2..] committed_leader_epoch: i32 = -1,
        [0..] committed_metadata: Option<Text>,
    }

    pub struct TxnOffsetCommitResponse {
        [0..] throttle_time_ms: i32,
        [0..] topics: Vec<TxnOffsetCommitResponseTopic>,
    }

    pub struct TxnOffsetCommitResponseTopic {
        [0..=5] name: Text,
        [6..] topic_id: Uuid = Uuid::ZERO,
        [0..] partitions: Vec<PartitionCode>,
    }
}
