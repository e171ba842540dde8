//! The settings of this broker that change at run time, and their delivery to storage and the listeners.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::watch;
use tracing::{info, warn};

use super::{Broker, BrokerConfig};
use crate::metadata::MetadataImage;
use crate::metadata::config::{
    CLEANER_MEMORY, CLEANER_RATE, PRODUCER_EXPIRATION, ResolvedGroup, StaticConfig,
};
use crate::storage::{CompactionConfig, LogDirs};
use crate::types::settings::is_secret;
use crate::types::{NodeId, java_double};

/// The dynamic settings in force on this broker. A key that is absent has its static value.
pub(crate) type LiveSettings = Arc<BTreeMap<String, String>>;

/// The range in which the cleaner works. Kafka accepts values beyond it.
const CLEANER_MEMORY_RANGE: (usize, usize) = (16 << 20, u32::MAX as usize);

impl Broker {
    /// Changes only when a value changes.
    pub(crate) fn live_settings(&self) -> watch::Receiver<LiveSettings> {
        self.live_settings.clone()
    }

    pub(crate) fn static_config(&self) -> &StaticConfig {
        &self.publication.statics
    }

    pub(crate) fn group_settings(&self, group: &str) -> Arc<ResolvedGroup> {
        self.publication.with_image(|image| self.publication.group_settings.of(image, group))
    }
}

/// The static configuration, with the defaults that depend on other settings filled in.
pub(super) fn static_config(config: &BrokerConfig) -> StaticConfig {
    let mut statics = StaticConfig::new(&config.static_configs);
    let dirs = config.log_dirs.iter().map(|dir| std::path::absolute(dir).unwrap_or(dir.clone()));
    let dirs: Vec<String> = dirs.map(|dir| dir.display().to_string()).collect();
    statics.derive("log.dirs", dirs.join(","));
    statics.derive("log.dir", dirs.join(","));
    statics.derive("advertised.listeners", format!("PLAINTEXT://{}", config.endpoints.client));
    statics.derive("advertised.peer.listener", config.endpoints.peer.to_string());
    statics.derive("advertised.admin.listener", config.endpoints.admin.to_string());
    statics
}

/// Applies the dynamic settings of each image. The reconciler calls it before it reports the image as applied.
pub(super) struct SettingsFollower {
    node_id: NodeId,
    logs: LogDirs,
    live: watch::Sender<LiveSettings>,
    static_compaction: CompactionConfig,
    static_producer_expiration_ms: i64,
    /// The election settings of this node that other nodes overrule, as last logged.
    overruled: Vec<&'static str>,
}

impl SettingsFollower {
    /// Starts with the stored metadata, so that limits hold before the quorum is reached.
    pub(super) fn new(node_id: NodeId, config: &BrokerConfig, logs: LogDirs) -> Self {
        let follower = Self {
            node_id,
            logs,
            live: watch::Sender::default(),
            static_compaction: config.compaction.clone(),
            static_producer_expiration_ms: config.producer_expiration_ms,
            overruled: Vec::new(),
        };
        follower.follow(&config.metadata_at_start);
        follower
    }

    pub(super) fn subscribe(&self) -> watch::Receiver<LiveSettings> {
        self.live.subscribe()
    }

    pub(super) fn follow(&self, image: &MetadataImage) {
        let settings = image.dynamic_settings(self.node_id);
        if settings == **self.live.borrow() {
            return;
        }
        let (lowest, highest) = CLEANER_MEMORY_RANGE;
        let memory = settings.get(CLEANER_MEMORY).and_then(|value| value.parse::<usize>().ok());
        let rate = settings.get(CLEANER_RATE).and_then(|value| java_double::whole(value));
        self.logs.set_compaction_limits(
            memory.map_or(self.static_compaction.memory_max, |it| it.clamp(lowest, highest)),
            rate.unwrap_or(self.static_compaction.bytes_per_second_max),
        );
        let expiration = settings.get(PRODUCER_EXPIRATION).and_then(|value| value.parse().ok());
        self.logs.set_producer_expiration(expiration.unwrap_or(self.static_producer_expiration_ms));
        let shown: BTreeMap<_, _> = settings.iter().filter(|(key, _)| !is_secret(key)).collect();
        info!(settings = ?shown, "dynamic broker settings changed");
        self.live.send_replace(Arc::new(settings));
    }

    /// Warns once when a static election or retention setting of this node is not the one in force.
    pub(super) fn report_overruled(&mut self, image: &MetadataImage, statics: &StaticConfig) {
        let mut overruled = image.overruled_defaults(self.node_id);
        overruled.retain(|key| !self.live.borrow().contains_key(*key));
        for key in overruled.iter().filter(|key| !self.overruled.contains(key)) {
            warn!(
                setting = key,
                configured = statics.explicit(key),
                in_force = image.agreed_default(key).unwrap_or("default"),
                "nodes disagree on a setting, and the safest value applies; configure all nodes \
                 alike, or use `kontiki broker config --set`"
            );
        }
        self.overruled = overruled;
    }
}
