//! The configs of one topic, as the broker and storage work with them.
//!
//! [`TopicConfig`] is public API and cannot get new fields, so a new topic config becomes a field of [`TopicSettings`].

use std::ops::Deref;
use std::sync::{Arc, LazyLock};

use super::defs::topic_defs;
use super::schemas::{self, Validation};
use super::static_defaults::is_inherited;
use super::topic::{TopicConfig, assign};
use crate::metadata::MetadataImage;
use crate::metadata::link::MirrorTopic;
use crate::metadata::sync_quorum::{SYNC_REPLICAS, SyncReplicas};
use crate::metadata::tier::{self, TopicTiering};
use crate::types::{ConfigResource, NodeId};

pub const ACCEPTS_DEAD_LETTERS: &str = "errors.deadletterqueue.group.enable";

/// All parsed configs of one topic. Dereferences to `TopicConfig`, the part that is public API.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TopicSettings {
    config: Arc<TopicConfig>,
    /// Share groups may use the topic as their dead letter queue.
    pub accepts_dead_letters: bool,
    /// True for a mirror topic that was cut over and can still be rolled back. Compaction must keep the tombstones
    /// written since, because a rollback copies them to the source.
    pub keeps_own_tombstones: bool,
    /// True for a protected mirror topic. It does not adopt its source's log start offset, which a trim can have moved,
    /// and applies its retention configs instead.
    pub keeps_own_start: bool,
    pub sync_replicas: SyncReplicas,
    pub tier: TopicTiering,
    /// The schema validation configs, for keys (index 0) and for values (index 1).
    pub validation: [Validation; 2],
    /// Stored values that this release cannot parse, as `key=value`. The built-in default applies in their place,
    /// because committed metadata must not stop a broker. The broker logs them.
    pub invalid: Vec<String>,
}

impl TopicSettings {
    /// The configs that are part of the public API.
    pub fn config(&self) -> &Arc<TopicConfig> {
        &self.config
    }

    /// Returns a copy with `config` as its `TopicConfig`, and all other configs unchanged.
    pub fn with_config(&self, config: Arc<TopicConfig>) -> Arc<Self> {
        Arc::new(Self { config, ..self.clone() })
    }

    fn set(&mut self, key: &str, value: &str) {
        let is_valid = match key {
            ACCEPTS_DEAD_LETTERS => assign(&mut self.accepts_dead_letters, value),
            schemas::KEY_VALIDATION => assign(&mut self.validation[0].is_on, value),
            schemas::KEY_STRATEGY => assign(&mut self.validation[0].strategy, value),
            schemas::VALUE_VALIDATION => assign(&mut self.validation[1].is_on, value),
            schemas::VALUE_STRATEGY => assign(&mut self.validation[1].strategy, value),
            SYNC_REPLICAS => assign(&mut self.sync_replicas, value),
            tier::ENABLE => assign(&mut self.tier.is_enabled, value),
            tier::COPY_DISABLE => assign(&mut self.tier.is_copy_disabled, value),
            tier::LOCAL_MS => assign(&mut self.tier.local.ms, value),
            tier::LOCAL_BYTES => assign(&mut self.tier.local.bytes, value),
            tier::COPY_LAG_MS => assign(&mut self.tier.lag.ms, value),
            tier::COPY_LAG_BYTES => assign(&mut self.tier.lag.bytes, value),
            _ => Arc::make_mut(&mut self.config).set(key, value),
        };
        if !is_valid {
            self.invalid.push(format!("{key}={value}"));
        }
    }
}

impl From<Arc<TopicConfig>> for TopicSettings {
    fn from(config: Arc<TopicConfig>) -> Self {
        Self { config, ..Self::default() }
    }
}

impl Deref for TopicSettings {
    type Target = TopicConfig;

    fn deref(&self) -> &TopicConfig {
        &self.config
    }
}

impl MetadataImage {
    /// Whether a topic that does not set `key` has `value` on every broker.
    pub fn inherits(&self, key: &str, value: &str) -> bool {
        let Some(def) = super::topic_def(key) else { return false };
        let of_broker = |node_id| {
            let name = def.cluster_name?;
            let dynamic = |of| self.configs.get(&of)?.get(name).map(String::as_str);
            dynamic(ConfigResource::Broker(node_id))
                .or(dynamic(ConfigResource::Cluster))
                .or(self.static_default(name, node_id))
        };
        self.brokers.keys().all(|node_id| of_broker(*node_id).unwrap_or(def.default) == value)
    }

