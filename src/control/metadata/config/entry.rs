//! The complete description of a resource's configs: dynamic values, the node's static ones, and defaults.

use std::collections::{BTreeMap, BTreeSet};

use super::{ConfigKind, ConfigSource, DescribedConfig, StaticConfig, cluster_def};
use crate::metadata::MetadataImage;
use crate::protocol::native::ConfigView;
use crate::types::gather::Gather;
use crate::types::settings::{self, Kind, Support, Update};
use crate::types::{ConfigResource, NodeId};

/// Settings whose default is not Kafka's. When one is set statically, its default is left out of the synonyms.
const OWN_DEFAULTS: &[&str] = &[
    "auto.create.topics.enable",
    "broker.heartbeat.interval.ms",
    "broker.session.timeout.ms",
    "controller.quorum.election.timeout.ms",
    "default.replication.factor",
    "leader.imbalance.check.interval.seconds",
    "listeners",
    "log.dir",
    "max.connections",
    "num.io.threads",
    "num.replica.fetchers",
    "queued.max.request.bytes",
    "replica.lag.time.max.ms",
];

/// Broker settings that give a time in minutes or hours instead of milliseconds, in order of precedence.
const COARSER_UNITS: [&str; 4] =
    ["log.retention.minutes", "log.retention.hours", "log.roll.hours", "log.roll.jitter.hours"];

/// One config with its effective value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigEntry {
    pub name: String,
    /// The effective value. `None` for a secret, and for a setting without a value.
    pub value: Option<String>,
    pub source: ConfigSource,
    pub kind: Kind,
    pub read_only: bool,
    pub documentation: String,
    /// The value from each config source that has one, the effective value first.
    pub synonyms: Vec<Synonym>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Synonym {
    pub name: String,
    pub value: Option<String>,
    pub source: ConfigSource,
}

impl MetadataImage {
    /// All configs of a resource as node `node_id` sees them, sorted by name. The resource need not exist.
    pub fn config_entries(
        &self,
        resource: &ConfigResource,
        node_id: NodeId,
        statics: &StaticConfig,
    ) -> Vec<ConfigEntry> {
        let of_node = |name: &str| statics.explicit(name).map(str::to_owned);
        let described = self.describe_configs(resource, node_id, of_node).into_iter();
        let mut entries: Vec<_> = described.map(|it| ConfigEntry::new(it, statics)).collect();
        if !matches!(resource, ConfigResource::Broker(_) | ConfigResource::Cluster) {
            return entries;
        }
        let dynamic = [resource, &ConfigResource::Cluster].map(|it| self.configs.get(it));
        let dynamic = dynamic.into_iter().flatten().flat_map(|configs| configs.keys());
        let mut names: BTreeSet<&str> = dynamic.map(String::as_str).gather();
        if *resource != ConfigResource::Cluster {
            names.extend(settings::all().iter().map(|setting| setting.name));
            names.extend(statics.values().keys().map(String::as_str));
        }
        let names = names.into_iter().filter(|name| cluster_def(name).is_none());
        entries.extend(names.map(|name| self.node_entry(resource, name, statics)));
        entries.sort_by(|a, b| a.name.cmp(&b.name));
        entries
    }

    /// The dynamic settings in effect on a broker. Its per-broker values override the cluster-wide ones.
    pub fn dynamic_settings(&self, node_id: NodeId) -> BTreeMap<String, String> {
        let levels = [ConfigResource::Cluster, ConfigResource::Broker(node_id)];
        let mut settings = BTreeMap::new();
        settings.extend(
            levels
                .iter()
                .filter_map(|it| self.configs.get(it))
                .flatten()
                .map(|(key, value)| (key.clone(), value.clone())),
        );
        settings
    }

    /// Describes a broker setting that is not a topic default.
    fn node_entry(
        &self,
        resource: &ConfigResource,
        name: &str,
        statics: &StaticConfig,
    ) -> ConfigEntry {
        let setting = settings::find_for_key(name);
        let mut synonyms = self.levels(resource, name, statics);
        if let Some((_, unprefixed)) = settings::split_listener_prefix(name) {
            synonyms.extend(self.levels(resource, unprefixed, statics));
        }
        let is_secret = settings::is_secret(name);
        if is_secret {
            synonyms.iter_mut().for_each(|synonym| synonym.value = None);
        }
        let value = synonyms.first().and_then(|effective| effective.value.clone());
        ConfigEntry {
            name: name.to_owned(),
            source: synonyms.first().map_or(ConfigSource::Default, |effective| effective.source),
            kind: match setting {
                _ if is_secret => Kind::Password,
                Some(setting) => setting.kind,
                None => own_kind(name, value.as_deref()),
            },
            read_only: setting.is_none_or(|setting| setting.update == Update::ReadOnly),
            documentation: match setting.map(|setting| (setting.support, setting.note)) {
                _ if name == super::IO_THREADS => "A change applies at the next start.".to_owned(),
                Some((Support::NoEffect, note)) => format!("No effect: {note}."),
                Some((Support::Only(_), note)) => format!("Restricted: {note}."),
                Some((Support::Honoured, _)) | None => String::new(),
            },
            value,
            synonyms,
        }
    }

