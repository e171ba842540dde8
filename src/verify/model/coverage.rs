//! Tracks which operations were tested together with which faults, in one run or in many.

use std::collections::BTreeSet;

use super::setup::Capabilities;
use super::step::{FaultKind, OpKind};

/// The (operation, fault) pairs that have met. An operation meets a fault if it begins while the fault is active, or is
/// the last operation before the fault.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Coverage(BTreeSet<(OpKind, FaultKind)>);

impl Coverage {
    pub(super) fn meet(&mut self, op: OpKind, fault: FaultKind) {
        self.0.insert((op, fault));
    }

    /// Adds the (operation, fault) pairs that another run has tested together.
    pub fn merge(&mut self, other: &Self) {
        self.0.extend(&other.0);
    }

    /// Returns the (operation, fault) pairs that `capabilities` allows but that were never tested together.
    pub fn never_met(&self, capabilities: &Capabilities) -> Vec<(OpKind, FaultKind)> {
        let of_op = |op: &OpKind| {
            let op = *op;
            capabilities.faults.iter().map(move |fault| (op, *fault))
        };
        capabilities.ops.iter().flat_map(of_op).filter(|pair| !self.0.contains(pair)).collect()
    }

    /// Formats a line of totals, then one line per operation with the faults that it was never tested with.
    pub fn report(&self, capabilities: &Capabilities) -> String {
        let missing = self.never_met(capabilities);
        let all = capabilities.ops.len() * capabilities.faults.len();
        let mut lines =
            vec![format!("{} of {all} pairs of operation and fault never met", missing.len())];
        for of_op in missing.chunk_by(|left, right| left.0 == right.0) {
            let faults: Vec<String> = of_op.iter().map(|(_, fault)| format!("{fault:?}")).collect();
            lines.push(format!("{:?}: {}", of_op[0].0, faults.join(", ")));
        }
        lines.join("\n")
    }
}
