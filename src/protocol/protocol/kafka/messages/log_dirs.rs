//! Keys 34 and 35: moving replicas between log directories, and what lies where.

use super::super::message::message;
use super::super::text::Text;
use super::{NamedPartitions, PartitionCode, TopicPartitions};

message! {
    pub struct AlterReplicaLogDirsRequest {
        [1..] dirs: Vec<AlterReplicaLogDir>,
    }

    pub struct AlterReplicaLogDir {
        [1..] path: Text,
        [1..] topics: Vec<NamedPartitions>,
    }

    pub struct AlterReplicaLogDirsResponse {
        [1..] throttle_time_ms: i32,
        [1..] results: Vec<AlterReplicaLogDirTopicResult>,
    }

    pub struct AlterReplicaLogDirTopicResult {
        [1..] topic_name: Text,
        [1..] partitions: Vec<PartitionCode>,
    }

    pub struct DescribeLogDirsRequest {
        /// None asks for everything.
        [1..] topics: Option<Vec<TopicPartitions>>,
    }

    pub struct DescribeLogDirsResponse {
        [1..] throttle_time_ms: i32,
        [3..] error_code: i16,
        [1..] results: Vec<DescribeLogDirsResult>,
    }

    pub struct DescribeLogDirsResult {
        [1..] error_code: i16,
        [1..] log_dir: Text,
        [1..] topics: Vec<DescribeLogDirsTopic>,
        /// -1 where the disk does not tell.
        [4..] total_bytes: i64 = -1,
        [4..] usable_bytes: i64 = -1,
        /// Takes no new replicas.
        [5..] is_cordoned: bool,
    }

    pub struct DescribeLogDirsTopic {
        [1..] name: Text,
        [1..] partitions: Vec<DescribeLogDirsPartition>,
    }

    pub struct DescribeLogDirsPartition {
        [1..] partition_index: i32,
        [1..] partition_size: i64,
        /// Records below the high watermark that it lacks.
        [1..] offset_lag: i64,
        /// It is a copy that is to take the place of the one elsewhere.
        [1..] is_future_key: bool,
    }
}
