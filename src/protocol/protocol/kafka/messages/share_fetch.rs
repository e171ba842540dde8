//! Kafka API keys 78 and 79, with which share consumers acquire and acknowledge records.

use super::super::message::message;
use super::super::text::Text;
use super::super::wire::Records;
use super::{LeaderIdAndEpoch, NodeEndpoint, TopicIdPartitions};
use crate::types::Uuid;

message! {
    pub struct ShareFetchRequest {
        [0..] group_id: Option<Text>,
        [0..] member_id: Option<Text>,
        [0..] share_session_epoch: i32,
        [0..] max_wait_ms: i32,
        [0..] min_bytes: i32,
        [0..] max_bytes: i32 = i32::MAX,
        [1..] max_records: i32,
        [1..] batch_size: i32,
        [2..] share_acquire_mode: i8,
        [2..] is_renew_ack: bool,
        [0..] topics: Vec<ShareTopic>,
        [0..] forgotten_topics_data: Vec<TopicIdPartitions>,
    }

    pub struct ShareTopic {
        [0..] topic_id: Uuid = Uuid::ZERO,
        [0..] partitions: Vec<SharePartitionAcknowledgements>,
    }

    pub struct SharePartitionAcknowledgements {
        [0..] partition_index: i32,
        [0..] acknowledgement_batches: Vec<AcknowledgementBatch>,
    }

    pub struct AcknowledgementBatch {
        [0..] first_offset: i64,
        [0..] last_offset: i64,
        [0..] acknowledge_types: Vec<i8>,
    }

    pub struct ShareFetchResponse {
        [0..] throttle_time_ms: i32,
        [0..] error_code: i16,
        [0..] error_message: Option<Text>,
        [1..] acquisition_lock_timeout_ms: i32,
        [0..] responses: Vec<ShareFetchTopicResponse>,
        [0..] node_endpoints: Vec<NodeEndpoint>,
    }

    pub struct ShareFetchTopicResponse {
        [0..] topic_id: Uuid = Uuid::ZERO,
        [0..] partitions: Vec<ShareFetchPartitionResponse>,
    }

    pub struct ShareFetchPartitionResponse {
        [0..] partition_index: i32,
        [0..] error_code: i16,
        [0..] error_message: Option<Text>,
        [0..] acknowledge_error_code: i16,
        [0..] acknowledge_error_message: Option<Text>,
        [0..] current_leader: LeaderIdAndEpoch,
        [0..] records: Records,
        [0..] acquired_records: Vec<AcquiredRecords>,
    }

    pub struct AcquiredRecords {
        [0..] first_offset: i64,
        [0..] last_offset: i64,
        [0..] delivery_count: i16,
    }

    pub struct ShareAcknowledgeRequest {
        [0..] group_id: Option<Text>,
        [0..] member_id: Option<Text>,
        [0..] share_session_epoch: i32,
        [2..] is_renew_ack: bool,
        [0..] topics: Vec<ShareTopic>,
    }

    pub struct ShareAcknowledgeResponse {
        [0..] throttle_time_ms: i32,
        [0..] error_code: i16,
        [0..] error_message: Option<Text>,
        [2..] acquisition_lock_timeout_ms: i32,
        [0..] responses: Vec<ShareAcknowledgeTopicResponse>,
        [0..] node_endpoints: Vec<NodeEndpoint>,
    }

    pub struct ShareAcknowledgeTopicResponse {
        [0..] topic_id: Uuid = Uuid::ZERO,
        [0..] partitions: Vec<ShareAcknowledgePartitionResponse>,
    }

    pub struct ShareAcknowledgePartitionResponse {
        [0..] partition_index: i32,
        [0..] error_code: i16,
        [0..] error_message: Option<Text>,
        [0..] current_leader: LeaderIdAndEpoch,
    }
}

/// The `share_session_epoch` that opens a share session.
pub const SHARE_SESSION_OPEN: i32 = 0;
/// The `share_session_epoch` that closes a share session.
pub const SHARE_SESSION_CLOSE: i32 = -1;

/// Acknowledge type: the offset has no record.
pub const ACKNOWLEDGE_GAP: i8 = 0;
/// Acknowledge type: the record was processed.
pub const ACKNOWLEDGE_ACCEPT: i8 = 1;
/// Acknowledge type: deliver the record again.
pub const ACKNOWLEDGE_RELEASE: i8 = 2;
/// Acknowledge type: the record cannot be processed.
pub const ACKNOWLEDGE_REJECT: i8 = 3;
/// Acknowledge type: restart the acquisition lock.
pub const ACKNOWLEDGE_RENEW: i8 = 4;
