//! Sends this node's work reports (periodic health reports) to the active controller. The answers also identify the
//! active controller to a node that Raft does not reach.

use std::collections::VecDeque;
use std::sync::Weak;
use std::time::{Duration, Instant};

use openraft::async_runtime::WatchReceiver;

use super::{Answer, Work, ask, report_period};
use crate::Inner;
use crate::controller::judge::{Permit, Stall, Standing, WorkReport};
use crate::protocol::envelope::Sealed;
use crate::raft::Member;
use crate::types::cluster_clock::PERMIT_MAX;
use crate::types::tasks::{self, Ticks, boxed};
use crate::types::{MetadataIndex, RaftNodeId, TimestampMs, time};

const STALLS_MAX: usize = 8;

/// Sends periodic work reports until the node is dropped.
pub(crate) async fn run(node: Weak<Inner>, session: Duration) {
    let period = report_period(session.min(PERMIT_MAX));
    let (mut ticks, mut last_tick) = (Ticks::aligned(period), time::now());
    let mut stalls = VecDeque::<(Instant, Duration)>::new();
    let mut last_index = 0;
    loop {
        ticks.tick().await;
        let Some(node) = node.upgrade() else { return };
        let now = time::now();
        let gap = now - std::mem::replace(&mut last_tick, now);
        let image = node.images.borrow().clone();
        node.contacts.work.grant_applied_permits(image.index);
        node.contacts.work.lag.on_tick(image.index, now);
        if !node.gate.is_confirmed() {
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
        let broker = worker.as_ref().map(|it| it.work());
        let report = WorkReport {
            applied_index: image.index,
            stalls,
            broker,
            callers,
            wall_ms: time::wall_ms(),
            outcomes: worker.map(|it| it.outcomes()).unwrap_or_default(),
        };
        node.send_report(&report, period);
    }
}

/// What a node remembers about a health report that it sent to the controller, in order to handle the reply.
#[derive(Clone, Copy)]
struct Sent {
    applied_index: MetadataIndex,
    /// When a lease to delete expired data (a permit) in the answer ends, by the monotonic clock.
    until_ms: TimestampMs,
}

impl Work {
    /// Activates the permits (leases to delete expired data) whose metadata the broker has applied. A node without a
    /// broker uses `own_index`, the index of the quorum's metadata image.
    fn grant_applied_permits(&self, own_index: MetadataIndex) {
        let worker = self.worker.get().and_then(Weak::upgrade);
        if let Some(index) = worker.map_or(Some(own_index), |it| it.applied_index()) {
            self.permits.on_applied(index);
        }
    }

    fn on_answer(&self, from: RaftNodeId, sent: Sent, answer: Option<(Standing, Option<Permit>)>) {
        let Some((Standing { term, patience, still_led }, permit)) = answer else { return };
        if let Some(permit) = permit {
            self.lag.on_announced(permit.metadata_index);
            self.permits.add(permit, sent.until_ms);
            self.grant_applied_permits(sent.applied_index);
        }
        *self.last_answer.lock() = Some(Answer { at: time::now(), from, term, patience });
        if let Some(worker) = self.worker.get().and_then(Weak::upgrade) {
            worker.serve_only(still_led);
        }
    }
}

impl Inner {
    fn end_of_permit_ms(&self) -> TimestampMs {
        let length = self.config.broker_session.min(PERMIT_MAX);
        time::steady_ms().saturating_add(TimestampMs::try_from(length.as_millis()).unwrap_or(0))
    }

    fn answer_within(&self, age: Duration) -> Option<Answer> {
        self.contacts.work.last_answer.lock().filter(|it| time::now() < it.at + age)
    }

    /// Returns the active controller. Like [`Inner::leader`], but prefers a newer controller that has answered this
    /// node's health reports and that the local Raft instance does not know of yet.
    pub(crate) fn answering_controller(&self) -> Option<(RaftNodeId, Member)> {
        let (known, server) = (self.leader(), self.raft.server_metrics());
        let server = server.borrow_watched();
        let is_newer =
            |it: &Answer| it.term >= server.vote.leader_id().term + u64::from(known.is_some());
        let answer = self.answer_within(self.config.broker_session).filter(is_newer);
        answer
            .and_then(|it| Some((it.from, server.membership_config.get_node(&it.from)?.clone())))
            .or(known)
    }

    /// Sends this node's periodic health report to the active controller, or to all voters if the last report got no
    /// answer.
    fn send_report(&self, report: &WorkReport, period: Duration) {
        let sent = Sent { applied_index: report.applied_index, until_ms: self.end_of_permit_ms() };
        let members = self.raft.server_metrics().borrow_watched().membership_config.clone();
        let is_answered = self.answer_within(period * 3 / 2).is_some();
        let targets = match self.answering_controller().filter(|_| is_answered) {
            Some((id, _)) => vec![id],
            None => members.voter_ids().collect(),
        };
        for id in targets {
            if id == self.me {
                let own = self.identity.node_id;
                let answer = self.on_report(own, report.clone());
                self.contacts.work.on_answer(id, sent, answer);
            } else if let Some(Member { peer, .. }) = members.get_node(&id).cloned() {
                let (transport, contacts) = (self.transport.clone(), self.contacts.clone());
                let sealed = Sealed::new(report);
                let (form, within) = (self.identity.form(), self.config.broker_session);
                tasks::spawn(boxed(async move {
                    let answer = ask(&transport, &peer, &sealed, form, within).await;
                    contacts.work.on_answer(id, sent, answer);
                }));
            }
        }
    }
}
