//! Tracks the brokers that the controller is removing from their ISRs in steps (`controller::steps`).
//!
//! Such a broker is active in the metadata image until the last step, and is caught up on every idle partition. Leaders
//! would propose it for the ISR again at once, and wait for it until the controller refuses. So leaders treat it as
//! inactive meanwhile.
//!
//! Invariant: this only delays ISR expansions. A wrong guess delays them by [`PATIENCE`].

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::controller::EVICTION_STEP_MIN;
use crate::metadata::{MetadataDelta, MetadataImage, PartitionDelta};
use crate::types::{NodeId, time};

/// If a broker's stepwise removal from its ISRs makes no progress for this long, it counts as abandoned by a deposed
/// controller.
const PATIENCE: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(in crate::broker) struct Evictions {
    until: Mutex<BTreeMap<NodeId, Instant>>,
    /// The brokers that the controller has demoted for a fault that delays writes. They join only the ISRs that cannot
    /// do without them.
    slow: Mutex<Vec<NodeId>>,
}

impl Evictions {
    /// Updates which brokers are being removed from their ISRs, judging by the ISR removals in `delta`. Call it before
    /// partitions apply `delta`.
    pub(in crate::broker) fn follow(&self, delta: &MetadataDelta, me: NodeId, now: Instant) {
        let mut removals = BTreeMap::<NodeId, usize>::new();
        for PartitionDelta { old, new, .. } in &delta.partitions {
            let (Some(old), Some(new)) = (old, new) else { continue };
            for node in old.isr.iter().filter(|it| **it != me && !new.isr.contains(it)) {
                *removals.entry(*node).or_default() += 1;
            }
        }
        let evicted = removals.into_iter().filter(|(_, count)| *count >= EVICTION_STEP_MIN);
        let mut until = self.until.lock();
        until.extend(evicted.map(|(node, _)| (node, now + PATIENCE)));
        // Once the broker itself has changed, the image is accurate again.
        until.retain(|node, end| now < *end && delta.brokers.iter().all(|it| it.node_id != *node));
    }

    /// Updates the list of brokers that `image` marks as demoted for delaying writes. Call it before partitions apply
    /// `image`.
    pub(in crate::broker) fn follow_demotions(&self, image: &MetadataImage) {
        let slow = image.demotions().into_iter().filter(|(_, it)| it.symptom.delays_writes());
        *self.slow.lock() = slow.map(|(node, _)| node).collect();
    }

    pub(in crate::broker) fn is_slow(&self, node: NodeId) -> bool {
        self.slow.lock().contains(&node)
    }

    pub(in crate::broker) fn is_under_way(&self, node: NodeId) -> bool {
        self.until.lock().get(&node).is_some_and(|until| time::now() < *until)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::metadata::test_support::{nodes, partition, uuid};
    use crate::metadata::{BrokerDelta, PartitionImage};
    use crate::types::TopicIdPartition;

    /// Builds a metadata delta in which broker 3 leaves `count` ISRs.
    fn step(count: usize) -> MetadataDelta {
        let old = partition(&[1, 2, 3]);
        let new = PartitionImage { isr: nodes(&[1, 2]), ..old.clone() };
        let change = |partition| PartitionDelta {
            partition: TopicIdPartition { topic_id: uuid(1), partition },
            old: Some(Arc::new(old.clone())),
            new: Some(Arc::new(new.clone())),
        };
        MetadataDelta { partitions: (0..).take(count).map(change).collect(), ..Default::default() }
    }

    #[test]
    fn an_eviction_lasts_from_its_first_step_until_the_broker_changes_or_steps_cease() {
        // In the future, so that the test does not depend on its own speed.
        let (evictions, now) = (Evictions::default(), time::now() + 1000 * PATIENCE);
        let after = |delta: &MetadataDelta, me, now| {
            evictions.follow(delta, NodeId(me), now);
            evictions.is_under_way(NodeId(3))
        };
        assert!(!after(&step(EVICTION_STEP_MIN - 1), 1, now));
        assert!(!after(&step(EVICTION_STEP_MIN), 3, now), "never of this broker itself");
        assert!(after(&step(EVICTION_STEP_MIN), 1, now));
        assert!(!evictions.is_under_way(NodeId(2)));
        assert!(after(&step(0), 1, now + PATIENCE / 2));
        assert!(!after(&step(0), 1, now + PATIENCE));

        let fenced = vec![BrokerDelta { node_id: NodeId(3), old: None, new: None }];
        assert!(after(&step(EVICTION_STEP_MIN), 1, now));
        assert!(!after(&MetadataDelta { brokers: fenced, ..step(EVICTION_STEP_MIN) }, 1, now));
    }
}
