//! Evaluates what leaders report about single partitions: failing requests and incomplete replicas.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::routes::REROUTES_MAX;
use super::ruling::Ruling;
use super::symptoms::Views;
use crate::metadata::MetadataImage;
use crate::metadata::incomplete::IncompleteReplicas;
use crate::types::gather::Gather;
use crate::types::{NodeId, TopicIdPartition};

/// How long a partition that keeps failing stays away from a broker on which it has already failed.
const RETRY_AFTER: Duration = Duration::from_mins(5);

/// When each (partition, leader) pair was last reported as failing client requests. It keeps the leadership from
/// returning to a broker on which the partition has just failed.
#[derive(Debug, Default)]
pub(super) struct Attempts(BTreeMap<(TopicIdPartition, NodeId), Duration>);

impl Attempts {
    /// Records the currently `failing` (partition, leader) pairs. Returns the pairs whose broker must not lead the partition.
    pub(super) fn update(
        &mut self,
        failing: &BTreeSet<(TopicIdPartition, NodeId)>,
        now: Duration,
    ) -> BTreeSet<(TopicIdPartition, NodeId)> {
        let partitions: BTreeSet<_> = failing.iter().map(|it| it.0).gather();
        self.0.retain(|(id, _), at| partitions.contains(id) && now < *at + RETRY_AFTER);
        self.0.extend(failing.iter().map(|it| (*it, now)));
        self.0.keys().copied().gather()
    }
}

impl Views<'_> {
    pub(super) fn failing_partitions(&self) -> BTreeSet<(TopicIdPartition, NodeId)> {
        self.outcomes().flat_map(|(node, it)| it.failing.iter().map(move |id| (*id, node))).gather()
    }

    /// The metadata change that makes the stored lists of incomplete replicas (those that lack their leader's first
    /// records) match the leaders' reports. `None` if they match already. A partition whose leader has not reported
    /// keeps its list.
    pub(super) fn incomplete_ruling(&self, image: &MetadataImage) -> Option<Ruling> {
        let rows = image.rows::<IncompleteReplicas>();
        let reports: BTreeMap<_, _> = self.outcomes().gather();
        let reported = reports.values().flat_map(|it| it.incomplete.keys().copied());
        let change = |id: TopicIdPartition| {
            let wanted = match image.partition(id) {
                Some(state) => reports.get(&state.leader)?.incomplete.get(&id).cloned(),
                None => None,
            };
            (wanted != rows.get(&id)).then_some((id, wanted))
        };
        let ids: BTreeSet<_> = rows.keys().chain(reported).gather();
        let changes = Vec::from_iter(ids.into_iter().filter_map(change).take(REROUTES_MAX));
        (!changes.is_empty()).then_some(Ruling::Incomplete(changes))
    }
}
