//! An in-memory bucket that can fail, become unmounted for one broker, and lose or corrupt objects.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kontiki_broker::broker::simulated_link::MirrorFacts;
use kontiki_broker::broker::simulated_tier::{EvictionCheck, referenced};
use kontiki_control::metadata::MetadataImage;
use kontiki_net::bucket::{Answer, Entry, Error, Store};
use kontiki_protocol::types::simulation::{Group, random, with_world};
use kontiki_protocol::types::{NodeId, TopicId, TopicIdPartition};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::cluster::pause_up_to;
use crate::nemesis::pick;
use crate::world::{Cluster, elapsed, note};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Condition {
    #[default]
    Well,
    Away,
    Slow,
    /// A third of the bucket's requests fail, and may still take effect later.
    Flaky,
    /// A third of the objects are stored or delivered with a flipped bit.
    Corrupting,
    /// The bucket loses half of the newly uploaded objects once they have been read back.
    Forgetting,
    /// The bucket is a directory on a volume that is unmounted on this broker, which sees the empty mount point
    /// instead.
    Unmounted(NodeId),
    /// Each broker occasionally sees the bare mount point, too briefly for a health check to notice.
    Remounting,
}

#[derive(Default)]
pub(super) struct Objects {
    condition: Condition,
    pub(super) stored: BTreeMap<String, Bytes>,
    /// The objects that a broker wrote to the mount point while the bucket's volume was unmounted. They are not in the
    /// bucket.
    hidden: BTreeMap<String, Bytes>,
    /// Until when the bucket's volume is unmounted for each node process.
    remounts: BTreeMap<Group, Duration>,
    /// The names of the objects that the bucket held when its failure mode last changed.
    earlier: BTreeSet<String>,
    /// The objects that each node process has read from the bucket.
    found: BTreeSet<(Group, String)>,
    /// The objects that each node process has seen in a listing of the bucket. A new replica may skip replicating their
    /// records on that evidence alone.
    listed: BTreeSet<(Group, String)>,
    /// The names of all objects that ever reached the bucket, excluding writes while its volume was unmounted.
    arrived: BTreeSet<String>,
    /// The contents first sent under each object name.
    sent: BTreeMap<String, Bytes>,
    pub(super) rewritten: Option<String>,
    /// An object that the metadata refers to, but that never reached the bucket. It is recorded before a repair can
    /// hide the violation.
    never_stored: Option<String>,
    /// The objects that the simulated bucket will lose at their next read.
    doomed: BTreeSet<String>,
    /// The objects that the bucket has lost. They stay here until they are uploaded again, or until the test restores
    /// them, as an operator would, at the end of a round of faults.
    pub(super) lost: BTreeMap<String, Bytes>,
    /// The objects that may have reappeared in the bucket after their deletion. Only the brokers' daily garbage
    /// collection finds those.
    pub(super) stored_twice: BTreeSet<String>,
    /// The objects that the bucket has ever lost. The simulation never corrupts their second upload: a replica checks
    /// only an object's index before it deletes its local copy, so it could not notice.
    once_lost: BTreeSet<String>,
    pub(super) evicted_while_lost: Option<String>,
    /// All topic ids that mirror topics have had. When a mirror is copied anew under a new topic id, the objects of the
    /// old id stay in the bucket.
    mirrors: BTreeSet<TopicId>,
}

/// A handle to the simulated bucket. Cheap to clone.
#[derive(Clone)]
pub(super) struct Bucket(pub(super) Arc<Mutex<Objects>>, Cluster);

fn running() -> Group {
    with_world(|world| world.current_group())
}

impl Objects {
    /// Loses the objects that match `is_hit`, or only their second half. Spares the pins, which list the objects that a
    /// backup needs: without its pin, garbage collection would rightly delete those objects.
    fn lose(&mut self, is_hit: impl Fn(&String) -> bool, leaves_half: bool) {
        let hit = self.stored.extract_if(.., |name, _| !name.contains("/backups/") && is_hit(name));
        for (name, bytes) in Vec::from_iter(hit) {
            self.stored.extend(leaves_half.then(|| (name.clone(), bytes.slice(..bytes.len() / 2))));
            self.once_lost.insert(name.clone());
            self.lost.entry(name).or_insert(bytes);
        }
    }

    /// Passes an object's bytes through, and sometimes flips `bit` in one byte. Writes and reads flip different bits,
    /// so that two faults never cancel out.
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

