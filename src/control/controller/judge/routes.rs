//! Moves partition leadership away from brokers with partial failures, such as broken replication connections or full
//! disks, to a replica that enough other replicas can work with.

use std::collections::{BTreeMap, BTreeSet};

use super::ruling::Reroute;
use crate::metadata::demotion::Symptom;
use crate::metadata::{InternalTopic, MetadataImage, PartitionImage};
use crate::types::{NodeId, TopicIdPartition};

/// The maximum number of partitions whose leader or ISR the controller's failure detector changes in one request.
pub(super) const REROUTES_MAX: usize = 4000;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Obstacles {
    pub(super) demoted: BTreeMap<NodeId, Symptom>,
    /// The brokers that send health reports and whose metadata is up to date, so that they would learn of a new leader.
    pub(super) informed: BTreeSet<NodeId>,
    /// The failing replica streams by (follower, leader), each with whether it has failed long enough to act on.
    pub(super) streams: BTreeMap<(NodeId, NodeId), bool>,
    /// The partitions whose writes or reads have failed, each with the broker that led it.
    pub(super) failing: BTreeSet<(TopicIdPartition, NodeId)>,
    /// The brokers whose log directories are all full.
    pub(super) without_room: BTreeSet<NodeId>,
    pub(super) unfit_for_tiers: BTreeSet<NodeId>,
    pub(super) with_bucket: BTreeSet<NodeId>,
}

impl Obstacles {
    pub(super) fn reroutes(&self, image: &MetadataImage) -> Vec<Reroute> {
        if self.demoted.is_empty()
            && self.streams.is_empty()
            && self.failing.is_empty()
            && self.unfit_for_tiers.is_empty()
        {
            return Vec::new();
        }
        let all = image.all_with_min_isr().filter_map(|(id, state, min_isr)| {
            self.reroute(image, id, state, min_isr).or_else(|| self.toward_bucket(image, id, state))
        });
        all.take(REROUTES_MAX).collect()
    }

    /// Returns true if replication between this broker and another has been failing persistently, and neither of the
    /// two is demoted (made the last choice as leader). A broker that sends no reports may be dead, which is no fault
    /// of the link.
    fn lacks_link(&self, node: NodeId) -> bool {
        let lasting = self.streams.iter().filter(|(_, is_lasting)| **is_lasting);
        lasting.map(|(ends, _)| <[NodeId; 2]>::from(*ends)).any(|ends| {
            ends.contains(&node)
                && ends.iter().all(|it| self.informed.contains(it))
                && !ends.iter().any(|it| self.demoted.contains_key(it))
        })
    }

    /// Moves the leadership of a tiered partition from a broker that cannot use the bucket to one that can. The old
    /// leader stays in the ISR, because replication needs no bucket.
    fn toward_bucket(
        &self,
        image: &MetadataImage,
        id: TopicIdPartition,
        state: &PartitionImage,
    ) -> Option<Reroute> {
        if !self.unfit_for_tiers.contains(&state.leader)
            || !image.is_tiered(&image.topic_by_id(id.topic_id)?.name)
        {
            return None;
        }
        let is_fit = |node: &NodeId| {
            state.isr.contains(node)
                && image.can_serve(*node, id)
                && image.is_active(*node)
                && self.informed.contains(node)
                && self.with_bucket.contains(node)
                && !self.unfit_for_tiers.contains(node)
                && !self.demoted.contains_key(node)
                && !self.failing.contains(&(id, *node))
                && !state.replicas.iter().any(|it| self.streams.contains_key(&(*it, *node)))
        };
        let leader = state.replicas.iter().copied().find(is_fit)?;
        Some(Reroute {
            partition: id,
            partition_epoch: state.partition_epoch,
            leader,
            leaving: None,
        })
    }

    fn reroute(
        &self,
        image: &MetadataImage,
        id: TopicIdPartition,
        state: &PartitionImage,
        min_isr: usize,
    ) -> Option<Reroute> {
        let old = state.leader.known()?;
        let serving = || state.replicas.iter().copied().filter(|it| image.can_serve(*it, id));
        let is_cut = |follower: &NodeId| self.streams.get(&(*follower, old)) == Some(&true);
        let is_blocked = state.replicas.iter().any(is_cut)
            && serving().filter(|it| !is_cut(it)).count() < min_isr;
        let fails = |node: NodeId| self.failing.contains(&(id, node));
        let leader = if is_blocked || fails(old) || self.demoted.contains_key(&old) {
            let informed = || serving().filter(|it| self.informed.contains(it));
            let can_write = |leader| {
                informed().filter(|it| !self.streams.contains_key(&(*it, leader))).count()
                    >= min_isr
            };
            // Behind a stalled disk, not even reads work.
            let is_stalled = self.demoted.get(&old) == Some(&Symptom::StalledDisk);
            let is_eligible = |node| {
                state.isr.len() < min_isr
                    && state.elr.contains(&node)
                    && !image.is_unverified(state, node)
            };
            let is_better = |node: &NodeId| match self.demoted.get(node) {
                None => true,
                Some(Symptom::StalledDisk) => false,
                // It goes by the cluster's time, so it serves clients like any other.
                Some(Symptom::ClockSkew) if self.demoted.get(&old) != Some(&Symptom::ClockSkew) => {
                    true
                }
                Some(_) => is_blocked || is_stalled || fails(old),
            };
            let candidates = informed()
                .filter(|it| {
                    (state.isr.contains(it) || is_eligible(*it)) && !image.is_incomplete(*it, id)
                })
                .filter(|it| {
                    is_better(it) && (is_stalled || !(fails(*it) || self.without_room.contains(it)))
                })
                .filter(|it| is_stalled || can_write(*it));
            candidates
                .min_by_key(|it| (self.demoted.contains_key(it), !state.isr.contains(it)))
                .unwrap_or(old)
        } else if self.lacks_link(old) && coordinates_transactions(image, id) {
            let is_fit = |it: &NodeId| {
                self.informed.contains(it)
                    && !self.demoted.contains_key(it)
                    && !self.lacks_link(*it)
                    && !fails(*it)
                    && !image.is_incomplete(*it, id)
            };
            serving().filter(is_fit).find(|it| state.isr.contains(it)).unwrap_or(old)
        } else {
            old
        };
        let holds_up = |node: NodeId| {
            // A working leader does not leave the ISR to brokers that may be dead.
            let others = state.isr.iter().filter(|it| **it != old && self.informed.contains(it));
            let is_spare = self.demoted.contains_key(&old) || others.count() >= min_isr;
            (node == old && is_spare)
                || self.demoted.get(&node).is_some_and(|it| it.delays_writes())
        };
        let leaving = state
            .isr
            .iter()
            .copied()
            .find(|it| *it != leader && holds_up(*it) && state.can_spare(*it, min_isr));
        let reroute =
            Reroute { partition: id, partition_epoch: state.partition_epoch, leader, leaving };
        (leader != old || leaving.is_some()).then_some(reroute)
    }
}

/// Returns true for a partition of `__transaction_state`, whose leader calls, and is called by, every broker.
fn coordinates_transactions(image: &MetadataImage, id: TopicIdPartition) -> bool {
    image.topic(InternalTopic::TransactionState.name()).is_some_and(|it| it.topic_id == id.topic_id)
}
