//! The settings of a node's part in the metadata quorum, and of its work as the active controller.

use std::time::Duration;

use crate::config::keys::*;
use crate::config::{INT_MAX, Reader};
use crate::metadata::config::MIN_ISR;

#[derive(Debug)]
pub(crate) struct ControllerSettings {
    pub(crate) raft_heartbeat: Duration,
    pub(crate) election_timeout: Duration,
    /// How often leadership goes back to first replicas; `None`: never by itself.
    pub(crate) balance: Option<Duration>,
    /// `min.insync.replicas`, which a dedicated controller stores as the default of the cluster.
    pub(crate) min_isr: Option<u32>,
}

impl ControllerSettings {
    pub(in crate::config) fn read(reader: &mut Reader<'_>) -> Self {
        let raft_heartbeat = reader.duration(RAFT_HEARTBEAT);
        let election_timeout = reader.duration(ELECTION_TIMEOUT);
        if election_timeout < 2 * raft_heartbeat {
            let problem = format!("{ELECTION_TIMEOUT} must be at least twice {RAFT_HEARTBEAT}");
            reader.problems.push(problem);
        }
        let interval = Duration::from_secs(reader.clamped(IMBALANCE_INTERVAL, 1, 1..=INT_MAX));
        Self {
            raft_heartbeat,
            election_timeout,
            balance: reader.parsed(REBALANCE, true).then_some(interval),
            min_isr: reader.optional(MIN_ISR, 1..=INT_MAX),
        }
    }
}
