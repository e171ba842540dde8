//! Soft state of the active controller: the log positions reported for leaderless partitions.
//!
//! Brokers repeat their reports, so a new controller needs nothing from the previous one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{LogPosition, ReportLogsRequest};
use crate::metadata::MetadataImage;
use crate::types::{BrokerEpoch, LeaderEpoch, NodeId, TopicIdPartition};

/// How often the reports of partitions that have a leader again are dropped.
const PRUNE_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub struct LogReports {
    /// The cluster metadata when this controller became active. It gives the broker epochs and ISRs from before an
    /// outage.
    inherited: MetadataImage,
    /// The brokers that have sent this controller a heartbeat without having registered again since it took over.
    survivors: BTreeSet<NodeId>,
    rounds: BTreeMap<TopicIdPartition, Round>,
    /// Per partition, the leader epoch in which a broker first reported its log position to this controller for an
    /// election.
    first_epochs: BTreeMap<TopicIdPartition, LeaderEpoch>,
    pruned_at: Duration,
}

/// The log positions reported for one partition's election, during one leader epoch without a leader.
#[derive(Debug)]
pub(super) struct Round {
    leader_epoch: LeaderEpoch,
    began: Duration,
    /// The time since the last replica to report sent its first report for this election.
    pub(super) age: Duration,
    pub(super) logs: BTreeMap<NodeId, (BrokerEpoch, LogPosition)>,
}

impl LogReports {
    pub(in crate::controller) fn new(inherited: MetadataImage) -> Self {
        Self { inherited, ..Self::default() }
    }

    pub(in crate::controller) fn on_heartbeat(&mut self, node_id: NodeId, epoch: BrokerEpoch) {
        if self.inherited_epoch(node_id) == Some(epoch) {
            self.survivors.insert(node_id);
        }
    }

    /// Stores the reported log positions. Call it with the applied metadata image, before the controller decides the
    /// request.
    pub fn on_report(&mut self, image: &MetadataImage, request: &ReportLogsRequest, now: Duration) {
        let ReportLogsRequest { node_id, broker_epoch, logs } = request;
        if image.broker(*node_id).is_none_or(|broker| broker.broker_epoch != *broker_epoch) {
            return;
        }
        for log in logs.iter().filter(|log| is_leaderless(image, log.partition, log.leader_epoch)) {
            let leader_epoch = log.leader_epoch;
            let begin =
                || Round { leader_epoch, began: now, age: Duration::ZERO, logs: BTreeMap::new() };
            self.first_epochs.entry(log.partition).or_insert(leader_epoch);
            let round = self.rounds.entry(log.partition).or_insert_with(begin);
            if round.leader_epoch != leader_epoch {
                *round = begin();
            }
            let previous = round.logs.insert(*node_id, (*broker_epoch, log.clone()));
            if previous.is_none() {
                // Replicas are still returning: the others get the full time again.
                round.began = now;
            }
            round.age = now.saturating_sub(round.began);
        }
    }

    pub(in crate::controller) fn on_tick(&mut self, image: &MetadataImage, now: Duration) {
        if now.saturating_sub(self.pruned_at) >= PRUNE_INTERVAL && !self.rounds.is_empty() {
            self.pruned_at = now;
            self.rounds.retain(|id, round| is_leaderless(image, *id, round.leader_epoch));
            self.first_epochs.retain(|id, _| image.partition(*id).is_some());
        }
    }

    /// The broker epoch that the broker had when this controller took over.
    pub(super) fn inherited_epoch(&self, node_id: NodeId) -> Option<BrokerEpoch> {
        self.inherited.broker(node_id).map(|broker| broker.broker_epoch)
    }

    pub(super) fn round(&self, id: TopicIdPartition, epoch: LeaderEpoch) -> Option<&Round> {
        self.rounds.get(&id).filter(|round| round.leader_epoch == epoch)
    }

    /// The partition's ISR when this controller took over, if all its members were down then and the partition has not
    /// been served since; otherwise empty. The ELR cannot stand in for this list: failed brokers leave the ISR one at a
    /// time, and the ELR has only those that left last.
    pub(super) fn isr_at_outage(&self, image: &MetadataImage, id: TopicIdPartition) -> &[NodeId] {
        let (Some(then), Some(now)) = (self.inherited.partition(id), image.partition(id)) else {
            return &[];
        };
        // The leadership can pass once through the members that are down. A single replica is elected without a round.
        let changes = usize::try_from(now.leader_epoch.0.saturating_sub(then.leader_epoch.0));
        let was_served = changes.is_ok_and(|changes| changes > then.isr.len())
            || then.isr.iter().chain(&then.elr).any(|node| self.survivors.contains(node))
            || self.first_epochs.get(&id) != Some(&now.leader_epoch)
            || self.inherited.unclean.get(&id) != image.unclean.get(&id);
        if was_served { &[] } else { &then.isr }
    }
}

fn is_leaderless(image: &MetadataImage, id: TopicIdPartition, epoch: LeaderEpoch) -> bool {
    let state = image.partition(id);
    state.is_some_and(|state| state.leader == NodeId::NONE && state.leader_epoch == epoch)
}
