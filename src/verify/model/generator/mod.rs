//! Draws the steps of a randomized test run from its seed. A run has rounds: random steps, then healing and checks.
//!
//! Most steps target one partition, the focus, and most faults hit its replicas, because bugs need several things to
//! happen to the same log. A fault lasts for a random number of steps. The generator never destroys data on purpose: it
//! wipes a node, or kills it permanently, only while every partition has another in-sync replica.

mod deletions;
mod faults;
#[cfg(test)]
mod generator_test;
mod operations;
mod writes;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::facts::Facts;
use super::reference::Model;
use super::setup::Setup;
use super::step::{Ending, Fault, FaultKind, Op, OpKind, Partition, Step, Transaction};
use crate::types::NodeId;
use crate::types::random::Seeded;

/// Generates the steps of a run. The same seed and the same cluster responses give the same steps.
#[derive(Debug)]
pub struct Generator {
    setup: Setup,
    random: Seeded,
    /// Test steps that are already randomly chosen, but not yet returned by `next`.
    queue: VecDeque<Step>,
    /// The injected faults, each with the number of random actions still to be generated before it is healed.
    active: Vec<(Fault, usize)>,
    focus: Option<Partition>,
    /// The last unique number that was given to a generated record, transaction or committed offset.
    counter: u64,
    /// The lowest key that is still written. Lower keys are retired, so that their last record or tombstone stays final.
    key_floor: u32,
    /// The open transaction of each transactional producer.
    open: BTreeMap<u32, Transaction>,
    drained: BTreeSet<NodeId>,
    removed_voters: BTreeSet<NodeId>,
    /// Brokers that were killed permanently, or whose decommission was requested.
    leaving: BTreeSet<NodeId>,
    /// Permanently killed brokers that are still to be decommissioned when the round of random steps ends
    /// (`wind_down`).
    lost: BTreeSet<NodeId>,
    /// All brokers that were killed permanently during the run.
    gone: BTreeSet<NodeId>,
    has_backup: bool,
    /// True if a quorum voter's disks were wiped in the current round of random steps. It is tracked here because the
    /// observed cluster state ([`Facts`]) does not show when such a node votes again.
    has_wiped_voter: bool,
    has_throttled: bool,
    /// The number of draws so far.
    draws: usize,
}

/// The number of initial draws that are writes, so that faults and operations find records.
const WARM_UP: usize = 6;
/// The limit on consecutive draws that queue no step. Restoring older metadata can remove every topic from the model,
/// and leave nothing to draw.
const EMPTY_DRAWS_MAX: usize = 100;

impl Generator {
    /// Creates the step generator for a randomized test run, seeded from `setup`.
    pub fn new(setup: &Setup) -> Self {
        Self {
            setup: setup.clone(),
            random: Seeded(setup.seed ^ 0x7374_6570),
            queue: VecDeque::new(),
            active: Vec::new(),
            focus: None,
            counter: 0,
            key_floor: 0,
            open: BTreeMap::new(),
            drained: BTreeSet::new(),
            removed_voters: BTreeSet::new(),
            leaving: BTreeSet::new(),
            lost: BTreeSet::new(),
            gone: BTreeSet::new(),
            has_backup: false,
            has_wiped_voter: false,
            has_throttled: false,
            draws: 0,
        }
    }

    /// Returns the next step of the test run. The outcome of the previous step must already be recorded in `model`.
    pub fn next(&mut self, model: &Model, facts: &Facts) -> Step {
        for _ in 0..EMPTY_DRAWS_MAX {
            if let Some(step) = self.queue.pop_front() {
                return step;
            }
            self.draw(model, facts);
        }
        self.queue.pop_front().unwrap_or(Step::WaitMs(100))
    }

    /// Returns true if the test driver should run the next step without delay. That step is already chosen, so the
    /// driver need not observe the cluster first.
    pub fn is_urgent(&self) -> bool {
        match self.queue.front() {
            Some(Step::Do(Op::Write(write))) => write.is_in_flight,
            next => matches!(next, Some(Step::Break(_))),
        }
    }

