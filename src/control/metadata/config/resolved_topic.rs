//! Finds the value of each config of a topic: its own, the defaults of brokers, and what a link or a bucket imposes.

use std::sync::{Arc, LazyLock};

use super::defs::{ConfigDef, topic_def, topic_defs};
use super::retention::{self, RetentionRules};
use super::static_defaults::is_inherited;
use super::topic::TopicConfig;
use crate::metadata::MetadataImage;
use crate::metadata::link::MirrorTopic;
use crate::metadata::tier;
use crate::types::{ConfigResource, NodeId, TopicId};

impl MetadataImage {
    /// Whether a topic that does not set `key` has `value` on every broker.
    pub fn inherits(&self, key: &str, value: &str) -> bool {
        let Some(def) = topic_def(key) else { return false };
        let of_broker = |node_id| {
            let name = def.cluster_name?;
            let of_cluster = self.configs.get(&ConfigResource::Cluster).and_then(|it| it.get(name));
            self.broker_default(name, node_id)
                .or(of_cluster.map(String::as_str))
                .or(self.static_default(name, node_id))
        };
        self.brokers.keys().all(|node_id| of_broker(*node_id).unwrap_or(def.default) == value)
    }

    /// Parses the configs of a topic on a broker: its own, then the broker's dynamic defaults, then those of all brokers,
    /// then static and built-in ones. Also answers for topics that do not exist. Not for hot paths: keep the result until
    /// a metadata delta names the topic.
    pub fn topic_config(&self, topic: &str, node_id: NodeId) -> Arc<TopicConfig> {
        let mut config = self.settings_of(topic, node_id, self.mirror_topic(topic), topic_defs());
        if let Some(waits) = self.any_topic(topic).and_then(|it| self.rows().get(&it.topic_id)) {
            Arc::make_mut(&mut config).waits = waits;
        }
        config
    }

    /// What a topic keeps once its waits have ended. It is the same on all brokers.
    pub(crate) fn retention_rules(&self, id: TopicId) -> Option<RetentionRules> {
        let (topic, defs) = (&self.topic_by_id(id)?.name, retention::KEYS.map(topic_def));
        let mirror = self.mirror_topic(topic);
        Some(RetentionRules::of(&self.settings_of(
            topic,
            NodeId::NONE,
            mirror,
            defs.into_iter().flatten(),
        )))
    }

    /// As [`MetadataImage::topic_config`], but without the values that a cluster link imposes on a mirror topic.
    pub(crate) fn configured_settings(&self, topic: &str, node_id: NodeId) -> Arc<TopicConfig> {
        self.settings_of(topic, node_id, None, topic_defs())
    }

