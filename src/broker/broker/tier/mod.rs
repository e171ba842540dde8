//! Tiered storage on a broker (`docs/decisions/0034-tiered-storage.md`).
//!
//! A partition's records are uploaded to the bucket as *data objects*. Its *root* is an object that lists them,
//! directly or through *pages* (nested lists). The partition's `Tier` metadata row names the current root, and has a
//! *generation* that increases with each commit of the list. A `Part` is a reference to any such object, with a summary
//! of its records.
//!
//! ```text
//! each tiered replica:  keeper --> eviction --> bucket
//!                  leader too  --> retention --------------------------------> commits --> controller
//!                              --> lead: recovery, upload, compaction, sweep --> bucket
//! fetch, ListOffsets:   read, search --> cache --> bucket
//! the broker:           identity, purge, backups --> bucket
//! ```
//! Invariants: produce, in-sync replicas, start and elections never wait for anything here. A local record is evicted only
//! after its replica has found it in the bucket (INV-32). Without `remote.storage.url` and a tiered topic there is no thread or task.

pub mod backups;
pub mod bucket;
mod cache;
pub mod check;
mod commits;
mod compaction;
mod conditions;
mod damage;
mod draft;
mod eviction;
mod identity;
mod keeper;
mod lead;
pub(super) mod metrics;
mod purge;
mod read;
mod read_failures;
mod rebuild;
mod recovery;
mod relist;
mod replace;
mod restore;
mod retention;
mod search;
#[cfg(feature = "simulation")]
pub mod simulated;
mod skip;
pub mod status;
mod survey;
mod sweep;
mod unknown;
mod upload;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Instant;

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use tokio::runtime::{Handle, Runtime};
use tokio::sync::{Notify, Semaphore};

use self::backups::Backups;
use self::bucket::Bucket;
use self::cache::Cache;
pub(super) use self::cache::Waiting;
use self::commits::Commits;
use self::identity::BucketState;
use self::lead::Lead;
pub(super) use self::read::Miss;
use self::read_failures::ReadFailures;
use super::partition::Partition;
use super::publication::Publication;
use super::registry::Registry;
use super::settings::tier::TierSettings;
use super::{BrokerConfig, ControlPlane};
use crate::metadata::tier::{ObjectId, Tier};
use crate::metadata::{MetadataDelta, MetadataImage};
use crate::net::{BoxFuture, Identity};
use crate::storage::TierState;
use crate::storage::remote::{BLOCK_SIZE, Folder};
use crate::types::tasks::{boxed, spawn_on};
use crate::types::{ClusterId, LeaderEpoch, NodeId, Offset, TopicIdPartition};

/// The most objects held in memory at a time for uploads and their verification.
const UPLOADS_MAX: usize = 2;
/// The most partitions that may list their folders in the bucket, or delete unreferenced objects there, at a time.
const LISTINGS_MAX: usize = 8;
/// The lowest value of the limit on concurrent read-ahead downloads from the bucket, in blocks. The limit grows with
/// the cache size, up to `TRANSFERS_MAX`.
const TRANSFERS_MIN: usize = 16;
const TRANSFERS_MAX: usize = 256;

/// Why a step of tiered storage failed. Failed steps are retried.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("object {0} is missing from the bucket; see `kontiki tier check`")]
    Missing(String),
    #[error("object {name} is corrupt: {reason}; see `kontiki tier check --read`")]
    Corrupt { name: String, reason: String },
    #[error("{0}")]
    Failed(String),
    #[error("the leader or the row of the partition has changed")]
    Superseded,
}

impl Error {
    fn is_damage(&self) -> bool {
        matches!(self, Self::Missing(_) | Self::Corrupt { .. })
    }

    fn failed(reason: impl ToString) -> Self {
        Self::Failed(reason.to_string())
    }
}

pub type Result<T> = std::result::Result<T, Error>;

/// The bucket, cache and limits shared by all tiered partitions of a broker.
pub(super) struct Tiering {
    node_id: NodeId,
    cluster_id: ClusterId,
    control: Arc<dyn ControlPlane>,
    publication: Arc<Publication>,
    settings: ArcSwap<TierSettings>,
    /// The tiered storage bucket. `None` without `remote.storage.url`.
    bucket: Option<Bucket>,
    bucket_state: BucketState,
    backups: Backups,
    /// The partitions that have objects in the bucket but no tier metadata.
    unknown: Mutex<BTreeSet<TopicIdPartition>>,
    cache: Mutex<Cache>,
    commits: Mutex<Commits>,
    uploads: Semaphore,
    listings: Semaphore,
    /// The permits that limit the blocks being read ahead, one per block.
    transfers: Arc<Semaphore>,
    /// A semaphore with one permit, so that only one compaction of tiered records holds a key map in memory at a time.
    cleaner: Arc<Semaphore>,
    handle: Handle,
    runtime: Mutex<Option<Runtime>>,
    is_stopped: AtomicBool,
}

