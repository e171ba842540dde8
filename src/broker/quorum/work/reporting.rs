//! Sends this node's reports. Their answers also name the active controller to a node that Raft does not reach.

use std::collections::VecDeque;
use std::sync::Weak;
use std::time::{Duration, Instant};

use openraft::async_runtime::WatchReceiver;

use super::{Answer, Work, ask, report_period};
use crate::controller::judge::{Stall, Standing, WorkReport};
use crate::protocol::envelope::Sealed;
use crate::quorum::Inner;
use crate::quorum::raft::Member;
use crate::types::tasks::{self, Ticks, boxed};
use crate::types::{RaftNodeId, time};

const STALLS_MAX: usize = 8;

/// Runs until the node is gone.
pub(in crate::quorum) async fn run(node: Weak<Inner>, session: Duration) {
    let period = report_period(session);
    let (mut ticks, mut last_tick) = (Ticks::aligned(period), time::now());
    let mut stalls = VecDeque::<(Instant, Duration)>::new();
    let mut last_index = 0;
    loop {
        ticks.tick().await;
        let Some(node) = node.upgrade() else { return };
        let now = time::now();
        let gap = now - std::mem::replace(&mut last_tick, now);
        let image = node.images.borrow().clone();
        if !image.reports_work() || !node.gate.is_confirmed() {
            continue;
        }
        if gap > session + period / 2 {
            stalls.truncate(STALLS_MAX - 1);
            stalls.push_front((now, gap));
        }
        let worker = node.contacts.work.worker.get().and_then(Weak::upgrade);
        if std::mem::replace(&mut last_index, image.index) != image.index
            && let Some(worker) = &worker
        {
            worker.serve_only(None);
        }
        let stalls =
            stalls.iter().rev().map(|&(at, length)| Stall { age: now - at, length }).collect();
        let callers = node.contacts.work.callers_within(period * 3 / 2);
        node.send_report(
            &WorkReport {
                applied_index: image.index,
                stalls,
                broker: worker.map(|it| it.work()),
                callers,
            },
            period,
        );
    }
}

impl Work {
    fn on_answer(&self, from: RaftNodeId, standing: Option<Standing>) {
        let Some(Standing { term, patience, still_led }) = standing else { return };
        *self.last_answer.lock() = Some(Answer { at: time::now(), from, term, patience });
        if let Some(worker) = self.worker.get().and_then(Weak::upgrade) {
            worker.serve_only(still_led);
        }
    }
}

impl Inner {
    fn answer_within(&self, age: Duration) -> Option<Answer> {
        self.contacts.work.last_answer.lock().filter(|it| time::now() < it.at + age)
    }

    /// As [`Inner::leader`], unless a controller that Raft does not know of answers the reports.
    pub(in crate::quorum) fn answering_controller(&self) -> Option<(RaftNodeId, Member)> {
        let (known, server) = (self.leader(), self.raft.server_metrics());
        let server = server.borrow_watched();
        let is_newer =
            |it: &Answer| it.term >= server.vote.leader_id().term + u64::from(known.is_some());
        let answer = self.answer_within(self.config.broker_session).filter(is_newer);
        answer
            .and_then(|it| Some((it.from, server.membership_config.get_node(&it.from)?.clone())))
            .or(known)
    }

    /// To the active controller, or to all voters if the last report got no answer.
    fn send_report(&self, report: &WorkReport, period: Duration) {
        let members = self.raft.server_metrics().borrow_watched().membership_config.clone();
        let is_answered = self.answer_within(period * 3 / 2).is_some();
        let targets = match self.answering_controller().filter(|_| is_answered) {
            Some((id, _)) => vec![id],
            None => members.voter_ids().collect(),
        };
        for id in targets {
            if id == self.me {
                self.contacts
                    .work
                    .on_answer(id, self.on_report(self.identity.node_id, report.clone()));
            } else if let Some(Member { peer, .. }) = members.get_node(&id).cloned() {
                let (transport, contacts) = (self.transport.clone(), self.contacts.clone());
                let (sealed, within) = (Sealed::new(report), self.config.broker_session);
                tasks::spawn(boxed(async move {
                    contacts.work.on_answer(id, ask(&transport, &peer, &sealed, within).await);
                }));
            }
        }
    }
}
