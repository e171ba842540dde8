//! Scheduled backups, which a broker writes to `CLUSTER_ID/backups` in the tiered storage bucket.
//!
//! They reference the records that are already tiered, and copy only the rest. The tiered objects are pinned (protected
//! from deletion) before the backup's consistent point is chosen. They cover only finished transactions, so all those
//! transactions precede that point. Partitions that cannot be read are left out, and listed in the manifest.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::buffers::Buffers;
use super::create::BackupReport;
use super::gaps::Gap;
use super::manifest::{Manifest, Summary};
use super::medium::{Location, Medium};
use super::store::{INDEX, Store};
use super::{BackupRequest, Error, Observer, Result, Selection, repair, rollback};
use crate::broker::Broker;
use crate::broker::tier::backups::{Schedule, Shortfall};
use crate::metadata::tier::{DamagedObjects, LastBackup};
use crate::net::bucket::{self, Interrupt};
use crate::service::Service;
use crate::storage::remote::{BACKUPS, NOTING_MAX, PINS, PinName, Pins};
use crate::types::{ClusterId, TimestampMs, TopicIdPartition, Uuid, random, time};
use crate::{BrokerAccess, ClusterService};

/// The lower bound on how long a scheduled backup waits for a partition without a leader. The wait is one backup interval,
/// clamped to this and `DEADLINE_MAX`.
const DEADLINE_MIN: Duration = Duration::from_secs(10);
const DEADLINE_MAX: Duration = Duration::from_secs(30);
/// The delay until the next backup after an incomplete one, unless the configured interval is shorter.
const INCOMPLETE_INTERVAL: Duration = Duration::from_mins(10);

pub(super) const UNAUTHENTICATED: &str =
    "ACLs apply to scheduled backups unless the inter-broker listener authenticates nodes";

/// One run of the backup scheduler, which takes a backup if one is due. Running it blocks the thread.
pub struct Attempt {
    pub schedule: Schedule,
    pub broker: Arc<Broker>,
    pub service: Service,
    pub access: Arc<BrokerAccess>,
    pub interrupt: Interrupt,
    /// The value of `node.memory.bytes`, which limits the backup's buffers.
    pub memory_bytes: u64,
    /// True for the scheduler's first attempt. That one only looks up the newest backup, so that its age is known while
    /// the next one is taken.
    pub is_first: bool,
    /// True if the previous attempt found the existing backups damaged. This attempt then copies everything again.
    pub is_damaged: bool,
}

#[derive(Debug, Default)]
pub struct Outcome {
    /// The number of the newest complete backup generation, and the time of its consistent point.
    pub newest: Option<(u32, TimestampMs)>,
    /// The summary of the latest backup, or the error that kept it from being written.
    pub last: Option<std::result::Result<Summary, String>>,
    /// The bytes copied, if this run of the scheduler wrote a backup.
    pub copied: Option<u64>,
    /// The time until the next backup is due. `None` after a failure.
    pub due_in: Option<Duration>,
    /// True if the existing backups are damaged, so that the next backup must not reuse their files.
    pub is_damaged: bool,
}

impl Summary {
    /// The problems of this backup, as a message for the operator and as a `Shortfall` for the cluster's health report.
    /// The latter is `None` if the backup is incomplete but names no missing partition, which counts as a failed
    /// backup.
    pub fn shortfall(&self) -> (Option<String>, Option<Shortfall>) {
        let kept = self.forgotten.iter().map(ToString::to_string);
        let text = self.problem.iter().cloned().chain(kept).reduce(|all, it| all + "; " + &it);
        let gaps = self.left_out.iter().filter_map(|it| Some((it.topic.clone(), it.partition?)));
        let shortfall = Shortfall {
            partitions: gaps.collect(),
            kept_generations: self.forgotten.iter().map(|it| it.generation).collect(),
        };
        // A problem that names no partition counts as a failure.
        let is_named = self.problem.is_none() || !shortfall.partitions.is_empty();
        (text, is_named.then_some(shortfall))
    }
}

struct Silent;

impl Observer for Silent {
    fn begin(&self, _: &'static str, _: Option<u64>) {}

    fn advance(&self, _: u64) {}
}

impl Attempt {
    pub async fn run(self) -> Outcome {
        let bucket = match self.schedule.bucket.clone() {
            bucket::Location::Directory(path) => Location::Directory(path),
            bucket::Location::Bucket(settings) => {
                Location::Bucket(settings, self.interrupt.clone())
            }
        };
        let location = bucket.child(&self.schedule.cluster_id.to_string()).child(BACKUPS);
        let (last, newest) = self.survey(&location).unzip();
        let newest = newest.flatten();
        let mut outcome = Outcome { newest, is_damaged: self.is_damaged, ..Outcome::default() };
        let due_in = last.as_ref().map_or(Duration::ZERO, |it| self.due_in(it));
        if self.is_first || !due_in.is_zero() {
            return Outcome { last: last.map(Ok), due_in: Some(due_in), ..outcome };
        }
        let taken = Box::pin(self.take(location)).await;
        if let Ok(BackupReport { summary, copied, .. }) = &taken {
            if summary.problem.is_none() {
                outcome.newest = Some((summary.generation, summary.taken_ms));
            }
            (outcome.due_in, outcome.copied) = (Some(self.due_in(summary)), Some(*copied));
        }
        outcome.is_damaged =
            matches!(taken, Err(Error::Damaged(_))) || (self.is_damaged && taken.is_err());
        outcome.last = Some(taken.map(|it| it.summary).map_err(|error| error.to_string()));
        outcome
    }

