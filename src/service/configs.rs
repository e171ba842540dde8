//! Operations on the configs of topics, brokers and groups.

use super::{AclOperation, RequestContext, Resource, Service};
use crate::controller::Refusal;
use crate::protocol::native::ConfigView;
use crate::types::ConfigResource;

impl Service {
    /// Every config of a resource with its effective value.
    pub(crate) fn describe_configs(
        &self,
        context: &RequestContext,
        resource: &ConfigResource,
    ) -> Result<Vec<ConfigView>, Refusal> {
        self.authorize_config(context, AclOperation::DescribeConfigs, resource)?;
        self.node.describe_configs(resource)
    }

    pub(super) fn authorize_config(
        &self,
        context: &RequestContext,
        operation: AclOperation,
        resource: &ConfigResource,
    ) -> Result<(), Refusal> {
        self.authorize(context, operation, resource.into())
    }
}
