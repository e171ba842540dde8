//! Tells a caller the principal that this node knows it by, and its permissions on the cluster.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::AclOperation::{Alter, Describe};
use super::{RequestContext, Resource, Service};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Identity {
    /// The caller's principal. It is `User:ANONYMOUS` if the caller did not authenticate.
    principal: String,
    /// The node that answered.
    node_id: i32,
    /// The Kontiki version of the node that answered.
    version: String,
    /// Whether the caller has Describe on the cluster.
    pub may_describe_cluster: bool,
    /// Whether the caller has Alter on the cluster.
    pub may_alter_cluster: bool,
}

impl Service {
    /// Returns the caller's principal and cluster permissions, and this node's id and release.
    /// Needs no permission.
    pub fn identity(&self, context: &RequestContext) -> Identity {
        Identity {
            principal: context.principal().as_str().to_owned(),
            node_id: self.node.quorum_status().node_id.0,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            may_describe_cluster: self.allows(context, Describe, Resource::Cluster),
            may_alter_cluster: self.allows(context, Alter, Resource::Cluster),
        }
    }
}
