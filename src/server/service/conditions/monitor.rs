//! Checks this node for problems (observations), and collects those of the other nodes and the node faults that the
//! active controller has diagnosed (findings).
//!
//! Invariant: the local checks run on the data runtime (the Tokio runtime that serves produce and fetch), because they
//! may wait for a partition's lock.

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{join, join_all, join3};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::runtime::Handle;

use super::limits::Refusals;
use super::{Observation, Observations, kinds, of_finding, unresponsive_voter};
use crate::broker::Broker;
use crate::controller::Refusal;
use crate::controller::judge::Finding;
use crate::net::tls::{Expiry, Tls};
use crate::net::{BoxFuture, Peers, Reply};
use crate::protocol::ErrorCode;
use crate::protocol::envelope::{Message, Schema, Sealed};
use crate::protocol::native::{Frame, Kind};
use crate::quorum::{Absence, Quorum};
use crate::schema::Registry;
use crate::security::sasl;
use crate::service::Policy;
use crate::types::tasks::{spawn_on, timeout};
use crate::types::{HostPort, NodeId, time};

const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// If the nodes take longer than this to report their problems, the controller's diagnosis of node faults is fetched
/// again, because it may have changed meanwhile.
const FINDINGS_AGE_MAX: Duration = Duration::from_millis(250);
const METADATA_STALL_MAX: Duration = Duration::from_secs(3);

/// One node's request for the problems that another node observes. Dedicated controllers serve it too, so it is not in
/// the brokers' dispatch table, although its message number comes from the same number space.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct ObserveNode;

impl Message for ObserveNode {
    const SCHEMA: Schema = Schema { name: "ObserveNode", number: 81, version: 1, level: 7 };
}

/// The reply to [`ObserveNode`]. It names its sender, because an advertised address can lead to another node.
type Answer = Result<(NodeId, Vec<Observation>), Refusal>;

#[derive(Debug)]
pub struct Monitor {
    node_id: NodeId,
    pub(in crate::service) quorum: Quorum,
    /// Separate peer connections, opened on first use, so that a lost large frame does not hold up Raft and heartbeats.
    pub(in crate::service) peers: Peers,
    data: Handle,
    /// Held while this node checks itself for problems, so that repeated polls do not pile up threads on a hung disk.
    turn: Arc<tokio::sync::Mutex<()>>,
    broker: OnceLock<Weak<Broker>>,
    tls: Arc<[Arc<Tls>]>,
    sasl: sasl::Shared,
    schema_registry: Option<Arc<Registry>>,
    refusals: Mutex<Refusals>,
}

impl Monitor {
    pub fn new(
        node_id: NodeId,
        policy: &Policy,
        quorum: Quorum,
        peers: &Peers,
        data: Handle,
        sasl: sasl::Shared,
    ) -> Arc<Self> {
        Arc::new(Self {
            node_id,
            quorum,
            peers: peers.on(data.clone()),
            data,
            turn: Arc::default(),
            broker: OnceLock::new(),
            tls: policy.tls.clone(),
            sasl,
            schema_registry: policy.schema_registry.clone(),
            refusals: Mutex::default(),
        })
    }

    pub fn set_broker(&self, broker: &Arc<Broker>) {
        self.broker.get_or_init(|| Arc::downgrade(broker));
    }

    fn broker(&self) -> Option<Arc<Broker>> {
        self.broker.get()?.upgrade()
    }

