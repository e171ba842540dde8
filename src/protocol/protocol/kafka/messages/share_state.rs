//! Kafka API keys 83 to 87: the durable state of share-partitions.

use super::super::message::message;
use super::super::text::Text;
use crate::types::Uuid;

message! {
    pub struct InitializeShareGroupStateRequest {
        [0..] group_id: Text,
        [0..] topics: Vec<InitializeShareTopic>,
    }

    pub struct InitializeShareTopic {
        [0..] topic_id: Uuid = Uuid::ZERO,
        [0..] partitions: Vec<InitializeSharePartition>,
    }

    pub struct InitializeSharePartition {
        [0..] partition: i32,
        [0..] state_epoch: i32,
        [0..] start_offset: i64,
    }

    pub struct InitializeShareGroupStateResponse {
        [0..] results: Vec<ShareStateTopicResult>,
    }

    pub struct ShareStateTopicResult {
        [0..] topic_id: Uuid = Uuid::ZERO,
        [0..] partitions: Vec<ShareStateResult>,
    }

    pub struct ShareStateResult {
        [0..] partition: i32,
        [0..] error_code: i16,
        [0..] error_message: Option<Text>,
    }

    pub struct ReadShareGroupStateRequest {
        [0..] group_id: Text,
        [0..] topics: Vec<ReadShareTopic>,
    }

    pub struct ReadShareTopic {
        [0..] topic_id: Uuid = Uuid::ZERO,
        [0..] partitions: Vec<ReadSharePartition>,
    }

    pub struct ReadSharePartition {
        [0..] partition: i32,
        [0..] leader_epoch: i32,
    }

    pub struct ReadShareGroupStateResponse {
        [0..] results: Vec<ReadShareTopicResult>,
    }

    pub struct ReadShareTopicResult {
        [0..] topic_id: Uuid = Uuid::ZERO,
        [0..] partitions: Vec<ReadShareResult>,
    }

    pub struct ReadShareResult {
        [0..] partition: i32,
        [0..] error_code: i16,
        [0..] error_message: Option<Text>,
        [0..] state_epoch: i32,
        [0..] start_offset: i64,
        [0..] state_batches: Vec<ShareStateBatch>,
    }

    pub struct ShareStateBatch {
        [0..] first_offset: i64,
        [0..] last_offset: i64,
        [0..] delivery_state: i8,
        [0..] delivery_count: i16,
    }

    pub struct WriteShareGroupStateRequest {
        [0..] group_id: Text,
        [0..] topics: Vec<WriteShareTopic>,
    }

    pub struct WriteShareTopic {
        [0..] topic_id: Uuid = Uuid::ZERO,
        [0..] partitions: Vec<WriteSharePartition>,
    }

    pub struct WriteSharePartition {
        [0..] partition: i32,
        [0..] state_epoch: i32,
        [0..] leader_epoch: i32,
        [0..] start_offset: i64,
        [1..] delivery_complete_count: i32 = -1,
        [0..] state_batches: Vec<ShareStateBatch>,
    }

    pub struct WriteShareGroupStateResponse {
        [0..] results: Vec<ShareStateTopicResult>,
    }

    pub struct DeleteShareGroupStateRequest {
        [0..] group_id: Text,
        [0..] topics: Vec<DeleteShareTopic>,
    }

    pub struct DeleteShareTopic {
        [0..] topic_id: Uuid = Uuid::ZERO,
        [0..] partitions: Vec<DeleteSharePartition>,
    }

    pub struct DeleteSharePartition {
        [0..] partition: i32,
    }

    pub struct DeleteShareGroupStateResponse {
        [0..] results: Vec<ShareStateTopicResult>,
    }

    pub struct ReadShareGroupStateSummaryRequest {
        [0..] group_id: Text,
        [0..] topics: Vec<ReadShareTopic>,
    }

    pub struct ReadShareGroupStateSummaryResponse {
        [0..] results: Vec<ShareSummaryTopic>,
    }

    pub struct ShareSummaryTopic {
        [0..] topic_id: Uuid = Uuid::ZERO,
        [0..] partitions: Vec<ShareSummary>,
    }

    pub struct ShareSummary {
        [0..] partition: i32,
        [0..] error_code: i16,
        [0..] error_message: Option<Text>,
        [0..] state_epoch: i32,
        [0..] leader_epoch: i32,
        [0..] start_offset: i64,
        [1..] delivery_complete_count: i32 = -1,
    }
}
