//! Replays committed entries into images, and publishes them.
//!
//! Invariant: replay is the only thing that changes an image, in the order of the log. It cannot fail; if it does, or
//! panics, the process stops before anybody sees what came out (replication.md 1.1 R5).

use std::fmt;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use futures_util::{Stream, StreamExt};
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine, Snapshot};
use openraft::{EntryPayload, OptionalSend};
use tokio::sync::watch;

use super::snapshot_store::SnapshotStore;
use crate::metadata::{MetadataImage, Replayed};
use crate::offload::{INLINE_RECORDS_MAX, offload_if};
use crate::raft::{Entry, LogId, Outcome, SnapshotMeta, StoredMembership, TypeConfig};
use crate::reserve;
use crate::types::log::{error, warn};
use crate::types::probes::mark;
use crate::types::tasks;

const SAVE_RETRY: Duration = Duration::from_secs(1);

type ImageSnapshot = openraft::type_config::alias::SnapshotOf<TypeConfig, Arc<MetadataImage>>;

/// What happens when this node may not go on. It does not return in a real process.
#[derive(Clone)]
pub struct Fault(Arc<dyn Fn(&str) + Send + Sync>);

impl Fault {
    pub fn new(stop: impl Fn(&str) + Send + Sync + 'static) -> Self {
        Self(Arc::new(stop))
    }

    /// Says why, and ends the process with code 70.
    pub fn exit() -> Self {
        Self::new(|reason| {
            error!("stopping after a fatal error: {reason}");
            std::process::exit(70);
        })
    }

    pub(crate) fn stop(&self, reason: &str) {
        (self.0)(reason);
    }
}

impl fmt::Debug for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Fault")
    }
}

/// The metadata of this node. Owned by openraft's apply task.
#[derive(Debug)]
pub struct StateMachine {
    image: Arc<MetadataImage>,
    last_applied: Option<LogId>,
    membership: StoredMembership,
    images: watch::Sender<Arc<MetadataImage>>,
    snapshots: SnapshotStore,
    fault: Fault,
}

impl StateMachine {
    /// Empty: openraft installs the snapshot and replays what was committed.
    pub fn new(snapshots: SnapshotStore, fault: Fault) -> Self {
        let image = Arc::<MetadataImage>::default();
        let images = watch::Sender::new(image.clone());
        Self {
            image,
            last_applied: None,
            membership: StoredMembership::default(),
            images,
            snapshots,
            fault,
        }
    }

    /// Publishes on an existing channel, starting with the empty image.
    pub(crate) fn publishing_to(
        self,
        images: watch::Sender<Arc<MetadataImage>>,
    ) -> Self {
        images.send_replace(self.image.clone());
        Self { images, ..self }
    }

    /// Changes with every published image.
    pub fn images(&self) -> watch::Receiver<Arc<MetadataImage>> {
        self.images.subscribe()
    }

    async fn replay(&mut self, image: &mut MetadataImage, entry: &Entry) -> io::Result<Outcome> {
        let index = entry.log_id.index;
        let replayed = match &entry.payload {
            EntryPayload::Normal(proposal) => {
                let (batch, mut next) = (proposal.0.clone(), std::mem::take(image));
                let replaying = offload_if(batch.records.len() > INLINE_RECORDS_MAX, move || {
                    let replayed = catch_unwind(AssertUnwindSafe(|| next.replay(index, &batch)));
                    (next, replayed)
                });
                let (next, replayed) = replaying.await?;
                *image = next;
                replayed
                    .map_err(|_| "replay panicked".to_owned())
                    .and_then(|replayed| replayed.map_err(|error| error.to_string()))
            }
            EntryPayload::Blank => {
                image.advance(index);
                Ok(Replayed::Applied)
            }
            EntryPayload::Membership(membership) => {
                image.advance(index);
                self.membership = StoredMembership::new(Some(entry.log_id), membership.clone());
                Ok(Replayed::Applied)
            }
        };
        let replayed = replayed.map_err(|reason| {
            let reason = format!("metadata entry {index} cannot be applied: {reason}");
            self.fault.stop(&reason);
            io::Error::other(reason)
        })?;
        self.last_applied = Some(entry.log_id);
        Ok(Outcome::of(index, replayed))
    }

