//! Records of `__transaction_state` (kafka-protocol.md 4.4): key version 0; value version 0, or 1 with tagged fields.

use super::super::message::message;
use super::super::text::Text;
use super::TopicPartitions;
use crate::types::Uuid;

message! {
    pub struct TransactionLogKey {
        [0..] transactional_id: Text,
    }

    pub struct TransactionLogValue {
        [0..] producer_id: i64,
        [1..] previous_producer_id: i64 = -1 => tag 0,
        [1..] next_producer_id: i64 = -1 => tag 1,
        [0..] producer_epoch: i16,
        [0..] transaction_timeout_ms: i32,
        [0..] transaction_status: i8,
        [0..] transaction_partitions: Option<Vec<TopicPartitions>>,
        [0..] transaction_last_update_timestamp_ms: i64,
        [0..] transaction_start_timestamp_ms: i64,
        [1..] client_transaction_version: i16 => tag 2,
        /// Our own: Kafka forgets it when a coordinator moves, and then fences a producer whose InitProducerId was not
        /// answered. Its readers skip tags that they do not know.
        [1..] last_producer_epoch: i16 = -1 => tag 10000,
        /// Our own, too: the topics that the names in `transaction_partitions` have stood for.
        [1..] topic_ids: Vec<TransactionTopicId> => tag 10001,
    }

    pub struct TransactionTopicId {
        [1..] topic: Text,
        [1..] topic_id: Uuid = Uuid::ZERO,
    }
}
