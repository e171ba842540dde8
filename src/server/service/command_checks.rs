//! Native calls that tell an admin command whether a change would be allowed, and whether a result is complete.
//!
//! Kafka's `authorized_operations` field cannot replace these calls. It lacks Delete on the cluster, which allows
//! deleting any topic, and a command that stopped because of that field would leave no denial in the audit log.

use serde::{Deserialize, Serialize};

use super::AclOperation::{self, Describe};
use super::envelope::{ClientCall, Query};
use super::{BrokerService, RequestContext, Resource, Service};
use crate::client::coordinators::ListCoordinators;
use crate::controller::Refusal;
use crate::controller::envelope::Access;
use crate::metadata::InternalTopic;
use crate::metadata::security::ResourceType;
use crate::protocol::ErrorCode;
use crate::protocol::envelope::{Message, Schema};
use crate::types::NodeId;

impl ClientCall for ListCoordinators {
    type Reply = Vec<NodeId>;

    fn access(&self) -> Access {
        Access::AnyClient
    }

    async fn serve(
        self,
        service: &BrokerService,
        _: &RequestContext,
    ) -> Result<Vec<NodeId>, Refusal> {
        let internal =
            InternalTopic::of_name(&self.topic).ok_or_else(|| invalid("internal topic"))?;
        let image = service.broker.image();
        let Some(topic) = image.topic(internal.name()) else { return Ok(Vec::new()) };
        let live = |id: NodeId| {
            if image.broker(id).is_some_and(|it| !it.fenced) { id } else { NodeId::NONE }
        };
        Ok(topic.partitions.iter().map(|it| live(it.leader)).collect())
    }
}

/// A call that fails unless the caller has the given permission. `operation` and `resource_type` use Kafka's names.
#[derive(Debug, Serialize, Deserialize)]
pub struct CheckAccess {
    operation: String,
    resource_type: String,
    name: String,
}

impl CheckAccess {
    pub fn new(operation: AclOperation, resource: Resource<'_>) -> Self {
        let (resource_type, name) = resource.type_and_name();
        Self {
            operation: operation.name().to_owned(),
            resource_type: resource_type.name().to_owned(),
            name: name.unwrap_or_default().to_owned(),
        }
    }
}

impl Message for CheckAccess {
    const SCHEMA: Schema = Schema { name: "CheckAccess", number: 11, version: 1, level: 6 };
}

impl Query for CheckAccess {
    type Reply = ();

    fn access(&self) -> Access {
        Access::AnyClient
    }

    fn answer(self, service: &Service, context: &RequestContext) -> Result<(), Refusal> {
        let operation =
            AclOperation::from_name(&self.operation).ok_or_else(|| invalid("operation"))?;
        let resource = match ResourceType::from_name(&self.resource_type) {
            Some(ResourceType::Cluster) => Resource::Cluster,
            Some(ResourceType::Topic) => Resource::Topic(&self.name),
            Some(ResourceType::Group) => Resource::Group(&self.name),
            _ => return Err(invalid("resource type")),
        };
        service.authorize(context, operation, resource)
    }
}

/// A call that checks whether the caller could delete a topic, without deleting it.
#[derive(Debug, Serialize, Deserialize)]
pub struct CheckDeletion {
    pub topic: String,
}

impl Message for CheckDeletion {
    const SCHEMA: Schema = Schema { name: "CheckDeletion", number: 12, version: 1, level: 6 };
}

impl Query for CheckDeletion {
    type Reply = ();

    fn access(&self) -> Access {
        Access::AnyClient
    }

    fn answer(self, service: &Service, context: &RequestContext) -> Result<(), Refusal> {
        service.check_deletion(context, &self.topic)
    }
}

/// A call that counts the partitions that DescribeTransactions omits because the caller may not describe their topics.
/// It must be sent to the coordinator of the transactional id.
#[derive(Debug, Serialize, Deserialize)]
pub struct CountHiddenPartitions {
    pub id: String,
}

impl Message for CountHiddenPartitions {
    const SCHEMA: Schema =
        Schema { name: "CountHiddenPartitions", number: 13, version: 1, level: 6 };
}

impl ClientCall for CountHiddenPartitions {
    type Reply = usize;

    fn access(&self) -> Access {
        Access::AnyClient
    }

    async fn serve(
        self,
        service: &BrokerService,
        context: &RequestContext,
    ) -> Result<usize, Refusal> {
        service.authorize(context, Describe, Resource::TransactionalId(&self.id))?;
        if service.policy.allows_all() {
            return Ok(0);
        }
        let found = service.broker.look(self.id.into(), |all, id| all.find(id).cloned()).await;
        let found = found.map_err(|code| Refusal::new(code, "cannot read the transaction"))?;
        let partitions = found.iter().flat_map(|it| it.partitions.iter());
        Ok(partitions
            .filter(|it| !service.allows(context, Describe, Resource::Topic(&it.topic)))
            .count())
    }
}

fn invalid(field: &str) -> Refusal {
    Refusal::new(ErrorCode::InvalidRequest, format!("unknown {field}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;

    #[test]
    fn the_calls_match_their_golden_bytes() {
        Golden::new("command-checks")
            .with::<CheckAccess>("CheckAccess")
            .with::<CheckDeletion>("CheckDeletion")
            .with::<CountHiddenPartitions>("CountHiddenPartitions")
            .with::<ListCoordinators>("ListCoordinators")
            .check();
    }
}
