//! Lets partitions with equal states share one allocation.
//!
//! Partitions with the same replicas go through the same failovers, so thousands of them are equal. Sharing saves about
//! 220 bytes per partition in every image that is kept, and a pass over all partitions stays in the CPU cache.
//!
//! Invariant: states are shared only if they are equal, so no reader can tell.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::PartitionImage;

/// The maximum number of distinct partition states that are remembered for sharing. When the table is full, it is
/// cleared.
const STATES_MAX: usize = 4096;

/// The distinct partition states seen in one metadata batch or snapshot, by hash.
#[derive(Debug, Default)]
pub(super) struct SharedStates(BTreeMap<u64, Arc<PartitionImage>>);

impl SharedStates {
    /// Returns a previously seen partition state that equals `state`, or else `state` itself.
    pub(super) fn share(&mut self, state: &Arc<PartitionImage>) -> Arc<PartitionImage> {
        if self.0.len() >= STATES_MAX {
            self.0.clear();
        }
        let known = self.0.entry(hash(state)).or_insert_with(|| state.clone());
        if known != state {
            known.clone_from(state);
        }
        known.clone()
    }
}

/// An FNV-1a hash of the fields in which partition states usually differ: replicas, ISR, leader and epochs.
fn hash(state: &PartitionImage) -> u64 {
    let nodes = state.replicas.iter().chain(&state.isr).chain([&state.leader]).map(|node| node.0);
    let words = nodes.chain([state.leader_epoch.0, state.partition_epoch.0]);
    words.fold(0xcbf2_9ce4_8422_2325, |hash, word| {
        (hash ^ u64::from(word.cast_unsigned())).wrapping_mul(0x0100_0000_01b3)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::MetadataImage;
    use crate::metadata::test_support::{apply, image_with_topic, led_by, nodes, partition};

    #[test]
    fn replay_and_snapshots_share_equal_states() {
        let mut image = image_with_topic("t", 4);
        let topic = image.topic("t").unwrap().clone();
        apply(&mut image, vec![led_by(&topic, 1, 2), led_by(&topic, 3, 2)]);
        let reread = MetadataImage::from_snapshot(&image.to_snapshot()).unwrap();
        for image in [image, reread] {
            let states = &image.topic("t").unwrap().partitions;
            assert!(Arc::ptr_eq(&states[0], &states[2]) && Arc::ptr_eq(&states[1], &states[3]));
            assert_ne!(states[0], states[1]);
        }
    }

    #[test]
    fn states_with_the_same_hash_stay_distinct() {
        let plain = Arc::new(partition(&[1, 2]));
        let moving = Arc::new(PartitionImage { adding: nodes(&[2]), ..partition(&[1, 2]) });
        assert_eq!(hash(&plain), hash(&moving));
        let mut states = SharedStates::default();
        for state in [&plain, &moving, &plain] {
            assert_eq!(&states.share(state), state);
        }
    }
}