    /// Parses the configs of a topic, with the precedence of [`MetadataImage::topic_config`]. The caller can cache the
    /// result until a metadata delta names the topic.
    pub fn topic_settings(&self, topic: &str, node_id: NodeId) -> Arc<TopicSettings> {
        self.settings_of(topic, node_id, self.mirror_topic(topic))
    }

    /// As [`MetadataImage::topic_settings`], but without the values that a cluster link imposes on a mirror topic.
    pub(crate) fn configured_settings(&self, topic: &str, node_id: NodeId) -> Arc<TopicSettings> {
        self.settings_of(topic, node_id, None)
    }

    fn settings_of(
        &self,
        topic: &str,
        node_id: NodeId,
        mirror: Option<MirrorTopic>,
    ) -> Arc<TopicSettings> {
        static BUILT_IN: LazyLock<Arc<TopicSettings>> = LazyLock::new(Arc::default);
        let of_topic = self.topic_configs(topic);
        let of_broker = self.configs.get(&ConfigResource::Broker(node_id));
        let of_cluster = self.configs.get(&ConfigResource::Cluster);
        if of_topic.is_none()
            && mirror.is_none()
            && of_broker.is_none()
            && of_cluster.is_none()
            && !self.has_static_defaults()
        {
            return BUILT_IN.clone();
        }
        let mut settings = TopicSettings::default();
        for def in topic_defs() {
            let own = of_topic.and_then(|configs| configs.get(def.name));
            let default = || {
                let name = def.cluster_name?;
                of_broker.and_then(|it| it.get(name)).or_else(|| of_cluster?.get(name))
            };
            let of_file = || {
                // Storage has the static durability already: recovery needs it before the registration.
                let name = def.cluster_name.filter(|name| *name != "log.durability")?;
                let value = self.static_default(name, node_id)?;
                is_inherited(topic, def, value).then_some(value)
            };
            if let Some(value) = own.or_else(default).map(String::as_str).or_else(of_file) {
                settings.set(def.name, value);
            }
        }
        if settings.tier.is_enabled && of_topic.is_some_and(|it| !it.contains_key("segment.bytes"))
        {
            let size = settings.segment_bytes.min(tier::SEGMENT_BYTES_MAX);
            Arc::make_mut(&mut settings.config).segment_bytes = size;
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
    use crate::metadata::MetadataRecord;
    use crate::metadata::config::{topic_def, validate_topic};
    use crate::metadata::test_support::{apply, image_with_topic};

    #[test]
    fn replacing_the_released_part_keeps_the_private_configs() {
        let mut image = image_with_topic("a", 1);
        assert!(!image.topic_settings("a", NodeId(1)).accepts_dead_letters);
        let (key, value) = (ACCEPTS_DEAD_LETTERS.into(), Some("true".into()));
        let resource = ConfigResource::Topic("a".into());
        apply(&mut image, vec![MetadataRecord::Config { resource, key, value }]);
        let config = Arc::new(TopicConfig { segment_ms: 5, ..TopicConfig::default() });
        let settings = image.topic_settings("a", NodeId(1)).with_config(config.clone());
        assert!(settings.accepts_dead_letters && settings.segment_ms == 5);
        assert!(Arc::ptr_eq(settings.config(), &config));
    }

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
            let mut config = TopicSettings::default();
            config.set(key, value);
            assert!(config.invalid.is_empty(), "{key}");
            assert_ne!(config, TopicSettings::default(), "{key}");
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
            let mut settings = TopicSettings::default();
            settings.set(def.name, def.default);
            assert_eq!(settings.invalid, [""; 0]);
            // These two are `None` until they are set.
            if !["min.insync.replicas", "log.durability"].contains(&def.name) {
                assert_eq!(settings, TopicSettings::default(), "{}", def.name);
            }
            let expected =
                TopicSettings { invalid: vec![format!("{}=bad", def.name)], ..settings.clone() };
            settings.set(def.name, "bad");
            assert_eq!(settings, expected);
        }
    }
}
