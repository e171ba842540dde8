//! Tiered storage beside the mixed workload: a bucket that fails, changes of tiering, and the verdict on the bucket.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kontiki_admin::model::{Anomaly, Outcome, Tiers};
use kontiki_broker::broker::simulated_link::MirrorFacts;
use kontiki_broker::broker::simulated_tier::{
    EvictionCheck, is_purging, note_rows, pin_names, pinned, position, referenced,
};
use kontiki_client::net::bucket::{Answer, Entry, Error, Store};
use kontiki_control::metadata::MetadataImage;
use kontiki_protocol::types::simulation::{random, with_world};
use kontiki_protocol::types::tasks::sleep;
use kontiki_protocol::types::{ConfigResource, TopicId, TopicIdPartition};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::driver::{Driver, HEALED_WITHIN, LOOK_EVERY};
use super::nodes::Cluster;
use super::operator::alter_configs;
use super::{elapsed, note};
use crate::cluster::pause_up_to;
use crate::nemesis::pick;

/// Situations that a long run must have reached.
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

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Condition {
    #[default]
    Well,
    Away,
    Slow,
    /// A third of the requests fail, and may take effect later.
    Flaky,
    /// A third of the objects are stored or delivered with a flipped bit.
    Corrupting,
    /// Half of the new objects are lost once they are read back.
    Forgetting,
}

#[derive(Default)]
struct Objects {
    condition: Condition,
    stored: BTreeMap<String, Bytes>,
    /// What was first sent under each name.
    sent: BTreeMap<String, Bytes>,
    rewritten: Option<String>,
    /// These are lost at their next read.
    doomed: BTreeSet<String>,
    /// Until they are uploaded again, or an operator puts them back at the end of the round.
    lost: BTreeMap<String, Bytes>,
    /// These may have come back after their deletion, which only the daily sweep finds.
    stored_twice: BTreeSet<String>,
    /// Their repair is not corrupted too, because an eviction reads only the index.
    once_lost: BTreeSet<String>,
    evicted_while_lost: Option<String>,
    /// The ids that mirror topics have had. A resync keeps the objects of the old one.
    mirrors: BTreeSet<TopicId>,
}

/// Cheap to clone.
#[derive(Clone)]
pub(super) struct Bucket(Arc<Mutex<Objects>>, Cluster);

impl Objects {
    /// Writes and reads flip different bits, so that two faults never cancel.
    fn transfer(&self, name: &str, bytes: Bytes, bit: u8) -> Bytes {
        let is_hit = self.condition == Condition::Corrupting && pick(&[true, false, false]);
        if !is_hit || bytes.is_empty() || name.contains("/identity/") {
            return bytes;
        }
        let mut flipped = bytes.to_vec();
        flipped[random(|random| random.below(bytes.len()))] ^= bit;
        flipped.into()
    }
}

impl Bucket {
    pub(super) fn new(cluster: &Cluster) -> Self {
        Self(Arc::default(), cluster.clone())
    }

    /// At each upload, because a topic id can come and go within one step of the driver.
    fn note_mirror(&self, name: &str) {
        let Some(topic_id) = name.split('/').nth(1).and_then(|it| it.parse().ok()) else { return };
        let id = TopicIdPartition { topic_id, partition: 0 };
        let mut brokers = self.1.broker_ids().into_iter().filter_map(|it| self.1.broker(it));
        if brokers.any(|it| MirrorFacts::find(&it.image(), id).is_some()) {
            self.0.lock().mirrors.insert(topic_id);
        }
    }

    fn set_aside(&self, image: &MetadataImage) -> Vec<String> {
        let objects = self.0.lock();
        let replaced = objects.mirrors.iter().filter(|id| image.topic_by_id(**id).is_none());
        replaced.map(|id| format!("/{id}/")).collect()
    }

    /// The request outlives its sender.
    fn request<T: Send + 'static>(
        &self,
        effect: impl FnOnce(&mut Objects) -> Result<T, Error> + Send + 'static,
    ) -> Answer<'static, T> {
        let (objects, (sender, answer)) = (self.0.clone(), oneshot::channel());
        let condition = objects.lock().condition;
        let fails = condition == Condition::Flaky && pick(&[true, false, false]);
        let serving = async move {
            let delay_ms = if condition == Condition::Slow { 400 } else { 2 };
            pause_up_to(delay_ms).await;
            if condition == Condition::Away || (fails && pick(&[true, false])) {
                return;
            }
            if fails {
                drop(sender);
                pause_up_to(pick(&[1, 400])).await;
                return drop(effect(&mut objects.lock()));
            }
            let result = effect(&mut objects.lock());
            pause_up_to(delay_ms).await;
            let _ = sender.send(result);
        };
        with_world(|world| world.spawn_in(0, serving));
        Box::pin(async {
            answer.await.unwrap_or_else(|_| Err(Error::Failed("no answer".to_owned())))
        })
    }

    pub(super) fn heal(&self) {
        let objects = &mut *self.0.lock();
        objects.condition = Condition::Well;
        objects.doomed.clear();
        objects.stored_twice.extend(objects.lost.keys().cloned());
        objects.stored.append(&mut objects.lost);
    }

    /// INV-32. An object is lost before its commit, so no replica can have seen it.
    pub(super) fn eviction_check(&self) -> EvictionCheck {
        let objects = self.0.clone();
        Box::new(move |eviction| {
            let mut objects = objects.lock();
            let mut needed = eviction.objects(&|name| objects.sent[name].clone()).into_iter();
            if let Some(name) = needed.find(|it| objects.lost.contains_key(it)) {
                objects.evicted_while_lost = Some(name);
            }
        })
    }
}

