//! Ids, epochs, offsets and time: the words of every other module.
//!
//! Invariant: nothing here does I/O, except `time`, which is the only place that reads a clock, and `random`, the only
//! place that asks the operating system for entropy.

mod agenda;
mod backoff;
mod epoch;
mod file_lock;
pub(crate) mod hashing;
mod ids;
pub(crate) mod java_double;
pub(crate) mod java_regex;
pub(crate) mod listener;
pub(crate) mod log;
pub(crate) mod metrics;
#[cfg(any(test, feature = "mutants"))]
pub mod mutants;
mod nearest;
pub(crate) mod probes;
pub(crate) mod quota;
pub(crate) mod quota_value;
pub mod random;
pub(crate) mod repeats;
mod resource;
pub(crate) mod pattern;
pub(crate) mod roles;
mod schema;
pub(crate) mod settings;
#[cfg(feature = "simulation")]
pub mod simulation;
pub mod tasks;
pub(crate) mod text;
pub(crate) mod text_file;
pub mod time;
pub(crate) mod units;
pub(crate) mod wakes;

pub(crate) use agenda::Agenda;
pub(crate) use backoff::Backoff;
pub use epoch::{BrokerEpoch, LeaderEpoch, PartitionEpoch};
pub(crate) use file_lock::FileLock;
pub(crate) use ids::RESTORED_PRODUCER;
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