impl fmt::Debug for Tiering {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tiering").field("node_id", &self.node_id).finish_non_exhaustive()
    }
}

/// The tiered storage state of one replica.
pub(super) struct Replica {
    tiering: Arc<Tiering>,
    folder: Folder,
    partition: Weak<Partition>,
    /// The tiering state that this replica has while it leads. Weak, because that state refers to the partition; the
    /// replica's background task owns it.
    lead: Weak<tokio::sync::Mutex<Option<Lead>>>,
    /// True if the bucket has root objects (lists of the partition's objects) that the cluster metadata does not know.
    /// Nothing is deleted while this is true.
    is_held: AtomicBool,
    /// True once this process has checked that the cluster metadata knows every root object (list of the partition's
    /// objects) in the bucket.
    is_compared: AtomicBool,
    /// For a mirror partition of a cluster link: the log start offset to advance to, following the source partition.
    wanted_start: AtomicI64,
    wake: Notify,
    skip_proof: Mutex<skip::Proof>,
    problems: Mutex<Problems>,
}

/// The last failure of each activity, until it succeeds.
#[derive(Debug, Default)]
struct Problems {
    local: Option<String>,
    eviction: Option<String>,
    lead: Option<String>,
    reads: ReadFailures,
    /// The first offset of the open transaction that holds uploads back, and the time since which it has.
    transaction: Option<(Offset, Instant)>,
    read_logged_at: Option<Instant>,
    /// On a leader: the objects found missing or corrupt, until they are read intact, uploaded again or deleted.
    damaged: BTreeMap<ObjectId, Error>,
    /// The end offset of the last lost data object, if that loss prevents a rebuild of the object lists.
    gap_end: Option<Offset>,
    /// The last leader epoch in which this replica, as the new leader, loaded the list of damaged objects from the
    /// cluster metadata.
    shared_in: Option<LeaderEpoch>,
}

impl Replica {
    fn id(&self) -> TopicIdPartition {
        TopicIdPartition { topic_id: self.folder.topic_id, partition: self.folder.partition }
    }

    /// Asks the replica's background task to raise the log start offset to `start`.
    pub(super) fn want_start(&self, start: Offset) {
        if self.wanted_start.fetch_max(start, Ordering::Relaxed) < start {
            self.wake.notify_one();
        }
    }
}

impl Tiering {
    pub(super) fn new(
        config: &BrokerConfig,
        data: &Handle,
        identity: &Identity,
        control: Arc<dyn ControlPlane>,
        publication: Arc<Publication>,
    ) -> std::io::Result<Arc<Self>> {
        let bucket = config.bucket.as_ref().map(Bucket::open).transpose();
        let bucket = bucket.map_err(std::io::Error::other)?;
        let runtime = (bucket.is_some() && !cfg!(feature = "simulation")).then(|| {
            let mut builder = tokio::runtime::Builder::new_multi_thread();
            builder
                .worker_threads(2)
                .max_blocking_threads(32)
                .thread_name("tier")
                .enable_all()
                .build()
        });
        let runtime = runtime.transpose()?;
        let settings = config.tier;
        // The heap keeps the buffers of requests, beside the cached blocks.
        let in_transfer = (settings.cache_bytes / 8).min(TRANSFERS_MAX * BLOCK_SIZE);
        Ok(Arc::new(Self {
            node_id: identity.node_id,
            cluster_id: identity.cluster_id().expect("a broker starts in a cluster"),
            control,
            publication,
            settings: ArcSwap::from_pointee(settings),
            bucket,
            bucket_state: BucketState::default(),
            backups: Backups::default(),
            unknown: Mutex::default(),
            cache: Mutex::new(Cache::new(settings.cache_bytes - in_transfer)),
            transfers: Arc::new(Semaphore::new(
                (in_transfer / BLOCK_SIZE).clamp(TRANSFERS_MIN, TRANSFERS_MAX),
            )),
            commits: Mutex::default(),
            uploads: Semaphore::new(UPLOADS_MAX),
            listings: Semaphore::new(LISTINGS_MAX),
            cleaner: Arc::new(Semaphore::new(1)),
            handle: runtime.as_ref().map_or(data, Runtime::handle).clone(),
            runtime: Mutex::new(runtime),
            is_stopped: AtomicBool::new(false),
        }))
    }

