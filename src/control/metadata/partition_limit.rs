//! `max.partitions`: how many partitions the cluster may have.
//!
//! Every node holds the metadata of all partitions and may be assigned a replica of each, so the smallest node sets the
//! limit. A broker states its value in its registration.

use super::{InternalTopic, MetadataImage};
use crate::types::NodeId;

/// The name of the setting.
pub const NAME: &str = "max.partitions";
/// The highest allowed value of `max.partitions`.
pub const HIGHEST: u32 = i32::MAX.cast_unsigned();

impl MetadataImage {
    /// The lowest `max.partitions` of any broker, and that broker. Fenced brokers count, because they must be able to
    /// start again.
    pub fn partition_limit(&self) -> Option<(usize, NodeId)> {
        let limits =
            self.brokers.iter().map(|(id, it)| (it.registration.features.partitions_max, *id));
        limits.filter_map(|(limit, id)| Some((limit? as usize, id))).min()
    }

    /// The partitions that count against the limit: all but those of internal and deleted topics.
    pub fn user_partition_count(&self) -> usize {
        let topics = self.live_topics().filter(|it| InternalTopic::of_name(&it.name).is_none());
        topics.map(|topic| topic.partitions.len()).sum()
    }
}
