//! Health conditions of this broker's bucket, scheduled backups and tiered replicas.

use super::backups::BackupStatus;
use super::status::unkept_lag;
use crate::broker::Broker;
use crate::broker::conditions::{Observation, Observations, kinds};

/// A scheduled backup is reported as overdue after two backup intervals plus this time.
const BACKUP_GRACE_MS: u64 = 600_000;

impl Broker {
    /// Adds this broker's tiered storage and backup problems to `found`. Accesses neither a disk nor the bucket.
    pub(in crate::broker) fn observe_tiers(&self, found: &mut Observations) {
        let (tiering, node) = (&self.tiering, self.node_id());
        for partition in self.registry.all().values().filter(|it| it.led_epoch().is_some()) {
            if let Some(cause) = partition.unlisted_problem() {
                let name = partition.name();
                found.add_partition(&kinds::TIER_UNLISTED, &name.topic, name.partition, &cause);
            }
        }
        if let Some(cause) = tiering.describe_unknown() {
            found.add(Observation::new(&kinds::TIER_UNKNOWN_OBJECTS, cause));
        }
        if tiering.bucket.is_none() && tiering.mark().is_none() {
            return;
        }
        let outage = tiering.bucket_health().and_then(Result::err);
        if let Some(error) = &outage {
            let cause = format!("broker {node} cannot use the bucket of tiered storage: {error}");
            found.add(Observation::new(&kinds::BUCKET_UNUSABLE, cause).on(node));
        }
        if let Some(status) = &*tiering.backups.status.lock() {
            observe_backups(status, found);
        }
        let of_all = match tiering.bucket {
            Some(_) => outage.map(|_| format!("broker {node} cannot use the bucket")),
            None => Some(format!("broker {node} has no remote.storage.url")),
        };
        for partition in self.registry.all().values() {
            let Some(replica) = partition.tier.get() else { continue };
            if !partition.log().is_tiered() {
                continue;
            }
            let name = partition.name();
            if partition.led_epoch().is_none() {
                if let Some(error) = &replica.problems.lock().eviction {
                    let cause =
                        format!("broker {node} keeps records that it should evict: {error}");
                    found.add_partition(
                        &kinds::EVICTION_BLOCKED,
                        &name.topic,
                        name.partition,
                        &cause,
                    );
                }
            } else if let Some(cause) =
                replica.problem().or_else(|| of_all.clone()).or_else(|| unkept_lag(partition))
            {
                found.add_partition(&kinds::TIER_FAILING, &name.topic, name.partition, &cause);
            } else if let Some(cause) = replica.upload_obstacle() {
                found.add_partition(&kinds::TIER_UPLOAD_HELD, &name.topic, name.partition, &cause);
            }
        }
    }
}

fn observe_backups(status: &BackupStatus, found: &mut Observations) {
    if let Some(cause) = backup_failure(status) {
        found.add(Observation::new(&kinds::BACKUP_FAILING, cause));
    }
    let Some(shortfall) = &status.shortfall else { return };
    for (topic, number) in &shortfall.partitions {
        let cause = "the last scheduled backup could not take all of it";
        found.add_partition(&kinds::BACKUP_INCOMPLETE, topic, *number, cause);
    }
    for generation in &shortfall.kept_generations {
        let cause = format!(
            "generation {generation} of the scheduled backups may have records that the cluster lost with its newer metadata"
        );
        found.add(Observation::new(&kinds::BACKUP_AHEAD, cause));
    }
}

/// Returns a message if scheduled backups are failing or overdue. It omits the error, which
/// may name any topic or group.
fn backup_failure(status: &BackupStatus) -> Option<String> {
    if status.problem.is_some() && status.shortfall.is_none() {
        return Some("the last scheduled backup failed".to_owned());
    }
    let age_ms = status.age_ms();
    (age_ms > status.interval_ms.saturating_mul(2).saturating_add(BACKUP_GRACE_MS))
        .then(|| format!("no complete scheduled backup was taken for {} minutes", age_ms / 60_000))
}
