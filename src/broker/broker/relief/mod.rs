//! Frees space in a log directory that is short of it, by giving up safeguards: first deleted topics, then the waits of
//! a shorter retention.
//!
//! Invariant: this broker only measures and asks. The controller removes a topic or a wait for all replicas at once.

mod choice;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use self::choice::choose;
use super::Broker;
use super::conditions::{Observation, Observations, kinds};
use crate::controller::deleted::{PurgeCause, PurgeTopics};
use crate::controller::envelope::Request;
use crate::controller::retention_wait::EndWaits;
use crate::controller::{ControllerCall, ControllerRequest};
use crate::metadata::MetadataImage;
use crate::metadata::deleted::SoftDeletion;
use crate::metadata::retention_wait::RetentionWaits;
use crate::storage::{PartitionLog, ShortDir};
use crate::types::log::{debug, warn};
use crate::types::tasks::{sleep, spawn_blocking};
use crate::types::{TopicId, time};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The time that replicas get to remove their files, and the housekeeper to measure the disk again.
const SETTLING_TIME: Duration = Duration::from_secs(3);
const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(5);
/// An attempt has failed while less than this share of the removed bytes is back. Compression explains no such figure.
const RETURNED_SHARE: u64 = 100;

/// The last attempt to free space in each directory that is still short of it.
#[derive(Debug, Default)]
pub(super) struct Attempts(Mutex<BTreeMap<PathBuf, Attempt>>);

#[derive(Debug)]
struct Attempt {
    at: Instant,
    free: u64,
    topics: BTreeSet<TopicId>,
    /// The bytes that the logs of `topics`, and all other logs, had in the directory.
    sizes: [u64; 2],
}

impl Attempt {
    /// Whether the disk shows no space for the records that have gone. What other logs have taken since counts as freed.
    fn has_freed_nothing(&self, dir: &ShortDir) -> bool {
        let ([own, others], [own_now, others_now]) = (self.sizes, sizes(dir, &self.topics));
        let freed = (dir.lack.free + others_now.saturating_sub(others)).saturating_sub(self.free);
        freed < own.saturating_sub(own_now) / RETURNED_SHARE
    }
}

/// The bytes of the logs of `topics` in `dir`, and those of all other logs.
fn sizes(dir: &ShortDir, topics: &BTreeSet<TopicId>) -> [u64; 2] {
    let mut sizes = [0; 2];
    for log in &dir.logs {
        sizes[usize::from(!topics.contains(&log.topic_id()))] += log.size();
    }
    sizes
}

fn by_topic(dir: &ShortDir, size: impl Fn(&Arc<PartitionLog>) -> u64) -> BTreeMap<TopicId, u64> {
    let mut sizes = BTreeMap::new();
    for log in &dir.logs {
        *sizes.entry(log.topic_id()).or_default() += size(log);
    }
    sizes
}

/// Runs until the broker is gone. It has no timer while the metadata has no deleted topic and no wait.
pub(super) async fn keep_room(broker: Weak<Broker>) {
    let Some(mut images) = broker.upgrade().map(|it| it.control.images()) else { return };
    let has_safeguards = |image: &Arc<MetadataImage>| {
        !image.rows::<SoftDeletion>().is_empty() || !image.rows::<RetentionWaits>().is_empty()
    };
    let mut waits = images.borrow().rows::<RetentionWaits>();
    while images.wait_for(has_safeguards).await.is_ok() {
        sleep(CHECK_INTERVAL).await;
        let before = std::mem::replace(&mut waits, images.borrow().rows());
        if waits.changes_since(&before).any(|(_, row)| row.is_none()) {
            // A wait that another broker has ended may free enough here too.
            sleep(SETTLING_TIME).await;
        }
        let Some(broker) = broker.upgrade() else { return };
        let (short, control) = (broker.logs.short_of_space(), broker.control.clone());
        broker.relief.0.lock().retain(|path, _| short.iter().any(|it| it.path == *path));
        let (principal, weak) = (format!("broker-{}", broker.node_id()), Arc::downgrade(&broker));
        drop(short);
        let plan = |broker: &Broker, image: &MetadataImage, short: Vec<ShortDir>| {
            short.iter().find_map(|dir| broker.plan_relief(dir, image))
        };
        let Some((path, attempt, requests)) = broker.with_shortages(plan).await else { continue };
        let mut is_done = false;
        for request in requests {
            let answer =
                control.submit(ControllerCall::new(&principal, request), CONTROLLER_TIMEOUT).await;
            match answer {
                Ok(Ok(_)) => is_done = true,
                failed => debug!(?failed, "cannot free disk space; retrying"),
            }
        }
        if let Some(broker) = weak.upgrade().filter(|_| is_done) {
            warn!(
                dir = %path.display(), topic_ids = ?attempt.topics,
                "short of disk space; deleted topics are purged, and shorter retentions applied, before their time"
            );
            broker.relief.0.lock().insert(path, Attempt { at: time::now(), ..attempt });
        }
    }
}

