//! How a node with Kafka's quorum settings finds its cluster, or the controllers to form one with.
//!
//! Bootstrap servers are addresses without node ids, and there is no storage format step that names a cluster's initial
//! voters (its *founders*). So every such node keeps introducing itself to the configured controllers and the current
//! voters. A node with an empty disk joins the cluster of any node that it meets, including one that contacted it.
//!
//! Invariant: a cluster is formed only when every configured controller has answered, none belongs to a cluster, all
//! name the same founders, and no member of a cluster has called for [`LISTEN_BEFORE_FORMING`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use openraft::async_runtime::WatchReceiver;

use super::introduction::Introduced;
use crate::admission::gate::Obstacle;
use crate::engine::spawn_until;
use crate::net;
use crate::protocol::native::{FormedCluster, Refused};
use crate::recover::RECOVERY_ADVICE;
use crate::types::gather::Gather;
use crate::types::log::{info, warn};
use crate::types::roles::Roles;
use crate::types::{ClusterId, HostPort, NodeId, tasks, time};
use crate::{Error, Inner, Quorum};

const INTRODUCTION_INTERVAL: Duration = Duration::from_millis(500);
/// How long a node listens for an existing cluster before it forms a new one. Running members call several
/// times within this period.
const LISTEN_BEFORE_FORMING: Duration = Duration::from_secs(2);
const RETRY: Duration = Duration::from_millis(50);

/// A node's configured roles and quorum settings, by which it finds or forms its cluster.
#[derive(Debug, Clone)]
pub struct Plan {
    pub roles: Roles,
    pub voters: Vec<(NodeId, HostPort)>,
    /// The addresses of controllers to contact (`controller.quorum.bootstrap.servers`). Used only if `voters` is empty.
    pub bootstrap_servers: Vec<HostPort>,
    pub cluster_id: Option<ClusterId>,
    /// If true, a controller that joins an existing cluster makes itself a voter.
    pub auto_join: bool,
    /// True if a log directory has belonged to a cluster, so this node must not form a new one.
    pub has_logs: bool,
}

impl Plan {
    /// Returns the ids and addresses of the configured controllers. Bootstrap servers get negative placeholder ids.
    pub fn seeds(&self) -> Vec<(NodeId, HostPort)> {
        if !self.voters.is_empty() {
            return self.voters.clone();
        }
        (i32::MIN..0).map(NodeId).zip(self.bootstrap_servers.iter().cloned()).collect()
    }

    fn addresses(&self) -> BTreeSet<HostPort> {
        self.seeds().into_iter().map(|(_, address)| address).gather()
    }

    /// Returns the ids and addresses of the configured controllers. A bootstrap server that answered in `round` appears
    /// with its real id and advertised address instead of a placeholder id.
    fn identified_seeds(&self, round: &Round) -> BTreeMap<NodeId, HostPort> {
        let identify = |(id, address): (NodeId, HostPort)| match round.get(&address) {
            Some(Ok(Introduced { node, profile })) if self.voters.is_empty() => {
                (node.node_id, profile.as_ref().map_or(address, |it| it.peer.clone()))
            }
            _ => (id, address),
        };
        self.seeds().into_iter().map(identify).gather()
    }

    pub(crate) fn check_cluster_id(&self, holder: &str, found: ClusterId) -> Result<(), Error> {
        match self.cluster_id {
            Some(configured) if configured != found => Err(Error::Formation(format!(
                "cluster.id is {configured}, but {holder} belongs to cluster {found}; correct or remove cluster.id"
            ))),
            _ => Ok(()),
        }
    }
}

/// Why a node cannot form a cluster yet.
struct Delay {
    reason: String,
    /// True if another node has just started. It listens first, and then agrees.
    is_usual: bool,
}

impl From<String> for Delay {
    fn from(reason: String) -> Self {
        Self { reason, is_usual: false }
    }
}

type Round = BTreeMap<HostPort, Result<Introduced, net::Error>>;

