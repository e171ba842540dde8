//! The format level: which records, messages and files the nodes of a cluster may write.
//!
//! Each registration advertises the levels that its binary supports. The cluster's level is a feature in the image;
//! it only grows, and only to a level that every node supports. See `docs/upgrades.md`.

use std::ops::RangeInclusive;

use super::{MetadataImage, MetadataRecord, RegisterBrokerRecord};
use crate::types::ConfigResource;

/// The feature that holds the format level, in the metadata image and in broker registrations.
pub const FORMAT_FEATURE: &str = "metadata.version";
/// The feature under which Kafka clients see the format level. It cannot be `metadata.version`, whose levels in Kafka's
/// protocol stand for Kafka's own releases.
pub const KAFKA_FORMAT_FEATURE: &str = "kontiki.format.version";
/// The oldest level that this build serves: the newest of the previous release. It migrates a cluster below it.
pub const FORMAT_LEVEL_MIN: i16 = 8;
/// The newest level of this build, at which a new cluster starts.
pub const FORMAT_LEVEL_MAX: i16 = 9;
/// The format level (version of the cluster's on-disk and protocol formats) that introduced share groups, streams
/// groups, their group configs, and client metrics subscriptions.
const GROUP_TYPES_LEVEL: i16 = 5;

impl MetadataImage {
    /// The cluster's finalised format level: the version of its on-disk and protocol formats. Formats of a higher level
    /// must not be sent or replicated.
    pub fn format_level(&self) -> i16 {
        self.features.get(FORMAT_FEATURE).map_or(1, |level| (*level).max(1))
    }

    /// Whether no batch has been applied, so that the cluster has no level yet.
    pub fn is_new(&self) -> bool {
        self.batch_count == 0
    }
}

impl RegisterBrokerRecord {
    /// The versions of the cluster's on-disk and protocol formats that the registered broker's binary supports.
    pub fn format_levels(&self) -> RangeInclusive<i16> {
        self.features.levels.get(FORMAT_FEATURE).map_or(1..=1, |(min, max)| *min..=*max)
    }
}

impl MetadataRecord {
    /// The version of the cluster's on-disk and protocol formats that introduced this kind of record.
    pub fn format_level(&self) -> i16 {
        match self {
            Self::Row(change) => change.format_level(),
            Self::Config {
                resource: ConfigResource::ClientMetrics(_) | ConfigResource::KeptThrottles,
                ..
            } => GROUP_TYPES_LEVEL,
            Self::RegisterBroker(_)
            | Self::UnregisterBroker { .. }
            | Self::BrokerChange(_)
            | Self::Topic(_)
            | Self::RemoveTopic { .. }
            | Self::Partition(_)
            | Self::PartitionChange(_)
            | Self::Config { .. }
            | Self::ProducerIds { .. }
            | Self::FeatureLevel { .. }
            | Self::BrokerSequence { .. }
            | Self::Digest { .. }
            | Self::Offline { .. }
            | Self::Answer { .. } => 1,
            Self::Security(_) => super::security::SECURITY_LEVEL,
            Self::Operation(_) => super::operations::OPERATIONS_LEVEL,
        }
    }
}

/// The version of a batch of `records` on top of `image`: the cluster's format level (its on-disk and protocol format
/// version) once the batch is applied.
///
/// A binary stops at the first batch whose version it does not know, so it cannot become the active controller of a
/// cluster that has moved past it.
pub fn batch_version(image: &MetadataImage, records: &[MetadataRecord]) -> u16 {
    let finalized = records.iter().filter_map(|record| match record {
        MetadataRecord::FeatureLevel { name, level } if name == FORMAT_FEATURE => Some(*level),
        _ => None,
    });
    finalized.fold(image.format_level(), i16::max).min(FORMAT_LEVEL_MAX).unsigned_abs()
}
