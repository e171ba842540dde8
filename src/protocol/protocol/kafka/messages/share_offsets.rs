//! Kafka API keys 90 to 92: describing, altering and deleting the start offsets of share groups.

use super::super::message::message;
use super::super::text::Text;
use crate::types::Uuid;

message! {
    pub struct DescribeShareGroupOffsetsRequest {
        [0..] groups: Vec<ShareOffsetsQuery>,
    }

    pub struct ShareOffsetsQuery {
        [0..] group_id: Text,
        [0..] topics: Option<Vec<ShareOffsetsQueryTopic>>,
    }

    pub struct ShareOffsetsQueryTopic {
        [0..] topic_name: Text,
        [0..] partitions: Vec<i32>,
    }

    pub struct DescribeShareGroupOffsetsResponse {
        [0..] throttle_time_ms: i32,
        [0..] groups: Vec<ShareOffsetsGroup>,
    }

    pub struct ShareOffsetsGroup {
        [0..] group_id: Text,
        [0..] topics: Vec<ShareOffsetsTopic>,
        [0..] error_code: i16,
        [0..] error_message: Option<Text>,
    }

    pub struct ShareOffsetsTopic {
        [0..] topic_name: Text,
        [0..] topic_id: Uuid = Uuid::ZERO,
        [0..] partitions: Vec<ShareOffset>,
    }

    pub struct ShareOffset {
        [0..] partition_index: i32,
        [0..] start_offset: i64,
        [0..] leader_epoch: i32,
        [1..] lag: i64 = -1,
        [0..] error_code: i16,
        [0..] error_message: Option<Text>,
    }

    pub struct AlterShareGroupOffsetsRequest {
        [0..] group_id: Text,
        [0..] topics: Vec<AlterShareOffsetsTopic>,
    }

    pub struct AlterShareOffsetsTopic {
        [0..] topic_name: Text,
        [0..] partitions: Vec<AlterShareOffset>,
    }

    pub struct AlterShareOffset {
        [0..] partition_index: i32,
        [0..] start_offset: i64,
    }

    pub struct AlterShareGroupOffsetsResponse {
        [0..] throttle_time_ms: i32,
        [0..] error_code: i16,
        [0..] error_message: Option<Text>,
        [0..] responses: Vec<AlteredShareOffsetsTopic>,
    }

    pub struct AlteredShareOffsetsTopic {
        [0..] topic_name: Text,
        [0..] topic_id: Uuid = Uuid::ZERO,
        [0..] partitions: Vec<AlteredShareOffset>,
    }

    pub struct AlteredShareOffset {
        [0..] partition_index: i32,
        [0..] error_code: i16,
        [0..] error_message: Option<Text>,
    }

    pub struct DeleteShareGroupOffsetsRequest {
        [0..] group_id: Text,
        [0..] topics: Vec<DeleteShareOffsetsTopic>,
    }

    pub struct DeleteShareOffsetsTopic {
        [0..] topic_name: Text,
    }

    pub struct DeleteShareGroupOffsetsResponse {
        [0..] throttle_time_ms: i32,
        [0..] error_code: i16,
        [0..] error_message: Option<Text>,
        [0..] responses: Vec<DeletedShareOffsetsTopic>,
    }

    pub struct DeletedShareOffsetsTopic {
        [0..] topic_name: Text,
        [0..] topic_id: Uuid = Uuid::ZERO,
        [0..] error_code: i16,
        [0..] error_message: Option<Text>,
    }
}
