//! Previews a config change: the values that it replaces, and the records that would be deleted as a result.

use serde::Serialize;

use super::{ClusterService, Result};
use crate::client::StartAt;
use crate::controller::ConfigOperation;
use crate::metadata::config::validate_topic;
use crate::metadata::tier::ENABLE;
use crate::service::{AclOperation, RequestContext, Resource};
use crate::types::text::count;
use crate::types::units::{Size, with_unit};
use crate::types::{ConfigResource, settings, time};

const COMPACTION_LAG: &str = "min.compaction.lag.ms";
const TOMBSTONES: &str = "delete.retention.ms";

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
            Some(value) => with_unit(name, value).unwrap_or_else(|| value.clone()),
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

fn records(counts: impl Iterator<Item = i64>) -> Option<String> {
    usize::try_from(counts.sum::<i64>()).ok().filter(|it| *it > 0).map(|it| count(it, "record"))
}

impl ClusterService {
    /// Previews `operations`, whose values must be in Kafka's syntax. Altering configs needs no read
    /// permission, so the preview omits what the caller may not read instead of failing.
    pub async fn plan_configs(
        &self,
        context: &RequestContext,
        resource: &ConfigResource,
        operations: &[(String, ConfigOperation)],
    ) -> Vec<PlannedConfig> {
        let present =
            Box::pin(self.describe_configs(context, resource.clone())).await.unwrap_or_default();
        let (find, mut planned) =
            (|key: &str| present.iter().find(|it| it.name == key), Vec::new());
        let own_source = match resource {
            ConfigResource::Topic(_) => "topic",
            ConfigResource::Group(_) => "group",
            ConfigResource::Broker(_) => "broker",
            ConfigResource::Cluster => "cluster",
        };
        for (name, operation) in operations {
            let old = find(name).and_then(|it| it.value.clone());
            let new = match operation {
                ConfigOperation::Set(value) if !settings::is_secret(name) => {
                    Some(validate_topic(name, value).unwrap_or_else(|_| value.clone()))
                }
                _ => None,
            };
            let unchanged = match operation {
                ConfigOperation::Delete => find(name).is_some_and(|it| it.source != own_source),
                _ => new.is_some() && new == old,
            };
            planned.push(PlannedConfig { name: name.clone(), old, new, unchanged, loss: None });
        }
        let ConfigResource::Topic(topic) = resource else { return planned };
        let policy = planned
            .iter()
            .find(|it| it.name == "cleanup.policy")
            .map_or_else(|| find("cleanup.policy")?.value.clone(), |it| it.new.clone());
        let has = |item| policy.as_ref().is_none_or(|it| it.contains(item));
        let is_in_force = |key: &str| match key {
            "retention.ms" | "retention.bytes" => has("delete"),
            COMPACTION_LAG | TOMBSTONES => has("compact"),
            _ => true,
        };
        for it in planned.iter_mut().filter(|it| !it.unchanged && is_in_force(&it.name)) {
            it.loss = Box::pin(self.loss(context, topic, it)).await.unwrap_or_else(|error| {
                Some(format!("it may delete records, which cannot be counted: {error}"))
            });
        }
        planned
    }

    async fn loss(
        &self,
        context: &RequestContext,
        topic: &str,
        config: &PlannedConfig,
    ) -> Result<Option<String>> {
        let (old, new) = (config.old.as_deref(), config.new.as_deref());
        let before = async |at| -> Result<_> {
            let admin =
                self.admin_for(context, AclOperation::Describe, Resource::Topic(topic)).await?;
            Ok(records(
                admin.find_places(topic, &[], at).await?.values().map(|it| it.at - it.start),
            ))
        };
        let limit = |it: Option<&str>| it?.parse::<i64>().ok().filter(|it| *it >= 0);
        let lower = limit(new).filter(|new| limit(old).is_none_or(|old| *new < old));
        let gains = |item| {
            new.is_none_or(|it| it.contains(item)) && old.is_none_or(|it| !it.contains(item))
        };
        Ok(match (config.name.as_str(), lower) {
            ("retention.ms", Some(ms)) => before(StartAt::Time((time::wall_ms() - ms).max(0)))
                .await?
                .map(|it| format!("retention deletes up to {it}")),
            ("retention.bytes", Some(bytes)) => {
                let mut detail = self.describe_topic(context, topic).await?.detail;
                self.add_details(context, vec![&mut detail], false).await;
                let beyond = detail.partitions.iter().map(|it| {
                    let it = it.contents.as_ref()?;
                    Some(
                        (it.size_bytes? + it.remote_bytes.unwrap_or(0))
                            .saturating_sub(bytes.unsigned_abs()),
                    )
                });
                match beyond.sum::<Option<u64>>() {
                    Some(0) => None,
                    Some(bytes) => Some(format!("retention deletes up to {}", Size(bytes))),
                    None => Some("it may delete records; a partition's size is unknown".to_owned()),
                }
            }
            ("retention.ms" | "retention.bytes", _) if new.is_none() => before(StartAt::Latest)
                .await?
                .map(|it| format!("a lower default would delete some of {it}")),
            (COMPACTION_LAG | TOMBSTONES, _) if lower.is_some() || new.is_none() => {
                before(StartAt::Latest)
                    .await?
                    .map(|it| format!("compaction may delete some of {it} earlier"))
            }
            ("cleanup.policy", _) if gains("delete") || gains("compact") => before(StartAt::Latest)
                .await?
                .map(|it| format!("the new policy may delete some of {it}")),
            (ENABLE, _) if old != Some("false") && new != Some("true") => {
                let tiers = self.describe_tiers(context, Some(topic)).await?.partitions;
                match tiers
                    .iter()
                    .map(|it| Some((it.tiered_end_offset? - it.start_offset?).max(0)))
                    .collect::<Option<Vec<_>>>()
                {
                    Some(counts) => records(counts.into_iter())
                        .map(|it| format!("this deletes up to {it} in the bucket")),
                    None => Some("this deletes the records in the bucket".to_owned()),
                }
            }
            _ => None,
        })
    }
}
