//! Runs tiered storage alongside the mixed workload: tiering changes, backup pins, and the final check of the bucket.
//!
//! A *pin* is a pair of files in the bucket that keeps the objects of a backup from being deleted.

use std::time::Duration;

use bytes::Bytes;
use kontiki_broker::broker::simulated_tier::{
    is_purging, note_rows, pin_names, pinned, position, referenced,
};
use kontiki_control::metadata::MetadataImage;
use kontiki_protocol::types::simulation::random;
use kontiki_protocol::types::tasks::sleep;
use kontiki_protocol::types::{ConfigResource, TopicIdPartition};
use kontiki_verify::model::{Anomaly, FaultKind, Outcome, Tiers};

use super::driver::{Driver, HEALED_WITHIN, LOOK_EVERY};
use super::operator::alter_configs;
use super::store::Bucket;
use super::{elapsed, note};
use crate::cluster::pause_up_to;
use crate::nemesis::pick;

/// The rare code paths of tiered storage that the simulation must reach over many seeds, by the labels that the code
/// passes to `mark`.
pub(super) const PATHS: &[&str] = &[
    "a backup keeps a deleted topic",
    "a backup keeps objects",
    "a fetch reads the bucket",
    "a leader adopts the root of an earlier one",
    "a leader commits uploads",
    "a leader compacts objects",
    "a leader deletes objects",
    "a leader gives up abandoned uploads",
    "a leader rebuilds its lists",
    "a leader replaces a damaged object",
    "a leader writes a page of objects",
    "a replica evicts records",
    "a replica keeps the records of a damaged object",
    "a replica uploads an object again",
    "retention deletes tiered records",
];

/// The tiered storage state of one run.
pub(super) struct Tiering {
    pub(super) bucket: Bucket,
    pub(super) tiers: Tiers,
    /// The files of each pin, oldest first. The simulator has no backups, so it writes their pins itself.
    pub(super) pins: Vec<[String; 2]>,
}

/// Describes a partition whose tiered storage metadata (generation, start and end offset) in `later` cannot follow from
/// that in `earlier`. Each commit of uploads must have a higher generation.
pub(super) fn find_step_back(earlier: &MetadataImage, later: &MetadataImage) -> Option<String> {
    let topics = later.topics.values().filter(|_| earlier.index < later.index);
    let mut partitions =
        topics.flat_map(|topic| (0..).take(topic.partitions.len()).map(move |it| (topic, it)));
    partitions.find_map(|(topic, partition)| {
        let id = TopicIdPartition { topic_id: topic.topic_id, partition };
        let (before, after) = position(earlier, id).zip(position(later, id))?;
        let follows = after.0 > before.0 || (after.0, after.2) == (before.0, before.2.max(after.1));
        let name = &topic.name;
        (!follows || after.1 < before.1).then(|| {
            format!(
                "generation, start and end of {name}-{partition} go from {before:?} to {after:?}"
            )
        })
    })
}

