//! The parts of the delay of a shorter retention that depend on the cluster's metadata: replicas that missed the change,
//! and full disks of other brokers. Each log keeps its own delays.

use super::registry::Registry;
use crate::metadata::change_notes::RetentionChanged;
use crate::metadata::config::retention::RetentionRules;
use crate::metadata::demotion::{Demotion, Symptom};
use crate::metadata::{MetadataDelta, MetadataImage};
use crate::storage::PartitionLog;
use crate::types::cluster_clock::SKEW_MAX_MS;

/// Delays all deletions from a log that this broker has just opened, if its previous configs may still be in force.
///
/// Both times are those of a controller, so this node's clock does not matter. The image is recent, because it has this
/// broker's registration or the assignment of the replica.
pub(super) fn on_open(log: &PartitionLog, image: &MetadataImage) {
    let Some(RetentionChanged(at_ms)) = image.rows().get(&()) else { return };
    let age_ms = u64::try_from(image.time_ms.saturating_sub(at_ms)).unwrap_or(0);
    if u128::from(age_ms.saturating_sub(SKEW_MAX_MS)) < log.expiry_delay().as_millis() {
        log.delay_expiry(RetentionRules::KEEP_ALL);
    }
}

/// Ends the delays of the partitions that have a replica on a broker with a full disk. That broker is demoted, so only
/// the retention of other brokers can free its space.
pub(super) fn follow_full_disks(
    (old, new): (&MetadataImage, &MetadataImage),
    delta: &MetadataDelta,
    registry: &Registry,
) {
    if delta.topics_reconfigured.is_empty() && new.rows::<Demotion>().is_same(&old.rows()) {
        return;
    }
    let full = new
        .demotions()
        .into_iter()
        .filter(|(_, it)| matches!(it.symptom, Symptom::FullDisk | Symptom::ExhaustedDisk));
    for (node, _) in full {
        for log in registry.all().values().map(|partition| partition.log()) {
            if new.partition(log.id()).is_some_and(|it| it.replicas.contains(&node)) {
                log.end_delays();
            }
        }
    }
}