    fn publish(&mut self, image: Arc<MetadataImage>) {
        self.image = image.clone();
        self.images.send_replace(image);
    }

    fn snapshot_meta(&self) -> SnapshotMeta {
        SnapshotMeta { last_log_id: self.last_applied, last_membership: self.membership.clone() }
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = Arc<MetadataImage>;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.last_applied, self.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        let mut image = MetadataImage::clone(&self.image);
        let mut answers = Vec::new();
        while let Some(item) = entries.next().await {
            let (entry, responder) = item?;
            let outcome = self.replay(&mut image, &entry).await?;
            answers.extend(responder.map(|responder| (responder, outcome)));
        }
        // Published before it is answered: who was told that a change is applied finds it in the image.
        self.publish(Arc::new(image));
        for (responder, outcome) in answers {
            responder.send(outcome);
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        SnapshotBuilder {
            meta: self.snapshot_meta(),
            image: self.image.clone(),
            snapshots: self.snapshots.clone(),
        }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        image: Arc<MetadataImage>,
    ) -> io::Result<()> {
        mark!("a snapshot of the leader is installed");
        save(self.snapshots.clone(), meta.clone(), image.clone()).await?;
        self.last_applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        self.publish(image);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<ImageSnapshot>> {
        Ok(self.snapshots.latest().map(|(meta, snapshot)| Snapshot { meta, snapshot }))
    }
}

/// An image that is being made a snapshot. The image is immutable, so applying goes on meanwhile.
#[derive(Debug)]
pub struct SnapshotBuilder {
    meta: SnapshotMeta,
    image: Arc<MetadataImage>,
    snapshots: SnapshotStore,
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = Arc<MetadataImage>;

    async fn build_snapshot(&mut self) -> io::Result<ImageSnapshot> {
        save(self.snapshots.clone(), self.meta.clone(), self.image.clone()).await?;
        Ok(Snapshot { meta: self.meta.clone(), snapshot: self.image.clone() })
    }
}

/// Waits while the disk is full, because openraft stops at any error. The log is not purged meanwhile.
async fn save(
    snapshots: SnapshotStore,
    meta: SnapshotMeta,
    image: Arc<MetadataImage>,
) -> io::Result<()> {
    let mut has_waited = false;
    loop {
        let (store, meta, image) = (snapshots.clone(), meta.clone(), image.clone());
        let error = match blocking(move || store.save(&meta, &image)).await {
            Err(error) if reserve::is_full(&error) => error,
            saved => return saved,
        };
        if !std::mem::replace(&mut has_waited, true) {
            warn!(%error, "metadata snapshot postponed until its disk has room");
        }
        tasks::sleep(SAVE_RETRY).await;
        if snapshots.is_closing() {
            return Err(error);
        }
    }
}

/// Files are read and written off the runtime's threads.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    tasks::spawn_blocking(work).await.unwrap_or_else(|error| Err(io::Error::other(error)))
}

#[cfg(all(test, target_os = "linux", not(feature = "simulation")))]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_snapshot_that_finds_no_room_is_saved_later() {
        let directory = tempfile::tempdir().unwrap();
        let snapshots = SnapshotStore::open(directory.path()).unwrap();
        // The first attempt writes there, and removes the link when that fails.
        let unfinished = directory.path().join("metadata.snapshot.tmp");
        std::os::unix::fs::symlink("/dev/full", unfinished).unwrap();
        let last_log_id = Some(LogId::new_term_index(1, 7));
        let meta = SnapshotMeta { last_log_id, ..SnapshotMeta::default() };
        save(snapshots, meta, Arc::default()).await.unwrap();
        assert_eq!(SnapshotStore::open(directory.path()).unwrap().last(), last_log_id);
    }
}
