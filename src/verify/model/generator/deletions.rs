//! Draws the deletion, undelete and purge of topics.
//!
//! A request with an unknown outcome can arrive after the opposite one. So such a topic is neither deleted nor undeleted
//! again while faults are injected.

use super::Generator;
use crate::model::reference::Model;
use crate::model::step::{Op, OpKind, Step, Undelete};
use crate::types::TopicId;

/// The number of topics up to which a topic is undeleted under a new name while faults are injected.
const NAMES_MAX: usize = 8;

impl Generator {
    /// Returns steps that undelete or purge most deleted topics, so that the checks of a round cover them. Call it after
    /// `wind_down`, when the cluster has recovered. The driver repeats each step until its outcome is `Ok`.
    pub fn reveal(&mut self, model: &Model) -> Vec<Step> {
        let (mut ops, mut count) = (Vec::new(), model.topic_count());
        for (id, former_name) in model.restorable() {
            match self.random.below(6) {
                0 if self.can(OpKind::PurgeTopic) => ops.push(Op::PurgeTopic { id, former_name }),
                2.. if self.can(OpKind::UndeleteTopic) => {
                    let undelete = undelete_as(id, former_name, count);
                    let spec = model.spec_after(&undelete);
                    ops.push(Op::UndeleteTopic(undelete));
                    // If it was purged meanwhile, a new topic takes the name.
                    ops.extend(spec.map(Op::CreateTopic));
                    count += 1;
                }
                _ => {}
            }
        }
        ops.into_iter().map(Step::Do).collect()
    }

    pub(super) fn deletion(&mut self, model: &Model, topic: String) -> Option<Op> {
        let is_unsafe = model.is_rolled_back()
            || model.topic_id(&topic).is_some_and(|id| model.has_late_request(id));
        (self.one_in(2) && !is_unsafe).then_some(Op::DeleteTopic { topic })
    }

    pub(super) fn undeletion(&mut self, model: &Model) -> Option<Op> {
        let (id, former_name) = self.pick_restorable(model)?;
        let count = model.topic_count();
        let undelete = if count < NAMES_MAX && self.one_in(3) {
            undelete_as(id, former_name, count)
        } else {
            model.undelete_in_place(id, &former_name)?
        };
        Some(Op::UndeleteTopic(undelete))
    }

    pub(super) fn purge(&mut self, model: &Model) -> Option<Op> {
        let (id, former_name) = self.pick(&model.restorable()).filter(|_| self.one_in(2))?;
        Some(Op::PurgeTopic { id, former_name })
    }

    /// Queues the next step for each topic whose state is unconfirmed, or whose name is free after a deletion.
    pub(super) fn settle_topics(&mut self, model: &Model) {
        let may_undelete = self.setup.ops.contains(&OpKind::UndeleteTopic) && self.one_in(3);
        let picked = may_undelete.then(|| self.pick_restorable(model)).flatten();
        let undelete = picked.and_then(|(id, name)| model.undelete_in_place(id, &name));
        if let Some(undelete) = undelete.filter(|it| it.replaces.is_none()) {
            return self.push(Op::UndeleteTopic(undelete));
        }
        for op in model.unsettled_topics() {
            if !matches!(&op, Op::CreateTopic(spec) if !model.is_vacant(&spec.name)) {
                self.push(op);
            }
        }
    }

    fn pick_restorable(&mut self, model: &Model) -> Option<(TopicId, String)> {
        let mut choices = model.restorable();
        choices.retain(|(id, _)| !model.has_late_request(*id));
        self.pick(&choices)
    }
}

/// The undelete under the name of the topic that would be created next, if there are `count` topics.
fn undelete_as(id: TopicId, former_name: String, count: usize) -> Undelete {
    Undelete { id, former_name, name: format!("t{count}"), replaces: None }
}
