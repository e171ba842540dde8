//! The topics that coordinators keep their state in, and which partition has what.

use super::MetadataImage;
use crate::types::TopicId;

/// A topic that only coordinators write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InternalTopic {
    /// Groups and their offsets.
    ConsumerOffsets,
    TransactionState,
}

impl InternalTopic {
    pub const ALL: [Self; 2] = [Self::ConsumerOffsets, Self::TransactionState];

    /// As Kafka calls it.
    pub fn name(self) -> &'static str {
        match self {
            Self::ConsumerOffsets => "__consumer_offsets",
            Self::TransactionState => "__transaction_state",
        }
    }

    pub fn of_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|topic| topic.name() == name)
    }

    /// Its id and how many partitions it has; `None` before its first use.
    pub fn find(self, image: &MetadataImage) -> Option<(TopicId, i32)> {
        let topic = image.topic(self.name())?;
        Some((topic.topic_id, i32::try_from(topic.partitions.len()).ok()?))
    }
}

/// The partition that has the state of a group or a transactional id, as Kafka's hash says.
pub fn partition_of(key: &str, partition_count: i32) -> i32 {
    let hash = key
        .encode_utf16()
        .fold(0_i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)));
    hash.checked_abs().unwrap_or(0) % partition_count.max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_hash_as_in_java() {
        // "polygenelubricants".hashCode() is the least of all, and "é🪵" has a surrogate pair.
        for (key, partition) in [("", 0), ("a", 47), ("group", 47), ("polygenelubricants", 0)] {
            assert_eq!(partition_of(key, 50), partition, "{key}");
        }
        // Negative ones.
        for (key, partition) in [("my-group", 12), ("kontiki", 37), ("consumer-1", 6)] {
            assert_eq!(partition_of(key, 50), partition, "{key}");
        }
        assert_eq!(partition_of("é🪵", i32::MAX), 1_997_024);
    }
}
