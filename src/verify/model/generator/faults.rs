//! Draws faults, the nodes that they hit, and when they are healed.

use super::Generator;
use crate::metadata::deleted::hidden_name;
use crate::model::facts::{Facts, PartitionFacts};
use crate::model::reference::Model;
use crate::model::step::{Fault, FaultKind, OpKind, Partition, Step};
use crate::types::NodeId;

/// Long enough for the controller to fence a dead broker.
const FENCING_MS: u64 = 1500;

impl FaultKind {
    /// Returns true if the fault does not disrupt the cluster, and so does not count toward the limit on simultaneous faults.
    pub(super) fn is_harmless(self) -> bool {
        matches!(self, Self::OldMetadata | Self::SmallDisk)
    }

    /// Returns true if the node keeps running under this fault, so that healing it starts no process.
    pub(in crate::model) fn keeps_running(self) -> bool {
        use FaultKind::{ClockAhead, ClockBehind, CutPair, Deaf, Isolate, Mute, Pause, SlowLink};
        matches!(
            self,
            Pause | Isolate | CutPair | Mute | Deaf | SlowLink | ClockAhead | ClockBehind
        ) || Self::PARTIAL.contains(&self)
    }

    /// The wall clock shifts that a clock fault may apply; empty for other faults. Ten minutes are within the timestamp
    /// skew that brokers accept, and eight days exceed the default retention of records and offsets.
    pub fn clock_steps_ms(self) -> &'static [i64] {
        const MINUTE: i64 = 60_000;
        const DAY: i64 = 24 * 60 * MINUTE;
        match self {
            Self::ClockAhead => &[10 * MINUTE, 8 * DAY, 8 * DAY],
            Self::ClockBehind => &[-10 * MINUTE, -120 * MINUTE, -8 * DAY],
            _ => &[],
        }
    }

    fn is_of_clock(self) -> bool {
        !self.clock_steps_ms().is_empty()
    }

    /// The partial failures: faults under which a node keeps running, but works only in part.
    pub const PARTIAL: [Self; 7] = [
        Self::ClosePort,
        Self::NoDialling,
        Self::CutReplication,
        Self::DropLarge,
        Self::NoMetadata,
        Self::SlowSyncs,
        Self::Stalls,
    ];
}

impl Generator {
    /// Queues a fault of this kind. Queues nothing if the fault is unsafe or impossible now.
    pub(super) fn draw_fault(
        &mut self,
        kind: FaultKind,
        model: &Model,
        facts: &Facts,
        focus: &Partition,
    ) {
        let harmful = self.active.iter().filter(|(it, _)| !it.kind.is_harmless()).count();
        // Wrong clocks that agree can be a majority, which the cluster must believe.
        let is_second_clock =
            kind.is_of_clock() && self.active.iter().any(|(it, _)| it.kind.is_of_clock());
        if harmful >= self.setup.faults_at_once || is_second_clock {
            return;
        }
        let free = self.free_nodes(facts);
        let aimed = facts.find_partition(focus);
        let mut draws = self.among(&[2, 4, 7, 12, 18, 30]);
        let nodes = match kind {
            FaultKind::KillAll | FaultKind::StopAll | FaultKind::PowerLossAll => {
                if self.active.is_empty() {
                    self.strike_briefly(Fault { kind, nodes: free }, model, focus);
                }
                return;
            }
            FaultKind::Wipe => {
                let may_go = |node: &NodeId| {
                    (facts.voters.len() >= 3 && !self.has_wiped_voter
                        || !facts.voters.contains(node))
                        && self.is_backed(*node, model, facts)
                };
                let choices: Vec<NodeId> = free.into_iter().filter(may_go).collect();
                let is_calm =
                    facts.is_settled() && self.removed_voters.is_empty() && self.leaving.is_empty();
                if let Some(node) = self.pick(&choices).filter(|_| is_calm) {
                    self.has_wiped_voter |= facts.voters.contains(&node);
                    self.strike_briefly(Fault { kind, nodes: vec![node] }, model, focus);
                }
                return;
            }
            FaultKind::Lose => {
                return (0..self.among(&[1, 2, 2])).for_each(|_: u8| self.lose(model, facts));
            }
            FaultKind::OldMetadata => {
                draws += 10;
                let is_sole = facts.voters.len() == 1 && facts.is_settled();
                free.into_iter().filter(|it| is_sole && !facts.brokers.contains(it)).collect()
            }
            FaultKind::SmallDisk => {
                draws += 10;
                let lacks_replica =
                    |it: &NodeId| aimed.is_none_or(|aimed| !aimed.replicas.contains(it));
                let brokers = free.into_iter().filter(|it| facts.brokers.contains(it));
                self.several(brokers.filter(lacks_replica).collect(), 2)
            }
            FaultKind::CutPair if free.len() < 2 => return,
            FaultKind::CutPair => self.several(free, 2),
            _ => self.targets(kind, free, aimed, facts),
        };
        if nodes.is_empty() {
            return;
        }
        let fault = Fault { kind, nodes };
        // Writes before the cluster has noticed leave a tail that only some replicas have.
        let timing = if kind.is_harmless() { 0 } else { self.random.below(6) };
        if timing == 1 {
            self.draw_caught(true, model, focus);
        }
        self.queue.push_back(Step::Break(fault.clone()));
        self.active.push((fault, draws));
        match timing {
            2 | 3 => {
                let is_in_flight = self.one_in(2);
                self.draw_caught(is_in_flight, model, focus);
            }
            4 | 5 => self.draw_tail(focus),
            _ => {}
        }
    }

