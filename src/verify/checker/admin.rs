//! Changes of topics: what was acknowledged is seen by whoever looks once all is healed. Before, a node that is cut off
//! and does not know it may still show what was.

use std::collections::BTreeMap;

use super::history::{AdminOp, Outcome, TopicState};
use super::report::{AnomalyKind, Findings};

#[derive(Debug, Default)]
pub(super) struct AdminHistory {
    /// By name.
    topics: BTreeMap<String, Known>,
    /// By name, what there was before.
    past: BTreeMap<String, Vec<Option<TopicState>>>,
}

/// What there must be.
#[derive(Debug, PartialEq, Eq)]
enum Known {
    Topic(TopicState),
    Nothing,
    /// A change may have been made, or will be.
    Unclear,
}

impl AdminHistory {
    /// Of one name, in the order in which they were made.
    pub(super) fn on_op(&mut self, op: AdminOp, findings: &mut Findings) {
        let known = self.topics.entry(op.name.clone()).or_insert(Known::Nothing);
        let past = self.past.entry(op.name.clone()).or_default();
        if op.op == "look" || op.op == "final" {
            if op.outcome == Outcome::Ok {
                judge(known, past, &op, findings);
            }
            return;
        }
        match known {
            Known::Topic(state) => past.push(Some(state.clone())),
            Known::Nothing => past.push(None),
            Known::Unclear => {}
        }
        match (op.outcome, &known) {
            (Outcome::Failed, _) | (_, Known::Unclear) => {}
            (Outcome::Unknown, _) => *known = Known::Unclear,
            (Outcome::Ok, _) => *known = op.state.map_or(Known::Nothing, Known::Topic),
        }
    }
}

fn judge(known: &Known, past: &[Option<TopicState>], op: &AdminOp, findings: &mut Findings) {
    let kind = match (known, &op.state) {
        (Known::Unclear, _) | (Known::Nothing, None) => return,
        (Known::Topic(topic), Some(seen)) if topic == seen => return,
        _ if op.op == "look" && past.contains(&op.state) => AnomalyKind::StaleRead,
        (Known::Nothing, Some(_)) => AnomalyKind::Resurrected,
        (Known::Topic(_), _) => AnomalyKind::Invisible,
    };
    let (name, process, seen) = (&op.name, op.process, &op.state);
    findings.add(kind, format!("topic {name}: process {process} saw {seen:?}, not {known:?}"));
}
