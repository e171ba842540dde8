//! What an operator does with tiered topics after older metadata was restored.

use std::collections::BTreeMap;

use kontiki_control::metadata::tier::{COPY_DISABLE, ENABLE};
use kontiki_protocol::types::ConfigResource;
use kontiki_protocol::types::tasks::sleep;
use kontiki_verify::model::Anomaly;

use super::driver::{Driver, HEALED_WITHIN, LOOK_EVERY};
use super::operator::alter_configs;
use super::{elapsed, note};

impl Driver<'_> {
    /// Enables tiering again on every topic, and repairs its partitions. Offsets that the repair brings back must not
    /// have been reported as deleted before.
    pub(super) async fn repair_tiers(&mut self) {
        if self.tiering.is_none() || !self.model.is_rolled_back() {
            return;
        }
        let (cluster, partitions) = (self.cluster, self.model.partitions());
        let first = |id, node| Some(cluster.broker(node)?.partition(id)?.log().first_offset());
        let led = partitions.iter().filter_map(|it| self.find_leader(it));
        let before = BTreeMap::from_iter(led.map(|it| (it, first(it.0, it.1))));
        for partition in &partitions {
            let (deadline, mut discards) = (elapsed() + HEALED_WITHIN, false);
            while !self.has_failed()
                && let Some((id, leader)) = self.find_leader(partition)
            {
                let configs = [(ENABLE, "true"), (COPY_DISABLE, "false")]
                    .map(|(key, value)| (key, Some(value.to_owned())));
                let topic = ConfigResource::Topic(partition.topic.as_str().into());
                let enabled = cluster.administer(alter_configs(topic, configs)).await;
                let repaired = cluster
                    .at(
                        leader,
                        move |broker| async move { Ok(broker.repair_tier(id, discards).await) },
                    )
                    .await;
                let text =
                    format!("the repair of {partition:?} ends with {enabled:?} and {repaired:?}");
                note(text.clone());
                // Nobody has a sound copy of a root that was corrupted on its way to the bucket. The refusal then
                // leaves only `--discard`, and the model still requires every acknowledged record.
                let mut corrupt = self.tiering.iter().flat_map(|it| it.bucket.corrupt_roots());
                discards = matches!(&repaired, Ok(Err(it)) if corrupt.any(|root| it.message.contains(&root)));
                if matches!(repaired, Ok(Ok(false))) {
                    let starts =
                        before.get(&(id, leader)).copied().flatten().zip(first(id, leader));
                    if let Some((before, after)) = starts.filter(|it| it.1 < it.0) {
                        let text = format!(
                            "offsets {after} to {before} were out of range until the repair"
                        );
                        self.report(Anomaly::Lost, Some(partition), text);
                    }
                    break;
                } else if elapsed() > deadline {
                    self.report(Anomaly::Blocked, Some(partition), text);
                }
                sleep(LOOK_EVERY).await;
                self.look();
            }
        }
    }
}
