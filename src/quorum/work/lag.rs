//! Tells whether this node lacks metadata that it knows to exist.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::types::MetadataIndex;
use crate::types::log::{info, warn};

/// How long a node may take to apply an entry. A change waits as long for each broker before it is answered.
const GRACE: Duration = Duration::from_secs(5);

/// Compares this node's metadata with the index that the active controller names in its answers to work reports.
///
/// A node is *outdated* once it has lacked such an index for [`GRACE`], and until it has the latest. A node that hears of
/// no newer index is not outdated: it cannot tell a lost connection from a lost quorum.
#[derive(Debug, Default)]
pub struct MetadataLag {
    is_outdated: AtomicBool,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    latest: MetadataIndex,
    /// An index that this node lacks, and since when.
    awaited: Option<(MetadataIndex, Instant)>,
}

impl MetadataLag {
    #[inline]
    pub fn is_outdated(&self) -> bool {
        self.is_outdated.load(Relaxed)
    }

    pub(super) fn on_announced(&self, index: MetadataIndex) {
        self.state.lock().latest = index;
    }

    pub(super) fn on_tick(&self, applied: MetadataIndex, now: Instant) {
        let State { latest, awaited } = &mut *self.state.lock();
        let was_outdated = self.is_outdated();
        *awaited = match *awaited {
            _ if applied >= *latest => None,
            Some((index, _)) if was_outdated || applied < index => *awaited,
            _ => Some((*latest, now)),
        };
        let is_outdated = awaited.is_some_and(|(_, since)| now >= since + GRACE);
        self.is_outdated.store(is_outdated, Relaxed);
        match (was_outdated, is_outdated) {
            (false, true) => warn!(
                applied,
                latest = *latest,
                "this node's metadata is outdated; it refuses clients whose access depends on ACLs or stored users"
            ),
            (true, false) => info!(applied, "this node's metadata is current again"),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::time;

    /// Whether the node is outdated after each step: a second, the controller's index, and the node's.
    fn play(steps: &[(u64, MetadataIndex, MetadataIndex)]) -> Vec<bool> {
        let (lag, start) = (MetadataLag::default(), time::now());
        let step = |&(second, announced, applied): &(u64, MetadataIndex, MetadataIndex)| {
            lag.on_announced(announced);
            lag.on_tick(applied, start + Duration::from_secs(second));
            lag.is_outdated()
        };
        steps.iter().map(step).collect()
    }

    #[test]
    fn a_node_that_follows_a_busy_controller_is_current() {
        assert_eq!(play(&[(0, 2, 1), (4, 3, 2), (8, 4, 3), (12, 5, 4), (99, 5, 5)]), [false; 5]);
    }

    #[test]
    fn a_node_that_stands_still_is_outdated_until_it_has_the_latest_index() {
        let steps = [(0, 2, 1), (4, 3, 1), (5, 9, 1), (6, 9, 8), (7, 9, 9), (8, 10, 9)];
        assert_eq!(play(&steps), [false, false, true, true, false, false]);
    }

    #[test]
    fn an_index_that_restored_metadata_lacks_is_not_awaited() {
        assert_eq!(play(&[(0, 9, 1), (5, 9, 1), (6, 1, 1)]), [false, true, false]);
    }
}
