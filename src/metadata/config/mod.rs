//! Dynamic configs: what exists, what a value may be, and what holds for a topic.
//!
//! All of Kafka's topic configs are known.
//! A topic config's default for the cluster has the name that Kafka gives it on
//! brokers (`log.segment.bytes`); it is set on [`ConfigResource::Cluster`], or on [`ConfigResource::Broker`] for what one
//! broker holds.
//!
//! [`ConfigResource::Broker`]: crate::types::ConfigResource::Broker
//! [`ConfigResource::Cluster`]: crate::types::ConfigResource::Cluster

mod defs;
mod describe;
mod dynamic;
mod entry;
mod group_defs;
mod group_settings;
mod group_values;
mod resolved_group;
mod static_config;
mod static_defaults;
mod subscriptions;
mod throttle;
mod topic;
mod topic_settings;
mod value;

pub use defs::{
    ConfigDef, ConfigKind, cluster_def, in_milliseconds, topic_def, topic_defs,
};
pub use describe::{ConfigSource, ConfigSynonym, DescribedConfig};
pub use group_defs::group_def;
pub use group_values::validate_group;
pub use throttle::{MOVE_RATE, THROTTLED_RATES, THROTTLED_REPLICAS, ThrottledReplicas};
pub use topic::{CleanupPolicy, Durability, MinIsr, TimestampType, TopicConfig};
pub use value::{InvalidConfig, validate_cluster, validate_topic};

pub(crate) use dynamic::{
    CLEANER_MEMORY, CLEANER_RATE, IO_THREADS, IO_THREADS_MAX, PRODUCER_EXPIRATION, check_scope,
    is_renewal_setting, needs_restart, read_only,
};
pub(crate) use entry::{ConfigEntry, Synonym};
pub(crate) use group_defs::{bound_settings, group_config_level};
pub(crate) use group_settings::GroupSettings;
pub(crate) use resolved_group::{
    DeadLetterValues, OffsetReset, ResolvedGroup, ShareValues, StreamsValues,
};
pub(crate) use static_config::StaticConfig;
pub(crate) use static_defaults::{ELECTION_KEYS, MIN_ISR};
pub(crate) use subscriptions::{PUSH_INTERVAL_MS, SELECTORS, Subscription, subscription_def, validate_subscription};
pub(crate) use throttle::KEEP_THROTTLE;
pub(crate) use topic_settings::{ACCEPTS_DEAD_LETTERS, TopicSettings};
pub(crate) use value::list_items;
