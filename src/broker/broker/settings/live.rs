//! The settings of this broker that change at run time, and their delivery to storage and the listeners.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::watch;

use super::tier::TierSettings;
use crate::broker::tier::Tiering;
use crate::broker::{Broker, BrokerConfig};
use crate::metadata::MetadataImage;
use crate::metadata::config::{
    CLEANER_MEMORY, CLEANER_RATE, PRODUCER_EXPIRATION, ResolvedGroup, StaticConfig,
};
use crate::storage::{CompactionConfig, LogDirs};
use crate::types::gather::Gather;
use crate::types::log::{info, warn};
use crate::types::settings::is_secret;
use crate::types::settings::keys::REPLICA_STREAMS;
use crate::types::{NodeId, java_double};

/// The dynamic settings in force on this broker. A key that is absent has its static value. Each subscriber parses its
/// own keys once per change.
pub(crate) type LiveSettings = Arc<BTreeMap<String, String>>;

/// The range to which the log cleaner's memory setting is clamped, in bytes. Kafka accepts values beyond it.
const CLEANER_MEMORY_RANGE: (usize, usize) = (16 << 20, u32::MAX as usize);

impl Broker {
    /// Subscribes to this broker's dynamic settings. The receiver is notified only when a value changes.
    pub fn live_settings(&self) -> watch::Receiver<LiveSettings> {
        self.live_settings.clone()
    }

    pub fn config(&self) -> &BrokerConfig {
        &self.config
    }

    /// Returns the static configuration as text, for describing configs.
    pub fn static_config(&self) -> &StaticConfig {
        &self.publication.statics
    }

    pub(crate) fn group_settings(&self, group: &str) -> Arc<ResolvedGroup> {
        self.publication.with_image(|image| self.publication.group_settings.of(image, group))
    }
}

/// Applies the dynamic broker settings in each new metadata image. The broker runs it before it reports that image as
/// applied.
pub(in crate::broker) struct SettingsFollower {
    node_id: NodeId,
    logs: LogDirs,
    live: watch::Sender<LiveSettings>,
    static_compaction: CompactionConfig,
    static_producer_expiration_ms: i64,
    tiering: Arc<Tiering>,
    static_tier: TierSettings,
    /// This node's static election and retention settings that the static configs of other brokers override. They are
    /// remembered so that each is logged only once.
    overruled: Vec<&'static str>,
}

impl SettingsFollower {
    /// Creates the `SettingsFollower` and applies the dynamic settings in the metadata on disk, so that limits hold
    /// before this node reaches the metadata quorum.
    pub(in crate::broker) fn new(
        node_id: NodeId,
        config: &BrokerConfig,
        metadata_at_start: &MetadataImage,
        logs: LogDirs,
        tiering: Arc<Tiering>,
    ) -> Self {
        let follower = Self {
            node_id,
            logs,
            live: watch::Sender::default(),
            static_compaction: config.compaction.clone(),
            static_producer_expiration_ms: config.producer_expiration_ms,
            static_tier: tiering.settings(),
            tiering,
            overruled: Vec::new(),
        };
        follower.follow(metadata_at_start);
        follower
    }

    pub(in crate::broker) fn subscribe(&self) -> watch::Receiver<LiveSettings> {
        self.live.subscribe()
    }

    pub(in crate::broker) fn follow(&self, image: &MetadataImage) {
        let settings = image.dynamic_settings(self.node_id);
        if settings == **self.live.borrow() {
            return;
        }
        let (lowest, highest) = CLEANER_MEMORY_RANGE;
        let memory = dynamic(&settings, CLEANER_MEMORY, |it| it.parse::<usize>().ok());
        let rate = dynamic(&settings, CLEANER_RATE, java_double::whole);
        self.logs.set_compaction_limits(
            memory.map_or(self.static_compaction.memory_max, |it| it.clamp(lowest, highest)),
            rate.unwrap_or(self.static_compaction.bytes_per_second_max),
        );
        let expiration = dynamic(&settings, PRODUCER_EXPIRATION, |it| it.parse().ok());
        self.logs.set_producer_expiration(expiration.unwrap_or(self.static_producer_expiration_ms));
        self.tiering.set_settings(self.static_tier.with_dynamic(&settings));
        let shown: BTreeMap<_, _> = settings.iter().filter(|(key, _)| !is_secret(key)).gather();
        info!(settings = ?shown, "dynamic broker settings changed");
        self.live.send_replace(Arc::new(settings));
    }

    pub(in crate::broker) fn dynamic_replica_streams(&self) -> Option<u32> {
        dynamic(&self.live.borrow(), REPLICA_STREAMS, |it| it.parse().ok())
    }

    /// Warns once for each static election or retention setting of this node that the static configs of other brokers
    /// override.
    pub(in crate::broker) fn report_overruled(
        &mut self,
        image: &MetadataImage,
        statics: &StaticConfig,
    ) {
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

/// Parses the dynamic setting `key`. `None` if it is absent or invalid. The controller has validated the value, and
/// committed metadata must not stop a broker, so an invalid one is only logged.
pub(super) fn dynamic<T>(
    settings: &BTreeMap<String, String>,
    key: &str,
    parse: fn(&str) -> Option<T>,
) -> Option<T> {
    let value = settings.get(key)?;
    let parsed = parse(value);
    if parsed.is_none() {
        warn!(setting = key, value, "cannot parse a dynamic setting; using the static value");
    }
    parsed
}
