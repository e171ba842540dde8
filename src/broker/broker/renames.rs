//! Renames the logs of deleted and undeleted topics, off the partitions thread, because that syncs them.
//!
//! A replica is out of service while its log is here. The reconciler postpones every change of a partition that has, or
//! is to get, one of the names involved.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::watch;

use crate::metadata::MetadataImage;
use crate::metadata::deleted::{hidden_name, is_hidden};
use crate::storage::{LogDirs, PartitionLog, Renamed};
use crate::types::log::warn;
use crate::types::probes::mark;
#[cfg(feature = "simulation")]
use crate::types::simulation::tokio;
use crate::types::{NodeId, TopicIdPartition, TopicPartition, time};

/// The backoff before a failed rename is retried.
const RETRY: Duration = Duration::from_secs(1);
/// Admin requests wait at most this long for a rename that a live topic needs.
const AWAITED_MAX: Duration = Duration::from_secs(2);
/// A replica that is out of service this long is reported as offline, so that another one leads.
const CLOSED_MAX: Duration = Duration::from_secs(5);

/// The replicas that a rename has kept out of service for too long, each with its name and the last error, if any.
pub(in crate::broker) type Unrenamed = BTreeMap<TopicIdPartition, (TopicPartition, Option<String>)>;

struct Pending {
    log: Arc<PartitionLog>,
    since: Instant,
    /// The name that a running job gives it.
    running_to: Option<TopicPartition>,
    /// When the last attempt failed, and why.
    failure: Option<(Instant, String)>,
}

pub(in crate::broker) struct Renames {
    logs: LogDirs,
    /// Wakes the reconciler when a job has ended.
    news: Arc<watch::Sender<()>>,
    pending: BTreeMap<TopicIdPartition, Pending>,
    ended: Arc<Mutex<Vec<Renamed>>>,
    /// Since when the reconciler has not reported its applied index.
    awaited_since: Option<Instant>,
}

/// The name that the image gives a partition.
fn name_in(image: &MetadataImage, id: TopicIdPartition) -> Option<TopicPartition> {
    let topic = image.topic_by_id(id.topic_id)?.name.clone();
    Some(TopicPartition { topic, partition: id.partition })
}

impl Renames {
    pub(in crate::broker) fn new(logs: LogDirs, news: Arc<watch::Sender<()>>) -> Self {
        Self { logs, news, pending: BTreeMap::new(), ended: Arc::default(), awaited_since: None }
    }

    /// Whether `image` assigns the log's partition to broker `me` under another name than the log has.
    pub(in crate::broker) fn is_needed(
        id: TopicIdPartition,
        name: &TopicPartition,
        image: &MetadataImage,
        me: NodeId,
    ) -> bool {
        image
            .topic_and_partition(id)
            .is_some_and(|(topic, state)| topic.name != name.topic && state.replicas.contains(&me))
    }

    /// Takes over a log that is out of service.
    pub(in crate::broker) fn add(&mut self, log: Arc<PartitionLog>) {
        let (id, since) = (log.id(), time::now());
        self.pending.insert(id, Pending { log, since, running_to: None, failure: None });
    }

    pub(in crate::broker) fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    pub(in crate::broker) fn has(&self, id: TopicIdPartition) -> bool {
        self.pending.contains_key(&id)
    }

    /// Starts the renames that are due. Returns the logs that are done: they have the name that `image` gives them, or
    /// are no longer assigned to broker `me`, or are in an offline log directory.
    pub(in crate::broker) fn advance(
        &mut self,
        image: &MetadataImage,
        me: NodeId,
    ) -> Vec<Arc<PartitionLog>> {
        let now = time::now();
        for (old, result) in std::mem::take(&mut *self.ended.lock()) {
            let Some(pending) = self.pending.get_mut(&old.id()) else { continue };
            pending.running_to = None;
            match result {
                Ok(log) => (pending.log, pending.failure) = (log, None),
                Err(error) => {
                    if pending.failure.replace((now, error.to_string())).is_none() {
                        warn!(partition = %old.name(), %error, "cannot rename a replica; retrying");
                    }
                }
            }
        }
        let is_done = |id: &TopicIdPartition, it: &mut Pending| {
            it.running_to.is_none()
                && (!Self::is_needed(*id, it.log.name(), image, me) || it.log.is_dir_offline())
        };
        let done = self.pending.extract_if(.., is_done).map(|(_, it)| it.log).collect();
        self.start_due(image, now);
        done
    }

