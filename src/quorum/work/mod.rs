//! Connects the partial failure detector, [`Judge`], to the quorum. Every node periodically sends a *work report* on
//! its health, and the active controller acts on what the detector concludes from the reports.
//!
//! Reports, and requests for the detected failures, travel as the payload of a `DescribeQuorum` call. Any node but the
//! active controller answers `None`.

mod acting;
mod lag;
mod permits;
mod reporting;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use openraft::Instant as _;
use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;

use self::acting::Term;
pub use self::lag::MetadataLag;
use self::permits::Permits;
pub(super) use self::reporting::run;
use super::transport::Transport;
use super::{Error, Inner, Quorum};
#[cfg(doc)]
use crate::controller::judge::Judge;
use crate::controller::judge::{
    BrokerOutcomes, BrokerWork, Finding, ListFindings, Permit, Standing, WorkReport,
};
use crate::net::Reply;
use crate::protocol::envelope::{self, Form, Message, Sealed};
use crate::protocol::native::{Kind, NodeHello, WireError};
use crate::types::cluster_clock::ClusterClock;
use crate::types::gather::Gather;
use crate::types::{HostPort, MetadataIndex, NodeId, RaftNodeId, TopicIdPartition, tasks, time};

const RETRY: Duration = Duration::from_millis(50);

/// The quorum's interface to the broker of this node. No method may wait for a disk.
pub trait Worker: Debug + Send + Sync {
    fn work(&self) -> BrokerWork;

    fn outcomes(&self) -> BrokerOutcomes;

    /// The index of the metadata whose topic configs all of the broker's partition logs have applied. `None` while the
    /// broker knows that it may be missing newer metadata.
    fn applied_index(&self) -> Option<MetadataIndex>;

    /// Restricts the broker to serving the partitions in `still_led`, or lifts the restriction. See [`Standing::still_led`].
    fn serve_only(&self, still_led: Option<BTreeSet<TopicIdPartition>>);
}

/// The interval between two health reports of a node to the active controller. It is a multiple of the timer
/// granularity, so that reports share their wake-ups with other timers.
pub fn report_period(session: Duration) -> Duration {
    let grains = (session / 3).as_nanos().div_ceil(time::GRAIN.as_nanos()).max(1);
    time::GRAIN * u32::try_from(grains).unwrap_or(u32::MAX)
}

#[derive(Debug, Default)]
pub(super) struct Work {
    worker: OnceLock<Weak<dyn Worker>>,
    /// When this node last received a frame from each other node.
    calls: Mutex<BTreeMap<NodeId, Instant>>,
    /// The state of partial failure detection. Set only while this node is the active controller.
    term: Mutex<Option<Term>>,
    last_answer: Mutex<Option<Answer>>,
    permits: Permits,
    lag: Arc<MetadataLag>,
}

/// The active controller's answer to one of this node's periodic health reports.
#[derive(Debug, Clone, Copy)]
struct Answer {
    at: Instant,
    from: RaftNodeId,
    term: u64,
    patience: Duration,
}

impl Work {
    pub(super) fn on_call(&self, node: NodeId) {
        self.calls.lock().insert(node, time::now());
    }

    pub(super) fn clock(&self) -> &Arc<ClusterClock> {
        &self.permits.clock
    }

    /// The nodes that called this node within the last `length`. Empty on the active controller, which all nodes call.
    fn callers_within(&self, length: Duration) -> BTreeSet<NodeId> {
        let (now, is_active) = (time::now(), self.term.lock().is_some());
        let calls = self.calls.lock();
        calls.iter().filter(|(_, at)| !is_active && now < **at + length).map(|it| *it.0).gather()
    }

    /// The minimum time to wait for a silent node before treating it as failed, according to the active controller's
    /// last answer. Zero unless nodes have recently stalled and recovered. See [`Standing::patience`].
    pub(super) fn patience(&self) -> Duration {
        self.last_answer.lock().map_or(Duration::ZERO, |it| it.patience)
    }

