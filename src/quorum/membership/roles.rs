//! What `process.roles` means for the quorum: who may vote, changes of role, and the readiness of a controller.
//!
//! Invariant: a node starts without a role only after it has handed over what that role holds, its vote or its replicas.

use std::sync::{Arc, Weak};
use std::time::Duration;

use openraft::Instant as _;
use openraft::async_runtime::WatchReceiver;

use super::discovery::Plan;
use super::introduction::introduce;
use crate::admission::gate::Obstacle;
use crate::controller::{ControllerCall, ControllerReply, ControllerRequest};
use crate::controller_loop::ControllerLoop;
use crate::engine::spawn_until;
use crate::types::log::{info, warn};
use crate::types::roles::Roles;
use crate::types::{NodeId, RaftNodeId, tasks};
use crate::{Error, Inner, Quorum};

const RETRY: Duration = Duration::from_millis(200);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

impl Quorum {
    /// Sets the node's configured roles and quorum settings, after checking them against the stored metadata. Call it
    /// once, before requests from other nodes are served.
    pub fn set_plan(&self, plan: Plan) -> Result<(), Error> {
        let inner = &self.inner;
        let node_id = inner.identity.node_id;
        if let Some(stored) = inner.config.directory.cluster_id() {
            plan.check_cluster_id("this node's data directory", stored)?;
        }
        if plan.roles == Roles::Broker && inner.is_voter() {
            return Err(Error::Formation(format!(
                "process.roles=broker, but node {node_id} is a voter of the metadata quorum; start it with its \
                 previous settings, run `kontiki quorum remove {node_id}`, then change the role. If it was removed while \
                 stopped, it must run once with its previous settings to learn of that"
            )));
        }
        if plan.roles == Roles::Controller && inner.replica_count() > 0 {
            return Err(Error::Formation(format!(
                "process.roles=controller, but node {node_id} holds {} partition replicas; start it with its \
                 previous settings, move them with `kontiki partition move`, then change the role",
                inner.replica_count()
            )));
        }
        inner.contacts.own_profile.lock().roles = plan.roles;
        inner.plan.set(plan).expect("set once");
        Ok(())
    }

    /// Whether this node is in contact with an active controller, or is one. `Err` says why not.
    pub fn readiness(&self) -> Result<(), String> {
        self.check_ready().map_err(|it| it.to_string())
    }

    /// Whether this node is not ready because no active controller answers it.
    pub fn lacks_controller(&self) -> bool {
        matches!(self.check_ready(), Err(Obstacle::NoController(_)))
    }

    fn check_ready(&self) -> Result<(), Obstacle> {
        let inner = &self.inner;
        inner.gate.state().first_obstacle().map_or(Ok(()), Err)?;
        let is_in_contact = match inner.leader() {
            _ if *inner.stopping.borrow() => {
                return Err(Obstacle::Other("shutting down".to_owned()));
            }
            None => false,
            Some((id, _)) if id == inner.me => {
                let acked = inner.raft.data_metrics().borrow_watched().last_quorum_acked;
                self.status().voters.len() == 1
                    || acked.is_some_and(|acked| acked.elapsed() < inner.contacts.silence_max)
            }
            Some((_, leader)) => inner.contacts.heard().contains(&leader.node_id),
        };
        match (is_in_contact, inner.gate.is_confirmed()) {
            (true, true) => Ok(()),
            (true, false) => {
                Err(Obstacle::Other("catching up with the cluster's metadata".to_owned()))
            }
            (false, _) => Err(Obstacle::NoController("no active controller".to_owned())),
        }
    }
}

impl Inner {
    fn is_voter(&self) -> bool {
        let members = self.raft.server_metrics().borrow_watched().membership_config.clone();
        members.voter_ids().any(|voter| voter == self.me)
    }

    fn replica_count(&self) -> usize {
        let image = self.images.borrow().clone();
        let partitions = image.topics.values().flat_map(|topic| &topic.partitions);
        partitions.filter(|it| it.replicas.contains(&self.identity.node_id)).count()
    }

