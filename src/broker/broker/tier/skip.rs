//! Decides whether a new replica may leave out records that the leader still has, because the bucket has them too.
//!
//! Invariant (INV-32): a reassignment deletes the old replicas afterwards, so the leader first finds each object in a
//! listing of the bucket. Without that proof, the new replica copies all of the leader's local records.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::{Duration, Instant};

use super::check::lacking;
use super::{Replica, Result};
use crate::metadata::MetadataImage;
use crate::metadata::tier::Part;
use crate::types::tasks::{boxed, timeout};
use crate::types::{NodeId, time};

/// How long a new replica waits for the bucket listing that lets it skip tiered records.
const WAIT_MAX: Duration = Duration::from_secs(10);
/// How long the leader reuses the result of a bucket listing to let new replicas skip tiered records: long enough for a
/// follower to send its replication request twice.
const VALID_FOR: Duration = Duration::from_secs(3);

#[derive(Debug, Default, Clone, Copy)]
pub(super) enum Proof {
    #[default]
    Unasked,
    Asked,
    /// The bucket listing has ended. `root` is the partition's top-level object list if all of its objects were found
    /// in the bucket, and otherwise `None`.
    Ended {
        root: Option<Part>,
        at: Instant,
    },
}

impl Replica {
    /// Returns the top-level list of bucket objects (the root) whose records a new replica on `follower` need not copy:
    /// `current`, a recently verified one, or none. While the result is `Pending`, the follower must ask again.
    pub(in crate::broker) fn skippable(
        self: &Arc<Self>,
        follower: NodeId,
        current: Part,
    ) -> Poll<Option<Part>> {
        if !self.lets_skip(follower) {
            return Poll::Ready(None);
        }
        let mut proof = self.skip_proof.lock();
        match *proof {
            Proof::Ended { root, at } if time::now() < at + VALID_FOR => return Poll::Ready(root),
            Proof::Asked => return Poll::Pending,
            _ => *proof = Proof::Asked,
        }
        let replica = self.clone();
        self.tiering.spawn(boxed(async move {
            let found = timeout(WAIT_MAX, replica.finds_all(&current)).await;
            let root = matches!(found, Ok(Ok(true))).then_some(current);
            *replica.skip_proof.lock() = Proof::Ended { root, at: time::now() };
        }));
        Poll::Pending
    }

    fn lets_skip(&self, follower: NodeId) -> bool {
        let has_bucket = |image: &MetadataImage| {
            image.broker(follower).is_some_and(|it| it.registration.features.has_bucket)
        };
        self.tiering.settings.load().skips_tiered
            && self.tiering.publication.with_image(has_bucket)
            && self.tiering.bucket_health() == Some(Ok(()))
            && !self.is_held.load(Ordering::Relaxed)
            && !self.has_damage()
    }

    async fn finds_all(&self, root: &Part) -> Result<bool> {
        let (_turn, bucket) = (self.tiering.listings.acquire().await, self.tiering.bucket()?);
        let parts = bucket.read_closure(root, self.folder.partition).await?;
        let listed = bucket.list_objects(self.folder, None).await?;
        Ok(lacking(self.folder, &parts, &listed).is_empty())
    }
}
