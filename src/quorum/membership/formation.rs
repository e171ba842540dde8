//! How a cluster forms, and how a node joins one.
//!
//! All initial voters are started with the same list of each other. The one with the lowest node id asks the others for
//! their directory ids until it has all, mints the cluster id, writes the cluster down, tells the others, and
//! initialises Raft once a majority has written it down too. Whoever missed that asks, and is told. A node that finds
//! a cluster which it is not a voter of joins it as a learner (`members`). So does one whose disk was replaced while
//! it was away, which its own log does not say.
//!
//! Invariant: only the lowest node decides, only when every other has said that it belongs to no cluster, and each step
//! is durable before the next: after a crash at any point the same calls end in the same cluster. A disk that is not
//! in the list of voters never becomes one by this, whatever its node id is.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use openraft::async_runtime::WatchReceiver;

use crate::admission::gate::Obstacle;
use crate::metadata::MetadataImage;
use crate::net;
use crate::protocol::native::{
    FormReply, FormRequest, FormedCluster, FormedVoter, JoinReply, JoinRequest, Kind, Refused,
    WireError,
};
use crate::engine::spawn_until;
use crate::raft::Member;
use crate::recover::RECOVERY_ADVICE;
use crate::{Error, Inner, set_aside};
use crate::types::gather::Gather;
use crate::types::log::{debug, info, warn};
use crate::types::{HostPort, NodeId, random, tasks, time};

const RETRY: Duration = Duration::from_millis(15);
const CALL_TIMEOUT: Duration = Duration::from_secs(1);
/// Between two questions of a member whether it still is one.
const CONFIRM_INTERVAL: Duration = Duration::from_secs(1);
/// Shorter waits to join are not reported.
const QUIET_JOIN: Duration = Duration::from_secs(10);
/// An admitted node gets the first entries of the metadata log within this.
const QUIET_PUSH: Duration = Duration::from_secs(3);

impl Inner {
    pub(crate) async fn form_or_join(
        self: &Arc<Self>,
        seeds: &[(NodeId, HostPort)],
    ) -> Result<(), Error> {
        let seeds = self.checked_seeds(seeds)?;
        *self.seeds.lock() = seeds.clone();
        self.contacts.own_profile.lock().founders = seeds.keys().copied().collect();
        self.gate.on_seeds();
        let registered = self.images.borrow().broker(self.identity.node_id).cloned();
        let has_moved = registered.is_some_and(|it| it.registration.endpoints.peer != self.peer);
        let mut logged = Vec::new();
        while self.config.directory.cluster().is_none() {
            Box::pin(self.wait_for_compatible_peers()).await;
            let missing = self.form(&seeds).await?;
            if !missing.is_empty() && missing != logged {
                info!(missing = missing.join(","), "waiting for peers to start");
                logged = missing;
            }
            if self.config.directory.cluster().is_none() {
                tasks::sleep(RETRY).await;
            }
        }
        Box::pin(self.wait_for_compatible_peers()).await;
        let cluster = self.config.directory.cluster().expect("known since the loop above");
        self.identity.set_cluster_id(cluster.cluster_id);
        let is_voter = cluster.voters.iter().any(|voter| self.is_me(voter));
        self.gate.wait_for(|gate| gate.follows).await;
        let is_forming =
            !self.gate.state().cluster_has_log && !set_aside::exists(self.config.directory.path());
        // A cluster that has grown from this node alone was initialised long ago.
        let has_grown = cluster.voters.len() == 1 && seeds.len() > 1;
        if is_voter && is_forming && !has_grown && self.decides(&cluster.voters) {
            self.initialize(&cluster).await?;
        }
        let mut told = None;
        // Admission explains why a restarted node waits, but a new disk skips it.
        let is_new_disk = self.gate.is_confirmed();
        let (started, mut is_reported) = (time::now(), false);
        loop {
            match self.membership_of_me() {
                Some(member) if member.peer == self.peer => break,
                // A voter waits to be called by the one that initialises; only a changed address makes it ask.
                None if is_voter && !self.gate.state().cluster_has_log => {}
                // Nobody may lead at the moment, and whoever does later would look for this node elsewhere.
                Some(_) | None => {
                    self.gate.wait_for(|gate| gate.may_join).await;
                    let has_joined = self.join(&cluster, &seeds, &mut told).await?;
                    if has_joined && time::now() - started > QUIET_PUSH {
                        is_reported = true;
                        self.report_unreached();
                    }
                    if is_new_disk
                        && !has_joined
                        && !is_reported
                        && time::now() - started > QUIET_JOIN
                    {
                        is_reported = true;
                        self.report_stalled_join();
                    }
                }
            }
            tasks::sleep(RETRY).await;
        }
        if is_reported {
            self.gate.update(|gate| gate.obstacle = None);
        }
        self.gate.update(|gate| gate.relocations.clear());
        let confirming = confirm(Arc::downgrade(self), cluster, seeds);
        self.tasks.lock().push(spawn_until(&self.stopping, confirming));
        if has_moved {
            self.outlast_former_addresses().await;
        }
        Ok(())
    }