impl Broker {
    /// Runs `judge` on a thread that may wait for a disk, if a directory is short of space. The disks are measured after
    /// the image is taken, so the space of a topic that it lacks is either free or being freed.
    async fn with_shortages<T: Default + Send + 'static>(
        self: Arc<Self>,
        judge: impl FnOnce(&Self, &MetadataImage, Vec<ShortDir>) -> T + Send + 'static,
    ) -> T {
        if self.logs.short_of_space().is_empty() {
            return T::default();
        }
        let image = self.image();
        spawn_blocking(move || judge(&self, &image, self.logs.measure_shortages()))
            .await
            .unwrap_or_default()
    }

    /// Whether `dir` must wait for its last attempt to take effect. One that has freed nothing, as under a snapshot,
    /// stops further ones while clients can write.
    fn awaits_relief(&self, dir: &ShortDir) -> bool {
        self.relief.0.lock().get(&dir.path).is_some_and(|last| {
            time::now() < last.at + SETTLING_TIME || !dir.is_full && last.has_freed_nothing(dir)
        })
    }

    /// The topics to purge, or whose waits to end, for `dir`, if the topics `going` are deleted too.
    fn choose_for(
        &self,
        dir: &ShortDir,
        image: &MetadataImage,
        going: &[TopicId],
    ) -> Vec<(TopicId, u64)> {
        let (sizes, waits) = (by_topic(dir, |it| it.size()), image.rows::<RetentionWaits>());
        let deleted =
            image.deleted_topics().into_iter().filter(|(_, row)| !image.is_protected(row));
        let deleted = deleted.map(|(topic, _)| topic.topic_id).chain(going.iter().copied());
        let now_ms = self.clock().expiry_ms();
        let held = by_topic(dir, |log| {
            let id = log.topic_id();
            let is_waiting =
                waits.get(&id).is_some() && image.live_topic(id).is_some() && !going.contains(&id);
            let now_ms = now_ms.filter(|_| is_waiting);
            now_ms.map_or(0, |now_ms| log.held_by_waits(now_ms))
        });
        choose(dir.lack, deleted.filter_map(|id| Some((id, *sizes.get(&id)?))).chain(held))
    }

    fn plan_relief(
        &self,
        dir: &ShortDir,
        image: &MetadataImage,
    ) -> Option<(PathBuf, Attempt, Vec<ControllerRequest>)> {
        if dir.is_removing || self.awaits_relief(dir) {
            return None;
        }
        let (chosen, node_id) = (self.choose_for(dir, image, &[]), self.node_id());
        let topics = BTreeSet::from_iter(chosen.iter().map(|it| it.0));
        let (live, deleted): (BTreeSet<_>, BTreeSet<_>) =
            topics.iter().partition(|id| image.live_topic(**id).is_some());
        let waits = BTreeMap::from_iter(
            live.into_iter().filter_map(|id| Some((id, image.rows().get(&id)?))),
        );
        let mut requests = Vec::new();
        if !deleted.is_empty() {
            requests.push(
                PurgeTopics { topics: deleted, cause: PurgeCause::Space(node_id) }.to_request(),
            );
        }
        if !waits.is_empty() {
            requests.push(EndWaits { node_id, topics: waits }.to_request());
        }
        let attempt =
            Attempt { at: time::now(), free: dir.lack.free, sizes: sizes(dir, &topics), topics };
        (!requests.is_empty()).then(|| (dir.path.clone(), attempt, requests))
    }

    /// Those of the live `topics` that this broker would have purged at once, if they were deleted now.
    pub async fn purged_if_deleted(self: Arc<Self>, topics: Vec<TopicId>) -> BTreeSet<TopicId> {
        self.with_shortages(move |broker, image, short| {
            let chosen = short.iter().flat_map(|dir| broker.choose_for(dir, image, &topics));
            chosen.map(|(id, _)| id).filter(|id| topics.contains(id)).collect()
        })
        .await
    }

    pub(super) fn observe_relief(&self, found: &mut Observations) {
        for dir in self.logs.short_of_space() {
            let has_failed = self.relief.0.lock().get(&dir.path).is_some_and(|last| {
                time::now() >= last.at + SETTLING_TIME
                    && !dir.is_removing
                    && last.has_freed_nothing(&dir)
            });
            if has_failed {
                let (node, path) = (self.node_id(), dir.path.display());
                let cause = format!(
                    "broker {node} has removed records from {path}, and the free space has not grown"
                );
                found.add(Observation::new(&kinds::SPACE_NOT_FREED, cause).on(node));
            }
        }
    }
}
