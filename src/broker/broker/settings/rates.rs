//! The replication and move throttles of all brokers, parsed once per change. A leader also enforces its followers' rates.

use std::collections::BTreeMap;

use crate::metadata::MetadataImage;
use crate::metadata::config::{MOVE_RATE, THROTTLED_RATES};
use crate::types::NodeId;

/// The throttle rates of one broker, in bytes per second. `None` means no limit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::broker) struct Rates {
    pub(in crate::broker) leader: Option<u64>,
    pub(in crate::broker) follower: Option<u64>,
    /// The rate for moving replicas between log directories.
    pub(in crate::broker) moves: Option<u64>,
}

#[derive(Debug, Default)]
pub(in crate::broker) struct ThrottleRates(BTreeMap<NodeId, Rates>);

impl ThrottleRates {
    /// Parses the throttle rates of image `new`. `None` if its configs and broker registrations are unchanged from `old`.
    pub(in crate::broker) fn changed(old: &MetadataImage, new: &MetadataImage) -> Option<Self> {
        // Registrations hold the static rates.
        if old.configs.ptr_eq(&new.configs) && old.brokers.ptr_eq(&new.brokers) {
            return None;
        }
        let parse = |&id: &NodeId| {
            let [leader, follower] = THROTTLED_RATES.map(|key| new.throttled_rate(key, id));
            (id, Rates { leader, follower, moves: new.throttled_rate(MOVE_RATE, id) })
        };
        let mut rates = BTreeMap::new();
        rates.extend(new.brokers.keys().map(parse));
        Some(Self(rates))
    }

    /// Returns the throttle rates of `broker`. An unregistered broker holds no replicas, and has no limits.
    pub(in crate::broker) fn of(&self, broker: NodeId) -> Rates {
        self.0.get(&broker).copied().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::broker::publication::Publication;
    use crate::metadata::MetadataRecord;
    use crate::metadata::test_support::{apply, image_with_brokers};
    use crate::types::ConfigResource;

    #[test]
    fn rates_follow_the_published_image() {
        let (publication, mut image) = (Publication::new(), image_with_brokers(2));
        assert!(ThrottleRates::changed(&image, &image.clone()).is_none());
        for (resource, value, expected) in [
            (ConfigResource::Cluster, Some("5"), [Some(5), Some(5)]),
            (ConfigResource::Broker(NodeId(2)), Some("6"), [Some(5), Some(6)]),
            (ConfigResource::Cluster, None, [None, Some(6)]),
        ] {
            let (key, value) = (THROTTLED_RATES[1].into(), value.map(Into::into));
            apply(&mut image, vec![MetadataRecord::Config { resource, key, value }]);
            publication.publish(Arc::new(image.clone()));
            let rates = [1, 2].map(|id| publication.rates(NodeId(id)));
            assert_eq!(rates, expected.map(|follower| Rates { follower, ..Rates::default() }));
        }
    }
}
