//! Cluster metadata: the records of its log, the immutable image they make, and config definitions.
//!
//! `MetadataImage::replay` is the only thing that mutates metadata. Images are cheap to clone (persistent maps), are
//! shared by `Arc` and never locked. A snapshot is an image; what changed between two images is a `MetadataDelta`,
//! however many batches lie between them.
//!
//! Invariant: no tokio, no clock, no randomness, no `HashMap` iteration, no I/O.

pub mod change_notes;
pub mod config;
pub mod deleted;
mod delta;
pub mod demotion;
pub mod incomplete;
pub mod envelope;
pub mod format;
mod explain;
mod features;
mod format_level;
#[cfg(test)]
mod golden_test;
mod image;
mod internal_topic;
pub mod link;
mod listeners;
pub mod former_offsets;
pub mod former_order;
pub mod kept_outcome;
pub mod retention_wait;
pub mod logins;
pub mod losses;
pub mod operations;
pub mod partition_limit;
pub mod protection;
pub mod reasons;
mod record;
mod recovery;
mod replay;
pub mod roles;
pub mod security;
mod shared_states;
mod snapshot;
mod stop_impact;
pub mod sync_quorum;
mod tables;
#[cfg(any(test, feature = "testing"))]
pub mod test_support;
pub mod tier;
pub mod topic_limits;
pub mod topic_use;
pub mod wanted_factor;
mod well_formed;

pub use config::{Durability, TimestampType, TopicConfig};
pub use delta::{BrokerDelta, MetadataDelta, PartitionDelta};
pub use explain::{Explanation, PartitionState, ReplicaVerdict};
pub use features::Features;
pub use format_level::{FORMAT_FEATURE, FORMAT_LEVEL_MAX, FORMAT_LEVEL_MIN};
pub use format_level::{KAFKA_FORMAT_FEATURE, batch_version};
pub use image::{Absence, AbsenceReason, BrokerImage, MetadataImage, TopicImage};
pub use internal_topic::{InternalTopic, partition_of};
pub use record::*;
pub(crate) use recovery::RECOVERY_TIMEOUT;
pub use replay::{ReplayError, Replayed};