    fn report_stalled_join(&self) {
        let reason = format!(
            "this node is starting: no active controller has admitted it; check `kontiki quorum status` and start \
             any stopped voters. If voters were wiped, {RECOVERY_ADVICE}"
        );
        warn!(reason, "cannot join the quorum yet");
        self.gate.update(|gate| gate.obstacle = Some(Obstacle::NoController(reason)));
    }

    fn report_unreached(&self) {
        let reason = format!(
            "this node is starting: the active controller has admitted it, but its metadata has not arrived at {}; check \
             that address and the firewall. A controller that is also a broker needs \
             inter.broker.listener.name and that listener's security settings",
            self.peer
        );
        self.gate.update(|gate| gate.obstacle = Some(Obstacle::Other(reason)));
    }

    /// Waits until brokers that are registered at addresses they have left are fenced. Until then, this node would send
    /// clients there, where the original of a cloned cluster may be running.
    async fn outlast_former_addresses(&self) {
        self.gate.wait_for(|gate| gate.is_confirmed).await;
        let is_current = |image: &Arc<MetadataImage>| {
            let members = self.raft.server_metrics().borrow_watched().membership_config.clone();
            image.brokers.iter().all(|(node_id, broker)| {
                let peer = &broker.registration.endpoints.peer;
                broker.fenced
                    || *node_id == self.identity.node_id
                    || members.nodes().any(|(_, it)| it.node_id == *node_id && it.peer == *peer)
            })
        };
        // Sessions end long before this, unless the controller is starved.
        let patience = 20 * self.config.broker_session;
        let _ = tasks::timeout(patience, self.images.clone().wait_for(is_current)).await;
    }

    fn checked_seeds(
        &self,
        seeds: &[(NodeId, HostPort)],
    ) -> Result<BTreeMap<NodeId, HostPort>, Error> {
        let me = self.identity.node_id;
        let checked: BTreeMap<_, _> = seeds.iter().cloned().gather();
        if checked.len() != seeds.len() {
            return Err(Error::Formation(
                "the list of peers names a node id twice; give each node its own".to_owned(),
            ));
        }
        if checked.is_empty() {
            return Ok(BTreeMap::from([(me, self.peer.clone())]));
        }
        Ok(checked)
    }

    fn is_me(&self, voter: &FormedVoter) -> bool {
        voter.node_id == self.identity.node_id && voter.directory_id == self.identity.directory_id
    }

    fn decides(&self, voters: &[FormedVoter]) -> bool {
        voters.iter().map(|voter| voter.node_id).min() == Some(self.identity.node_id)
    }

    fn membership_of_me(&self) -> Option<Member> {
        let server = self.raft.server_metrics();
        let server = server.borrow_watched();
        server.membership_config.get_node(&self.me).cloned()
    }

    /// One round of asking everybody. Writes the cluster down if one is found or may be decided.
    /// Otherwise returns the peers that did not answer, as `ID@HOST:PORT`.
    pub(crate) async fn form(
        &self,
        seeds: &BTreeMap<NodeId, HostPort>,
    ) -> Result<Vec<String>, Error> {
        let me = self.identity.node_id;
        let others = seeds.iter().filter(|(node_id, _)| **node_id != me);
        let mut voters = vec![FormedVoter {
            node_id: me,
            directory_id: self.identity.directory_id,
            peer: self.peer.clone(),
        }];
        let mut missing = Vec::new();
        for (node_id, address) in others {
            match self.ask_to_form(*node_id, address, None).await? {
                None => missing.push(format!("{node_id}@{address}")),
                Some(FormReply { cluster: Some(cluster), .. }) => {
                    return self.adopt(&cluster).map(|()| Vec::new());
                }
                Some(FormReply { directory_id, .. }) => {
                    let peer = address.clone();
                    voters.push(FormedVoter { node_id: *node_id, directory_id, peer });
                }
            }
        }
        voters.sort_by_key(|voter| voter.node_id);
        let is_decider = seeds.contains_key(&me) && self.decides(&voters) && missing.is_empty();
        // Somebody may have told this node meanwhile.
        if !is_decider || self.config.directory.cluster().is_some() {
            return Ok(missing);
        }
        let path = self.config.directory.path();
        if set_aside::exists(path) {
            return Err(Error::Formation(format!(
                "the metadata in {} was set aside, and no node in --peers belongs to a cluster to rejoin; list the \
                 running nodes in --peers, or move the files back from the newest set-aside directory",
                path.display()
            )));
        }
        let configured = self.plan.get().and_then(|plan| plan.cluster_id);
        let cluster = FormedCluster { cluster_id: configured.unwrap_or_else(random::uuid), voters };
        info!(cluster_id = %cluster.cluster_id, "forming a cluster");
        self.adopt(&cluster).map(|()| Vec::new())
    }