    /// Returns the summary of the latest backup, and the generation number and time of the newest complete one. Only
    /// the scheduler's first run searches older backups for a complete one.
    fn survey(&self, location: &Location) -> Option<(Summary, Option<(u32, TimestampMs)>)> {
        let store = Store::open_for(location, None, Duration::ZERO).ok()?;
        let mut manifests =
            store.generations().iter().rev().map_while(|it| store.manifest(*it).ok());
        let last = manifests.next()?;
        let if_whole = |it: &Manifest| it.problem.is_none().then_some((it.generation, it.taken_ms));
        let earlier = || self.is_first.then(|| manifests.find_map(|it| if_whole(&it))).flatten();
        let newest = if_whole(&last).or_else(earlier);
        Some((last.summary(), newest))
    }

    /// The time until the backup after `last` is due. A backup dated in the future was taken with a wrong clock, so its
    /// distance from now counts as its age.
    fn due_in(&self, last: &Summary) -> Duration {
        let age = Duration::from_millis(time::wall_ms().abs_diff(last.taken_ms));
        let limit = if last.problem.is_some() { INCOMPLETE_INTERVAL } else { Duration::MAX };
        self.schedule.interval.min(limit).saturating_sub(age)
    }

    async fn take(&self, location: Location) -> Result<BackupReport> {
        // Nothing is written to another bucket, or where a mount is missing.
        let (_, mark) = rows(&self.broker).await?;
        let location = location.beside(mark);
        if self.is_damaged {
            // The backup reports what this leaves.
            let _ = repair(&location, false);
        }
        let Schedule { cluster_id, interval, .. } = self.schedule;
        let deadline = interval.clamp(DEADLINE_MIN, DEADLINE_MAX);
        let (service, context) =
            ClusterService::remote(self.access.client(&self.service, deadline).await?);
        let buffers = Buffers::of_node(self.memory_bytes);
        let request = BackupRequest {
            location,
            selection: Selection::default(),
            full: self.is_damaged,
            // A later backup removes what this one leaves.
            keep: self.broker.clock().expiry_ms().map(|_| self.schedule.keep),
            prune_dropped: true,
            scheduler: Some(Scheduler { broker: self.broker.clone(), cluster_id, mark, buffers }),
        };
        Box::pin(service.back_up(&context, &request, &Silent)).await.map_err(|error| match error {
            Error::Cluster(error) if error.is_access_denied() => {
                Error::Refused(format!("{error}; {UNAUTHENTICATED}"))
            }
            error => error,
        })
    }
}

/// The context of a scheduled backup: the broker that takes it, and the id of the marker object that identifies this
/// cluster's folder in the bucket.
#[derive(Debug)]
pub struct Scheduler {
    broker: Arc<Broker>,
    cluster_id: ClusterId,
    mark: Uuid,
    pub(super) buffers: Buffers,
}

impl Scheduler {
    pub(super) async fn begin(&self, store: &Store) -> Result<Pins> {
        check_mark(store, self.mark)?;
        pin(store, &self.broker).await.inspect_err(|_| _ = store.release_pins())
    }

    /// Finishes a backup: adds damaged tiered objects and any detected rollback of the cluster metadata to its
    /// manifest, commits it to the store, and records it in the cluster metadata.
    pub(super) async fn commit(
        &self,
        store: &mut Store,
        previous: Option<&Manifest>,
        mut manifest: Manifest,
    ) -> Result<Manifest> {
        manifest.left_out.extend(self.find_damage(store, &manifest)?);
        manifest.problem = manifest.incomplete(&manifest.left_out);
        manifest.bucket_mark = Some(self.mark.to_string());
        manifest.is_noted = true;

        let noted = self.broker.image().rows::<LastBackup>().get(&self.cluster_id);
        let ahead = previous
            .filter(|it| it.is_noted && noted.is_none_or(|row| row.generation < it.generation));
        manifest.forgotten = previous.map(|it| it.forgotten.clone()).unwrap_or_default();
        manifest.forgotten.extend(ahead.map(|it| rollback::forgotten(it, &manifest)));
        // Normally the note comes first, so that a crash does not look like a rollback. After one, it would erase the proof.
        if ahead.is_none() {
            self.note(&manifest).await?;
        }
        store.commit(&manifest)?;
        if ahead.is_some() {
            self.note(&manifest).await?;
        }
        Ok(manifest)
    }

