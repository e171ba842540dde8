//! Selects the clock by which logs expire data. That clock also says whether deleting is currently permitted.
//!
//! Without a broker, storage expires data by the wall clock. In a broker, the cluster's clock decides,
//! and only the leader of a partition applies retention.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use crate::types::cluster_clock::ClusterClock;

#[derive(Debug)]
pub(super) struct Expiry {
    of_broker: OnceLock<Arc<ClusterClock>>,
    own: ClusterClock,
    seen_step_count: AtomicU64,
}

impl Default for Expiry {
    fn default() -> Self {
        let (of_broker, seen_step_count) = Default::default();
        Self { of_broker, own: ClusterClock::unchecked(), seen_step_count }
    }
}

impl Expiry {
    pub(super) fn follow(&self, clock: &Arc<ClusterClock>) {
        self.of_broker.get_or_init(|| Arc::clone(clock));
    }

    pub(super) fn is_of_broker(&self) -> bool {
        self.of_broker.get().is_some()
    }

    #[inline]
    pub(super) fn clock(&self) -> &ClusterClock {
        self.of_broker.get().map_or(&self.own, |it| it)
    }

    /// Returns true if the clock by which logs expire data has jumped since the last call.
    pub(super) fn take_step(&self) -> bool {
        let count = self.clock().step_count();
        self.seen_step_count.swap(count, Ordering::Relaxed) != count
    }
}
