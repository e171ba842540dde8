//! Tests diverged tails: batches at the end of an absent replica's log that the current leader does not have.
//!
//! Advances the leader's log start offset to the end of such a tail, so that leader epochs cannot reveal the
//! divergence.

use kontiki_protocol::types::{MetadataIndex, NodeId, Offset, ProducerId, TopicIdPartition};
use kontiki_verify::model::{Anomaly, Generator, Op, Outcome, Partition, Step};

use super::driver::Driver;
use crate::nemesis::pick;
use crate::world::Cluster;

/// The last batch of a replica's diverged tail.
pub(super) struct Tail {
    partition: Partition,
    id: TopicIdPartition,
    node: NodeId,
    producer: ProducerId,
    end: Offset,
    /// The index of the metadata with which the tail was found.
    found_at: MetadataIndex,
}

impl Tail {
    /// Returns whether the producer state on `node` has this batch. `None` if the node has no replica now.
    fn is_known_to(&self, cluster: &Cluster, node: NodeId) -> Option<bool> {
        let producers = cluster.broker(node)?.partition(self.id)?.log().producers();
        Some(
            producers
                .iter()
                .any(|it| it.producer_id == self.producer && it.last_offset + 1 == self.end),
        )
    }
}

impl Driver<'_> {
    /// Finds a replica whose log ends in batches that the leader does not have (a diverged tail). Also returns the
    /// number of committed offsets beyond that tail's end.
    fn find_tail(&self, partition: Partition) -> Option<(Tail, Offset)> {
        let (cluster, id) = (self.cluster, self.id(&partition).ok()?);
        let image = cluster.image()?;
        let leader = cluster.broker(image.partition(id)?.leader.known()?)?.partition(id)?;
        let (node, producer, end) = cluster.broker_ids().into_iter().find_map(|node| {
            let log = cluster.broker(node)?.partition(id)?.log().clone();
            let (end, (_, shared)) =
                (log.end_offset(), leader.log().end_offset_for_epoch(log.latest_epoch())?);
            let last =
                log.producers().into_iter().find(|it| it.last_offset + 1 == end && end > shared)?;
            // A retry may have put the same batch at the same offset.
            let is_retried = leader
                .log()
                .producers()
                .iter()
                .any(|it| it.producer_id == last.producer_id && it.last_offset >= shared);
            (!is_retried).then_some((node, last.producer_id, end))
        })?;
        Some((
            Tail { partition, id, node, producer, end, found_at: image.index },
            leader.high_watermark() - end,
        ))
    }

    /// For most partitions in which a replica's log ends in batches that the leader lacks, advances the log start
    /// offset to the end of those batches. Called before a fault is healed.
    pub(super) async fn trim_to_tails(&mut self, generator: &mut Generator) {
        for partition in self.model.partitions() {
            let found = self.find_tail(partition.clone());
            let Some((tail, keep)) = found.filter(|it| it.1 > -20 && pick(&[true, true, false]))
            else {
                continue;
            };
            for _ in keep..0 {
                self.take(&Step::Do(Op::Write(generator.last_write(&partition)))).await;
            }
            let trimmed = self.take(&Step::Do(Op::Trim { partition, keep: keep.max(0) })).await;
            self.tails.extend((trimmed == Outcome::Ok).then_some(tail));
        }
    }

    /// Checks that no in-sync replica keeps the producer state of a diverged batch. As leader, it would mistake a retry
    /// of the batch for a duplicate.
    pub(super) fn judge_tails(&mut self) {
        for tail in std::mem::take(&mut self.tails) {
            // A deposed controller may still have the ISR from before the tail diverged.
            let image = self.cluster.image().filter(|it| it.index >= tail.found_at);
            let Some(state) = image.and_then(|it| it.partition(tail.id).cloned()) else {
                self.tails.push(tail);
                continue;
            };
            let knows = |node| tail.is_known_to(self.cluster, node);
            if state.isr.contains(&tail.node)
                && knows(tail.node) == Some(true)
                && state.isr.iter().any(|it| knows(*it) == Some(false))
            {
                let text = format!(
                    "{} is in sync, and has the state of a batch that was never committed",
                    tail.node
                );
                self.report(Anomaly::Phantom, Some(&tail.partition), text);
            } else {
                self.tails.push(tail);
            }
        }
    }
}
