//! Configs of topics, groups and brokers, read from the broker that knows them.

use serde::Serialize;

use super::{ClusterService, Result};
use crate::controller::ConfigOperation;
use crate::protocol::native::ConfigView;
use crate::service::{AclOperation, RequestContext, Resource};
use crate::types::ConfigResource;

#[derive(Debug, Serialize)]
pub(crate) struct ConfigUpdate {
    pub(crate) name: String,
    /// 0 in a dry run.
    changed: usize,
}

impl ClusterService {
    /// Effective values, sorted by name.
    pub(crate) async fn describe_configs(
        &self,
        context: &RequestContext,
        resource: ConfigResource,
    ) -> Result<Vec<ConfigView>> {
        let admin = self
            .admin_for(context, AclOperation::DescribeConfigs, Resource::from(&resource))
            .await?;
        let mut configs = admin.describe_configs(resource).await?;
        configs.sort_by(|left, right| left.name.cmp(&right.name));
        Ok(configs)
    }

    /// Applies all operations or none.
    pub(crate) async fn alter_configs(
        &self,
        context: &RequestContext,
        resource: ConfigResource,
        operations: Vec<(String, ConfigOperation)>,
        dry_run: bool,
    ) -> Result<ConfigUpdate> {
        let admin =
            self.admin_for(context, AclOperation::AlterConfigs, Resource::from(&resource)).await?;
        let name = match &resource {
            ConfigResource::Topic(name) | ConfigResource::Group(name) => name.to_string(),
            ConfigResource::Broker(id) => format!("broker {id}"),
            ConfigResource::Cluster => "all brokers".to_owned(),
        };
        let changed = if dry_run { 0 } else { operations.len() };
        admin.alter_configs(resource, operations, dry_run).await?;
        Ok(ConfigUpdate { name, changed })
    }
}