    fn start_due(&mut self, image: &MetadataImage, now: Instant) {
        let taken: HashSet<TopicPartition> = self.names_of_logs().cloned().collect();
        // One job for each log directory, so that a hung disk holds up no other.
        let mut jobs = BTreeMap::<usize, Vec<_>>::new();
        for (id, it) in &mut self.pending {
            let is_due = it.failure.as_ref().is_none_or(|(at, _)| now >= *at + RETRY);
            let Some(mut name) = name_in(image, *id).filter(|_| is_due && it.running_to.is_none())
            else {
                continue;
            };
            if !is_hidden(&it.log.name().topic) {
                // Through the hidden name, which is always free, two topics can swap their names.
                name.topic = hidden_name(id.topic_id);
            }
            if !taken.contains(&name) {
                let job = jobs.entry(it.log.dir_key()).or_default();
                job.push((it.log.clone(), name.topic.clone()));
                it.running_to = Some(name);
            }
        }
        let mut jobs = Vec::from_iter(jobs.into_values());
        // The keys are addresses, and the simulator needs the same order in every run.
        jobs.sort_unstable_by_key(|job| job[0].0.id());
        let form = image.form();
        for job in jobs {
            mark!("a log is renamed");
            let (logs, ended, news) = (self.logs.clone(), self.ended.clone(), self.news.clone());
            tokio::task::spawn_blocking(move || {
                let renamed = logs.rename(job, form);
                ended.lock().extend(renamed);
                news.send_replace(());
            });
        }
    }

    /// The names that the logs have on disk, or are getting right now.
    fn names_of_logs(&self) -> impl Iterator<Item = &TopicPartition> {
        self.pending.values().flat_map(|it| std::iter::once(it.log.name()).chain(&it.running_to))
    }

    /// The names under which no replica can be opened or created now.
    pub(in crate::broker) fn blocked(&self, image: &MetadataImage) -> Vec<TopicPartition> {
        let wanted = self.pending.keys().filter_map(|id| name_in(image, *id));
        self.names_of_logs().cloned().chain(wanted).collect()
    }

    /// The partitions of live topics that wait for the rename `it`: its own, and a successor that needs the old name.
    fn waiting(it: &Pending, image: &MetadataImage) -> BTreeSet<TopicIdPartition> {
        let TopicPartition { topic, partition } = it.log.name();
        let topics = image.live_topic(it.log.topic_id()).into_iter().chain(image.topic(topic));
        topics.map(|it| TopicIdPartition { topic_id: it.topic_id, partition: *partition }).collect()
    }

    /// Whether the broker should not yet report `image` as applied, because it does not serve all its live topics. A
    /// creation or an undelete then returns when the topic works.
    pub(in crate::broker) fn holds_back(&mut self, image: &MetadataImage) -> bool {
        let now = time::now();
        let is_awaited =
            |it: &Pending| now < it.since + AWAITED_MAX && !Self::waiting(it, image).is_empty();
        let since = self.awaited_since.take().unwrap_or(now);
        if now < since + AWAITED_MAX && self.pending.values().any(is_awaited) {
            self.awaited_since = Some(since);
        }
        self.awaited_since.is_some()
    }

    /// The replicas to report as offline. A deleted topic is reported only if its rename fails, not if it is slow.
    pub(in crate::broker) fn overdue(&self, image: &MetadataImage) -> Unrenamed {
        let (now, mut all) = (time::now(), Unrenamed::new());
        for (own, it) in self.pending.iter().filter(|(_, it)| now >= it.since + CLOSED_MAX) {
            let failure = it.failure.as_ref().map(|(_, error)| error.clone());
            for id in Self::waiting(it, image).into_iter().chain(failure.as_ref().map(|_| *own)) {
                all.extend(name_in(image, id).map(|name| (id, (name, failure.clone()))));
            }
        }
        all
    }
}
