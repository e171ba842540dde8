//! The caller's own permissions, so that the console offers only the actions that would be allowed.

use schemars::JsonSchema;
use serde::Serialize;

use crate::security::acl::operations_of;
use crate::service::{AclOperation, RequestContext, Resource, Service};

/// The ACL operations that this node allows the caller, including implied operations. They have Kafka's names.
#[derive(Debug, Serialize, JsonSchema)]
pub struct Permissions {
    cluster: Vec<AclOperation>,
    /// The operations allowed on the named topic. If no topic is named, those allowed on at least one topic name.
    topic: Vec<AclOperation>,
    /// The operations allowed on the named group. Null if no group is named.
    group: Option<Vec<AclOperation>>,
}

impl Service {
    /// Lists the operations that the caller may perform on the cluster, `topic` and `group`. Needs
    /// no permission, and the answer does not depend on whether the topic or group exists.
    pub fn permissions(
        &self,
        context: &RequestContext,
        topic: Option<&str>,
        group: Option<&str>,
    ) -> Permissions {
        let allowed = |resource: Resource<'_>| -> Vec<AclOperation> {
            let operations = operations_of(resource.type_and_name().0).iter().copied();
            operations.filter(|operation| self.allows(context, *operation, resource)).collect()
        };
        Permissions {
            cluster: allowed(Resource::Cluster),
            topic: allowed(topic.map_or(Resource::AnyTopic, Resource::Topic)),
            group: group.map(|name| allowed(Resource::Group(name))),
        }
    }
}
