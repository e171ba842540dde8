//! Backups that a broker takes into `CLUSTER_ID/backups` in the bucket of tiered storage.
//!
//! They refer to the uploaded records, and copy only the rest. The roots are noted before the cut, and hold only
//! transactions that have ended. So the cut has all of those too.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::create::BackupReport;
use super::manifest::Manifest;
use super::medium::{Location, Medium};
use super::store::{INDEX, Store};
use super::{BackupRequest, Error, Observer, Result, Selection, repair};
use crate::broker::Broker;
use crate::broker::tier::backups::Schedule;
use crate::net::bucket::{self, Interrupt};
use crate::service::Service;
use crate::service::cluster::{BrokerAccess, ClusterService};
use crate::storage::remote::{BACKUPS, NOTING_MAX, PINS, PinName, Pins};
use crate::types::{ClusterId, TimestampMs, Uuid, random, time};

/// How long a partition may be without a leader.
const DEADLINE: Duration = Duration::from_secs(30);

pub(super) const UNAUTHENTICATED: &str =
    "ACLs apply to scheduled backups unless the inter-broker listener authenticates nodes";

/// Takes a backup if one is due. It blocks.
pub(crate) struct Attempt {
    pub(crate) schedule: Schedule,
    pub(crate) broker: Arc<Broker>,
    pub(crate) service: Service,
    pub(crate) access: Arc<BrokerAccess>,
    pub(crate) interrupt: Interrupt,
    /// It only finds the newest backup, so that its age is known while the next one is taken.
    pub(crate) is_first: bool,
    /// As in the last outcome.
    pub(crate) is_damaged: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Outcome {
    /// The newest generation that had all its objects, and the time of its cut.
    pub(crate) newest: Option<(u32, TimestampMs)>,
    /// The bytes that were copied. If no backup was due, the problem of the last generation or `None`.
    pub(crate) taken: Option<std::result::Result<u64, String>>,
    /// `None` after a failure.
    pub(crate) due_in: Option<Duration>,
    /// The next backup must not build on the earlier ones.
    pub(crate) is_damaged: bool,
}

struct Silent;

impl Observer for Silent {
    fn begin(&self, _: &'static str, _: Option<u64>) {}

    fn advance(&self, _: u64) {}
}

impl Attempt {
    pub(crate) async fn run(self) -> Outcome {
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
        let due_in = self.due_in(last.as_ref().map(|it| it.taken_ms));
        if self.is_first || !due_in.is_zero() {
            let taken = last.and_then(|it| it.problem).map(Err);
            return Outcome { taken, due_in: Some(due_in), ..outcome };
        }
        let taken = Box::pin(self.take(location)).await;
        if let Ok(BackupReport { summary, .. }) = &taken {
            outcome.newest = Some((summary.generation, summary.taken_ms));
            outcome.due_in = Some(self.due_in(Some(summary.taken_ms)));
        }
        outcome.is_damaged =
            matches!(taken, Err(Error::Damaged(_))) || (self.is_damaged && taken.is_err());
        outcome.taken = Some(taken.map(|it| it.copied).map_err(|error| error.to_string()));
        outcome
    }

    /// The last generation, and the newest that had all its objects. Only the first attempt looks further back for that.
    fn survey(&self, location: &Location) -> Option<(Manifest, Option<(u32, TimestampMs)>)> {
        let store = Store::open_for(location, None, Duration::ZERO).ok()?;
        let mut manifests =
            store.generations().iter().rev().map_while(|it| store.manifest(*it).ok());
        let last = manifests.next()?;
        let if_whole = |it: &Manifest| it.problem.is_none().then_some((it.generation, it.taken_ms));
        let earlier = || self.is_first.then(|| manifests.find_map(|it| if_whole(&it))).flatten();
        let newest = if_whole(&last).or_else(earlier);
        Some((last, newest))
    }

    /// A backup from the future is one of a clock that was wrong.
    fn due_in(&self, taken_ms: Option<TimestampMs>) -> Duration {
        let age_ms = taken_ms.map_or(u64::MAX, |it| time::wall_ms().abs_diff(it));
        self.schedule.interval.saturating_sub(Duration::from_millis(age_ms))
    }

    async fn take(&self, location: Location) -> Result<BackupReport> {
        // Nothing is written to another bucket, or where a mount is missing.
        let (_, mark) = rows(&self.broker).await?;
        if self.is_damaged {
            // The backup reports what this leaves.
            let _ = repair(&location, false);
        }
        let (service, context) =
            ClusterService::remote(self.access.client(&self.service, DEADLINE).await?);
        let request = BackupRequest {
            location,
            selection: Selection::default(),
            full: self.is_damaged,
            keep: Some(self.schedule.keep),
            prune_dropped: true,
            scheduler: Some((self.broker.clone(), mark)),
        };
        Box::pin(service.back_up(&context, &request, &Silent)).await.map_err(|error| match error {
            Error::Cluster(error) if error.is_access_denied() => {
                Error::Refused(format!("{error}; {UNAUTHENTICATED}"))
            }
            error => error,
        })
    }
}

async fn rows(broker: &Broker) -> Result<(Pins, Uuid)> {
    broker.rows_to_pin().await.map_err(|refusal| Error::Refused(refusal.message))
}

/// Fails if the generations are those of an earlier cluster with this id, which the new ones would push out.
pub(super) fn check_mark(store: &Store, mark: Uuid) -> Result<String> {
    let mark = mark.to_string();
    for generation in store.generations() {
        if store
            .find_manifest(*generation)?
            .is_some_and(|it| it.bucket_mark.as_ref() != Some(&mark))
        {
            return Err(Error::Refused(format!(
                "{} has backups from before this cluster's metadata, so none is added or removed; restore them into a \
                 cluster with another cluster.id, or delete that folder",
                store.root().display()
            )));
        }
    }
    Ok(mark)
}

/// Keeps the current objects of tiered storage for the next generation.
pub(super) async fn pin(store: &Store, broker: &Broker) -> Result<Pins> {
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

/// Fails with the problem that the manifest is to record.
pub(super) fn check_objects(store: &Store, manifest: &Manifest) -> std::result::Result<(), String> {
    let found = store.objects().and_then(|it| it.find(manifest.roots().collect()));
    found.and_then(|all| all.into_iter().try_for_each(|it| it.map(drop))).map_err(|error| {
        let generation = manifest.generation;
        format!("generation {generation} was written, but {error}; see `kontiki tier check`")
    })
}

/// The scheduled backups below `remote.storage.url`, or below the folder of a cluster in it. `names` are those at the top.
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
