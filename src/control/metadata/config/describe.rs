//! Configs as DescribeConfigs shows them: every key, where its value comes from, and what else could have decided it.

use super::defs::{ConfigDef, cluster_defs, topic_defs};
use super::group_defs::{group_defs, is_internal};
use super::static_defaults::{ELECTION_KEYS, MIN_ISR, RETENTION_KEYS, is_inherited};
use super::schemas::{self, SCHEMAS_TOPIC, VALIDATION_CONFIGS};
use crate::metadata::MetadataImage;
use crate::types::{ConfigResource, NodeId};

/// Where a value comes from, most specific first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConfigSource {
    Topic,
    Group,
    /// Set for one broker.
    DynamicBroker,
    /// Set for all brokers.
    DynamicDefaultBroker,
    /// From the configuration of the node that answers.
    StaticBroker,
    Default,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigSynonym {
    pub name: &'static str,
    pub value: String,
    pub source: ConfigSource,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribedConfig {
    pub name: &'static str,
    pub value: String,
    pub source: ConfigSource,
    pub def: &'static ConfigDef,
    /// Every level that has a value, the effective one first. What brokers do not have has no default among them.
    pub synonyms: Vec<ConfigSynonym>,
}

impl MetadataImage {
    /// All configs of a resource, by name, as broker `node_id` sees them. `of_node` is its static configuration, by the
    /// name that a config has on brokers. Whether the resource exists is for the caller to check.
    pub fn describe_configs(
        &self,
        resource: &ConfigResource,
        node_id: NodeId,
        of_node: impl Fn(&str) -> Option<String>,
    ) -> Vec<DescribedConfig> {
        let set = |resource: &ConfigResource, name: &str| {
            self.configs.get(resource).and_then(|configs| configs.get(name)).cloned()
        };
        let describe = |def: &'static ConfigDef| {
            let topic = match resource {
                ConfigResource::Topic(topic) => Some(&**topic),
                _ => None,
            };
            let is_of_group = matches!(resource, ConfigResource::Group(_));
            let mut synonyms = Vec::new();
            let mut push = |name: &'static str, source, value: Option<String>| {
                synonyms.extend(value.map(|value| ConfigSynonym { name, value, source }));
            };
            if let Some(topic) = topic {
                let own = self.topic_configs(topic).and_then(|configs| configs.get(def.name));
                push(def.name, ConfigSource::Topic, own.cloned());
            }
            if is_of_group {
                push(def.name, ConfigSource::Group, set(resource, def.name));
            }
            let default = self.default_value(def, topic);
            if let Some(name) = def.cluster_name {
                if *resource != ConfigResource::Cluster {
                    // A broker shows what was set for it, so that a value which others overrule can be found.
                    let of_broker = match topic {
                        Some(_) => self.broker_default(name, node_id).map(str::to_owned),
                        None => set(&ConfigResource::Broker(node_id), name),
                    };
                    push(name, ConfigSource::DynamicBroker, of_broker);
                }
                let of_cluster = set(&ConfigResource::Cluster, name);
                push(name, ConfigSource::DynamicDefaultBroker, of_cluster);
                let is_agreed = ELECTION_KEYS.contains(&name)
                    || (RETENTION_KEYS.contains(&name)
                        && self.static_values(name).next().is_some());
                let of_file = match is_agreed {
                    true => self.agreed_default(name).map(str::to_owned),
                    false => of_node(name),
                };
                let applies = |value: &String| topic.is_none_or(|it| is_inherited(it, def, value));
                push(name, ConfigSource::StaticBroker, of_file.filter(applies));
                push(name, ConfigSource::Default, Some(default.clone()));
            } else if is_of_group {
                push(def.name, ConfigSource::Default, Some(default.clone()));
            }
            let name = match topic {
                Some(_) => def.name,
                None if is_of_group => def.name,
                None => def.cluster_name.unwrap_or(def.name),
            };
            let (value, source) = match synonyms.first() {
                Some(effective) => (effective.value.clone(), effective.source),
                None => (default, ConfigSource::Default),
            };
            DescribedConfig { name, value, source, def, synonyms }
        };
        let mut described: Vec<DescribedConfig> = match resource {
            // By these a link knows that the registry guards the topic.
            ConfigResource::Topic(name) if &**name == SCHEMAS_TOPIC && schemas::is_on(self) => {
                topic_defs().iter().map(describe).collect()
            }
            ConfigResource::Topic(_) => {
                // Tools copy what they are shown, and Kafka does not know the configs of validation.
                let is_kafkas = |it: &DescribedConfig| !VALIDATION_CONFIGS.contains(&it.def.name);
                let all = topic_defs().iter().map(describe);
                all.filter(|it| it.source != ConfigSource::Default || is_kafkas(it)).collect()
            }
            ConfigResource::Group(_) => {
                let all = group_defs().iter().map(describe);
                all.filter(|it| it.source != ConfigSource::Default || !is_internal(it.def)).collect()
            }
            ConfigResource::Broker(_) | ConfigResource::Cluster => {
                cluster_defs().map(describe).collect()
            }
            ConfigResource::ClientMetrics(_) => return self.describe_subscription(resource),
            ConfigResource::KeptThrottles => Vec::new(),
        };
        described.sort_by_key(|config| config.name);
        described
    }

    /// `min.insync.replicas` depends on how many replicas a topic has (design 4).
    fn default_value(&self, def: &ConfigDef, topic: Option<&str>) -> String {
        match topic.and_then(|topic| self.topic(topic)) {
            Some(topic) if def.name == "min.insync.replicas" => {
                let count = topic.partitions.first().map_or(0, |first| first.settled_count());
                super::MinIsr(None).of(count).to_string()
            }
            None if def.name == MIN_ISR => {
                super::MinIsr(None).of(self.automatic_factor()).to_string()
            }
            _ => def.default.to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::test_support::*;
    use crate::metadata::{MetadataRecord, PartitionImage};

    #[test]
    fn synonyms_are_ordered_most_specific_first() {
        let mut image = image_with_topic("a", 1);
        let config = |resource, key: &str, value: &str| MetadataRecord::Config {
            resource,
            key: key.into(),
            value: Some(value.into()),
        };
        apply(
            &mut image,
            vec![
                config(ConfigResource::Topic("a".into()), "log.durability", "page-cache"),
                config(ConfigResource::Cluster, "log.durability", "fsync"),
                config(ConfigResource::Broker(NodeId(1)), "log.durability", "page-cache"),
                config(ConfigResource::Broker(NodeId(2)), "log.durability", "fsync"),
            ],
        );
        let of_node = |name: &str| (name == "log.durability").then(|| "page-cache".to_owned());
        let all = image.describe_configs(&ConfigResource::Topic("a".into()), NodeId(1), of_node);
        assert_eq!(all.len(), topic_defs().len() - VALIDATION_CONFIGS.len());
        let found = all.iter().find(|config| config.name == "log.durability").unwrap();
        let sources: Vec<_> = found.synonyms.iter().map(|s| (s.source, s.value.as_str())).collect();
        assert_eq!(
            sources,
            [
                (ConfigSource::Topic, "page-cache"),
                (ConfigSource::DynamicBroker, "page-cache"),
                (ConfigSource::DynamicDefaultBroker, "fsync"),
                (ConfigSource::StaticBroker, "page-cache"),
                (ConfigSource::Default, "fsync"),
            ]
        );
        let min_isr = all.iter().find(|config| config.name == "min.insync.replicas").unwrap();
        assert_eq!((min_isr.value.as_str(), min_isr.source), ("2", ConfigSource::Default));
        let found = all.iter().find(|config| config.name == "retention.bytes").unwrap();
        assert_eq!(found.synonyms[0].name, "log.retention.bytes");
        let found = all.iter().find(|config| config.name == "remote.storage.enable").unwrap();
        assert_eq!((found.value.as_str(), found.synonyms.len()), ("false", 0));
        let of_cluster = image.describe_configs(&ConfigResource::Cluster, NodeId(1), |_| None);
        assert!(of_cluster.iter().any(|config| config.name == "log.segment.bytes"));
    }

    #[test]
    fn the_default_minimum_isr_is_the_one_that_holds_while_replicas_are_added() {
        let mut image = image_with_brokers(3);
        let grows =
            PartitionImage { adding: nodes(&[2, 3]), isr: nodes(&[1]), ..partition(&[1, 2, 3]) };
        apply(&mut image, topic_records("a", 1, vec![grows]));
        let all = image.describe_configs(&ConfigResource::Topic("a".into()), NodeId(1), |_| None);
        let min_isr = all.iter().find(|config| config.name == "min.insync.replicas").unwrap();
        assert_eq!(min_isr.value, "1");
    }
}
