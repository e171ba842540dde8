//! Tracks the outcomes of the writes and reads that this broker serves as leader (`docs/partial-failures.md`).
//!
//! An error counts as a failure of the broker unless its code is known to have another cause. So even a fault that no
//! other check detects raises a condition, and makes the controller move the partition's leader.

mod incomplete;
mod series;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use self::incomplete::IncompleteFollowers;
pub(in crate::broker) use self::series::Access;
use self::series::{Failures, Series};
use super::{Observations, kinds};
use crate::broker::membership::isolation::Isolation;
use crate::broker::publication::Publication;
use crate::protocol::ErrorCode;
use crate::protocol::native::PartitionError;
use crate::storage::LogDirs;
use crate::types::{NodeId, TopicIdPartition, time};

#[derive(Debug)]
pub(in crate::broker) struct Outcomes {
    node_id: NodeId,
    publication: Arc<Publication>,
    isolation: Arc<Isolation>,
    /// Whether a log directory was full at the last check. It is cached because partitions keep this struct alive, so
    /// it must not keep the log directories open.
    has_full_disk: AtomicBool,
    failures: Failures,
    pub(in crate::broker) incomplete: IncompleteFollowers,
}

impl Outcomes {
    pub(in crate::broker) fn new(
        node_id: NodeId,
        publication: Arc<Publication>,
        isolation: Arc<Isolation>,
    ) -> Self {
        let (has_full_disk, failures, incomplete) = Default::default();
        Self { node_id, publication, isolation, has_full_disk, failures, incomplete }
    }

    #[inline]
    pub(in crate::broker) fn on_success(&self, id: TopicIdPartition, access: Access) {
        self.failures.on_success(id, access);
    }

    pub(in crate::broker) fn on_error(
        &self,
        id: TopicIdPartition,
        access: Access,
        error: &PartitionError,
    ) {
        if access.excuses(error.code) {
            return;
        }
        let image = self.publication.image();
        let leads = image.partition(id).is_some_and(|it| it.leader == self.node_id);
        // A broker rightly declines while it takes up new leaderships, or may have lost them.
        let may_decline =
            || self.publication.applied_index() < image.index || self.isolation.is_suspected();
        if leads && !(error.code == ErrorCode::NotLeaderOrFollower && may_decline()) {
            self.failures.on_error(
                (id, access),
                error,
                self.has_full_disk.load(Ordering::Relaxed),
                time::now(),
            );
        }
    }

    pub(in crate::broker) fn failing(
        &self,
        logs: &LogDirs,
    ) -> Vec<(TopicIdPartition, Access, Series)> {
        let has_full_disk = !logs.out_of_space().0.is_empty();
        self.has_full_disk.store(has_full_disk, Ordering::Relaxed);
        self.failures.failing(has_full_disk, time::now())
    }

    pub(super) fn observe(&self, logs: &LogDirs, found: &mut Observations) {
        let (image, node) = (self.publication.image(), self.node_id);
        self.incomplete.observe(&image, found);
        for (id, access, series) in
            self.failing(logs).into_iter().filter(|it| !it.2.is_of_full_disk)
        {
            let Some((topic, state)) = image.topic_and_partition(id) else { continue };
            let (kind, noun) = match access {
                Access::Write => (&kinds::WRITES_FAILING, "writes"),
                Access::Read => (&kinds::READS_FAILING, "reads"),
            };
            let verb =
                if state.leader == node { "keep failing" } else { "failed until the leader moved" };
            let cause = format!("{noun} on broker {node} {verb}: {}", series.message);
            found.add_replica(kind, node, (&topic.name, id.partition), &cause);
        }
    }
}