fn answers(round: &Round) -> impl Iterator<Item = (&HostPort, &Introduced)> {
    round.iter().filter_map(|(address, answer)| Some((address, answer.as_ref().ok()?)))
}

impl Quorum {
    /// Forms or joins a cluster, and waits until it has a format level that this release serves.
    pub async fn enter(&self, voters: &[(NodeId, HostPort)]) -> Result<(), Error> {
        self.become_member(voters).await?;
        self.inner.wait_for_floor().await?;
        if let Some(plan) = self.inner.plan.get() {
            self.inner.settle_roles(plan);
        }
        self.inner.record_format_levels().await
    }

    /// Finds the cluster through the Kafka-style quorum settings if [`Quorum::set_plan`] supplied them, and otherwise
    /// through `voters`, like [`Quorum::form_or_join`].
    async fn become_member(&self, voters: &[(NodeId, HostPort)]) -> Result<(), Error> {
        let inner = &self.inner;
        let Some(plan) = inner.plan.get() else { return inner.form_or_join(voters).await };
        inner.seeds.lock().extend(plan.voters.iter().cloned());
        let round = inner.find_cluster(plan).await?;
        if let Some((address, _)) = answers(&round).find(|(_, it)| inner.is_namesake(it)) {
            return Err(namesake_error(address));
        }
        let introducing = keep_introducing(Arc::downgrade(inner), plan.clone());
        inner.tasks.lock().push(spawn_until(&inner.stopping, introducing));
        let mut seeds = plan.identified_seeds(&round);
        for (address, member) in answers(&round).filter(|(_, it)| inner.is_in_my_cluster(it)) {
            // The only configured controller may be this node, with a new disk.
            if !inner.is_founder() {
                seeds.entry(member.node.node_id).or_insert_with(|| address.clone());
            }
        }
        inner.form_or_join(&Vec::from_iter(seeds)).await
    }
}

impl Inner {
    async fn introduce_to_all(&self, addresses: BTreeSet<HostPort>) -> Round {
        let asking = FuturesUnordered::new();
        for address in addresses {
            asking.push(async move {
                let answer = match address == self.peer {
                    true => Ok(self.own_introduction()),
                    false => self.introduce(&address).await,
                };
                (address, answer)
            });
        }
        asking.collect().await
    }

    /// Finds or forms this node's cluster. Once the cluster's identity is stored on disk, returns the answers of the
    /// nodes that were contacted last.
    async fn find_cluster(&self, plan: &Plan) -> Result<Round, Error> {
        if self.config.directory.cluster().is_some() {
            return Ok(self.introduce_to_all(plan.addresses()).await);
        }
        info!("no cluster on disk; waiting for the configured controllers");
        let (started, configured, mut logged) = (time::now(), plan.addresses(), String::new());
        loop {
            let has_listened = time::now() - started >= LISTEN_BEFORE_FORMING;
            let callers = self.contacts.profiles().into_iter().map(|(_, profile)| profile.peer);
            let mut round = Round::new();
            let addresses = callers.chain(configured.clone()).collect();
            for (address, answer) in self.introduce_to_all(addresses).await {
                match answer {
                    Err(error @ net::Error::Refused { .. }) if configured.contains(&address) => {
                        self.is_final(&address, error)?;
                    }
                    answer => drop(round.insert(address, answer)),
                }
            }
            self.adopt_from(plan, &round)?;
            if self.config.directory.cluster().is_none() && has_listened {
                match self.founders(plan, &round).await {
                    Ok(founders) => drop(self.form(&founders).await?),
                    Err(Delay { reason, is_usual }) => {
                        if time::now() - started > 2 * LISTEN_BEFORE_FORMING
                            && logged != reason
                            && !is_usual
                        {
                            warn!(reason, "waiting to form or join a cluster");
                            logged.clone_from(&reason);
                        }
                        let reason = format!("this node is starting: {reason}");
                        self.gate.update(|state| state.obstacle = Some(Obstacle::Other(reason)));
                    }
                }
            }
            if self.config.directory.cluster().is_some() {
                self.gate.update(|state| state.obstacle = None);
                return Ok(round);
            }
            tasks::sleep(RETRY).await;
        }
    }