    pub(crate) fn adopt(&self, cluster: &FormedCluster) -> Result<(), Error> {
        if let Some(plan) = self.plan.get() {
            plan.check_cluster_id("the quorum", cluster.cluster_id)?;
        }
        // On disk first: from then on this node answers for that cluster.
        self.config.directory.set_cluster(cluster)?;
        self.identity.set_cluster_id(cluster.cluster_id);
        Ok(())
    }

    /// `None` when nobody answers yet.
    async fn ask_to_form(
        &self,
        node_id: NodeId,
        address: &HostPort,
        decided: Option<FormedCluster>,
    ) -> Result<Option<FormReply>, Error> {
        let request = FormRequest {
            node_id: self.identity.node_id,
            directory_id: self.identity.directory_id,
            peer: self.peer.clone(),
            decided,
        };
        let asked = self.transport.call::<_, FormReply>(
            address,
            Kind::Form,
            &request,
            Bytes::new(),
            CALL_TIMEOUT,
        );
        match asked.await {
            Ok(reply) if reply.node_id != node_id => Err(Error::Formation(format!(
                "controller.quorum.voters (--peers) says that node {node_id} is at {address}, but node {} answers there; correct the \
                 list",
                reply.node_id
            ))),
            Ok(reply) => Ok(Some(reply)),
            Err(error) => self.is_final(address, error).map(|()| None),
        }
    }

    /// Most failures pass: the other node is starting. Some need an operator.
    pub(crate) fn is_final(
        &self,
        address: &HostPort,
        error: net::Error,
    ) -> Result<(), Error> {
        match error {
            net::Error::Refused { refused: Refused::OtherCluster { theirs }, .. } => {
                Err(Error::Formation(format!(
                    "the node at {address} belongs to cluster {theirs}, this one to another; correct the list of \
                     peers, or give this node an empty data directory to join that cluster. If that node was wiped \
                     instead, keep this node's data: {RECOVERY_ADVICE}"
                )))
            }
            net::Error::Refused { refused: Refused::DuplicateNodeId(node_id), .. } => {
                Err(Error::Formation(format!(
                    "another node, at {address}, has the id {node_id} too; give this node its own id"
                )))
            }
            net::Error::Remote(WireError::Failed(reason)) => Err(Error::Formation(reason)),
            other => {
                debug!(%address, error = %other, "not answered yet");
                Ok(())
            }
        }
    }

    /// Answers [`FormRequest`]. May be asked before this node knows its own list of peers.
    pub(crate) fn on_form(&self, request: &FormRequest) -> Result<FormReply, WireError> {
        let failed = |error: Error| WireError::Failed(error.to_string());
        if let (None, Some(decided)) = (self.config.directory.cluster(), &request.decided) {
            let expected: BTreeSet<NodeId> = self.seeds.lock().keys().copied().gather();
            let named: BTreeSet<NodeId> = decided.voters.iter().map(|v| v.node_id).gather();
            if !expected.is_empty() && expected != named {
                return Err(WireError::Failed(format!(
                    "node {} was started with the peers {named:?} and node {} with {expected:?}; start all initial \
                     nodes with the same list",
                    request.node_id, self.identity.node_id
                )));
            }
            if decided.voters.iter().any(|voter| self.is_me(voter)) {
                self.adopt(decided).map_err(failed)?;
            }
        }
        Ok(FormReply {
            node_id: self.identity.node_id,
            directory_id: self.identity.directory_id,
            cluster: self.config.directory.cluster(),
        })
    }

    /// Tells the other voters, and initialises Raft unless that was done before.
    async fn initialize(&self, cluster: &FormedCluster) -> Result<(), Error> {
        let majority = cluster.voters.len() / 2 + 1;
        let mut told = BTreeSet::from([self.identity.node_id]);
        while !self.is_initialized().await? {
            for voter in &cluster.voters {
                if told.contains(&voter.node_id) {
                    continue;
                }
                let decided = Some(cluster.clone());
                let reply = self.ask_to_form(voter.node_id, &voter.peer, decided).await?;
                match reply.and_then(|reply| reply.cluster) {
                    Some(theirs) if theirs.cluster_id == cluster.cluster_id => {
                        told.insert(voter.node_id);
                    }
                    Some(theirs) => {
                        return Err(Error::Formation(format!(
                            "node {} belongs to cluster {} already; give it an empty data directory",
                            voter.node_id, theirs.cluster_id
                        )));
                    }
                    None => {}
                }
            }
            if told.len() >= majority {
                let members: BTreeMap<_, _> = cluster
                    .voters
                    .iter()
                    .map(|voter| {
                        let member = Member { node_id: voter.node_id, peer: voter.peer.clone() };
                        (voter.directory_id.raft_node_id(), member)
                    })
                    .collect();
                // Refused only when it was done before, by a vote or an entry that arrived meanwhile.
                if let Err(error) = self.raft.initialize(members).await {
                    debug!(%error, "Raft was initialised before");
                    return Ok(());
                }
            } else {
                tasks::sleep(RETRY).await;
            }
        }
        Ok(())
    }