    pub(super) fn start(self: &Arc<Self>) {
        if self.has_bucket() {
            self.spawn(boxed(identity::watch(self.clone())));
            self.spawn(boxed(unknown::watch(self.clone())));
            self.spawn(boxed(purge::run(self.clone())));
        }
    }

    /// Stops tiered storage on this broker, abandoning the requests in flight.
    pub(super) fn stop(&self) {
        self.is_stopped.store(true, Ordering::Release);
        self.runtime.lock().take().into_iter().for_each(Runtime::shutdown_background);
    }

    pub(super) fn has_bucket(&self) -> bool {
        self.bucket.is_some()
    }

    pub(super) fn settings(&self) -> TierSettings {
        **self.settings.load()
    }

    pub(super) fn set_settings(&self, settings: TierSettings) {
        self.settings.store(Arc::new(settings));
    }

    fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::Acquire)
    }

    fn spawn(&self, task: BoxFuture<'static, ()>) {
        spawn_on(&self.handle, task);
    }

    fn bucket(&self) -> Result<&Bucket> {
        self.bucket.as_ref().ok_or_else(|| {
            Error::Failed(format!("broker {} has no remote.storage.url", self.node_id))
        })
    }

    /// Passes changes of the tiered storage metadata to the local replicas. Call it before they become leaders or
    /// followers under the `new` image. Takes no partition's lock.
    pub(super) fn follow(
        self: &Arc<Self>,
        (old, new): (&MetadataImage, &MetadataImage),
        delta: &MetadataDelta,
        registry: &Registry,
    ) {
        if old.tables.is_same(&new.tables) && old.configs.ptr_eq(&new.configs) {
            return;
        }
        let mut ids = Vec::from_iter(new.rows::<Tier>().changes_since(&old.rows()).map(|it| it.0));
        let topics = delta.topics_reconfigured.iter().filter_map(|id| new.topic_by_id(*id));
        for topic in topics.filter(|it| old.is_tiered(&it.name) != new.is_tiered(&it.name)) {
            ids.extend(topic.partition_ids());
        }
        // A deleted partition keeps its row until it is closed.
        for id in ids.into_iter().filter(|id| new.partition(*id).is_some()) {
            if let Some(partition) = registry.get(id) {
                let state = state_of(new, id);
                if state.is_some() {
                    self.attach(&partition);
                }
                partition.log().set_tier(state);
            }
        }
    }

    /// Starts the background tiering task of a replica, unless it already has one.
    pub(super) fn attach(self: &Arc<Self>, partition: &Arc<Partition>) {
        let TopicIdPartition { topic_id, partition: number } = partition.id();
        let lead = Arc::default();
        let replica = Arc::new(Replica {
            tiering: self.clone(),
            folder: Folder { cluster_id: self.cluster_id, topic_id, partition: number },
            partition: Arc::downgrade(partition),
            lead: Arc::downgrade(&lead),
            is_held: AtomicBool::new(false),
            is_compared: AtomicBool::new(false),
            wanted_start: AtomicI64::new(0),
            wake: Notify::new(),
            skip_proof: Mutex::default(),
            problems: Mutex::default(),
        });
        if partition.tier.set(replica.clone()).is_ok() {
            self.spawn(boxed(keeper::run(partition.clone(), replica, lead)));
        }
    }
}

impl Drop for Tiering {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Returns the tiering state of partition `id` in `image`. `None` for a partition that was never tiered.
pub(super) fn state_of(image: &MetadataImage, id: TopicIdPartition) -> Option<TierState> {
    let is_enabled = image.is_tiered(&image.topic_by_id(id.topic_id)?.name);
    let row = image.rows::<Tier>().get(&id);
    (is_enabled || row.is_some()).then(|| TierState { is_enabled, row: row.unwrap_or_default() })
}

/// Runs work that waits for a disk, or takes long, off the runtime's workers.
async fn off_worker<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    let work: Box<dyn FnOnce() -> Result<T> + Send> = Box::new(work);
    crate::types::tasks::spawn_blocking(work).await.unwrap_or(Err(Error::Superseded))
}