    /// Takes on the cluster identity of a configured controller, or else of a node that contacted this one.
    fn adopt_from(&self, plan: &Plan, round: &Round) -> Result<(), Error> {
        let configured = plan.addresses();
        let members = answers(round).filter_map(|(at, it)| Some((at, it.node.cluster.as_ref()?)));
        let found = members.min_by_key(|(address, _)| !configured.contains(address));
        let (None, Some((address, cluster))) = (self.config.directory.cluster(), found) else {
            return Ok(());
        };
        // A configured controller that is down may belong to another cluster than the caller.
        let is_answered = |address| matches!(round.get(address), Some(Ok(_)));
        if !configured.contains(address) && !configured.iter().all(is_answered) {
            return Ok(());
        }
        info!(cluster_id = %cluster.cluster_id, %address, "found a cluster to join");
        if !configured.contains(address) {
            warn!("no listed controller has this cluster's metadata; {RECOVERY_ADVICE}");
        }
        self.adopt(cluster)
    }

    /// The nodes to form a cluster with, or why this node cannot form one yet.
    async fn founders(
        &self,
        plan: &Plan,
        round: &Round,
    ) -> Result<BTreeMap<NodeId, HostPort>, Delay> {
        let mut listed = Vec::new();
        for address in plan.addresses() {
            let answer = match round.get(&address) {
                // The list of voters identifies this node by its id.
                _ if plan.voters.contains(&(self.identity.node_id, address.clone())) => continue,
                Some(Ok(answer)) => answer,
                Some(Err(error)) => return Err(format!("no answer from {address}: {error}").into()),
                None => return Err(format!("{address} refused the connection").into()),
            };
            if answer.is_broker_only() {
                return Err(format!("{address} is listed as a controller but is a broker").into());
            }
            let is_alias = answer.node.node_id == self.identity.node_id && address != self.peer;
            if is_alias && has_several_hosts(&address).await {
                return Err(format!(
                    "{address} resolves to several hosts; list each controller in controller.quorum.bootstrap.servers"
                ).into());
            }
            listed.push(answer);
        }
        let seeds = plan.identified_seeds(round);
        if plan.roles == Roles::Broker || !seeds.contains_key(&self.identity.node_id) {
            return Err("the listed controllers have not formed a cluster, and this node is not one of them"
                .to_owned().into());
        }
        if plan.has_logs {
            return Err(
                "its log directories belong to a cluster, but its metadata is missing and no member of that cluster \
                 answers; start the other nodes, or restore the metadata directory"
                    .to_owned().into());
        }
        if let Some(node_id) = self.contacts.heard().first() {
            return Err(format!(
                "node {node_id} expects a member of its cluster at this address; list that cluster's controllers"
            ).into());
        }
        for (node_id, caller) in self.contacts.profiles() {
            if !caller.founders.is_empty() && !matches!(round.get(&caller.peer), Some(Ok(_))) {
                return Err(format!(
                    "node {node_id} may belong to a cluster, but does not answer at {}",
                    caller.peer
                )
                .into());
            }
        }
        let founders: BTreeSet<_> = seeds.keys().copied().gather();
        self.contacts.own_profile.lock().founders.clone_from(&founders);
        let differs =
            |it: &&Introduced| it.profile.as_ref().is_some_and(|it| it.founders != founders);
        let is_undecided =
            |it: &Introduced| it.profile.as_ref().is_some_and(|it| it.founders.is_empty());
        match listed.into_iter().filter(differs).min_by_key(|it| is_undecided(it)) {
            None => Ok(seeds),
            Some(other) if is_undecided(other) => {
                let id = other.node.node_id;
                let reason = format!("node {id} is still looking for the other initial voters");
                Err(Delay { reason, is_usual: true })
            }
            Some(other) => Err(format!(
                "node {} has not agreed on the initial voters; all must list the same controllers",
                other.node.node_id
            )
            .into()),
        }
    }

