//! Tracks the brokers that have just returned, and waits for the leader elections that follow.
//!
//! After all replicas of a partition have restarted, it has no leader until their logs are compared, a moment after the
//! last broker is unfenced. librdkafka caches "no leader" for 15 minutes, and its offset queries do not ask again. So
//! readiness checks and metadata responses wait for such an election, for a bounded time.
//!
//! Invariant: this affects only what clients are told, never which replica leads.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::broker::publication::Publication;
use crate::metadata::{MetadataImage, PartitionImage};
#[cfg(feature = "simulation")]
use crate::types::simulation::tokio;
use crate::types::{NodeId, TopicIdPartition, time};

/// How long an election is expected after a partition's last replica has returned. One that takes longer needs more
/// than a comparison of logs.
const ELECTION_WAIT: Duration = Duration::from_secs(3);
/// The longest time that a request waits for an election, and that a broker waits for brokers started together with it.
const METADATA_WAIT: Duration = Duration::from_secs(1);

/// When each broker last registered or was unfenced.
#[derive(Debug, Default)]
pub(in crate::broker) struct Arrivals(Mutex<BTreeMap<NodeId, Instant>>);

impl Arrivals {
    /// Notes the brokers that registered again or were unfenced between `old` and `new`. Call it before `new` is published.
    pub(in crate::broker) fn follow(&self, old: &MetadataImage, new: &MetadataImage) {
        for (id, now) in &new.brokers {
            let Some(before) = old.broker(*id) else { continue };
            if before.broker_epoch != now.broker_epoch || (before.fenced && !now.fenced) {
                self.0.lock().insert(*id, time::now());
            }
        }
    }

    /// Returns true if broker `me` has just returned, and one of its partitions is about to get a leader.
    pub(in crate::broker) fn awaits_election(&self, image: &MetadataImage, me: NodeId) -> bool {
        let recent = self.within(ELECTION_WAIT);
        recent.contains(&me)
            && electable(image).any(|it| it.replicas.contains(&me) && is_back(image, it, &recent))
    }

    /// Waits until no leader election is imminent, or for at most [`METADATA_WAIT`].
    pub(in crate::broker) async fn settled(&self, publication: &Publication, me: NodeId) {
        let (mut applied, deadline) = (publication.applied(), time::now() + METADATA_WAIT);
        while self.is_unsettled(&publication.image(), me) {
            tokio::select! {
                biased; // A stream of changes must not prolong the wait.
                () = tokio::time::sleep_until(deadline.into()) => return,
                _ = applied.changed() => {}
            }
        }
    }

    fn is_unsettled(&self, image: &MetadataImage, me: NodeId) -> bool {
        let recent = self.within(ELECTION_WAIT);
        let is_starting = self.within(METADATA_WAIT).contains(&me);
        !recent.is_empty()
            && electable(image)
                .any(|it| is_back(image, it, &recent) || (is_starting && it.replicas.contains(&me)))
    }

    fn within(&self, age: Duration) -> Vec<NodeId> {
        let (all, now) = (self.0.lock(), time::now());
        all.iter().filter(|(_, since)| now - **since < age).map(|(id, _)| *id).collect()
    }
}

/// The leaderless partitions that have an online replica in their ISR, ELR or last known ELR.
fn electable(image: &MetadataImage) -> impl Iterator<Item = &PartitionImage> {
    image.topics.values().flat_map(move |topic| {
        let leaderless = (0..).zip(&topic.partitions).filter(|(_, it)| it.leader == NodeId::NONE);
        leaderless.filter_map(move |(partition, it)| {
            let id = TopicIdPartition { topic_id: topic.topic_id, partition };
            let mut candidates = it.isr.iter().chain(&it.elr).chain(&it.last_known_elr);
            candidates.any(|node| image.is_online(*node, id)).then_some(&**it)
        })
    })
}

/// Returns true if every replica's broker is active or has just returned, and at least one has just returned.
fn is_back(image: &MetadataImage, partition: &PartitionImage, recent: &[NodeId]) -> bool {
    partition.replicas.iter().any(|node| recent.contains(node))
        && partition.replicas.iter().all(|node| recent.contains(node) || image.is_active(*node))
}
