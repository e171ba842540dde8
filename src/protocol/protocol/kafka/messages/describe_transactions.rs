//! Keys 61, 65 and 66: what producers and transactions there are, for whoever looks for one that hangs (KIP-664).

use super::super::message::message;
use super::super::text::Text;
use super::{TopicIndexes, TopicPartitions};

message! {
    pub struct DescribeProducersRequest {
        [0..] topics: Vec<TopicIndexes>,
    }

    pub struct DescribeProducersResponse {
        [0..] throttle_time_ms: i32,
        [0..] topics: Vec<DescribeProducersTopicResponse>,
    }

    pub struct DescribeProducersTopicResponse {
        [0..] name: Text,
        [0..] partitions: Vec<DescribeProducersPartition>,
    }

    pub struct DescribeProducersPartition {
        [0..] partition_index: i32,
        [0..] error_code: i16,
        [0..] error_message: Option<Text>,
        [0..] active_producers: Vec<ActiveProducer>,
    }

    pub struct ActiveProducer {
        [0..] producer_id: i64,
        [0..] producer_epoch: i32,
        [0..] last_sequence: i32 = -1,
        [0..] last_timestamp: i64 = -1,
        [0..] coordinator_epoch: i32,
        [0..] current_txn_start_offset: i64 = -1,
    }

    pub struct DescribeTransactionsRequest {
        [0..] transactional_ids: Vec<Text>,
    }

    pub struct DescribeTransactionsResponse {
        [0..] throttle_time_ms: i32,
        [0..] transaction_states: Vec<DescribedTransaction>,
    }

    pub struct DescribedTransaction {
        [0..] error_code: i16,
        [0..] transactional_id: Text,
        [0..] transaction_state: Text,
        [0..] transaction_timeout_ms: i32,
        [0..] transaction_start_time_ms: i64,
        [0..] producer_id: i64,
        [0..] producer_epoch: i16,
        [0..] topics: Vec<TopicPartitions>,
    }

    pub struct ListTransactionsRequest {
        [0..] state_filters: Vec<Text>,
        [0..] producer_id_filters: Vec<i64>,
        /// In milliseconds; negative for all.
        [1..] duration_filter: i64 = -1,
        [2..] transactional_id_pattern: Option<Text>,
    }

    pub struct ListTransactionsResponse {
        [0..] throttle_time_ms: i32,
        [0..] error_code: i16,
        [0..] unknown_state_filters: Vec<Text>,
        [0..] transaction_states: Vec<ListedTransaction>,
    }

    pub struct ListedTransaction {
        [0..] transactional_id: Text,
        [0..] producer_id: i64,
        [0..] transaction_state: Text,
    }
}
