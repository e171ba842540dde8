//! What members of classic groups of consumers tell each other: subscriptions and assignments, behind a version.

use super::super::message::message;
use super::super::text::Text;
use super::super::wire::Records;
use super::TopicPartitions;

message! {
    pub struct ConsumerProtocolSubscription {
        [0..] topics: Vec<Text>,
        /// Opaque.
        [0..] user_data: Records,
        [1..] owned_partitions: Vec<TopicPartitions>,
        [2..] generation_id: i32 = -1,
        [3..] rack_id: Option<Text>,
    }

    pub struct ConsumerProtocolAssignment {
        [0..] assigned_partitions: Vec<TopicPartitions>,
        /// Opaque.
        [0..] user_data: Records,
    }
}
