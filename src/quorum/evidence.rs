//! Who is alive: the shell around [`Liveness`](crate::controller::Liveness) (replication.md 1.5, 2.12).
//!
//! A lost socket starts a probe, on every voter; a probe's verdict is kept there, and fences at the active controller. On
//! the others it ends the wait for a leader that is known to be dead.

use std::collections::BTreeSet;
use std::future::Future;
use std::time::{Duration, Instant};

use openraft::Instant as _;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::TransferLeaderRequest;

use super::Timing;
use super::controller_loop::{ControllerLoop, Event};
use super::propose::RETRY;
use crate::controller::{DecisionRequest, LivenessEffect, ProbeVerdict, misplaced};
use crate::metadata::{MetadataBatch, MetadataImage, MetadataRecord};
use crate::net::ProbeOutcome;
use crate::types::gather::Gather;
use crate::types::log::{info, warn};
use crate::types::probes::mark;
use crate::types::tasks::boxed;
use crate::types::{IncarnationId, NodeId, TopicIdPartition, tasks, time};

/// Leaders that move at once.
const MOVES_MAX: usize = 1000;
const MOVES_PAUSE: Duration = Duration::from_secs(10);

/// How long a leader waits for a majority before it makes way: twice as long after each time, up to a point, so that a
/// quorum that is always served late comes to rest instead of electing for ever.
#[derive(Debug)]
pub(super) struct Patience {
    doubled: u32,
    since: Instant,
}

impl Patience {
    const DOUBLED_MAX: u32 = 3;
    /// Without making way, after which it is halved.
    const REST: Duration = Duration::from_secs(60);

    pub(super) fn new(now: Instant) -> Self {
        Self { doubled: 0, since: now }
    }

    /// At `now`, when it is `base` at first.
    fn length(&mut self, base: Duration, now: Instant) -> Duration {
        if self.doubled > 0 && now.saturating_duration_since(self.since) >= Self::REST {
            *self = Self { doubled: self.doubled - 1, since: now };
        }
        base * (1 << self.doubled)
    }

    fn on_made_way(&mut self, now: Instant) {
        *self = Self { doubled: (self.doubled + 1).min(Self::DOUBLED_MAX), since: now };
    }
}

/// Says that partitions get other leaders, and on what evidence: operators ask about that afterwards.
pub(super) fn log_elections(image: &MetadataImage, batch: &MetadataBatch) {
    let changes = batch.records.iter().filter_map(|record| match record {
        MetadataRecord::PartitionChange(change) => Some(change),
        _ => None,
    });
    let elections = changes.filter(|change| {
        let id = TopicIdPartition { topic_id: change.topic_id, partition: change.partition };
        image.partition(id).is_some_and(|before| before.leader != change.state.leader)
    });
    let partitions = elections.count();
    if partitions > 0 {
        let causes: Vec<&str> = batch.causes.iter().map(|cause| cause.request.as_str()).collect();
        info!(partitions, because = causes.join("; "), "electing partition leaders");
    }
}

impl ControllerLoop {
    pub(super) fn on_tick(&mut self) {
        let now = time::now();
        let late = now.saturating_duration_since(self.last_tick) > self.session / 2;
        self.last_tick = now;
        let is_stalled = late || self.is_cut_off();
        let was_stalled = std::mem::replace(&mut self.is_stalled, is_stalled);
        if is_stalled {
            self.liveness.on_stall(self.now());
            self.resumed_at = now;
        }
        if is_stalled && !was_stalled {
            warn!("controller stalled; session expiry suspended");
        }
        self.make_way(is_stalled && was_stalled && !late, now);
        if !self.is_active() {
            return;
        }
        self.judge_work(now);
        let effects = self.liveness.on_tick(&self.image(), self.now());
        self.execute(effects);
        self.tend_voters();
        self.tend_operation(now);
        self.tend_purges(now);
        if let Some(interval) = self.tools.balance
            && now >= self.next_balance
        {
            self.balance(now, interval);
        }
    }