    pub(crate) fn is_founder(&self) -> bool {
        let mut founders = self.config.directory.cluster().into_iter().flat_map(|it| it.voters);
        founders.any(|voter| voter.directory_id == self.identity.directory_id)
    }

    fn is_in_my_cluster(&self, other: &Introduced) -> bool {
        other.node.cluster.as_ref().map(|it| it.cluster_id) == self.identity.cluster_id()
    }

    /// Returns true if `other` belongs to a separately formed cluster with the same id, which the
    /// `cluster.id` setting makes possible.
    fn is_namesake(&self, other: &Introduced) -> bool {
        let founders = |cluster: &FormedCluster| -> BTreeSet<_> {
            cluster.voters.iter().map(|voter| voter.directory_id).collect()
        };
        let both = self.config.directory.cluster().zip(other.node.cluster.as_ref());
        self.is_in_my_cluster(other)
            && both.is_some_and(|(ours, theirs)| founders(&ours).is_disjoint(&founders(theirs)))
    }

    /// Returns true unless the node at `address` may belong to a separately formed cluster with the same cluster id.
    /// Call it just after that node has answered.
    pub(crate) async fn shares_founders(&self, address: &HostPort) -> bool {
        if self.plan.get().is_none() {
            return true;
        }
        let Ok(other) = self.introduce(address).await else { return false };
        let is_namesake = self.is_namesake(&other);
        if is_namesake && !self.gate.is_confirmed() {
            self.config.fault.stop(&namesake_error(address).to_string());
        }
        !is_namesake
    }
}

fn namesake_error(address: &HostPort) -> Error {
    Error::Formation(format!(
        "the node at {address} formed another cluster with the same cluster.id, probably after losing its data \
         directory; if most voters are intact, empty that directory and start that node after them. Otherwise \
         {RECOVERY_ADVICE}"
    ))
}

/// Returns true if `address` resolves to several hosts. Each controller behind such a name could reach itself, and
/// assume that it is the only one.
async fn has_several_hosts(address: &HostPort) -> bool {
    let found = tokio::net::lookup_host((address.host.as_str(), address.port)).await;
    let ips = found.into_iter().flatten().map(|found| found.ip()).filter(|ip| !ip.is_loopback());
    let (v4, v6): (BTreeSet<_>, BTreeSet<_>) = ips.partition(|ip| ip.is_ipv4());
    v4.len() > 1 || (v4.is_empty() && v6.len() > 1)
}

async fn keep_introducing(node: Weak<Inner>, plan: Plan) {
    let mut reported = BTreeSet::new();
    while let Some(node) = node.upgrade() {
        let members = node.raft.server_metrics().borrow_watched().membership_config.clone();
        let mut addresses = plan.addresses();
        // The stored membership of a copy names the original cluster.
        if node.gate.is_confirmed() {
            let voters = members.voter_ids().filter_map(|id| members.get_node(&id));
            addresses.extend(voters.map(|voter| voter.peer.clone()));
        }
        let round = node.introduce_to_all(addresses).await;
        for (address, answer) in &round {
            if let Err(net::Error::Refused { refused: Refused::OtherCluster { theirs }, .. }) =
                answer
                && reported.insert(address.clone())
            {
                warn!(
                    %address,
                    cluster_id = %theirs,
                    "a controller belongs to another cluster; check its address. If it was wiped, {RECOVERY_ADVICE}"
                );
            }
        }
        let seeds = plan.identified_seeds(&round);
        node.seeds.lock().extend(seeds.into_iter().filter(|(node_id, _)| node_id.0 >= 0));
        drop(node);
        tasks::sleep(INTRODUCTION_INTERVAL).await;
    }
}