    /// Queues the end of the active fault at `index`. Just before, it sometimes kills the leader of the partition that
    /// most steps target, so that the returning nodes must recover without that leader.
    pub(super) fn heal(&mut self, index: usize, facts: &Facts) {
        let leader = self.focus.as_ref().and_then(|it| facts.find_partition(it)?.leader);
        let leader = leader.filter(|it| self.free_nodes(facts).contains(it));
        let (fault, _) = self.active.remove(index);
        let may_kill =
            self.setup.faults.contains(&FaultKind::Kill) && self.setup.faults_at_once > 1;
        if let Some(leader) =
            leader.filter(|_| may_kill && !fault.kind.is_harmless() && self.one_in(2))
        {
            let kill = Fault { kind: FaultKind::Kill, nodes: vec![leader] };
            self.queue.extend([
                Step::Break(kill.clone()),
                Step::Heal(fault),
                Step::WaitMs(FENCING_MS),
            ]);
            self.active.push((kill, 2));
        } else {
            self.queue.push_back(Step::Heal(fault));
        }
    }

    /// The nodes that are in the cluster and have no fault.
    fn free_nodes(&self, facts: &Facts) -> Vec<NodeId> {
        let all = facts.brokers.iter().chain(&facts.voters).chain(&self.removed_voters);
        let mut nodes: Vec<NodeId> = all.copied().collect();
        nodes.sort();
        nodes.dedup();
        let is_hit = |node: &NodeId| self.active.iter().any(|(it, _)| it.nodes.contains(node));
        nodes.retain(|node| !is_hit(node) && !self.gone.contains(node));
        nodes
    }

    fn targets(
        &mut self,
        kind: FaultKind,
        free: Vec<NodeId>,
        aimed: Option<&PartitionFacts>,
        facts: &Facts,
    ) -> Vec<NodeId> {
        let leader = aimed.and_then(|it| it.leader);
        let mut followers = aimed.map(|it| it.replicas.clone()).unwrap_or_default();
        followers.retain(|it| Some(*it) != leader);
        let stops = matches!(kind, FaultKind::Stop | FaultKind::Kill);
        let mut wanted = match self.random.below(8) {
            0 => facts.controller.into_iter().collect(),
            1 => Vec::new(),
            2..5 if stops
                && self.setup.stressed_ops.contains(&OpKind::Trim)
                && self.setup.shape.dedicated_controllers > 0 =>
            {
                followers
            }
            2..7 if stops => self.several(followers, 1),
            2 | 3 => self.several(followers, 1),
            _ => leader.into_iter().collect(),
        };
        wanted.retain(|it| free.contains(it));
        if wanted.is_empty() { self.several(free, 1) } else { wanted }
    }

    /// Queues a fault and its healing, with at most one request in between, and then waits for the cluster to settle.
    fn strike_briefly(&mut self, fault: Fault, model: &Model, focus: &Partition) {
        if fault.kind != FaultKind::Wipe && self.one_in(2) {
            self.draw_caught(true, model, focus);
        }
        self.queue.push_back(Step::Break(fault.clone()));
        if self.one_in(6) {
            self.draw_write(OpKind::Write, model, focus.clone());
        }
        self.queue.extend([Step::Heal(fault), Step::Settle]);
    }

    fn lose(&mut self, model: &Model, facts: &Facts) {
        let mut choices = self.dispensable(facts);
        choices.retain(|node| self.is_backed(*node, model, facts));
        let Some(node) = self.pick(&choices).filter(|_| self.can(OpKind::Decommission)) else {
            return;
        };
        for set in [&mut self.leaving, &mut self.lost, &mut self.gone] {
            set.insert(node);
        }
        let fault = Fault { kind: FaultKind::Lose, nodes: vec![node] };
        self.queue.extend([Step::Break(fault), Step::WaitMs(FENCING_MS)]);
    }

    /// Returns true if `node` can lose its data safely: the observed cluster state `facts` is current, no fault or
    /// cluster operation is active, and each partition on the node is not moving and has another in-sync replica on a
    /// node that was not killed permanently.
    fn is_backed(&self, node: NodeId, model: &Model, facts: &Facts) -> bool {
        // A driver may not see where the replicas of deleted topics are.
        let is_seen = |id| facts.partitions.iter().any(|it| it.partition.topic == *hidden_name(id));
        let has_other = |it: &PartitionFacts| {
            !it.is_moving && it.isr.iter().any(|other| *other != node && !self.gone.contains(other))
        };
        let mut held = facts.partitions.iter().filter(|it| it.replicas.contains(&node));
        self.active.is_empty()
            && !facts.is_stale
            && facts.operation.is_none()
            && held.all(has_other)
            && model.deleted_ids().into_iter().all(is_seen)
    }
}
