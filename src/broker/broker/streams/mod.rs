//! Replication streams, over which leaders push records to followers: the leader and follower sides, the replication
//! throttle, and the resulting ISR changes.

pub(super) mod alter_partition;
pub(super) mod isr_log;
pub(super) mod number;
pub(super) mod outbox;
mod ping;
pub(super) mod quorum_changes;
pub(super) mod stream_follower;
pub(super) mod stream_leader;
#[cfg(test)]
mod stream_leader_test;
pub(super) mod throttle;
