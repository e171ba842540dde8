//! Throttles of replication, with Kafka's configs: which replicas are fed slowly while they catch up, and how slowly.

use super::list_items;
use crate::metadata::MetadataImage;
use crate::types::{ConfigResource, NodeId};

/// A key that is not stored. In a change of a topic's throttled replicas, it makes them stay after the moves have ended.
pub const KEEP_THROTTLE: &str = "/keep-throttle";

/// Configs of topics: on the side of leaders, and of followers.
pub const THROTTLED_REPLICAS: [&str; 2] =
    ["leader.replication.throttled.replicas", "follower.replication.throttled.replicas"];
/// Configs of brokers, in bytes a second, for the same two sides.
pub const THROTTLED_RATES: [&str; 2] =
    ["leader.replication.throttled.rate", "follower.replication.throttled.rate"];
/// Config of brokers, in bytes a second: how fast replicas are copied to other log directories.
pub const MOVE_RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";

/// Replicas of one topic that a throttle holds for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ThrottledReplicas {
    All,
    /// By partition and broker.
    These(Vec<(i32, NodeId)>),
}

impl Default for ThrottledReplicas {
    fn default() -> Self {
        Self::These(Vec::new())
    }
}

impl ThrottledReplicas {
    pub(super) fn parse(list: &str) -> Option<Self> {
        if list.trim() == "*" {
            return Some(Self::All);
        }
        let one = |item: &str| {
            let (partition, broker) = item.split_once(':')?;
            let [partition, broker] = [partition, broker].map(|it| it.parse::<u32>().ok());
            Some((i32::try_from(partition?).ok()?, NodeId(i32::try_from(broker?).ok()?)))
        };
        list_items(list).map(one).collect::<Option<_>>().map(Self::These)
    }

    pub fn contains(&self, partition: i32, broker: NodeId) -> bool {
        match self {
            Self::All => true,
            Self::These(these) => these.contains(&(partition, broker)),
        }
    }
}

impl MetadataImage {
    /// The value of [`MOVE_RATE`] or one of [`THROTTLED_RATES`] for a broker; `None` where nobody set it.
    pub fn throttled_rate(&self, key: &str, broker: NodeId) -> Option<u64> {
        let of = |resource| self.configs.get(&resource)?.get(key);
        let set = of(ConfigResource::Broker(broker)).or_else(|| of(ConfigResource::Cluster));
        set.map(String::as_str).or_else(|| self.static_default(key, broker))?.parse().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_of_replicas_is_read_or_refused() {
        let some = ThrottledReplicas::parse("0:1, 12:3").unwrap();
        assert!(some.contains(0, NodeId(1)) && some.contains(12, NodeId(3)));
        assert!(
            !some.contains(1, NodeId(1)) && !ThrottledReplicas::default().contains(0, NodeId(1))
        );
        assert!(ThrottledReplicas::parse(" * ").unwrap().contains(7, NodeId(7)));
        for wrong in ["1", "1:", "a:1", "-1:2", "1:2,*", "1:2:3"] {
            assert_eq!(ThrottledReplicas::parse(wrong), None, "{wrong}");
        }
    }
}