    async fn is_initialized(&self) -> Result<bool, Error> {
        self.raft.is_initialized().await.map_err(|_| Error::ShutDown)
    }

    /// One round of asking for membership, wherever the active controller may be. Whether it was granted; `told`: why not,
    /// the last time.
    async fn join(
        &self,
        cluster: &FormedCluster,
        seeds: &BTreeMap<NodeId, HostPort>,
        told: &mut Option<String>,
    ) -> Result<bool, Error> {
        let request = JoinRequest {
            node_id: self.identity.node_id,
            directory_id: self.identity.directory_id,
            peer: self.peer.clone(),
        };
        // A voter that has moved may be the active controller itself, and be deposed before that is decided.
        let here = tasks::timeout(CALL_TIMEOUT, self.on_join(None, request.clone())).await;
        if let Ok(Ok(JoinReply::Joined)) = here {
            return Ok(true);
        }
        let mut addresses: Vec<HostPort> = self.gate.state().answering.into_iter().collect();
        addresses.extend(seeds.values().rev().cloned());
        // A last resort: another copy of this cluster may run where it was formed.
        let members = self.raft.server_metrics().borrow_watched().membership_config.clone();
        let mut listed: Vec<_> = members.nodes().map(|(_, member)| member.peer.clone()).collect();
        if listed.is_empty() {
            listed.extend(cluster.voters.iter().map(|voter| voter.peer.clone()));
        }
        let (mut asked, mut is_answered) = (BTreeSet::new(), false);
        while let Some(address) = addresses.pop().or_else(|| listed.pop().filter(|_| !is_answered))
        {
            if address == self.peer || !asked.insert(address.clone()) {
                continue;
            }
            let call = self.transport.call::<_, JoinReply>(
                &address,
                Kind::Join,
                &request,
                Bytes::new(),
                CALL_TIMEOUT,
            );
            let reply = call.await;
            is_answered |= matches!(reply, Ok(_) | Err(net::Error::Remote(_)));
            match reply {
                Ok(JoinReply::Joined) => {
                    *self.contacts.admitted_by.lock() = Some(address);
                    return Ok(true);
                }
                Ok(JoinReply::NotLeader { leader }) => addresses.extend(leader),
                Ok(JoinReply::Refused { reason }) => return Err(Error::Formation(reason)),
                Err(net::Error::Remote(error)) => tell(told, error.to_string()),
                // Where a member was when the cluster formed, there may be anybody now.
                Err(error @ net::Error::Refused { refused: Refused::OtherCluster { .. }, .. })
                    if !seeds.values().any(|seed| *seed == address) =>
                {
                    debug!(%address, %error, "no member answers there");
                }
                Err(error) => self.is_final(&address, error)?,
            }
        }
        if !is_answered {
            let asked: Vec<String> = asked.iter().map(ToString::to_string).collect();
            let reason = match asked.is_empty() {
                true => "no active controller has been elected yet".to_owned(),
                false => format!("no quorum member is reachable at {}", asked.join(", ")),
            };
            tell(told, reason);
        }
        Ok(false)
    }
}

/// Asks until the active controller has this disk as a member, which is at once unless another one took its place.
async fn confirm(node: Weak<Inner>, cluster: FormedCluster, seeds: BTreeMap<NodeId, HostPort>) {
    let mut told = None;
    let Some(gate) = node.upgrade().map(|node| node.gate.clone()) else { return };
    loop {
        gate.wait_for(|gate| gate.may_join).await;
        let Some(node) = node.upgrade() else { return };
        match node.join(&cluster, &seeds, &mut told).await {
            Ok(true) => return,
            Ok(false) => {}
            Err(error) => tell(&mut told, error.to_string()),
        }
        drop(node);
        tasks::sleep(CONFIRM_INTERVAL).await;
    }
}

/// Says why this node still waits, unless that was said last.
fn tell(told: &mut Option<String>, reason: String) {
    if told.as_ref() != Some(&reason) {
        info!(reason, "quorum membership not confirmed yet; retrying");
        *told = Some(reason);
    }
}

#[cfg(test)]
#[path = "formation_test.rs"]
mod tests;