    /// Answers the frame if it is an [`ObserveNode`] call. Returns `None` for any other call.
    pub fn serve(self: &Arc<Self>, frame: &Frame) -> Option<BoxFuture<'static, Reply>> {
        Sealed::is_in(frame)
            .then(|| Sealed::from_frame(frame))?
            .ok()?
            .open::<ObserveNode>()
            .ok()?;
        let this = self.clone();
        Some(Box::pin(async move { Reply::new(&Answer::Ok((this.node_id, this.observe().await))) }))
    }

    /// Returns this node's problems for its own log and metrics, without asking other nodes. The result includes what a
    /// cluster health check would learn about this node from disk probes and from the controller.
    pub async fn observe_alone(self: &Arc<Self>) -> Vec<Observation> {
        let mut found = self.observe().await;
        if self.broker().is_some_and(|it| it.has_full_directory()) {
            let cause = format!("broker {} is out of disk space, and refuses writes", self.node_id);
            found.push(Observation::new(&kinds::DISK_FULL, cause).on(self.node_id));
        }
        found.extend(self.quorum.own_findings().into_iter().map(of_finding));
        found
    }

    /// Reports the voters that cannot vote now. Fenced brokers are left out, because they have a condition of their own.
    pub async fn observe_voters(&self) -> Vec<Observation> {
        let voters = match Box::pin(self.quorum.roll_call()).await {
            Ok(roll) => roll.voters,
            Err(error) => {
                let cause = format!("the state of the voters is unknown: {error}");
                return vec![Observation::new(&kinds::NOT_CHECKED, cause)];
            }
        };
        let observe = |(id, absence): (NodeId, Option<Absence>)| match absence? {
            Absence::Fenced | Absence::Unconfirmed => None,
            Absence::Silent => Some(unresponsive_voter(id)),
            absence => Some(
                Observation::new(&kinds::VOTER_NOT_READY, format!("voter {id} {absence}")).on(id),
            ),
        };
        voters.into_iter().filter_map(observe).collect()
    }

    /// Gathers the problems that all nodes observe, the node faults that the controller has diagnosed, and the voters
    /// that cannot vote.
    pub(super) async fn gather(self: &Arc<Self>) -> Vec<Observation> {
        let began = time::now();
        let (mut found, findings, voters) =
            join3(self.ask_nodes(), self.findings(), self.observe_voters()).await;
        found.extend(voters);
        match findings {
            Ok(mut findings) => {
                // A slow node delays the other answers, and the controller may have found it meanwhile.
                if time::now() > began + FINDINGS_AGE_MAX {
                    findings =
                        Box::pin(self.quorum.findings(FINDINGS_AGE_MAX)).await.unwrap_or(findings);
                }
                found.extend(findings.into_iter().map(of_finding));
            }
            Err(unknown) => found.push(Observation::new(&kinds::NOT_CHECKED, unknown)),
        }
        found
    }

    /// Returns the faults of running nodes that make it unsafe to stop another node, and all node faults that the
    /// controller has diagnosed. Fails with the reason if the controller's diagnosis is unavailable.
    pub(in crate::service) async fn stop_blockers(
        self: &Arc<Self>,
    ) -> Result<(Vec<Observation>, Vec<Finding>), String> {
        let (found, findings) = join(self.ask_nodes(), self.findings()).await;
        let findings = findings?;
        let all = findings.iter().cloned().map(of_finding).chain(found);
        let mut blockers = Vec::from_iter(all.filter(|it| it.kind.blocks_stop));
        // The caller may not be allowed to describe the topic.
        for it in blockers.iter_mut().filter(|it| it.topic().is_some()) {
            it.cause = format!("`kontiki cluster status` reports {}", it.kind.code);
        }
        Ok((blockers, findings))
    }

    async fn findings(&self) -> Result<Vec<Finding>, String> {
        let findings = Box::pin(self.quorum.findings(ANSWER_TIMEOUT)).await;
        findings
            .map_err(|error| format!("the controller's judgement of the nodes is unknown: {error}"))
    }

    /// Collects the problems observed by this node, the unfenced brokers and the dedicated controllers that vote.
    async fn ask_nodes(self: &Arc<Self>) -> Vec<Observation> {
        let (image, voters) = (self.quorum.image(), self.quorum.status().voters);
        let mut asked = Vec::new();
        for (id, broker) in &image.brokers {
            if !broker.fenced && *id != self.node_id {
                asked.push(self.ask(*id, &broker.registration.endpoints.peer));
            }
        }
        for voter in &voters {
            if image.broker(voter.node_id).is_none() && voter.node_id != self.node_id {
                asked.push(self.ask(voter.node_id, &voter.peer));
            }
        }
        let (mut found, others) = join(self.observe(), join_all(asked)).await;
        found.extend(others.into_iter().flatten());
        found
    }

    async fn ask(&self, node: NodeId, address: &HostPort) -> Vec<Observation> {
        let call = Sealed::new(&ObserveNode);
        let asked = self.peers.call::<_, Answer>(
            address,
            Kind::Message,
            &call,
            Bytes::new(),
            ANSWER_TIMEOUT,
        );
        let cause = match asked.await {
            Ok((Ok((sender, found)), _)) if sender == node => return found,
            Ok((Ok((sender, _)), _)) => format!("node {sender} answers at its address"),
            Ok((Err(refusal), _)) => refusal.message,
            Err(error) => error.to_string(),
        };
        let cause =
            format!("node {} did not get the conditions of node {node}: {cause}", self.node_id);
        vec![Observation::new(&kinds::NOT_CHECKED, cause).on(node)]
    }

    async fn observe(self: &Arc<Self>) -> Vec<Observation> {
        let of_partitions = async {
            let Some(broker) = self.broker() else { return Some(Observations::default()) };
            let turn = self.turn.clone().lock_owned().await;
            let observed = spawn_on(
                &self.data,
                Box::pin(async move {
                    let mut found = Observations::default();
                    broker.observe(&mut found).await;
                    drop(turn);
                    found
                }),
            );
            observed.await.ok()
        };
        let observed = timeout(ANSWER_TIMEOUT * 3 / 4, of_partitions).await.ok().flatten();
        let mut found = observed.unwrap_or_else(|| {
            let (mut found, node) = (Observations::default(), self.node_id);
            let cause = format!("broker {node} could not examine its partitions in time: it is overloaded, or a disk hangs");
            found.add(Observation::new(&kinds::NOT_CHECKED, cause).on(node));
            found
        });
        self.observe_node(&mut found);
        found.into_vec()
    }

    /// Adds this node's observations about limits, the metadata disk, certificates, signing keys and the schema registry.
    fn observe_node(&self, found: &mut Observations) {
        let (node, broker) = (self.node_id, self.broker());
        let quotas =
            Vec::from_iter(broker.iter().filter_map(|it| it.quotas()).flat_map(|it| it.counted()));
        let largest_user = |of| broker.as_ref()?.clients().largest_user(of);
        self.refusals.lock().observe(node, &quotas, largest_user, time::now(), found);
        let mut add = |kind, cause: String| {
            found.add(Observation::new(kind, format!("node {node}: {cause}")).on(node))
        };
        if self.quorum.disk_stall() >= METADATA_STALL_MAX {
            add(
                &kinds::METADATA_DISK_STALLED,
                "a sync of the metadata log does not complete".to_owned(),
            );
        }
        if self.quorum.is_disk_full() {
            let cause = "its metadata disk is full, so it writes to preallocated space";
            add(&kinds::METADATA_DISK_FULL, cause.to_owned());
        }
        for cause in self.sasl.key_problems() {
            add(&kinds::OAUTH_KEYS_FAILING, cause);
        }
        if let Some(cause) = self.sasl.provider_problem() {
            add(&kinds::OIDC_FAILING, format!("new console logins fail: {cause}"));
        }
        for tls in self.tls.iter() {
            match tls.expiry() {
                Some((Expiry::Near, cause)) => add(&kinds::CERTIFICATE_EXPIRING, cause),
                Some((Expiry::Past, cause)) => add(&kinds::CERTIFICATE_EXPIRED, cause),
                None => {}
            }
            if let Some(cause) = tls.reload_failure() {
                add(&kinds::TLS_RELOAD_FAILING, cause);
            }
        }
        if let Some(error) = self.schema_registry.as_ref().and_then(|it| it.outage()) {
            add(
                &kinds::SCHEMA_REGISTRY_DOWN,
                format!("the last look-up of a schema failed: {error}"),
            );
        }
    }
}

impl Policy {
    /// Records that `limit` refused a client, so that health checks report it. The broker's quotas need not call this,
    /// because they count their own refusals.
    pub(crate) fn note_refusal(&self, limit: &str) {
        if let Some(monitor) = &self.monitor {
            monitor.refusals.lock().note(limit, None, time::now());
        }
    }

    /// Records a refusal if a member's join failed because its group is full. `setting` names the limit on the group's size.
    pub(crate) fn note_failed_join(&self, group: &str, setting: &str, code: ErrorCode) {
        if let (Some(monitor), ErrorCode::GroupMaxSizeReached) = (&self.monitor, code) {
            let limit = format!("group {group} has reached {setting}");
            monitor.refusals.lock().note(&limit, Some(group), time::now());
        }
    }
}