impl Store for Bucket {
    fn put<'a>(&'a self, name: &'a str, bytes: Bytes) -> Answer<'a, ()> {
        self.note_mirror(name);
        let name = name.to_owned();
        self.request(move |objects| {
            objects.lost.remove(&name);
            objects.doomed.remove(&name);
            if objects.sent.contains_key(&name) {
                objects.stored_twice.insert(name.clone());
            } else if objects.condition == Condition::Forgetting
                && !name.contains("/identity/")
                && pick(&[true, false])
            {
                objects.doomed.insert(name.clone());
            }
            if *objects.sent.entry(name.clone()).or_insert_with(|| bytes.clone()) != bytes {
                objects.rewritten = Some(name.clone());
            }
            let is_spared = objects.once_lost.contains(&name);
            let bytes = if is_spared { bytes } else { objects.transfer(&name, bytes, 4) };
            objects.stored.insert(name, bytes);
            Ok(())
        })
    }

    fn get<'a>(&'a self, name: &'a str, range: Option<Range<u64>>) -> Answer<'a, Bytes> {
        let name = name.to_owned();
        self.request(move |objects| {
            let bytes = objects.stored.get(&name).ok_or(Error::Missing)?;
            let at = |position: u64| usize::try_from(position).expect("small").min(bytes.len());
            let bytes =
                range.map_or_else(|| bytes.clone(), |it| bytes.slice(at(it.start)..at(it.end)));
            if objects.doomed.remove(&name) {
                objects.lost.extend(objects.stored.remove_entry(&name));
                objects.once_lost.insert(name.clone());
            }
            Ok(objects.transfer(&name, bytes, 8))
        })
    }

    fn list<'a>(&'a self, folder: &'a str) -> Answer<'a, Vec<Entry>> {
        let prefix = format!("{folder}/");
        self.request(move |objects| {
            let entries = objects.stored.iter().filter_map(|(name, bytes)| {
                let name = name.strip_prefix(&prefix)?.to_owned();
                Some(Entry { name, size: bytes.len() as u64, modified_ms: 0 })
            });
            Ok(entries.collect())
        })
    }

    fn delete<'a>(&'a self, names: &'a [String]) -> Answer<'a, ()> {
        let names = names.to_vec();
        self.request(move |objects| {
            objects.stored.retain(|name, _| !names.contains(name));
            Ok(())
        })
    }
}

/// The tiered side of one run.
pub(super) struct Tiering {
    pub(super) bucket: Bucket,
    pub(super) tiers: Tiers,
    /// The files of each pin, oldest first. The simulator has no backups, so it writes their pins itself.
    pub(super) pins: Vec<[String; 2]>,
}

/// A partition whose row in `later` does not follow from the one in `earlier`. Each commit takes a higher generation.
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
    /// Between two steps of the generator.
    pub(super) async fn change_tiers(&mut self, mirrors: &[String]) {
        use Condition::{Away, Corrupting, Flaky, Forgetting, Slow, Well};
        if self.tiering.is_some() && random(|random| random.below(12)) == 0 {
            self.release_pins(1);
            self.pin().await;
        }
        let Some(Tiering { bucket, tiers, .. }) = &mut self.tiering else { return };
        if random(|random| random.below(10)) == 0 {
            let condition = pick(&[
                Well, Well, Well, Well, Away, Slow, Slow, Flaky, Flaky, Corrupting, Forgetting,
                Forgetting,
            ]);
            bucket.0.lock().condition = condition;
            note(format!("the bucket is {condition:?}"));
        }
        let Some(change) = tiers.draw(self.model, mirrors) else { return };
        let configs = change.configs.iter().map(|(key, value)| (*key, Some(value.clone())));
        let request = alter_configs(ConfigResource::Topic(change.topic.as_str().into()), configs);
        note(format!("> {change:?}"));
        let outcome =
            self.cluster.administer(request).await.map_or_else(|it| it.outcome, |()| Outcome::Ok);
        self.model.end_tier_change(&change, outcome);
    }

    /// As a scheduled backup does.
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

    /// Removes all but the newest `kept`. Each must have all its objects until then.
    fn release_pins(&mut self, kept: usize) {
        let Some(Tiering { bucket, pins, .. }) = &mut self.tiering else { return };
        let (mut objects, mut problems) = (bucket.0.lock(), Vec::new());
        for [begun, rows] in pins.drain(..pins.len().saturating_sub(kept)) {
            objects.stored.remove(&begun);
            let pin = objects.stored.remove(&rows).unwrap_or_default();
            problems.extend(
                pinned(&pin, &|name| objects.stored.get(name).or(objects.lost.get(name)).cloned())
                    .err(),
            );
        }
        drop(objects);
        if let Some(problem) = problems.pop() {
            self.report(Anomaly::Lost, None, format!("of a pinned root, {problem}"));
        }
    }

    /// The bucket has all that the metadata refers to, and soon nothing else.
    pub(super) async fn judge_bucket(&mut self) {
        let Some(bucket) = self.tiering.as_ref().map(|it| it.bucket.clone()) else { return };
        self.release_pins(0);
        let evicted = bucket.0.lock().evicted_while_lost.take();
        if let Some(name) = evicted {
            self.report(
                Anomaly::Lost,
                None,
                format!("INV-32: records were evicted while {name} was lost"),
            );
        }
        let (began, mut orphan_seen, mut broken_since) = (elapsed(), elapsed(), None);
        let mut put_back = 0;
        while !self.has_failed() {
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
