//! Faults under which a node keeps running and sending heartbeats, but cannot do all its work.
//!
//! ```text
//! healthy -> probe topic -> fault -> second topic -> checks pass, or timeout -> repair -> healthy
//! ```
//! Invariant: one of at least three nodes is faulty, and the cluster was healthy before. So a majority of the voters and
//! two in-sync replicas of each probe partition can work together.

mod inquiry;
mod progress;
mod stalls;
mod truth;

pub(super) use self::inquiry::Inquiry;
pub(super) use self::stalls::Stalls;
use super::barrier::Rule;
use super::victim::{Ground, Victim};

/// How much longer each sync takes under [`Partial::SlowSync`].
pub(super) const SYNC_DELAY_MS: u64 = 400;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Partial {
    Network(Rule),
    SlowSync,
    Stalls,
}

impl Partial {
    /// Returns why this fault cannot be injected into the cluster, or `None` if it can.
    pub(super) fn cannot(self, victim: &Victim) -> Option<&'static str> {
        let reads_frames = matches!(self, Self::Network(Rule::Replication | Rule::Metadata));
        match &victim.ground {
            Ground::Foreign { .. } => Some("it needs a local cluster; leave --bootstrap out"),
            Ground::Own(own) if own.is_secure && reads_frames => {
                Some("it needs to read the nodes' frames; leave --secure out")
            }
            Ground::Own(_) => (victim.ids.len() < 3).then_some("it needs 3 nodes or more"),
        }
    }
}