    /// Whether a heartbeat that arrives now may have been sent while no controller answered.
    pub(super) fn has_just_resumed(&self) -> bool {
        let now = time::now();
        now > self.last_tick + self.session / 2 || now < self.resumed_at + self.session / 4
    }

    /// Gives leadership back to first replicas whose brokers have been there for a while, a limited number at a time:
    /// each move makes clients look for the leader.
    fn balance(&mut self, now: Instant, interval: Duration) {
        let mut settled = self.liveness.settled(2 * interval);
        settled.retain(|node| self.has_worked_for(*node, 2 * interval));
        let partitions = misplaced(&self.image(), &settled, MOVES_MAX);
        let is_all = partitions.len() < MOVES_MAX;
        self.next_balance = now + if is_all { interval } else { interval.min(MOVES_PAUSE) };
        if !partitions.is_empty() {
            info!(partitions = partitions.len(), "electing preferred leaders");
            self.enqueue(DecisionRequest::ElectPreferred { partitions }, None);
        }
    }

    /// A leader that is heard and hears nobody would keep the others from electing one that can decide. So it falls silent,
    /// but for a heartbeat now and then: the others may have been away, and not it.
    fn make_way(&mut self, is_cut_off: bool, now: Instant) {
        let raft = self.tools.raft.clone();
        if !is_cut_off {
            if self.last_sign.take().is_some() {
                raft.runtime_config().heartbeat(true);
            }
            return;
        }
        // Longer than a lease and the election after it.
        let pause = 3 * self.tools.timing.election_max;
        let Some(last_sign) = self.last_sign else {
            // The first acknowledgement waits for the disks of the others.
            let base = if self.is_active() { self.session / 2 } else { self.session };
            let patience = self.patience.length(base, now);
            if !self.is_unheard_for(patience) {
                return;
            }
            mark!("a leader without a majority makes way");
            warn!("lost contact with the quorum; stepping down");
            raft.runtime_config().heartbeat(false);
            self.last_sign = Some(now);
            self.patience.on_made_way(now);
            return;
        };
        if now.saturating_duration_since(last_sign) >= pause {
            self.last_sign = Some(now);
            // An error means that Raft has stopped.
            tasks::spawn(boxed(async move { raft.trigger().heartbeat().await }));
        }
    }

    /// No acknowledgement of the quorum for half a session: then heartbeats may not have reached this node either.
    pub(super) fn is_cut_off(&self) -> bool {
        self.is_unheard_for(self.session / 2)
    }

    fn is_unheard_for(&self, patience: Duration) -> bool {
        let data = self.tools.raft.data_metrics();
        let data = data.borrow_watched();
        let voters = self.server.borrow_watched().membership_config.voter_ids().count();
        // The first acknowledgement may never come.
        let elected = time::now().saturating_duration_since(self.elected);
        let silence = data.last_quorum_acked.map_or(elected, |acked| acked.elapsed().min(elected));
        voters > 1 && silence > patience
    }

    pub(super) fn execute(&mut self, effects: Vec<LivenessEffect>) {
        for effect in effects {
            match effect {
                LivenessEffect::Probe { node_id, incarnation } => {
                    let probe = self.probe(node_id, incarnation);
                    let events = self.tools.events.clone();
                    tasks::spawn(boxed(async move {
                        let verdict = probe.await;
                        if let Some(events) = events.upgrade() {
                            let probed = Event::Probed { node_id, incarnation, verdict };
                            let _ = events.send(probed).await;
                        }
                    }));
                }
                LivenessEffect::Fence { node_id, broker_epoch, cause } => {
                    // A fence in steps stays queued for a while, and the evidence keeps coming.
                    let is_same = |request: &DecisionRequest| {
                        matches!(request, DecisionRequest::Fence { node_id: id, broker_epoch: epoch, .. }
                            if (*id, *epoch) == (node_id, broker_epoch))
                    };
                    if !self.is_queued(is_same) {
                        info!(%node_id, %broker_epoch, cause, "fencing a broker");
                        self.enqueue(DecisionRequest::Fence { node_id, broker_epoch, cause }, None);
                    }
                }
            }
        }
    }

