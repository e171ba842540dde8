//! The state of this node, the quorum and single partitions, as this node knows it.

use super::AclOperation::Describe;
use super::{RequestContext, Resource, Service};
use crate::controller::Refusal;
use crate::metadata::Explanation;
use crate::protocol::native::QuorumStatus;

impl Service {
    /// Whether clients can be sent here. Needs no permission, as probes have no credentials.
    pub(crate) fn readiness(&self) -> Result<(), String> {
        self.node.readiness()
    }

    pub(crate) fn quorum_status(&self, context: &RequestContext) -> Result<QuorumStatus, Refusal> {
        self.authorize(context, Describe, Resource::Cluster)?;
        Ok(self.node.quorum_status())
    }

    /// Why a partition is in its current state; `None` if it does not exist.
    pub(crate) fn explain(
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
