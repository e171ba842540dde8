//! Takes the ISR changes that partitions of this broker propose to the active controller (replication.md 2.9).
//!
//! One request is in flight at a time and holds what all partitions propose by then, up to [`REQUEST_MAX`] of them.
//! Partitions with recent writes go first.
//!
//! Invariant: a request whose outcome is unknown is sent again as it is, under the same number, so that the controller
//! can answer a copy with the first one's reply. What comes after it has a higher number.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::broker::control_plane::{ControlPlane, Unanswered};
use crate::broker::metrics::Metrics;
use crate::broker::partition::{AlterReply, Partition};
use crate::broker::registry::Registry;
use crate::controller::{
    AlterPartition, AlterPartitionRefusal, AlterPartitionRequest, ControllerCall, ControllerReply,
    ControllerRequest,
};
use crate::metadata::PartitionImage;
use crate::net::Identity;
use crate::quorum::RecentWrites;
use crate::types::TopicIdPartition;
use crate::types::log::{debug, info};
#[cfg(feature = "simulation")]
use crate::types::simulation::tokio;

/// How long to wait for an answer before the same request is sent again, maybe to another controller.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(500);
const RETRY: Duration = Duration::from_millis(50);
/// Partitions in one request. With the stored reply, that is about 400 KB in the metadata log.
const REQUEST_MAX: usize = 2000;

/// The partitions that have something to propose.
#[derive(Debug, Default)]
pub(in crate::broker) struct IsrChanges {
    wanted: Mutex<Vec<TopicIdPartition>>,
    news: Notify,
}

impl IsrChanges {
    pub(in crate::broker) fn want(&self, partition: TopicIdPartition) {
        self.wanted.lock().push(partition);
        self.news.notify_one();
    }

    /// The partitions of the next request. Those that do not fit stay in `backlog`.
    async fn take(
        &self,
        backlog: &mut VecDeque<TopicIdPartition>,
        recent_writes: &RecentWrites,
    ) -> Vec<TopicIdPartition> {
        loop {
            let mut new = std::mem::take(&mut *self.wanted.lock());
            new.sort_unstable();
            let overflows = !new.is_empty() && backlog.len() + new.len() > REQUEST_MAX;
            let written = if overflows { recent_writes.partitions() } else { BTreeSet::new() };
            for id in new {
                if written.contains(&id) { backlog.push_front(id) } else { backlog.push_back(id) }
            }
            let mut wanted: Vec<_> = backlog.drain(..backlog.len().min(REQUEST_MAX)).collect();
            if !wanted.is_empty() {
                wanted.sort_unstable();
                wanted.dedup();
                return wanted;
            }
            backlog.shrink_to_fit();
            self.news.notified().await;
        }
    }
}

#[derive(Debug)]
pub(in crate::broker) struct AlterPartitionSender {
    pub(in crate::broker) control: Arc<dyn ControlPlane>,
    pub(in crate::broker) identity: Arc<Identity>,
    pub(in crate::broker) registry: Arc<Registry>,
    pub(in crate::broker) changes: Arc<IsrChanges>,
    pub(in crate::broker) recent_writes: Arc<RecentWrites>,
    pub(in crate::broker) metrics: Metrics,
}

impl AlterPartitionSender {
    pub(in crate::broker) async fn run(self) {
        let (mut sequence, mut backlog) = (0, VecDeque::new());
        loop {
            let wanted = self.changes.take(&mut backlog, &self.recent_writes).await;
            let partitions: Vec<_> =
                wanted.into_iter().filter_map(|id| self.proposal(id)).collect();
            if partitions.is_empty() {
                continue;
            }
            sequence += 1;
            let (node_id, broker_epoch) = (self.identity.node_id, self.identity.broker_epoch());
            self.send(AlterPartitionRequest { node_id, broker_epoch, sequence, partitions }).await;
        }
    }

    /// A partition whose disk hangs proposes later.
    fn proposal(&self, id: TopicIdPartition) -> Option<AlterPartition> {
        let partition = self.registry.get(id)?;
        if partition.is_responsive() {
            return partition.pending_alter();
        }
        self.retry_when_unblocked(&partition);
        None
    }

    fn retry_when_unblocked(&self, partition: &Arc<Partition>) {
        let changes = self.changes.clone();
        partition.when_unblocked(move |partition| changes.want(partition.id()));
    }

    /// Returns when the outcome is known and the partitions have been told.
    async fn send(&self, request: AlterPartitionRequest) {
        let call = ControllerCall::new(
            format!("broker-{}", self.identity.node_id),
            ControllerRequest::AlterPartition(request.clone()),
        );
        loop {
            self.metrics.isr_change_requests.inc();
            match self.control.submit(call.clone(), ANSWER_TIMEOUT).await {
                Ok(Ok(ControllerReply::AlterPartition { results }))
                    if results.len() == request.partitions.len() =>
                {
                    return self.tell_all(&request.partitions, results).await;
                }
                // The next request proposes the same again, under the broker epoch of then.
                Ok(answer) => {
                    info!(?answer, "AlterPartition request refused");
                    tokio::time::sleep(RETRY).await;
                    request.partitions.iter().for_each(|sent| self.tell(sent, None));
                    return;
                }
                Err(Unanswered(reason)) => {
                    debug!(
                        reason,
                        sequence = request.sequence,
                        "AlterPartition request not answered"
                    );
                    tokio::time::sleep(RETRY).await;
                }
            }
        }
    }

    async fn tell_all(
        &self,
        sent: &[AlterPartition],
        results: Vec<Result<PartitionImage, AlterPartitionRefusal>>,
    ) {
        let (accepted, refused): (Vec<_>, Vec<_>) =
            sent.iter().zip(results).partition(|(_, result)| result.is_ok());
        for (sent, result) in accepted {
            debug!(?sent, ?result, "ISR changed");
            self.tell(sent, Some(result));
        }
        if refused.is_empty() {
            return;
        }
        // What is wanted again after a refusal is not wanted at once.
        tokio::time::sleep(RETRY).await;
        for (sent, result) in refused {
            debug!(?sent, ?result, "ISR change refused");
            self.tell(sent, Some(result));
        }
    }

    fn tell(&self, sent: &AlterPartition, reply: AlterReply) {
        if let Some(partition) = self.registry.get(sent.partition) {
            if partition.is_responsive() {
                partition.on_alter_reply(sent, reply);
            } else {
                // As if the reply were lost: delivered later, it could overtake that of a newer request.
                self.retry_when_unblocked(&partition);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::test_support::uuid;

    #[tokio::test]
    async fn requests_are_bounded_and_take_written_partitions_first() {
        let id = |partition| TopicIdPartition { topic_id: uuid(1), partition };
        let (changes, writes) = (IsrChanges::default(), RecentWrites::default());
        let all: Vec<_> = (0..).take(2 * REQUEST_MAX + 1).map(id).collect();
        all.iter().for_each(|id| changes.want(*id));
        writes.note(all[2 * REQUEST_MAX]);
        let mut backlog = VecDeque::new();
        let mut taken = changes.take(&mut backlog, &writes).await;
        assert_eq!((taken.len(), taken.last()), (REQUEST_MAX, all.last()));
        for size in [REQUEST_MAX, 1] {
            let next = changes.take(&mut backlog, &writes).await;
            assert_eq!(next.len(), size);
            taken.extend(next);
        }
        taken.sort_unstable();
        assert_eq!(taken, all);
    }
}
