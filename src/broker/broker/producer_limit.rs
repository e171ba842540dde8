//! `max.broker.producer.ids`: bounds the idempotent-producer state of the replicas of live topics on this broker.
//!
//! A leader counts a producer against the limit at its first batch in a partition. Followers must accept what their
//! leader wrote, and expiry, truncation and deletion remove producer state, so a task recounts all replicas
//! periodically.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::task::coop::consume_budget;
use tokio::time::sleep;

use super::disk_watch;
use super::metrics::Metrics;
use super::partition::Partition;
use super::registry::Registry;
use crate::metadata::deleted::is_hidden;
use crate::record::BatchHeader;
use crate::types::quota::{Exceeded, Quota};
#[cfg(feature = "simulation")]
use crate::types::simulation::tokio;

/// The base pause between two recounts of producer ids. Each replica adds `PAUSE_PER_REPLICA_US` to it.
const PAUSE: Duration = Duration::from_secs(1);
const PAUSE_PER_REPLICA_US: u64 = 200;
/// The number of attempts, a millisecond apart, to count the producers of a busy log before it
/// is left out of one recount.
const ATTEMPTS: usize = 20;

/// Refuses the batch of a producer that is new to the partition, if the broker has reached `max.broker.producer.ids`.
pub(super) fn admit(quota: &Quota, partition: &Partition, batch: &[u8]) -> Result<(), Exceeded> {
    // Validation reports a malformed batch.
    let Ok(header) = BatchHeader::parse(batch) else { return Ok(()) };
    // Producers begin at sequence 0. Below the limit, exceptions are left to the recount, which saves two locks.
    if header.producer_id < 0 || header.base_sequence != 0 && quota.used() < quota.max {
        return Ok(());
    }
    let log = partition.log();
    let is_new = || partition.is_leader() && !log.knows_producer(header.producer_id);
    quota.try_add(disk_watch::on_log(log, is_new).into())
}

/// Recounts the producer ids of all replicas periodically, until the broker is gone. Also expires the producers of
/// partitions that receive no writes.
pub(super) async fn keep_counted(quota: Arc<Quota>, registry: Weak<Registry>, metrics: Metrics) {
    // The producers of deleted topics must expire too, and count again after an undelete.
    let (mut counted_at, mut has_hidden) = (None, false);
    while let Some(partitions) = registry.upgrade().map(|registry| registry.all()) {
        let replicas = partitions.len() as u64;
        let activity =
            (replicas, metrics.produced_batches.get(), metrics.replicated_in_bytes.get());
        let before = quota.used();
        if counted_at.replace(activity) != Some(activity) || before > 0 || has_hidden {
            has_hidden = false;
            let mut actual = 0;
            for partition in partitions.values().cloned().collect::<Vec<_>>() {
                let producers = count(&partition).await;
                match is_hidden(&partition.name().topic) {
                    true => has_hidden |= producers > 0,
                    false => actual += producers,
                }
                consume_budget().await;
            }
            quota.correct(before, actual as u64);
        }
        drop(partitions);
        sleep(PAUSE + Duration::from_micros(PAUSE_PER_REPLICA_US * replicas)).await;
    }
}

async fn count(partition: &Partition) -> usize {
    for _ in 0..ATTEMPTS {
        if let Some(count) = partition.log().try_count_producers() {
            return count;
        }
        sleep(Duration::from_millis(1)).await;
    }
    0
}