    pub(crate) fn is_broker_only(&self) -> bool {
        self.plan.get().is_some_and(|plan| plan.roles == Roles::Broker)
    }

    /// Starts the task that brings the cluster's metadata in line with this member's roles.
    pub(crate) fn settle_roles(self: &Arc<Self>, plan: &Plan) {
        let settling = Box::pin(settle(Arc::downgrade(self), plan.clone()));
        self.tasks.lock().push(spawn_until(&self.stopping, settling));
    }

    async fn request(&self, request: ControllerRequest) -> Option<ControllerReply> {
        let call = ControllerCall::new(format!("node-{}", self.identity.node_id), request);
        self.submit(call, REQUEST_TIMEOUT).await.ok()?.ok()
    }

    /// Makes one attempt to align this node's broker registration and voter status with its roles. `None` means
    /// that the caller must retry.
    async fn try_to_settle(&self, plan: &Plan) -> Option<()> {
        let node_id = self.identity.node_id;
        let ControllerReply::Quorum(status) =
            self.request(ControllerRequest::DescribeQuorum).await?
        else {
            return None;
        };
        self.images.clone().wait_for(|image| image.index >= status.applied_index).await.ok()?;
        let is_fenced = self.images.borrow().broker(node_id).map(|broker| broker.fenced);
        match (plan.roles, is_fenced) {
            (Roles::Controller, Some(false)) => return None,
            (Roles::Controller, Some(true)) if self.replica_count() == 0 => {
                self.request(ControllerRequest::UnregisterBroker { node_id }).await?;
                info!("removed the broker registration of this dedicated controller");
            }
            (Roles::Controller, Some(true)) => warn!(
                replicas = self.replica_count(),
                "replicas assigned to this dedicated controller are offline; move them with `kontiki partition move`"
            ),
            _ => {}
        }
        match (plan.roles, status.voter_ids().contains(&node_id)) {
            (Roles::Broker, true) => warn!(
                "the quorum still counts this broker-only node as a voter; run `kontiki quorum remove {node_id}`"
            ),
            (_, true) if plan.auto_join => info!("this controller has joined the voters"),
            (Roles::Broker, false) | (_, true) => {}
            (_, false) if plan.auto_join => {
                self.request(ControllerRequest::AddVoter { node_id }).await?;
                return None;
            }
            (_, false) => {
                info!(
                    "this controller is a learner; `kontiki quorum add {node_id}` makes it a voter"
                );
            }
        }
        Some(())
    }
}

async fn settle(node: Weak<Inner>, plan: Plan) {
    while let Some(node) = node.upgrade() {
        if node.try_to_settle(&plan).await.is_some() {
            return;
        }
        drop(node);
        tasks::sleep(RETRY).await;
    }
}

impl ControllerLoop {
    pub(crate) fn is_known_broker_only(&self, node_id: NodeId) -> bool {
        let profiles = self.tools.contacts.profiles();
        profiles.iter().any(|(id, profile)| *id == node_id && profile.roles == Roles::Broker)
    }

    /// Asks the quorum members with the Raft ids `disks` for their `process.roles` before they become voters. Fails if
    /// one is a broker only, or does not answer.
    pub(crate) fn check_may_vote(
        &self,
        disks: &[RaftNodeId],
    ) -> impl Future<Output = Result<(), String>> + Send + use<> {
        let members = self.server.borrow_watched().membership_config.clone();
        let candidates: Vec<_> =
            disks.iter().filter_map(|id| members.get_node(id).cloned()).collect();
        let transport = self.tools.transport.clone();
        let (identity, contacts) = (self.tools.identity.clone(), self.tools.contacts.clone());
        async move {
            for candidate in candidates {
                let node_id = candidate.node_id;
                let answer = introduce(&transport, &identity, &contacts, &candidate.peer).await;
                if answer.map_err(|_| format!("node {node_id} does not answer"))?.is_broker_only() {
                    return Err(format!(
                        "node {node_id} has process.roles=broker; restart it with the controller role first"
                    ));
                }
            }
            Ok(())
        }
    }
}
