//! Checks this node for problems (observations), and collects those of the other nodes and the node faults that the
//! active controller has diagnosed (findings).
//!
//! Invariant: the local checks run on the data runtime (the Tokio runtime that serves produce and fetch), because they
//! may wait for a partition's lock.

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{join, join_all, join3, join4};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::runtime::Handle;

use super::bridge_8::{self, ListFullDirectories};
use super::disks::DiskReader;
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
type Answer = (NodeId, Vec<Observation>);

#[derive(Debug)]
pub struct Monitor {
    pub(super) node_id: NodeId,
    pub(in crate::service) quorum: Quorum,
    /// Separate peer connections, opened on first use, so that a lost large frame does not hold up Raft and heartbeats.
    pub(super) peers: Peers,
    /// The connections that a broker's own calls use. `None` on a dedicated controller.
    pub(super) broker_peers: Option<Peers>,
    data: Handle,
    /// Held while this node checks itself for problems, so that repeated polls do not pile up threads on a hung disk.
    turn: Arc<tokio::sync::Mutex<()>>,
    pub(super) log_disks: DiskReader,
    pub(super) metadata_disk: DiskReader,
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
            broker_peers: policy.broker_peers.clone(),
            data,
            turn: Arc::default(),
            log_disks: DiskReader::default(),
            metadata_disk: DiskReader::default(),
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

    pub(super) fn broker(&self) -> Option<Arc<Broker>> {
        self.broker.get()?.upgrade()
    }

    /// Answers the frame if it asks for this node's problems. Returns `None` for any other call.
    pub fn serve(self: &Arc<Self>, frame: &Frame) -> Option<BoxFuture<'static, Reply>> {
        let sealed = Sealed::is_in(frame).then(|| Sealed::from_frame(frame))?.ok()?;
        let (this, kind) = (self.clone(), frame.kind);
        if sealed.open::<ListFullDirectories>().is_ok() {
            return Some(Box::pin(async move { bridge_8::list_full_directories(&this).await }));
        }
        sealed.open::<ObserveNode>().ok()?;
        Some(Box::pin(async move {
            let mut found = this.observe_on_request().await;
            bridge_8::adapt_answer(kind, &mut found);
            Reply::new(&Ok::<Answer, Refusal>((this.node_id, found)))
        }))
    }

    /// Returns this node's problems for its own log and metrics, without asking other nodes. On the active controller,
    /// the result includes the node faults that it has diagnosed.
    pub async fn observe_alone(self: &Arc<Self>) -> Vec<Observation> {
        let mut found = self.observe().await;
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

    /// Gathers the problems that all nodes observe, the brokers that this one cannot reach, the voters that cannot vote,
    /// and the node faults that the controller has diagnosed. `voters_within` limits the wait for the voters, which
    /// grows with the election timeout.
    pub(super) async fn gather(
        self: &Arc<Self>,
        voters_within: Option<Duration>,
        may_probe: bool,
    ) -> Vec<Observation> {
        let began = time::now();
        let probes = async { if may_probe { self.probe_peers().await } else { Vec::new() } };
        let voters = async {
            let Some(within) = voters_within else { return self.observe_voters().await };
            timeout(within, self.observe_voters()).await.unwrap_or_else(|_| {
                let cause = "the state of the voters is unknown: not all answered in time";
                vec![Observation::new(&kinds::NOT_CHECKED, cause)]
            })
        };
        let (mut found, probed, findings, voters) =
            join4(self.ask_nodes(), probes, self.findings(), voters).await;
        found.extend(probed.into_iter().chain(voters));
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

    /// Returns the faults of running nodes that can make it unsafe to stop `node`, and all node faults that the
    /// controller has diagnosed. Fails with the reason if the controller's diagnosis is unavailable.
    pub(in crate::service) async fn stop_blockers(
        self: &Arc<Self>,
        node: NodeId,
    ) -> Result<(Vec<Observation>, Vec<Finding>), String> {
        let (mut found, probed, findings) =
            join3(self.ask_nodes(), self.probe_peers(), self.findings()).await;
        let findings = findings?;
        found.extend(probed);
        // Stopping a full broker takes no space away.
        if found.iter().any(|it| it.kind.is(&kinds::DISK_FULL) && it.nodes == [node]) {
            found.retain(|it| !it.kind.is(&kinds::DISK_FULL));
        }
        let all = findings.iter().cloned().map(of_finding).chain(found);
        let is_relevant =
            |it: &Observation| it.kind.blocks_stop || it.kind.is(&kinds::VOTERS_SPLIT);
        let mut blockers = Vec::from_iter(all.filter(is_relevant));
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
    pub(super) async fn ask_nodes(self: &Arc<Self>) -> Vec<Observation> {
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
        let (mut found, others) = join(self.observe_on_request(), join_all(asked)).await;
        found.extend(others.into_iter().flatten());
        found
    }

    async fn ask(&self, node: NodeId, address: &HostPort) -> Vec<Observation> {
        let full = bridge_8::observe_log_directories(self, node, address);
        let (full, answer) = join(full, self.call::<Answer>(address, &ObserveNode)).await;
        let cause = match answer {
            Ok((sender, found)) if sender == node => {
                return found.into_iter().chain(full).collect();
            }
            Ok((sender, _)) => format!("node {sender} answers at its address"),
            Err(cause) => cause,
        };
        let cause =
            format!("node {} did not get the conditions of node {node}: {cause}", self.node_id);
        vec![Observation::new(&kinds::NOT_CHECKED, cause).on(node)]
    }

    /// Sends `call` to the node at `address`. Fails with the reason if it refuses or does not answer.
    pub(super) async fn call<R: DeserializeOwned>(
        &self,
        address: &HostPort,
        call: &(impl Message + Sync),
    ) -> Result<R, String> {
        let call = Sealed::new(call);
        let asked = self.peers.call(address, Kind::Message, &call, Bytes::new(), ANSWER_TIMEOUT);
        let (answer, _): (Result<R, Refusal>, _) = asked.await.map_err(|it| it.to_string())?;
        answer.map_err(|it| it.message)
    }

    /// As [`Self::observe`], with the checks that an idle cluster does not repeat by itself.
    async fn observe_on_request(self: &Arc<Self>) -> Vec<Observation> {
        let (mut found, splits) = join(self.observe(), self.probe_voters()).await;
        found.extend(splits);
        found.extend(
            self.quorum.election_obstacle().map(|it| Observation::new(&kinds::NO_CONTROLLER, it)),
        );
        found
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
        let (observed, of_logs, of_metadata) = join3(
            timeout(ANSWER_TIMEOUT * 3 / 4, of_partitions),
            self.observe_log_directories(),
            self.observe_metadata_disk(),
        )
        .await;
        let mut found = observed.ok().flatten().unwrap_or_else(|| {
            let (mut found, node) = (Observations::default(), self.node_id);
            let cause = format!("broker {node} could not examine its partitions in time: it is overloaded, or a disk hangs");
            found.add(Observation::new(&kinds::NOT_CHECKED, cause).on(node));
            found
        });
        of_logs.into_iter().chain(of_metadata).for_each(|it| found.add(it));
        self.observe_node(&mut found);
        found.into_vec()
    }

    /// Adds this node's observations about limits, metadata syncs, certificates, signing keys and the schema registry.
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
