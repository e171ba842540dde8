//! Tracks this node's *permits*: short leases to delete expired data, which the active controller grants in its answers
//! to the node's periodic reports. A permit takes effect once the node has applied the metadata up to the index that
//! the permit names.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::controller::judge::{ClockVerdict, Permit};
use crate::types::cluster_clock::ClusterClock;
use crate::types::{MetadataIndex, TimestampMs, time};

#[derive(Debug, Default)]
pub(super) struct Permits {
    pub(super) clock: Arc<ClusterClock>,
    /// Permits whose metadata this node has not applied yet, each with its expiry time by the monotonic clock.
    pending: Mutex<Vec<(Permit, TimestampMs)>>,
}

impl Permits {
    /// Stores a permit (the controller's short lease to delete expired data) until this node has applied the metadata
    /// index that it names. Its expiry time `until_ms` counts from when the node sent the request, so a late answer
    /// permits nothing.
    pub(super) fn add(&self, permit: Permit, until_ms: TimestampMs) {
        let now_ms = time::steady_ms();
        if now_ms >= until_ms {
            return;
        }
        match permit.agreed_time_ms {
            Some(agreed_ms) => {
                self.clock.set_agreed_time(agreed_ms, permit.clock == ClockVerdict::Wrong)
            }
            None => self.clock.set_disputed_time(permit.latest_time_ms),
        }
        let mut pending = self.pending.lock();
        pending.retain(|(_, until_ms)| now_ms < *until_ms);
        pending.push((permit, until_ms));
    }

    /// Activates the pending permits (leases to delete expired data) whose metadata index is at most `applied_index`.
    /// All logs of this node must already use the configs of that index.
    pub(super) fn on_applied(&self, applied_index: MetadataIndex) {
        self.pending.lock().retain(|(permit, until_ms)| {
            let is_applied = permit.metadata_index <= applied_index;
            if is_applied {
                self.clock.permit(*until_ms, permit.clock == ClockVerdict::Agrees);
            }
            !is_applied
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_permit_counts_once_its_metadata_is_applied_and_only_if_it_came_in_time() {
        let (permits, now_ms) = (Permits::default(), time::steady_ms());
        let permit = |metadata_index| Permit {
            metadata_index,
            agreed_time_ms: Some(time::wall_ms()),
            latest_time_ms: time::wall_ms(),
            clock: ClockVerdict::Agrees,
        };
        permits.add(permit(3), now_ms);
        permits.add(permit(7), now_ms + 3_600_000);
        permits.on_applied(6);
        assert_eq!(permits.clock.expiry_ms(), None);
        permits.on_applied(7);
        assert!(permits.clock.expiry_ms().is_some());
    }
}