    /// Picks the bucket's next failure mode at random, or none. Sometimes also loses objects.
    pub(super) fn change(&self) {
        use Condition::{Away, Corrupting, Flaky, Forgetting, Remounting, Slow, Unmounted, Well};
        let (objects, unmounted) = (&mut *self.0.lock(), Unmounted(pick(&self.1.broker_ids())));
        objects.condition = pick(&[
            Well, Well, Well, Well, Away, Slow, Slow, Flaky, Flaky, Corrupting, Forgetting,
            Forgetting, unmounted, unmounted, Remounting, Remounting,
        ]);
        // An empty directory is a valid bucket until the cluster has marked one.
        if [unmounted, Remounting].contains(&objects.condition)
            && !objects.sent.keys().any(|it| it.contains("/roots/"))
        {
            objects.condition = Well;
        }
        let earlier =
            std::mem::replace(&mut objects.earlier, objects.stored.keys().cloned().collect());
        let any =
            objects.stored.keys().nth(random(|random| random.below(objects.stored.len()))).cloned();
        match random(|random| random.below(30)) {
            0 => objects.lose(|_| true, false),
            1 => objects.lose(|name| !earlier.contains(name), false),
            2..8 => objects.lose(|name| Some(name) == any.as_ref(), pick(&[true, false])),
            _ => {}
        }
        note(format!(
            "the bucket is {:?}, and has lost {:?}",
            objects.condition,
            objects.lost.keys()
        ));
    }

    /// Returns true if the bucket's volume is unmounted on the broker whose task is running.
    fn is_unmounted(&self) -> bool {
        let (node, mut objects) = (self.1.node_of(running()), self.0.lock());
        if objects.condition != Condition::Remounting {
            return node.map(Condition::Unmounted) == Some(objects.condition);
        }
        let until = objects.remounts.entry(running()).or_default();
        if *until <= elapsed() && random(|random| random.below(12)) == 0 {
            *until = elapsed() + Duration::from_millis(pick(&[2, 4, 10]));
        }
        elapsed() < *until
    }

    /// Remembers the object's topic id if the topic is a mirror. Called at each upload, because a topic id can come and
    /// go within one step of the test workload.
    fn note_mirror(&self, name: &str) {
        let Some(topic_id) = name.split('/').nth(1).and_then(|it| it.parse().ok()) else { return };
        let id = TopicIdPartition { topic_id, partition: 0 };
        let mut brokers = self.1.broker_ids().into_iter().filter_map(|it| self.1.broker(it));
        if brokers.any(|it| MirrorFacts::find(&it.image(), id).is_some()) {
            self.0.lock().mirrors.insert(topic_id);
        }
    }

    pub(super) fn set_aside(&self, image: &MetadataImage) -> Vec<String> {
        let objects = self.0.lock();
        let replaced = objects.mirrors.iter().filter(|id| image.topic_by_id(**id).is_none());
        replaced.map(|id| format!("/{id}/")).collect()
    }

    /// Runs `effect` as a bucket request, with the delays and failures of the current failure mode. The request
    /// outlives its sender.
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

