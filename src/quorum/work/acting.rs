//! The active controller's side of partial failure detection. It passes the nodes' health reports and its own contact
//! with them to the failure detector (`Judge`), and carries out its decisions, such as demoting a broker or handing
//! over the controller role.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use openraft::Instant as _;
use openraft::async_runtime::WatchReceiver;
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;

use crate::controller::envelope::Request;
use crate::controller::judge::{Contact, Judge, Permit, Ruling, Standing, WorkReport};
use crate::controller::{ControllerCall, DecisionRequest};
use crate::controller_loop::{Answer, ControllerLoop};
use crate::membership::members::Planned;
use crate::metadata::MetadataImage;
use crate::types::log::{debug, info, warn};
use crate::types::probes::mark;
use crate::types::{NodeId, TimestampMs, random, time};

/// The minimum time between two controller handovers by one node, in broker session timeouts. It limits the disruption
/// if handovers do not help.
const HANDOVER_PAUSE: u32 = 8;
/// For this many broker session timeouts, a new active controller waits for silent nodes at least as long as its
/// predecessor did. It may not have learned yet that the predecessor itself stalled.
const PATIENCE_KEPT: u32 = 4;

/// The failure detection state for one term as the active controller.
#[derive(Debug)]
pub(super) struct Term {
    pub(super) judge: Judge,
    pub(super) has_majority: bool,
    number: u64,
    began: Instant,
    patience: Duration,
    ruling: Option<oneshot::Receiver<Answer>>,
}

impl Term {
    pub(super) fn on_report(
        &mut self,
        image: &MetadataImage,
        from: NodeId,
        report: WorkReport,
    ) -> Option<(Standing, Permit)> {
        let permit = self.judge.on_report(image, from, report, time::now() - self.began);
        let (term, patience) = (self.number, self.patience);
        self.has_majority.then(|| {
            (Standing { term, patience, still_led: self.judge.still_led(image, from) }, permit)
        })
    }
}

impl ControllerLoop {
    /// Starts partial failure detection for the Raft term `number`, or stops it if `number` is `None` because this node
    /// was deposed.
    pub(crate) fn set_judging_term(&self, number: Option<u64>) {
        let (work, now) = (&self.tools.contacts.work, time::now());
        *work.term.lock() = number.map(|number| Term {
            judge: Judge::taking_over(self.tools.identity.node_id, self.session, &self.image()),
            has_majority: true,
            number,
            began: now,
            patience: work.patience(),
            ruling: None,
        });
    }

    /// Returns true if a stalled disk on broker `node` is handled by partial failure detection, rather than through the
    /// broker's heartbeats.
    pub(crate) fn is_judged(&self, node: NodeId) -> bool {
        let term = self.tools.contacts.work.term.lock();
        self.image().demotes() && term.as_ref().is_some_and(|it| it.judge.watches(node))
    }

    /// Returns true if `node` has had no partial failure within the last `length`. See [`Judge::trusts`].
    pub(crate) fn has_worked_for(&self, node: NodeId, length: Duration) -> bool {
        let term = self.tools.contacts.work.term.lock();
        term.as_ref().is_none_or(|it| it.judge.trusts(node, length, time::now() - it.began))
    }

    /// See [`Judge::agreed_ms`].
    pub(crate) fn agreed_ms(&self, now: Instant) -> Option<TimestampMs> {
        let term = self.tools.contacts.work.term.lock();
        term.as_ref().and_then(|it| it.judge.agreed_ms(now - it.began))
    }

    pub(crate) fn judge_work(&mut self, now: Instant) {
        let (shared, image) = (self.tools.contacts.clone(), self.image());
        let mut term = shared.work.term.lock();
        let Some(term) = term.as_mut() else { return };
        term.has_majority = !self.is_cut_off();
        if self.is_stalled {
            return;
        }
        let contacts = self.contacts(now, now - term.began);
        let verdict = term.judge.judge(&image, &contacts, now - term.began);
        if verdict.patience > term.patience || now > term.began + PATIENCE_KEPT * self.session {
            term.patience = verdict.patience;
        }
        self.liveness.excuse(term.patience, &verdict.unheard, self.now());
        if term.ruling.as_mut().is_some_and(|it| matches!(it.try_recv(), Err(TryRecvError::Empty)))
        {
            return;
        }
        let is_fit = |node| {
            contacts.get(&node).is_some_and(|it| it.since_answer < self.session / 2)
                && term.judge.trusts(node, Duration::ZERO, now - term.began)
        };
        let successors: Vec<_> =
            contacts.keys().copied().filter(|it| verdict.hands_over && is_fit(*it)).collect();
        if !self.hand_over(&successors, now) {
            term.ruling = verdict.ruling.map(|ruling| self.propose_ruling(&ruling));
        }
    }

    fn contacts(&self, now: Instant, listened: Duration) -> BTreeMap<NodeId, Contact> {
        let members = self.server.borrow_watched().membership_config.clone();
        let (data, calls) = (self.tools.raft.data_metrics(), self.tools.contacts.work.calls.lock());
        let data = data.borrow_watched();
        let clock = self.now();
        let silence = |age: Duration| self.liveness.silence(clock.saturating_sub(age), clock);
        let (listened, mut contacts) = (silence(listened), BTreeMap::new());
        for (id, member) in members.nodes() {
            let since_call =
                calls.get(&member.node_id).map_or(listened, |at| listened.min(silence(now - *at)));
            // While a lost disk is replaced, a node is a member twice.
            let contact = contacts
                .entry(member.node_id)
                .or_insert(Contact { since_call, since_answer: listened });
            if let Some(at) = data.heartbeat.as_ref().and_then(|all| *all.get(id)?) {
                contact.since_answer = contact.since_answer.min(silence(at.elapsed()));
            }
        }
        contacts
    }

    fn propose_ruling(&mut self, ruling: &Ruling) -> oneshot::Receiver<Answer> {
        match ruling {
            Ruling::Demote(node_id, demotion) => {
                mark!("a broker is demoted");
                warn!(%node_id, cause = demotion.cause, "demoting a broker");
            }
            Ruling::Restore(node_id) => info!(%node_id, "restoring a demoted broker"),
            Ruling::BucketFault(node_id) => {
                warn!(%node_id, "a broker cannot use the bucket; moving its work to others");
            }
            Ruling::Reroute(_) | Ruling::EndBucketFault(_) | Ruling::Incomplete(_) => {}
        }
        let (answering, answer) = oneshot::channel();
        let call = ControllerCall::new("controller", ruling.to_request());
        self.enqueue(DecisionRequest::Call(call), Some(answering));
        answer
    }

    /// Tries to transfer the active controller to a caught-up voter among `successors`. Returns true if the transfer began.
    fn hand_over(&mut self, successors: &[NodeId], now: Instant) -> bool {
        if successors.is_empty() || now < self.next_handover || self.is_changing_members() {
            return false;
        }
        let present = self.present();
        let voters = present.members.nodes().filter(|(id, member)| {
            **id != present.me
                && present.voters.contains(id)
                && present.has_caught_up(**id)
                && successors.contains(&member.node_id)
        });
        // A later attempt may choose another.
        let Some((&id, successor)) = voters.max_by_key(|_| random::seed()) else { return false };
        mark!("a failing controller hands over");
        warn!(to = %successor.node_id, "this node fails in part; handing over the active controller");
        self.next_handover = now + HANDOVER_PAUSE * self.session;
        self.start_change(present, Planned::Leader(id), |outcome| {
            debug!(?outcome, "handover ended")
        });
        true
    }
}