    async fn note(&self, manifest: &Manifest) -> Result<()> {
        self.broker.note_backup(manifest.generation).await.map_err(|it| Error::Refused(it.message))
    }

    /// Returns a `Gap` (data that the backup lacks) for each partition with a tiered object that is missing from the
    /// bucket, or that its leader has found corrupt.
    fn find_damage(&self, store: &Store, manifest: &Manifest) -> Result<Vec<Gap>> {
        let (known, mut gaps) = (self.broker.image().rows::<DamagedObjects>(), Vec::new());
        let found = store.objects()?.find(manifest.roots().collect())?;
        let tiered = manifest.topics.iter().flat_map(|it| it.roots().map(move |root| (it, root.0)));
        for ((topic, partition), found) in tiered.zip(found) {
            let id = topic.id.parse().map(|topic_id| TopicIdPartition { topic_id, partition });
            let known = id.ok().and_then(|id| known.get(&id)).unwrap_or_default().0;
            let cause = match found {
                Ok(parts) => parts.iter().find_map(|it| known.get(&it.id).cloned()),
                Err(Error::Damaged(problem)) => {
                    Some(format!("{problem}; see `kontiki tier check`"))
                }
                Err(error) => Some(error.to_string()),
            };
            gaps.extend(cause.map(|it| Gap::damaged(&topic.name, partition, it)));
        }
        Ok(gaps)
    }
}

async fn rows(broker: &Broker) -> Result<(Pins, Uuid)> {
    broker.rows_to_pin().await.map_err(|refusal| Error::Refused(refusal.message))
}

/// Fails if the store has backups of an earlier cluster with the same cluster id, because new backups would prune them.
/// `mark` is the id that tells this cluster's backups from those.
fn check_mark(store: &Store, mark: Uuid) -> Result<()> {
    let mark = mark.to_string();
    for generation in store.generations() {
        if store
            .find_manifest(*generation)?
            .is_some_and(|it| it.bucket_mark.as_ref() != Some(&mark))
        {
            return Err(Error::Refused(format!(
                "{} has backups from before this cluster's metadata, so none is added or removed; restore them into a \
                 cluster with another cluster.id, or restore the topics that this one lacks and then delete that folder",
                store.root().display()
            )));
        }
    }
    Ok(())
}

/// Pins the current tiered storage objects, so that they are not deleted while the next generation refers to them.
async fn pin(store: &Store, broker: &Broker) -> Result<Pins> {
    store.release_pins()?;
    let (name, began) =
        (PinName { generation: store.next_generation(), random: random::seed() }, time::now());
    store.write_pin(&name.begun(), b"begun\n".to_vec())?;
    let (pins, _) = rows(broker).await?;
    store.write_pin(&name.rows(), pins.encode())?;
    if time::now() > began + NOTING_MAX {
        return Err(Error::Refused(format!(
            "the bucket took more than {NOTING_MAX:?} to store a pin"
        )));
    }
    Ok(pins)
}

/// Finds the folder of scheduled backups below `location`, which is `remote.storage.url` or a cluster's folder in it.
/// `names` are the entries of `location`. If several clusters have backups, those of cluster `target` are ignored.
pub(super) fn find(
    location: &Location,
    medium: &dyn Medium,
    names: &BTreeSet<String>,
    target: Option<&str>,
) -> Result<Option<Location>> {
    let has_backups =
        |folder: &str| medium.names(folder).is_ok_and(|it| it.contains(INDEX) && it.contains(PINS));
    if names.contains(BACKUPS) && has_backups(BACKUPS) {
        return Ok(Some(location.child(BACKUPS)));
    }
    let clusters = Vec::from_iter(
        names.iter().map(String::as_str).filter(|it| it.parse::<ClusterId>().is_ok()),
    );
    let mut found = clusters.clone();
    found.retain(|id| has_backups(&format!("{id}/{BACKUPS}")));
    if found.len() > 1 {
        found.retain(|id| Some(*id) != target);
    }
    let root = medium.root().display();
    match found[..] {
        [] if clusters.is_empty() => Ok(None),
        [] => Err(Error::Refused(format!(
            "{root} is not a Kontiki backup, and no cluster in it has scheduled backups; see remote.backup.interval.ms"
        ))),
        [id] => Ok(Some(location.child(id).child(BACKUPS))),
        _ => Err(Error::Refused(format!(
            "{root} has the backups of several clusters; add the id of one to it: {}",
            found.join(", ")
        ))),
    }
}