    fn settings_of(
        &self,
        topic: &str,
        node_id: NodeId,
        mirror: Option<MirrorTopic>,
        defs: impl IntoIterator<Item = &'static ConfigDef>,
    ) -> Arc<TopicConfig> {
        static BUILT_IN: LazyLock<Arc<TopicConfig>> = LazyLock::new(Arc::default);
        let of_topic = self.topic_configs(topic);
        let has_defaults = |id: &NodeId| self.configs.contains_key(&ConfigResource::Broker(*id));
        let of_cluster = self.configs.get(&ConfigResource::Cluster);
        if of_topic.is_none()
            && mirror.is_none()
            && !self.brokers.keys().chain([&node_id]).any(has_defaults)
            && of_cluster.is_none()
            && !self.has_static_defaults()
        {
            return BUILT_IN.clone();
        }
        let mut settings = TopicConfig::default();
        for def in defs {
            let own = of_topic.and_then(|configs| configs.get(def.name)).map(String::as_str);
            let default = || {
                let name = def.cluster_name?;
                self.broker_default(name, node_id).or_else(|| Some(of_cluster?.get(name)?))
            };
            let of_file = || {
                // Storage has the static durability already: recovery needs it before the registration.
                let name = def.cluster_name.filter(|name| *name != "log.durability")?;
                let value = self.static_default(name, node_id)?;
                is_inherited(topic, def, value).then_some(value)
            };
            if let Some(value) = own.or_else(default).or_else(of_file) {
                settings.set(def.name, value);
            }
        }
        if settings.tier.is_enabled && of_topic.is_some_and(|it| !it.contains_key("segment.bytes"))
        {
            settings.segment_bytes = settings.segment_bytes.min(tier::SEGMENT_BYTES_MAX);
        }
        if let Some(mut mirror) = mirror {
            settings.keeps_own_start = !self.protections_of(topic).is_empty();
            mirror.follows_start &= !settings.keeps_own_start;
            mirror.overruled_configs().iter().for_each(|(name, value)| settings.set(name, value));
            settings.keeps_own_tombstones = mirror.link.is_some() && !mirror.intent.follows();
        }
        Arc::new(settings)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::config::{ACCEPTS_DEAD_LETTERS, schemas, validate_topic};
    use crate::metadata::sync_quorum::SYNC_REPLICAS;

    #[test]
    fn every_implemented_config_has_an_effect() {
        let other_values = [
            ("cleanup.policy", "compact"),
            ("delete.retention.ms", "5"),
            ("max.compaction.lag.ms", "5"),
            ("min.cleanable.dirty.ratio", "0.25"),
            ("min.compaction.lag.ms", "5"),
            ("segment.bytes", "2000000"),
            ("preallocate", "true"),
            ("segment.ms", "5"),
            ("segment.jitter.ms", "5"),
            ("retention.ms", "5"),
            ("retention.bytes", "5"),
            ("file.delete.delay.ms", "5"),
            ("flush.messages", "5"),
            ("flush.ms", "5"),
            ("segment.index.bytes", "4096"),
            ("index.interval.bytes", "5"),
            ("max.message.bytes", "5"),
            ("max.decompressed.message.bytes", "5"),
            ("compression.type", "uncompressed"),
            ("compression.gzip.level", "5"),
            ("compression.lz4.level", "5"),
            ("compression.zstd.level", "-5"),
            ("message.timestamp.type", "LogAppendTime"),
            ("message.timestamp.before.max.ms", "5"),
            ("message.timestamp.after.max.ms", "5"),
            ("min.insync.replicas", "5"),
            ("log.durability", "page-cache"),
            ("leader.replication.throttled.replicas", "0:1"),
            ("follower.replication.throttled.replicas", "*"),
            (ACCEPTS_DEAD_LETTERS, "true"),
            (SYNC_REPLICAS, "majority"),
            (schemas::KEY_VALIDATION, "true"),
            (schemas::KEY_STRATEGY, schemas::STRATEGIES[1]),
            (schemas::VALUE_VALIDATION, "true"),
            (schemas::VALUE_STRATEGY, schemas::STRATEGIES[2]),
            (tier::ENABLE, "true"),
            (tier::COPY_DISABLE, "true"),
            (tier::LOCAL_MS, "5"),
            (tier::LOCAL_BYTES, "5"),
            (tier::COPY_LAG_MS, "5"),
            (tier::COPY_LAG_BYTES, "5"),
        ];
        // What only the controller reads.
        let elsewhere = ["unclean.leader.election.enable", tier::DELETE_ON_DISABLE];
        for (key, value) in other_values {
            assert_eq!(validate_topic(key, value), Ok(value.to_owned()));
            let mut config = TopicConfig::default();
            config.set(key, value);
            assert!(config.invalid.is_empty(), "{key}");
            assert_ne!(config, TopicConfig::default(), "{key}");
        }
        let implemented = topic_defs().iter().filter(|def| def.implemented).count();
        assert_eq!(implemented, other_values.len() + elsewhere.len());
        assert!(topic_def("log.durability").is_some());
    }

    #[test]
    fn every_config_parses_its_default_and_reports_an_invalid_value() {
        // Only the controller reads the first two; the third is a list whose unknown items are skipped.
        let unparsed =
            ["unclean.leader.election.enable", tier::DELETE_ON_DISABLE, "cleanup.policy"];
        for def in topic_defs().iter().filter(|it| it.implemented && !unparsed.contains(&it.name)) {
            let mut settings = TopicConfig::default();
            settings.set(def.name, def.default);
            assert_eq!(settings.invalid, [""; 0]);
            // These two are `None` until they are set.
            if !["min.insync.replicas", "log.durability"].contains(&def.name) {
                assert_eq!(settings, TopicConfig::default(), "{}", def.name);
            }
            let expected =
                TopicConfig { invalid: vec![format!("{}=bad", def.name)], ..settings.clone() };
            settings.set(def.name, "bad");
            assert_eq!(settings, expected);
        }
    }
}