    fn levels(
        &self,
        resource: &ConfigResource,
        name: &str,
        statics: &StaticConfig,
    ) -> Vec<Synonym> {
        let dynamic = |resource| self.configs.get(resource)?.get(name).map(String::as_str);
        let of_kafka = settings::find(name).and_then(|setting| setting.default);
        let explicit = statics.explicit(if name == "broker.id" { "node.id" } else { name });
        let default = match explicit {
            Some(_) => of_kafka.filter(|_| !OWN_DEFAULTS.contains(&name)),
            // Both defaults mean no limit.
            None if name == super::CLEANER_RATE => of_kafka,
            None => statics.get(name).filter(|value| !value.is_empty()).or(of_kafka),
        };
        let of_broker = dynamic(resource).filter(|_| *resource != ConfigResource::Cluster);
        let levels = [
            (of_broker, ConfigSource::DynamicBroker),
            (dynamic(&ConfigResource::Cluster), ConfigSource::DynamicDefaultBroker),
            (explicit, ConfigSource::StaticBroker),
            (default, ConfigSource::Default),
        ];
        let synonym = |(value, source): (Option<&str>, _)| {
            let value = match (name, value?) {
                ("default.replication.factor", "0") => self.automatic_factor().to_string(),
                (_, value) => value.to_owned(),
            };
            Some(Synonym { name: name.to_owned(), value: Some(value), source })
        };
        levels.into_iter().filter_map(synonym).collect()
    }

    /// The replication factor of a new topic if no setting specifies one: the number of brokers that can take replicas,
    /// from 1 to 3.
    pub(super) fn automatic_factor(&self) -> usize {
        self.placeable_brokers().count().clamp(1, 3)
    }
}

/// Infers the type of a Kontiki-specific setting from its name and value.
fn own_kind(name: &str, value: Option<&str>) -> Kind {
    let has_unit = [".ms", ".bytes", ".free"].iter().any(|unit| name.ends_with(unit));
    match value {
        Some("true" | "false") => Kind::Boolean,
        _ if has_unit || name.starts_with("max.") => Kind::Long,
        _ => Kind::String,
    }
}

impl ConfigEntry {
    fn new(config: DescribedConfig, statics: &StaticConfig) -> Self {
        let mut synonyms = Vec::new();
        for level in &config.synonyms {
            let synonym = |name: &str, value: &str| Synonym {
                name: name.to_owned(),
                value: Some(value.to_owned()),
                source: level.source,
            };
            synonyms.push(synonym(level.name, &level.value));
            if level.source == ConfigSource::StaticBroker {
                let names = COARSER_UNITS.into_iter();
                let names = names.filter(|name| super::in_milliseconds(name) == Some(level.name));
                synonyms.extend(names.filter_map(|it| Some(synonym(it, statics.explicit(it)?))));
            }
        }
        Self {
            name: config.name.to_owned(),
            value: Some(config.value),
            source: config.source,
            kind: match config.def.kind {
                ConfigKind::Boolean => Kind::Boolean,
                ConfigKind::Choice(_) => Kind::String,
                ConfigKind::Int { .. } => Kind::Int,
                ConfigKind::Long { .. } => Kind::Long,
                ConfigKind::Ratio => Kind::Double,
                ConfigKind::List(_) | ConfigKind::Replicas => Kind::List,
            },
            read_only: false,
            documentation: match config.def.implemented {
                true => config.def.doc.to_owned(),
                false => format!("{} No effect: the feature is not supported.", config.def.doc),
            },
            synonyms,
        }
    }

    pub fn into_view(self) -> ConfigView {
        let source = match self.source {
            ConfigSource::Topic => "topic",
            ConfigSource::Group => "group",
            ConfigSource::DynamicBroker => "broker",
            ConfigSource::DynamicDefaultBroker => "cluster",
            ConfigSource::StaticBroker => "static",
            ConfigSource::Default => "default",
        };
        let Self { name, value, read_only, documentation, .. } = self;
        ConfigView { name, value, source: source.to_owned(), read_only, documentation }
    }
}