    fn write(&self, name: &str, bytes: Bytes, is_unmounted: bool) -> Answer<'static, ()> {
        self.note_mirror(name);
        let found = self.1.image().and_then(|image| self.find_never_stored(&image));
        if found.is_some() {
            self.0.lock().never_stored = found;
        }
        let name = name.to_owned();
        self.request(move |objects| {
            if is_unmounted {
                objects.sent.entry(name.clone()).or_insert_with(|| bytes.clone());
                objects.hidden.insert(name, bytes);
                return Ok(());
            }
            objects.arrived.insert(name.clone());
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

    fn entries(&self, folder: &str, is_unmounted: bool) -> Answer<'static, Vec<Entry>> {
        let (prefix, life) = (format!("{folder}/"), running());
        self.request(move |objects| {
            let visible = if is_unmounted { &objects.hidden } else { &objects.stored };
            let sound = visible.keys().filter(|it| {
                !is_unmounted && it.starts_with(&prefix) && !objects.lost.contains_key(*it)
            });
            objects.listed.extend(sound.map(|name| (life, name.clone())));
            let entries = visible.iter().filter_map(|(name, bytes)| {
                let name = name.strip_prefix(&prefix)?.to_owned();
                Some(Entry { name, size: bytes.len() as u64, modified_ms: 0 })
            });
            Ok(entries.collect())
        })
    }

    pub(super) fn heal(&self) {
        let objects = &mut *self.0.lock();
        objects.condition = Condition::Well;
        objects.doomed.clear();
        objects.stored_twice.extend(objects.lost.keys().cloned());
        objects.stored.append(&mut objects.lost);
    }

    /// The names of the roots (top-level object lists) that the bucket stored with other contents than were sent.
    pub(super) fn corrupt_roots(&self) -> Vec<String> {
        let objects = self.0.lock();
        let roots = objects.stored.iter().filter(|(name, _)| name.contains("/roots/"));
        let corrupt = roots.filter(|(name, bytes)| objects.sent.get(*name) != Some(bytes));
        corrupt.map(|(name, _)| name.clone()).collect()
    }

    /// Finds an object that `image` refers to, but that was only ever written while the bucket's volume was unmounted.
    pub(super) fn find_never_stored(&self, image: &MetadataImage) -> Option<String> {
        let objects = self.0.lock();
        if objects.never_stored.is_some() {
            return objects.never_stored.clone();
        }
        objects.hidden.keys().find(|it| !objects.arrived.contains(*it))?;
        let get = |name: &str| objects.arrived.get(name).map(|name| objects.sent[name].clone());
        referenced(image, &get).err()
    }

    /// Builds the check of INV-32: a replica deletes its local copy of tiered records only after it has found their
    /// objects in the bucket. A replica cannot know of a loss after its last read, so the check requires only that it
    /// has found each object at least once.
    pub(super) fn eviction_check(&self) -> EvictionCheck {
        let objects = self.0.clone();
        Box::new(move |eviction| {
            let mut objects = objects.lock();
            let mut needed = eviction.objects(&|name| objects.sent[name].clone()).into_iter();
            if let Some(name) = needed.find(|it| {
                let is_gone = objects.lost.contains_key(it) || !objects.stored.contains_key(it);
                let seen = if eviction.is_skip { &objects.listed } else { &objects.found };
                is_gone && !seen.contains(&(running(), it.clone()))
            }) {
                objects.evicted_while_lost = Some(name);
            }
        })
    }
}

impl Store for Bucket {
    fn put_beside<'a>(&'a self, _: &'a str, name: &'a str, bytes: Bytes) -> Answer<'a, ()> {
        if self.is_unmounted() {
            return self.request(|_| Err(Error::Failed("the directory lacks the mark".to_owned())));
        }
        self.write(name, bytes, false)
    }

    fn put<'a>(&'a self, name: &'a str, bytes: Bytes) -> Answer<'a, ()> {
        self.write(name, bytes, self.is_unmounted())
    }

    fn get<'a>(&'a self, name: &'a str, range: Option<Range<u64>>) -> Answer<'a, Bytes> {
        let (name, is_unmounted, life) = (name.to_owned(), self.is_unmounted(), running());
        self.request(move |objects| {
            let bytes = if is_unmounted { &objects.hidden } else { &objects.stored }
                .get(&name)
                .ok_or(Error::Missing)?;
            let at = |position: u64| usize::try_from(position).expect("small").min(bytes.len());
            let bytes =
                range.map_or_else(|| bytes.clone(), |it| bytes.slice(at(it.start)..at(it.end)));
            if objects.doomed.remove(&name) {
                objects.lost.extend(objects.stored.remove_entry(&name));
                objects.once_lost.insert(name.clone());
            } else if !is_unmounted && !objects.lost.contains_key(&name) {
                objects.found.insert((life, name.clone()));
            }
            Ok(objects.transfer(&name, bytes, 8))
        })
    }

    fn list<'a>(&'a self, folder: &'a str) -> Answer<'a, Vec<Entry>> {
        self.entries(folder, self.is_unmounted())
    }

    fn list_beside<'a>(&'a self, _: &'a str, folder: &'a str) -> Answer<'a, Vec<Entry>> {
        if self.is_unmounted() {
            return self.request(|_| Err(Error::Failed("the directory lacks the mark".to_owned())));
        }
        self.entries(folder, false)
    }

    fn delete<'a>(&'a self, names: &'a [String]) -> Answer<'a, ()> {
        let (names, is_unmounted) = (names.to_vec(), self.is_unmounted());
        self.request(move |objects| {
            let visible = if is_unmounted { &mut objects.hidden } else { &mut objects.stored };
            visible.retain(|name, _| !names.contains(name));
            Ok(())
        })
    }
}
