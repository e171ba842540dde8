//! Configs of topics, groups and brokers, read from the broker that knows them.

use schemars::JsonSchema;
use serde::Serialize;

use super::review::{ConfigPlan, PlannedConfig};
use super::{ClusterService, Result, refused};
use crate::controller::ConfigOperation;
use crate::protocol::ErrorCode;
use crate::protocol::native::ConfigView;
use crate::service::review::{Intent, Review};
use crate::service::{AclOperation, RequestContext, Resource};
use crate::types::units::{with_unit, without_unit};
use crate::types::{ConfigResource, settings};

#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "ConfigView")]
pub struct ShownConfig {
    #[serde(flatten)]
    config: ConfigView,
    /// The value with a unit, such as `7d` or `1MB/s`. Present only if a unit expresses the value exactly.
    #[serde(skip_serializing_if = "Option::is_none")]
    display: Option<String>,
    /// True if the config is secret. The value of a secret config is null even if it is set.
    secret: bool,
}

impl From<ConfigView> for ShownConfig {
    fn from(config: ConfigView) -> Self {
        Self {
            display: config.value.as_deref().and_then(|value| with_unit(&config.name, value)),
            secret: config.value.is_none() && settings::is_secret(&config.name),
            config,
        }
    }
}

#[derive(Debug, Serialize)]
pub struct ConfigUpdate {
    pub name: String,
    /// The number of config operations that were applied; 0 in a dry run.
    changed: usize,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The preview of each change. Filled only in a dry run.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<PlannedConfig>,
    #[serde(skip)]
    pub review: Review,
}

fn plain(key: &str, value: &str) -> Result<String> {
    without_unit(key, value).map_err(|problem| refused(ErrorCode::InvalidConfig, problem))
}

/// Converts config values with units, such as `7d`, to Kafka's syntax, for a new topic.
pub fn plain_configs(typed: &[(String, String)]) -> Result<Vec<(String, String)>> {
    typed.iter().map(|(key, value)| Ok((key.clone(), plain(key, value)?))).collect()
}

impl ClusterService {
    /// The effective configs of `resource`, sorted by name.
    pub async fn describe_configs(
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

    /// Applies all operations or none. Values may have units.
    pub async fn alter_configs(
        &self,
        context: &RequestContext,
        resource: ConfigResource,
        operations: Vec<(String, ConfigOperation)>,
        intent: Intent,
    ) -> Result<ConfigUpdate> {
        let dry_run = intent.is_dry_run();
        let admin =
            self.admin_for(context, AclOperation::AlterConfigs, Resource::from(&resource)).await?;
        let name = match &resource {
            ConfigResource::Topic(name)
            | ConfigResource::Group(name)
            | ConfigResource::ClientMetrics(name) => name.to_string(),
            ConfigResource::Broker(id) => format!("broker {id}"),
            ConfigResource::Cluster | ConfigResource::KeptThrottles => "all brokers".to_owned(),
        };
        let review = Box::pin(self.review_configs(context, &resource, &operations, dry_run));
        let ConfigPlan { operations, mut changes, review } = review.await?;
        let only_checks = intent.only_checks(&review);
        let changed = if only_checks { 0 } else { operations.len() };
        admin.alter_configs(resource, operations, only_checks).await?;
        changes.retain(|_| dry_run);
        Ok(ConfigUpdate { name, changed, warnings: review.texts(), changes, review })
    }
}