    /// Returns the steps that end a round of random steps, before the cluster is checked: they heal every fault and let
    /// all pending work finish. The test driver repeats each step until its outcome is `Ok`. Further rounds may follow.
    pub fn wind_down(&mut self, model: &Model) -> Vec<Step> {
        let is_heal = |step: &Step| matches!(step, Step::Heal(fault) if model.is_active(fault));
        let mut steps: Vec<Step> = self.queue.drain(..).filter(is_heal).collect();
        let active = self.active.drain(..).rev().map(|(fault, _)| Step::Heal(fault));
        steps.extend(active.filter(is_heal));
        // The other nodes must be there when one gets ready.
        steps.sort_by_key(|step| match step {
            Step::Heal(fault) if fault.kind.keeps_running() => 0,
            Step::Heal(fault) if fault.kind == FaultKind::OldMetadata => 2,
            _ => 1,
        });
        self.has_wiped_voter = false;

        let mut ops = Vec::new();
        ops.extend(std::mem::take(&mut self.drained).into_iter().map(Op::Undrain));
        ops.extend(std::mem::take(&mut self.removed_voters).into_iter().map(Op::AddVoter));
        ops.extend(std::mem::take(&mut self.has_throttled).then_some(Op::Unthrottle));
        if !self.lost.is_empty() {
            let brokers = self.lost.iter().copied().collect();
            ops.extend([Op::CancelOperation, Op::Decommission { brokers, throttle: None }]);
            self.lost.clear();
        }
        self.open.clear();
        let unended = model.unended_transactions().into_iter();
        ops.extend(
            unended.map(|transaction| Op::EndTransaction { transaction, ending: Ending::Fence }),
        );
        // Older metadata ends what is under way with deleted topics.
        let rolls_back = steps
            .iter()
            .any(|it| matches!(it, Step::Heal(it) if it.kind == FaultKind::OldMetadata));
        let unsettled = model.unsettled_topics().into_iter();
        ops.extend(unsettled.filter(|it| !rolls_back || matches!(it, Op::CreateTopic(_))));
        steps.extend(ops.into_iter().map(Step::Do));
        steps
    }

    /// Draws a random action and queues its steps. Queues nothing if the action is impossible now.
    fn draw(&mut self, model: &Model, facts: &Facts) {
        self.draws += 1;
        self.active.iter_mut().for_each(|(_, left)| *left = left.saturating_sub(1));
        // Older metadata is put back only while every broker can learn what has changed since.
        let is_calm = self.active.iter().all(|(it, _)| it.kind.is_harmless());
        let is_due = |(fault, left): &(Fault, usize)| {
            *left == 0 && (is_calm || fault.kind != FaultKind::OldMetadata)
        };
        if let Some(due) = self.active.iter().position(is_due) {
            return self.heal(due, facts);
        }
        let partitions = model.partitions();
        let unsettled = model.unsettled_topics();
        if !unsettled.is_empty() && (partitions.is_empty() || self.one_in(3)) {
            return self.settle_topics(model);
        }
        if self.focus.as_ref().is_none_or(|it| !partitions.contains(it)) {
            self.focus = partitions.first().cloned();
        } else if self.active.is_empty() && self.one_in(40) {
            self.focus = self.pick(&partitions);
        }
        let Some(focus) = self.focus.clone() else { return self.draw_topic(model) };
        if self.draws <= WARM_UP {
            let is_bulky = self.setup.stressed_ops.contains(&OpKind::BulkWrite);
            let kind = if is_bulky { OpKind::BulkWrite } else { OpKind::Write };
            return self.draw_write(kind, model, focus);
        }
        if self.one_in(if self.active.is_empty() { 4 } else { 8 }) {
            if let Some(kind) = self.pick(&self.setup.faults.clone()) {
                self.draw_fault(kind, model, facts, &focus);
            }
        } else if self.one_in(if self.active.is_empty() { 8 } else { 4 }) {
            let ms = match self.stresses_retention() && !self.active.is_empty() {
                true => self.among(&[150, 900, 2500, 4000]),
                false => self.among(&[20, 150, 150, 150, 400, 900]),
            };
            self.queue.push_back(Step::WaitMs(ms));
        } else {
            let other = self.pick(&partitions).filter(|_| self.one_in(5));
            let kind = self.among(&self.setup.ops.clone());
            self.draw_op(kind, model, facts, other.unwrap_or(focus));
        }
    }

    fn push(&mut self, op: Op) {
        self.queue.push_back(Step::Do(op));
    }

    fn can(&self, kind: OpKind) -> bool {
        self.setup.capabilities.ops.contains(&kind)
    }

    fn stresses(&self, kind: FaultKind) -> bool {
        self.setup.stressed_faults.contains(&kind)
    }

    /// Returns true if the run stresses retention. Retention times are then mostly short, and faults last longer.
    fn stresses_retention(&self) -> bool {
        self.setup.subject == "retention"
    }

    fn number(&mut self) -> u64 {
        self.counter += 1;
        self.counter
    }

    fn one_in(&mut self, sides: usize) -> bool {
        self.random.below(sides) == 0
    }

    fn pick<T: Clone>(&mut self, choices: &[T]) -> Option<T> {
        choices.get(self.random.below(choices.len())).cloned()
    }

    /// Picks a random element of `choices`, which must not be empty.
    fn among<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.random.below(choices.len())]
    }

    /// Picks up to `count` distinct nodes from `choices`, in random order.
    fn several(&mut self, mut choices: Vec<NodeId>, count: usize) -> Vec<NodeId> {
        let mut chosen = Vec::new();
        while chosen.len() < count && !choices.is_empty() {
            chosen.push(choices.swap_remove(self.random.below(choices.len())));
        }
        chosen
    }
}
