//! The state of this node, the quorum and single partitions, as this node knows it.

use super::AclOperation::Describe;
use super::{RequestContext, Resource, Service};
use crate::controller::Refusal;
use crate::metadata::Explanation;
use crate::metadata::demotion::Symptom;
use crate::protocol::native::QuorumStatus;
use crate::types::{ClusterId, NodeId};

/// The error message, with cause and remedy, for an operation that failed because there is no active controller.
pub const NO_CONTROLLER: &str = "no active controller answers; start a majority of the voters, or check the network \
    between them (`kontiki quorum status` lists them)";

impl Service {
    /// Whether this node has lost contact with the active controller. Asks no other node.
    pub fn lacks_controller(&self) -> bool {
        self.policy.quorum.as_ref().is_some_and(|quorum| quorum.lacks_controller())
    }

    /// Checks whether this node is ready to serve clients; the error is the reason why not. Needs no permission, because
    /// readiness probes have no credentials.
    pub fn readiness(&self) -> Result<(), String> {
        self.node.readiness()?;
        self.check_connected()?;
        self.policy.acl_guard.as_ref().map_or(Ok(()), |guard| guard.readiness())?;
        self.policy.awaited_users.readiness(&self.node.image())
    }

    /// Fails if the active controller has demoted this broker (moved partition leadership away from it) because its
    /// inter-broker connections fail. A broker with a wrong address or login can still register, and only the
    /// controller can tell which broker is at fault.
    fn check_connected(&self) -> Result<(), String> {
        let mut demotions = self.node.image().demotions();
        match demotions.remove(&self.node.quorum_status().node_id) {
            Some(it) if matches!(it.symptom, Symptom::Unreachable | Symptom::CannotConnect) => {
                Err(format!("{}; {}", it.cause, it.symptom.remedy()))
            }
            _ => Ok(()),
        }
    }

    /// Checks the permission to read this node's metrics and diagnostics: Describe on the cluster.
    pub fn authorize_monitoring(&self, context: &RequestContext) -> Result<(), Refusal> {
        self.authorize(context, Describe, Resource::Cluster)
    }

    /// Returns true if the caller may describe `resource`. It logs no denial, so it suits filtering a listing.
    pub fn may_describe(&self, context: &RequestContext, resource: Resource<'_>) -> bool {
        self.allows(context, Describe, resource)
    }

    /// The cluster id and the active controller. As in Kafka, every client may know them.
    pub(crate) fn cluster_identity(&self) -> (ClusterId, Option<NodeId>) {
        let status = self.node.quorum_status();
        (status.cluster_id, status.leader_id)
    }

    pub fn quorum_status(&self, context: &RequestContext) -> Result<QuorumStatus, Refusal> {
        self.authorize(context, Describe, Resource::Cluster)?;
        Ok(self.node.quorum_status())
    }

    /// Why a partition is in its current state; `None` if it does not exist.
    pub fn explain(
        &self,
        context: &RequestContext,
        topic: &str,
        partition: i32,
    ) -> Result<Option<Explanation>, Refusal> {
        self.authorize(context, Describe, Resource::Topic(topic))?;
        let voters = self.node.quorum_status().voter_ids();
        Ok(self.node.image().explain(topic, partition, &voters))
    }
}
