//! What several messages say of partitions, under the same names.

use super::super::message::message;
use super::super::text::Text;

message! {
    pub struct TopicPartitions {
        [0..] topic: Text,
        [0..] partitions: Vec<i32>,
    }

    pub struct NamedPartitions {
        [0..] name: Text,
        [0..] partitions: Vec<i32>,
    }

    pub struct TopicIndexes {
        [0..] name: Text,
        [0..] partition_indexes: Vec<i32>,
    }

    pub struct TopicCodes {
        [0..] name: Text,
        [0..] partitions: Vec<PartitionCode>,
    }

    pub struct PartitionCode {
        [0..] partition_index: i32,
        [0..] error_code: i16,
    }
}
