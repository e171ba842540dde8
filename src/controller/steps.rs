//! Takes a broker out of many ISRs in several batches, before the batch that fences, stops or replaces it.
//!
//! A step only moves leaderships to other in-sync replicas and shrinks ISRs, which is safe at any time. The request is
//! decided after the last step and sweeps whatever is left, so fencing stays total (INV-6). A controller that is deposed
//! between two steps leaves nothing to resume. Decision 22 has the reasons.
//!
//! Invariant: no step leaves a partition without a leader. If the broker stayed after all, nothing would elect one.

use std::collections::BTreeSet;

use super::brokers::is_leaderless;
use super::sweep::{Sweep, Unclean};
use super::{ControllerRequest, DecisionRequest};
use crate::metadata::{InternalTopic, MetadataImage, MetadataRecord, PartitionImage};
use crate::types::{NodeId, TopicIdPartition};

/// Partitions in a step: about 430 KB of records. A request that changes no more than this takes one batch.
const STEP_MAX: usize = 4000;
/// The first step holds only the urgent partitions, but at least this many. Brokers recognise an eviction by it.
pub(crate) const STEP_MIN: usize = 1000;

/// The steps that remain before a request is decided.
#[derive(Debug, Default)]
pub(crate) struct Eviction {
    /// `None` if the request needs no steps.
    node_id: Option<NodeId>,
    /// In the order of their steps.
    partitions: std::vec::IntoIter<TopicIdPartition>,
    step_size: usize,
}

impl Eviction {
    /// Orders the partitions: those with recent writes and those of internal topics, then those that the broker leads,
    /// then the rest.
    pub(crate) fn plan(
        image: &MetadataImage,
        request: &DecisionRequest,
        recently_written: impl FnOnce() -> BTreeSet<TopicIdPartition>,
    ) -> Self {
        let Some(node_id) = evicted_by(image, request) else { return Self::default() };
        let recently_written = recently_written();
        let is_other = |node: &NodeId| *node != node_id && image.is_active(*node);
        let (mut urgent, mut led, mut followed) = (Vec::new(), Vec::new(), Vec::new());
        for topic in image.topics.values() {
            let is_internal = InternalTopic::of_name(&topic.name).is_some();
            let id = |partition| TopicIdPartition { topic_id: topic.topic_id, partition };
            let mut written = recently_written.range(id(0)..=id(i32::MAX)).peekable();
            for (partition, state) in (0..).zip(&topic.partitions) {
                let is_written = written.next_if(|it| it.partition == partition).is_some();
                if !state.isr.contains(&node_id) || !state.isr.iter().any(is_other) {
                    continue;
                }
                let list = match (is_written || is_internal, state.leader == node_id) {
                    (true, _) => &mut urgent,
                    (false, true) => &mut led,
                    (false, false) => &mut followed,
                };
                list.push(id(partition));
            }
        }
        if urgent.len() + led.len() + followed.len() <= STEP_MAX {
            return Self::default();
        }
        Self {
            node_id: Some(node_id),
            step_size: urgent.len().clamp(STEP_MIN, STEP_MAX),
            partitions: [urgent, led, followed].concat().into_iter(),
        }
    }

    /// The records of the next step. `None` once the request itself can take the remaining partitions.
    pub(super) fn step(&mut self, image: &MetadataImage) -> Option<Vec<MetadataRecord>> {
        let node_id = self.node_id.filter(|_| self.partitions.len() > self.step_size)?;
        let size = std::mem::replace(&mut self.step_size, STEP_MAX);
        let others = |node| node != node_id && image.is_active(node);
        let sweep = Sweep { unclean: Unclean::Never, ..Sweep::new(image, &others) };
        let ids: Vec<_> = self.partitions.by_ref().take(size).collect();
        let mut records = Vec::with_capacity(ids.len());
        for ids in ids.chunk_by(|a, b| a.topic_id == b.topic_id) {
            let Some(topic) = image.topic_by_id(ids[0].topic_id) else { continue };
            let min_isr = image.min_isr(&topic.name);
            records.extend(ids.iter().filter_map(|id| {
                let old = topic.partition(id.partition)?;
                let mut wanted = PartitionImage::clone(old);
                wanted.isr.retain(|member| *member != node_id);
                sweep.change(*id, old, wanted, min_isr).filter(|record| !is_leaderless(record))
            }));
        }
        Some(records)
    }
}

/// The active broker that the request takes out of every ISR.
fn evicted_by(image: &MetadataImage, request: &DecisionRequest) -> Option<NodeId> {
    let active = |node_id| image.broker(node_id).filter(|broker| broker.is_active());
    let broker = match request {
        DecisionRequest::Fence { node_id, broker_epoch, .. }
        | DecisionRequest::BeginControlledShutdown { node_id, broker_epoch } => {
            active(*node_id).filter(|broker| broker.broker_epoch == *broker_epoch)
        }
        DecisionRequest::Call(call) => match &call.request {
            // The predecessor is known to be dead, whether or not this registration is accepted.
            ControllerRequest::RegisterBroker(request) if request.supersede => {
                let new = &request.registration;
                active(new.node_id).filter(|old| old.registration.incarnation != new.incarnation)
            }
            _ => None,
        },
        _ => None,
    };
    broker.map(|broker| broker.registration.node_id)
}

#[cfg(test)]
#[path = "eviction_test.rs"]
mod tests;
