//! Configs of topics, groups and brokers, read from the broker that knows them.

use schemars::JsonSchema;
use serde::Serialize;

use super::config_plan::PlannedConfig;
use super::{ClusterService, Result, refused};
use crate::controller::ConfigOperation;
use crate::metadata::config::MIN_ISR;
use crate::protocol::ErrorCode;
use crate::protocol::native::ConfigView;
use crate::service::inventory::TopicSummary;
use crate::service::slips::slip;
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

    /// Converts values with units to Kafka's syntax. Returns warnings for likely mistakes.
    pub async fn review_configs(
        &self,
        context: &RequestContext,
        topic: Option<&str>,
        operations: &mut [(String, ConfigOperation)],
    ) -> Result<Vec<String>> {
        let mut warnings = Vec::new();
        for (key, operation) in operations {
            let ConfigOperation::Set(value) = operation else { continue };
            let mut replicas = None;
            if let Some(topic) = topic
                && key == MIN_ISR
            {
                // Asking for a hidden topic by name would count as a denial.
                let view = Box::pin(self.visible_metadata(context)).await?;
                replicas =
                    view.topics.get(topic).map(|it| TopicSummary::from(&**it).replication_factor);
            }
            warnings.extend(slip(key, value, replicas));
            *value = plain(key, value)?;
        }
        Ok(warnings)
    }

    /// Applies all operations or none. Values may have units.
    pub async fn alter_configs(
        &self,
        context: &RequestContext,
        resource: ConfigResource,
        mut operations: Vec<(String, ConfigOperation)>,
        dry_run: bool,
    ) -> Result<ConfigUpdate> {
        let admin =
            self.admin_for(context, AclOperation::AlterConfigs, Resource::from(&resource)).await?;
        let name = match &resource {
            ConfigResource::Topic(name) | ConfigResource::Group(name) => name.to_string(),
            ConfigResource::Broker(id) => format!("broker {id}"),
            ConfigResource::Cluster => "all brokers".to_owned(),
        };
        let topic = matches!(resource, ConfigResource::Topic(_)).then_some(name.as_str());
        let warnings = self.review_configs(context, topic, &mut operations).await?;
        let changed = if dry_run { 0 } else { operations.len() };
        admin.alter_configs(resource.clone(), operations.clone(), dry_run).await?;
        let changes = if dry_run {
            Box::pin(self.plan_configs(context, &resource, &operations)).await
        } else {
            Vec::new()
        };
        Ok(ConfigUpdate { name, changed, warnings, changes })
    }
}
