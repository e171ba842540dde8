//! One change to all partitions that it concerns, in one pass over the image.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::partition_change::{Rules, partition_change};
use crate::metadata::config::MinIsr;
use crate::metadata::incomplete::IncompleteReplicas;
use crate::metadata::{
    MetadataImage, MetadataRecord, PartitionChangeRecord, PartitionImage, TopicImage,
};
use crate::types::{NodeId, TopicIdPartition};

/// Outcomes that a pass remembers. Then it starts over.
const OUTCOMES_MAX: usize = 4096;

pub(super) struct Sweep<'a> {
    pub image: &'a MetadataImage,
    /// See [`Rules::acceptable`]; what `image` says of single replicas comes on top.
    pub acceptable: &'a dyn Fn(NodeId) -> bool,
    pub unclean_shutdown: Option<NodeId>,
    /// See [`Rules::lost_disk`].
    pub lost_disk: Option<NodeId>,
    /// See [`Rules::restarted`].
    pub restarted: Option<NodeId>,
    /// See [`Rules::prefers_first`].
    pub prefers_first: bool,
    /// See [`Rules::is_unclean`].
    pub is_unclean: bool,
    /// These become leaders only if no other member of the ISR can.
    pub demoted: Vec<NodeId>,
    /// The same decision removes the sync quorums of the partitions that it changes.
    pub ends_sync_quorum: bool,
}

impl<'a> Sweep<'a> {
    /// After which nobody has lost anything, and leaders that may stay do.
    pub(super) fn new(image: &'a MetadataImage, acceptable: &'a dyn Fn(NodeId) -> bool) -> Self {
        Self {
            image,
            acceptable,
            unclean_shutdown: None,
            lost_disk: None,
            restarted: None,
            prefers_first: false,
            is_unclean: false,
            demoted: image.demotions().into_keys().collect(),
            ends_sync_quorum: false,
        }
    }
}

impl Sweep<'_> {
    /// Elects and updates the ELR of the partitions that are concerned.
    pub(super) fn all(
        &self,
        is_concerned: impl Fn(&PartitionImage) -> bool,
    ) -> Vec<MetadataRecord> {
        self.topics(self.image.topics.values(), None, is_concerned)
    }

    /// As [`Sweep::all`], for these topics, with `leaving` taken out of the ISRs.
    pub(super) fn topics<'t>(
        &self,
        topics: impl Iterator<Item = &'t Arc<TopicImage>>,
        leaving: Option<NodeId>,
        is_concerned: impl Fn(&PartitionImage) -> bool,
    ) -> Vec<MetadataRecord> {
        let mut records = Vec::new();
        // Thousands of partitions share one state. Under the same rules they also share the outcome.
        let mut outcomes = BTreeMap::new();
        let incomplete = self.image.rows::<IncompleteReplicas>();
        for topic in topics {
            let mut min_isr = None;
            for (partition, old) in (0..).zip(&topic.partitions).filter(|(_, it)| is_concerned(it))
            {
                let min_isr = *min_isr.get_or_insert_with(|| self.image.min_isr(&topic.name));
                let id = TopicIdPartition { topic_id: topic.topic_id, partition };
                let decide = || {
                    let mut wanted = PartitionImage::clone(old);
                    wanted.isr.retain(|member| Some(*member) != leaving);
                    self.next_state(id, old, wanted, min_isr)
                };
                if outcomes.len() >= OUTCOMES_MAX {
                    outcomes.clear();
                }
                let state = if old.replicas.iter().all(|node| self.image.is_online(*node, id))
                    && incomplete.get(&id).is_none()
                    && !self.image.move_awaits_syncs(id, old)
                {
                    let key = (Arc::as_ptr(old), min_isr.0);
                    outcomes.entry(key).or_insert_with(decide).clone()
                } else {
                    decide()
                };
                records.extend(state.map(|state| record(id, state)));
            }
        }
        records
    }

    /// What a partition becomes; `None` when that is what it is.
    pub(super) fn change(
        &self,
        id: TopicIdPartition,
        old: &PartitionImage,
        wanted: PartitionImage,
        min_isr: MinIsr,
    ) -> Option<MetadataRecord> {
        self.next_state(id, old, wanted, min_isr).map(|state| record(id, state))
    }

    fn next_state(
        &self,
        id: TopicIdPartition,
        old: &PartitionImage,
        wanted: PartitionImage,
        min_isr: MinIsr,
    ) -> Option<Arc<PartitionImage>> {
        let can_lead = |node| (self.acceptable)(node) && self.image.is_online(node, id);
        let is_incomplete = |node| self.image.is_incomplete(node, id);
        let is_unfit = |node| self.demoted.contains(&node) || is_incomplete(node);
        let has_other_than = |is_avoided: &dyn Fn(NodeId) -> bool| {
            wanted.isr.iter().any(|it| !wanted.removing.contains(it) && !is_avoided(*it) && can_lead(*it))
        };
        let avoids_unfit = !self.demoted.is_empty() && has_other_than(&is_unfit);
        let avoids_incomplete = has_other_than(&is_incomplete);
        let is_avoided = |node| node != old.leader && (avoids_unfit && is_unfit(node) || avoids_incomplete && is_incomplete(node));
        let rules = Rules {
            acceptable: &|node| can_lead(node) && !is_avoided(node),
            unclean_shutdown: self.unclean_shutdown,
            lost_disk: self.lost_disk,
            restarted: self.restarted,
            prefers_first: self.prefers_first,
            holds_move: !self.ends_sync_quorum && self.image.move_awaits_syncs(id, &wanted),
            min_isr,
            is_unclean: self.is_unclean,
        };
        partition_change(old, wanted, &rules).map(Arc::new)
    }

    /// Takes a broker out of every ISR, and with it out of every leadership.
    pub(super) fn without(&self, node_id: NodeId) -> Vec<MetadataRecord> {
        self.without_where(node_id, |partition| {
            partition.isr.contains(&node_id)
                || (self.unclean_shutdown == Some(node_id) && partition.elr.contains(&node_id))
                || (self.restarted == Some(node_id) && partition.elr.contains(&node_id))
                || (self.lost_disk == Some(node_id) && partition.last_known_elr.contains(&node_id))
        })
    }

    /// Takes a broker out of the ISR of these partitions.
    pub(super) fn without_where(
        &self,
        node_id: NodeId,
        is_concerned: impl Fn(&PartitionImage) -> bool,
    ) -> Vec<MetadataRecord> {
        self.topics(self.image.topics.values(), Some(node_id), is_concerned)
    }
}

fn record(id: TopicIdPartition, state: Arc<PartitionImage>) -> MetadataRecord {
    let TopicIdPartition { topic_id, partition } = id;
    MetadataRecord::PartitionChange(PartitionChangeRecord { topic_id, partition, state })
}
