//! Reviews a config change: the values that it replaces, the records that it deletes, and how to stop that.

use serde::Serialize;

use super::losses::{Setting, Settings};
use super::{DRY_RUN_TIMEOUT, TIMEOUT, within};
use crate::controller::ConfigOperation;
use crate::metadata::config::{MIN_ISR, validate_topic};
use crate::metadata::sync_quorum::SYNC_REPLICAS;
use crate::metadata::tier::ENABLE;
use crate::protocol::ErrorCode;
use crate::protocol::native::ConfigView;
use crate::service::inventory::TopicSummary;
use crate::service::review::configs::{
    self, RETENTION_CONFIGS, SIZE_CONFIGS, SYNC_CONFIGS, may_delete, topic_key,
};
use crate::service::review::facts::{CHECK_INTERVAL, Facts};
use crate::service::review::{Concern, Review};
use crate::service::{AclOperation, RequestContext, Resource};
use crate::source::Source;
use crate::types::text::shell_quote;
use crate::types::units::without_unit;
use crate::types::{ConfigResource, settings};
use crate::{ClusterService, Result, refused};

#[derive(Debug)]
pub struct ConfigPlan {
    /// The operations, with their values in Kafka's syntax.
    pub operations: Vec<(String, ConfigOperation)>,
    /// The preview of each operation. Complete only in a dry run.
    pub changes: Vec<PlannedConfig>,
    pub review: Review,
}

#[derive(Debug, Clone, Serialize)]
pub struct PlannedConfig {
    pub name: String,
    /// The current effective value. Null if it is secret, or if the caller may not read it.
    pub old: Option<String>,
    /// The new value. Null if it is secret, or if the config is reset to its default.
    pub new: Option<String>,
    pub unchanged: bool,
    /// A description of the records that may be deleted under the new value.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub loss: Option<String>,
}

impl std::fmt::Display for PlannedConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let name = &self.name;
        let shown = |value: &Option<String>, absent: &str| match value {
            Some(value) => configs::shown(name, value),
            None if settings::is_secret(name) => "(secret)".to_owned(),
            None => absent.to_owned(),
        };
        let (old, new) = (shown(&self.old, "?"), shown(&self.new, "default"));
        match &self.loss {
            _ if self.unchanged => write!(f, "{name}: {old} (unchanged)"),
            Some(loss) => write!(f, "{name}: {old} -> {new}; {loss}"),
            None => write!(f, "{name}: {old} -> {new}"),
        }
    }
}

impl ClusterService {
    /// Reviews a change of configs, whose values may have units. Fails only for a unit that does not fit its config.
    pub async fn review_configs(
        &self,
        context: &RequestContext,
        resource: &ConfigResource,
        typed: &[(String, ConfigOperation)],
        dry_run: bool,
    ) -> Result<ConfigPlan> {
        let mut operations = typed.to_vec();
        for (key, operation) in &mut operations {
            if let ConfigOperation::Set(value) = operation {
                *value =
                    without_unit(key, value).map_err(|it| refused(ErrorCode::InvalidConfig, it))?;
            }
        }
        let changes_any = |names: &[&str]| {
            typed
                .iter()
                .any(|(key, _)| topic_key(resource, key).is_some_and(|it| names.contains(&it)))
        };
        let limit = if dry_run { DRY_RUN_TIMEOUT } else { TIMEOUT };
        let topic = if let ConfigResource::Topic(name) = resource { Some(&**name) } else { None };
        let is_retention =
            changes_any(&RETENTION_CONFIGS) || changes_any(&SIZE_CONFIGS) || changes_any(&[ENABLE]);
        let (mut present, mut facts, mut replicas) = (Vec::new(), Facts::default(), None);
        if dry_run || is_retention || changes_any(&SYNC_CONFIGS) {
            present =
                within(limit, self.readable_configs(context, resource)).await.unwrap_or_default();
        }
        if is_retention {
            facts = self.facts(context, topic).await;
        }
        // Asking for a hidden topic by name would count as a denial.
        if let Some(topic) = topic.filter(|_| changes_any(&[MIN_ISR, SYNC_REPLICAS]))
            && let Some(view) = within(limit, self.visible_metadata(context)).await
        {
            replicas =
                view.topics.get(topic).map(|it| TopicSummary::from(&**it).replication_factor);
        }

        let mut changes =
            Vec::from_iter(operations.iter().map(|it| preview(resource, &present, it)));
        let mut settings = Settings::new();
        for it in &present {
            let setting = || Setting { old: it.value.clone(), new: it.value.clone() };
            settings.extend(topic_key(resource, &it.name).map(|name| (name, setting())));
        }
        for it in changes.iter().filter(|it| !it.unchanged) {
            let Some(name) = topic_key(resource, &it.name) else { continue };
            // What a default falls back to is in the brokers' files.
            let new = it.new.clone().or_else(|| topic.and(facts.defaults.get(name).cloned()));
            settings.insert(name, Setting { old: it.old.clone(), new });
        }
        let mut review =
            configs::values(resource, typed, replicas, |name| settings.get(name)?.new.clone());
        for it in changes.iter_mut().filter(|it| !it.unchanged) {
            if let Some(name) = topic_key(resource, &it.name)
                && may_delete(name, settings[name].old.as_deref(), settings[name].new.as_deref())
            {
                it.loss = Box::pin(self.loss(context, resource, name, &settings, limit)).await;
                review.add(Concern::Loss, it.loss.as_ref().map(|_| it.to_string()));
            }
        }
        review.add(Concern::Warning, way_back(resource, &changes, &present, &facts));
        Ok(ConfigPlan { operations, changes, review })
    }

