//! Ids, epochs, offsets and time: the words of every other module.
//!
//! Invariant: nothing here does I/O, except `time`, which is the only place that reads a clock, and `random`, the only
//! place that asks the operating system for entropy.

mod agenda;
mod backoff;
pub mod cluster_clock;
mod epoch;
mod file_lock;
pub mod gather;
pub mod hashing;
mod ids;
pub mod java_double;
pub mod java_regex;
pub mod listener;
pub mod log;
pub mod metrics;
#[cfg(any(test, feature = "testing", feature = "mutants"))]
pub mod mutants;
pub mod nearest;
pub mod probes;
pub mod quota;
pub mod quota_value;
pub mod random;
pub mod repeats;
mod resource;
pub mod pattern;
pub mod roles;
mod schema;
pub mod settings;
#[cfg(feature = "simulation")]
pub mod simulation;
pub mod sync_delay;
pub mod tasks;
pub mod text;
pub mod text_file;
pub mod time;
pub mod units;
pub mod wakes;
pub mod xxh3;

pub use agenda::Agenda;
pub use backoff::Backoff;
pub use epoch::{BrokerEpoch, LeaderEpoch, PartitionEpoch};
pub use file_lock::FileLock;
pub use ids::RESTORED_PRODUCER;
pub use ids::{
    ClusterId, DirectoryId, IncarnationId, NodeId, ProducerId, RaftNodeId, TopicId,
    TopicIdPartition, TopicPartition, Uuid,
};
pub use nearest::nearest;
pub use resource::{ConfigResource, Endpoints, HostPort, InvalidHostPort};

/// A position in a partition log. End offsets are exclusive, `last_*` offsets inclusive.
pub type Offset = i64;

/// Milliseconds since the Unix epoch, as Kafka stores them.
pub type TimestampMs = i64;

/// Index of an entry in the metadata log.
pub type MetadataIndex = u64;
