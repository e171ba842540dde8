//! Tracks the followers that lack the first records of this leader's log. The list can be read
//! without a partition's lock.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::broker::conditions::{Observations, kinds};
use crate::metadata::MetadataImage;
use crate::metadata::incomplete::IncompleteReplicas;
use crate::types::{NodeId, Offset, TopicIdPartition, time};

/// How long a follower stays listed as incomplete. Its partition renews the entry many times within this period.
const LISTED_FOR: Duration = Duration::from_secs(3);

type Replica = (TopicIdPartition, NodeId);

#[derive(Debug, Default)]
pub(in crate::broker) struct IncompleteFollowers(
    Mutex<BTreeMap<Replica, (Range<Offset>, Instant)>>,
);

impl IncompleteFollowers {
    pub(in crate::broker) fn note(
        &self,
        id: TopicIdPartition,
        follower: NodeId,
        missing: Range<Offset>,
    ) {
        self.0.lock().insert((id, follower), (missing, time::now()));
    }

    fn current(&self) -> Vec<(Replica, Range<Offset>)> {
        let (mut all, now) = (self.0.lock(), time::now());
        all.retain(|_, (_, at)| now < *at + LISTED_FOR);
        all.iter().map(|(replica, (missing, _))| (*replica, missing.clone())).collect()
    }

    pub(in crate::broker) fn by_partition(&self) -> BTreeMap<TopicIdPartition, IncompleteReplicas> {
        let mut found = BTreeMap::<_, IncompleteReplicas>::new();
        for ((id, follower), _) in self.current() {
            found.entry(id).or_default().0.insert(follower);
        }
        found
    }

    pub(super) fn observe(&self, image: &MetadataImage, found: &mut Observations) {
        for ((id, follower), Range { start, end }) in self.current() {
            let Some(topic) = image.topic_by_id(id.topic_id) else { continue };
            let cause = format!(
                "the replica on broker {follower} lacks offsets {start} to {}, which would be deleted if it led",
                end - 1
            );
            found.add_replica(
                &kinds::REPLICA_INCOMPLETE,
                follower,
                (&topic.name, id.partition),
                &cause,
            );
        }
    }
}