    /// Elects a successor if the process that died was the leader's. The voters go one after the other, so that they do not
    /// split the votes.
    ///
    /// Each voter with such evidence ends the leader's lease, so a majority of them need not wait for it. The evidence can
    /// be wrong, as behind a firewall: see [`confirms_lease`](super::propose::confirms_lease).
    pub(super) fn succeed(&self, dead: NodeId) {
        let server = self.server.borrow_watched();
        let vote = server.vote;
        let members = &server.membership_config;
        let leader = server.current_leader;
        let is_leader = leader
            .and_then(|leader| members.get_node(&leader))
            .is_some_and(|member| member.node_id == dead);
        let others = members.voter_ids().filter(|voter| Some(*voter) != leader);
        let rank = others.gather::<BTreeSet<_>>().iter().position(|voter| *voter == server.id);
        let (Some(leader), Some(rank)) =
            (leader.filter(|_| is_leader), rank.and_then(|rank| u32::try_from(rank).ok()))
        else {
            return;
        };
        info!(%dead, "active controller is down; starting an election");
        let Timing { heartbeat, election_max, .. } = self.tools.timing;
        let (raft, turn) = (self.tools.raft.clone(), time::now() + heartbeat * rank);
        self.tools.lease.end();
        // Errors mean that Raft has stopped.
        tasks::spawn(boxed(async move {
            // A transfer to another node only ends the lease.
            let _ = raft.handle_transfer_leader(TransferLeaderRequest::new(vote, leader, None)).await;
            // Once when the others have probed too, and once when their leases have run out.
            for wait in [2 * RETRY, election_max] {
                tasks::sleep_until(turn + wait).await;
                if raft.server_metrics().borrow_watched().vote == vote {
                    // A voter that still hears the leader refuses.
                    let _ = raft.trigger().elect(true).await;
                }
            }
        }));
    }

    /// Asks at the address that the broker registered. The listener of a dying process accepts a connection and drops it
    /// while the kernel closes one socket after the other, so an attempt without a verdict is repeated.
    pub(super) fn probe(
        &self,
        node_id: NodeId,
        incarnation: IncarnationId,
    ) -> impl Future<Output = ProbeVerdict> + Send + 'static {
        let image = self.image();
        let address =
            image.broker(node_id).map(|broker| broker.registration.endpoints.peer.clone());
        // A dedicated controller has no registration.
        let address = address.or_else(|| {
            let members = self.server.borrow_watched().membership_config.clone();
            let mut voters = members.voter_ids().filter_map(|id| members.get_node(&id));
            voters.find(|voter| voter.node_id == node_id).map(|voter| voter.peer.clone())
        });
        let transport = self.tools.transport.clone();
        let within = self.tools.timing.probe_timeout();
        async move {
            let Some(address) = address else { return ProbeVerdict::Unknown };
            let attempts = async {
                loop {
                    match transport.probe(&address, within).await {
                        ProbeOutcome::Refused => return ProbeVerdict::Dead,
                        ProbeOutcome::Alive(who) if who.incarnation == incarnation => {
                            return ProbeVerdict::Alive;
                        }
                        ProbeOutcome::Alive(_) => return ProbeVerdict::Dead,
                        ProbeOutcome::Unknown(_) => tasks::sleep(RETRY).await,
                    }
                }
            };
            let verdict = tasks::timeout(within, attempts).await;
            verdict.unwrap_or(ProbeVerdict::Unknown)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_made_way_waits_longer_the_next_time_and_forgets_it_in_the_end() {
        let (base, start) = (Duration::from_millis(350), time::now());
        let mut patience = Patience::new(start);
        assert_eq!(patience.length(base, start), base);
        for factor in [2, 4, 8, 8] {
            patience.on_made_way(start);
            assert_eq!(patience.length(base, start), base * factor);
        }
        for (rests, factor) in [(1, 4), (2, 2), (3, 1), (4, 1)] {
            assert_eq!(patience.length(base, start + rests * Patience::REST), base * factor);
        }
    }
}