    fn findings(&self) -> Option<Vec<Finding>> {
        self.term
            .lock()
            .as_ref()
            .filter(|it| it.has_majority)
            .map(|it| it.judge.findings().to_vec())
    }
}

async fn ask<R: DeserializeOwned>(
    transport: &Transport,
    to: &HostPort,
    sealed: &Sealed,
    form: Form,
    within: Duration,
) -> Option<R> {
    let answer = match form {
        Form::Level8 => super::bridge_8::call_work(transport, to, sealed, within).await,
        Form::Current => transport.call(to, Kind::Work, sealed, bytes::Bytes::new(), within).await,
    };
    answer.ok()?
}

impl Quorum {
    /// Includes the health of the broker `worker` in this node's periodic reports to the active controller. Later calls
    /// have no effect.
    pub fn report_for(&self, worker: Weak<dyn Worker>) {
        let _ = self.inner.contacts.work.worker.set(worker);
    }

    /// The cluster clock: the time that the nodes agree on, and whether this node may expire data.
    pub fn clock(&self) -> Arc<ClusterClock> {
        self.inner.contacts.work.clock().clone()
    }

    pub fn metadata_lag(&self) -> &Arc<MetadataLag> {
        &self.inner.contacts.work.lag
    }

    /// How long the current sync of this node's metadata log has been running.
    pub fn disk_stall(&self) -> Duration {
        self.inner.store.stall()
    }

    /// Returns true if this node's metadata disk is full, so that the metadata log is written to its preallocated space.
    pub fn is_disk_full(&self) -> bool {
        self.inner.store.is_disk_full()
    }

    /// The partial failures that this node has detected in the cluster. Empty unless this node is the active
    /// controller.
    pub fn own_findings(&self) -> Vec<Finding> {
        self.inner.contacts.work.findings().unwrap_or_default()
    }

    /// Asks the active controller which nodes run but cannot do all their work.
    pub async fn findings(&self, within: Duration) -> Result<Vec<Finding>, Error> {
        let (node, question) = (&self.inner, Sealed::new(&ListFindings));
        let asking = async {
            loop {
                let found = match node.answering_controller() {
                    Some((id, member)) if id != node.me => {
                        ask(
                            &node.transport,
                            &member.peer,
                            &question,
                            node.identity.form(),
                            node.config.broker_session,
                        )
                        .await
                    }
                    _ => node.contacts.work.findings(),
                };
                match found {
                    Some(found) => return found,
                    None => tasks::sleep(RETRY).await,
                }
            }
        };
        tasks::timeout(within, asking).await.map_err(|_| Error::NoController(within))
    }
}

impl Inner {
    pub(super) fn on_work_call(
        &self,
        from: Option<NodeHello>,
        sealed: &Sealed,
    ) -> Result<Reply, WireError> {
        let from = from.ok_or(WireError::Unexpected)?.node_id;
        let malformed = |error: envelope::Error| WireError::Malformed(error.to_string());
        if sealed.number() == ListFindings::SCHEMA.number {
            let ListFindings = sealed.open().map_err(malformed)?;
            return Ok(Reply::new(&self.contacts.work.findings()));
        }
        Ok(Reply::new(&self.on_report(from, sealed.open().map_err(malformed)?)))
    }

    fn on_report(&self, from: NodeId, report: WorkReport) -> Option<(Standing, Option<Permit>)> {
        let is_confirmed = self.was_just_confirmed();
        let image = self.images.borrow().clone();
        let (standing, permit) =
            self.contacts.work.term.lock().as_mut()?.on_report(&image, from, report)?;
        Some((standing, is_confirmed.then_some(permit)))
    }

    /// Returns true if a majority of voters has recently acknowledged this node as leader. After a pause of the
    /// process, the controller loop may not know yet that another node leads.
    fn was_just_confirmed(&self) -> bool {
        let acked = self.raft.data_metrics().borrow_watched().last_quorum_acked;
        acked.is_some_and(|at| at.elapsed() < self.config.broker_session / 2)
            || self
                .raft
                .server_metrics()
                .borrow_watched()
                .membership_config
                .voter_ids()
                .eq([self.me])
    }
}