impl Driver<'_> {
    /// Sometimes writes a backup pin, changes the bucket's failure mode, or changes a topic's tiering. Called between
    /// two steps of the workload.
    pub(super) async fn change_tiers(&mut self, mirrors: &[String]) {
        let bucket = self.tiering.as_ref().map(|it| &it.bucket);
        if let Some(problem) = bucket.and_then(|it| it.find_never_stored(&self.image)) {
            self.report(
                Anomaly::Lost,
                None,
                format!("a commit names an object that was never stored: {problem}"),
            );
        }
        if self.tiering.is_some()
            && !self.setup.faults.contains(&FaultKind::OldMetadata)
            && random(|random| random.below(12)) == 0
        {
            self.release_pins(1);
            self.pin().await;
        }
        let Some(Tiering { bucket, tiers, .. }) = &mut self.tiering else { return };
        if random(|random| random.below(10)) == 0 {
            bucket.change();
        }
        let Some(change) = tiers.draw(self.model, mirrors) else { return };
        // Older metadata would list objects that were deleted on purpose.
        if change.turns_off && self.setup.faults.contains(&FaultKind::OldMetadata) {
            return;
        }
        let configs = change.configs.iter().map(|(key, value)| (*key, Some(value.clone())));
        let request = alter_configs(ConfigResource::Topic(change.topic.as_str().into()), configs);
        note(format!("> {change:?}"));
        let outcome =
            self.cluster.administer(request).await.map_or_else(|it| it.outcome, |()| Outcome::Ok);
        self.model.end_tier_change(&change, outcome);
    }

    /// Pins the current tiered objects, as a scheduled backup does.
    async fn pin(&mut self) {
        let node = self.cluster.any_broker().ok();
        let cluster_id = self.cluster.controller().map(|it| it.quorum().status().cluster_id);
        let (Some(tiering), Some(node), Some(cluster_id)) = (&mut self.tiering, node, cluster_id)
        else {
            return;
        };
        let (bucket, names) = (
            tiering.bucket.clone(),
            pin_names(cluster_id, kontiki_protocol::types::random::seed()),
        );
        bucket.0.lock().stored.insert(names[0].clone(), Bytes::new());
        let rows =
            self.cluster.at(node, |broker| async move { Ok(note_rows(&broker).await) }).await;
        pause_up_to(pick(&[1, 1, 600])).await;
        if let Ok(Some(rows)) = rows {
            note(format!("pinned as {}", names[1]));
            bucket.0.lock().stored.insert(names[1].clone(), rows);
            tiering.pins.push(names);
        } else {
            bucket.0.lock().stored.remove(&names[0]);
        }
    }

    /// Removes all but the newest `kept` pins, and checks that each removed pin still had all its objects.
    fn release_pins(&mut self, kept: usize) {
        let Some(Tiering { bucket, pins, .. }) = &mut self.tiering else { return };
        let (mut objects, mut problems) = (bucket.0.lock(), Vec::new());
        for [begun, rows] in pins.drain(..pins.len().saturating_sub(kept)) {
            objects.stored.remove(&begun);
            let pin = objects.stored.remove(&rows).unwrap_or_default();
            problems.extend(
                pinned(&pin, &|name| objects.lost.get(name).or(objects.stored.get(name)).cloned())
                    .err(),
            );
        }
        drop(objects);
        if let Some(problem) = problems.pop() {
            self.report(Anomaly::Lost, None, format!("of a pinned root, {problem}"));
        }
    }

    /// Checks that the bucket has every object that the metadata refers to, and that all other objects are soon deleted.
    pub(super) async fn judge_bucket(&mut self) {
        let Some(bucket) = self.tiering.as_ref().map(|it| it.bucket.clone()) else { return };
        self.release_pins(0);
        let evicted = bucket.0.lock().evicted_while_lost.take();
        if let Some(name) = evicted {
            self.report(
                Anomaly::Lost,
                None,
                format!("INV-32: records were evicted or skipped while {name} was lost"),
            );
        }
        let (began, mut orphan_seen, mut broken_since) = (elapsed(), elapsed(), None);
        let mut put_back = 0;
        // The objects of topics that older metadata has forgotten stay.
        while !self.has_failed() && !self.model.is_rolled_back() {
            self.look();
            let mut deadline = began + HEALED_WITHIN;
            let mut kept = bucket.set_aside(&self.image);
            kept.push("/identity/".to_owned());
            let (anomaly, text) = {
                let objects = bucket.0.lock();
                let left = objects
                    .stored_twice
                    .iter()
                    .filter(|it| objects.stored.contains_key(*it))
                    .count();
                if left < std::mem::replace(&mut put_back, left) {
                    orphan_seen = elapsed();
                }
                let needed = referenced(&self.image, &|name| objects.stored.get(name).cloned());
                let mut names =
                    objects.stored.keys().filter(|name| !kept.iter().any(|it| name.contains(it)));
                match (&objects.rewritten, needed) {
                    (Some(name), _) => {
                        (Anomaly::Phantom, format!("{name} was written with two contents"))
                    }
                    (None, Err(problem)) => (Anomaly::Lost, problem),
                    (None, Ok(needed)) => match names.find(|name| {
                        !needed.contains(*name) && !objects.stored_twice.contains(*name)
                    }) {
                        Some(name) => {
                            orphan_seen = elapsed();
                            (Anomaly::Blocked, format!("{name} is never deleted"))
                        }
                        None if is_purging(&self.image) => {
                            // A purge that removes a late upload begins its quiet time again.
                            deadline = orphan_seen + HEALED_WITHIN;
                            (Anomaly::Blocked, "a purge never ends".to_owned())
                        }
                        None => return,
                    },
                }
            };
            // The image of a controller that has just been replaced can be old.
            broken_since = broken_since.or(Some(elapsed())).filter(|_| anomaly != Anomaly::Blocked);
            if elapsed() > broken_since.map_or(deadline, |since| since + Duration::from_millis(500))
            {
                self.report(anomaly, None, text);
            }
            sleep(LOOK_EVERY).await;
        }
    }
}