    /// Reviews the configs of a new topic, whose values may have units. `replication_factor` is the one that it gets.
    pub async fn review_new_topic(
        &self,
        context: &RequestContext,
        name: &str,
        typed: &[(String, String)],
        replication_factor: Option<i16>,
    ) -> Review {
        let needs_defaults = |key: &str| SIZE_CONFIGS.contains(&key) || SYNC_CONFIGS.contains(&key);
        let facts = match typed.iter().any(|(key, _)| needs_defaults(key)) {
            true => self.facts(context, Some(name)).await,
            false => Facts::default(),
        };
        let operations = Vec::from_iter(
            typed.iter().cloned().map(|(key, value)| (key, ConfigOperation::Set(value))),
        );
        let replicas = replication_factor.and_then(|it| it.try_into().ok());
        configs::values(&ConfigResource::Topic(name.into()), &operations, replicas, |key| {
            facts.defaults.get(key).cloned()
        })
    }

    /// The effective configs of `resource`. A node reads its own metadata, and logs no denial.
    async fn readable_configs(
        &self,
        context: &RequestContext,
        resource: &ConfigResource,
    ) -> Result<Vec<ConfigView>> {
        if !self.policy.allows(context, AclOperation::DescribeConfigs, Resource::from(resource)) {
            return Ok(Vec::new());
        }
        match (&self.source, resource) {
            (Source::Local { service, .. }, ConfigResource::Topic(_) | ConfigResource::Cluster) => {
                Ok(service.describe_configs(context, resource)?)
            }
            _ => self.describe_configs(context, resource.clone()).await,
        }
    }
}

/// Whether `config` is set on `resource` itself, and not inherited.
fn is_own(resource: &ConfigResource, config: &ConfigView) -> bool {
    config.source
        == match resource {
            ConfigResource::Topic(_) => "topic",
            ConfigResource::Group(_) => "group",
            ConfigResource::Broker(_) => "broker",
            ConfigResource::Cluster => "cluster",
            ConfigResource::ClientMetrics(_) | ConfigResource::KeptThrottles => return false,
        }
}

fn preview(
    resource: &ConfigResource,
    present: &[ConfigView],
    (name, operation): &(String, ConfigOperation),
) -> PlannedConfig {
    let config = present.iter().find(|it| it.name == *name);
    let old = config.and_then(|it| it.value.clone());
    let new = match operation {
        ConfigOperation::Set(value) if !settings::is_secret(name) => {
            let key = topic_key(resource, name).unwrap_or(name);
            Some(validate_topic(key, value).unwrap_or_else(|_| value.clone()))
        }
        _ => None,
    };
    let unchanged = match operation {
        ConfigOperation::Delete => config.is_some_and(|it| !is_own(resource, it)),
        _ => new.is_some() && new == old,
    };
    PlannedConfig { name: name.clone(), old, new, unchanged, loss: None }
}

/// Says when the records go, and which command keeps them. `None` if the change deletes none after a delay.
fn way_back(
    resource: &ConfigResource,
    changes: &[PlannedConfig],
    present: &[ConfigView],
    facts: &Facts,
) -> Option<String> {
    let losing = changes.iter().filter(|it| it.loss.is_some());
    let mut keys = losing.clone().filter_map(|it| topic_key(resource, &it.name));
    keys.find(|it| RETENTION_CONFIGS.contains(it))?;
    let delay = match facts.defaults.get(CHECK_INTERVAL) {
        Some(value) if value.len() < 4 => format!("{value}ms ({CHECK_INTERVAL})"),
        Some(value) => format!("{} ({CHECK_INTERVAL})", configs::shown(CHECK_INTERVAL, value)),
        None => format!("one {CHECK_INTERVAL} (5m by default)"),
    };
    let flags = losing.map(|it| {
        let config = present.iter().find(|config| config.name == it.name)?;
        Some(match is_own(resource, config) {
            true => format!(
                " --set {}",
                shell_quote(&format!("{}={}", it.name, configs::shown(&it.name, it.old.as_ref()?)))
            ),
            false => format!(" --unset {}", it.name),
        })
    });
    let remedy = match (flags.collect::<Option<String>>(), resource) {
        (None, _)
        | (
            _,
            ConfigResource::Group(_)
            | ConfigResource::ClientMetrics(_)
            | ConfigResource::KeptThrottles,
        ) => "set the old value again before then".to_owned(),
        (Some(flags), ConfigResource::Topic(name)) if name.starts_with('-') => {
            format!("run before then: kontiki topic config{flags} -- {name}")
        }
        (Some(flags), ConfigResource::Topic(name)) => {
            format!("run before then: kontiki topic config {name}{flags}")
        }
        (Some(flags), ConfigResource::Broker(id)) => {
            format!("run before then: kontiki broker config {id}{flags}")
        }
        (Some(flags), ConfigResource::Cluster) => {
            format!("run before then: kontiki broker config{flags}")
        }
    };
    Some(format!(
        "deletion starts {delay} after the change, or at once if a disk is short of space; to keep the records, {remedy}"
    ))
}
