//! Metadata queries for partition leader elections in which the controller compares the replicas' logs, because
//! restarted brokers may have lost unsynced records. See `docs/recovery.md`.

use std::time::Duration;

use super::{MetadataImage, PartitionImage};
use crate::types::{ConfigResource, NodeId};

/// The setting for how long an election that relies on a single replica's disk waits for the other replicas.
pub(crate) const RECOVERY_TIMEOUT: &str = "unclean.recovery.timeout.ms";
pub(super) const RECOVERY_TIMEOUT_DEFAULT: &str = "20000";

impl MetadataImage {
    /// Whether the replica was in the ISR or ELR until its broker restarted, and its log has not been compared with
    /// those of the other replicas since.
    pub fn is_unverified(&self, state: &PartitionImage, node: NodeId) -> bool {
        state.last_known_elr.contains(&node)
    }

    /// The value of `unclean.recovery.timeout.ms`, or [`Duration::MAX`] if it is -1.
    pub(crate) fn recovery_timeout(&self) -> Duration {
        let configs = self.configs.get(&ConfigResource::Cluster);
        let value = configs.and_then(|configs| configs.get(RECOVERY_TIMEOUT));
        let value = value.map(String::as_str).or_else(|| self.agreed_default(RECOVERY_TIMEOUT));
        let value = value.unwrap_or(RECOVERY_TIMEOUT_DEFAULT);
        value.parse().map_or(Duration::MAX, Duration::from_millis)
    }
}
