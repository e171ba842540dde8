//! `max.partitions`: how many partitions the cluster may have.
//!
//! Every node holds the metadata of all partitions and may be assigned a replica of each, so the smallest node sets the
//! limit. A broker states its value in the feature map of its registration.

use std::collections::BTreeMap;

use super::{InternalTopic, MetadataImage};
use crate::types::NodeId;

/// The name of the setting, and of its entry in a registration's feature map. The entry is never finalised as a
/// feature.
pub const NAME: &str = "max.partitions";
/// The highest allowed value of `max.partitions`.
pub const HIGHEST: u32 = i32::MAX.cast_unsigned();

/// Adds a broker's `max.partitions` to the feature map of its registration. The map holds pairs of 16-bit numbers, so
/// the limit is split into its high and low half.
pub fn advertise(features: &mut BTreeMap<String, (i16, i16)>, limit: u32) {
    let [a, b, c, d] = limit.to_be_bytes();
    features.insert(NAME.to_owned(), (i16::from_be_bytes([a, b]), i16::from_be_bytes([c, d])));
}

fn advertised(features: &BTreeMap<String, (i16, i16)>) -> Option<usize> {
    let (high, low) = features.get(NAME)?;
    Some(usize::from(high.cast_unsigned()) << 16 | usize::from(low.cast_unsigned()))
}

impl MetadataImage {
    /// The lowest `max.partitions` of any broker, and that broker. Fenced brokers count, because they must be able to
    /// start again.
    pub fn partition_limit(&self) -> Option<(usize, NodeId)> {
        let brokers = self.brokers.iter();
        brokers.filter_map(|(id, it)| Some((advertised(&it.registration.features)?, *id))).min()
    }

    /// The partitions that count against the limit: all but those of internal and deleted topics.
    pub fn user_partition_count(&self) -> usize {
        let topics = self.live_topics().filter(|it| InternalTopic::of_name(&it.name).is_none());
        topics.map(|topic| topic.partitions.len()).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_is_fixed() {
        for (limit, pair) in [(1, (0, 1)), (100_000, (1, -31_072)), (HIGHEST, (i16::MAX, -1))] {
            let mut features = BTreeMap::new();
            advertise(&mut features, limit);
            assert_eq!(features["max.partitions"], pair);
            assert_eq!(advertised(&features), Some(limit as usize));
        }
    }
}
