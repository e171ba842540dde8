//! Replica streams between brokers: both ends, their throttle, and the ISR changes that follow from them.

pub(super) mod alter_partition;
pub(super) mod isr_log;
pub(super) mod number;
pub(super) mod outbox;
mod ping;
pub(super) mod stream_follower;
pub(super) mod stream_leader;
#[cfg(test)]
mod stream_leader_test;
pub(super) mod throttle;
