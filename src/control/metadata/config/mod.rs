//! Dynamic configs: what exists, what a value may be, and what holds for a topic.
//!
//! All of Kafka's topic configs are known.
//! A topic config's default for the cluster has the name that Kafka gives it on
//! brokers (`log.segment.bytes`); it is set on [`ConfigResource::Cluster`], or on [`ConfigResource::Broker`] for what one
//! broker holds.
//!
//! [`ConfigResource::Broker`]: crate::types::ConfigResource::Broker
//! [`ConfigResource::Cluster`]: crate::types::ConfigResource::Cluster

mod broker_defaults;
mod defs;
mod describe;
mod dynamic;
mod entry;
mod group_defs;
mod group_settings;
mod group_values;
mod resolved_group;
mod resolved_topic;
pub mod retention;
pub mod schemas;
mod static_config;
mod static_defaults;
mod subscriptions;
mod throttle;
mod topic;
mod value;

pub use defs::{
    ConfigDef, ConfigKind, cluster_def, cluster_defs, in_milliseconds, topic_def, topic_defs,
};
pub use describe::{ConfigSource, ConfigSynonym, DescribedConfig};
pub use group_defs::group_def;
pub use group_values::validate_group;
pub use throttle::{MOVE_RATE, THROTTLED_RATES, THROTTLED_REPLICAS, ThrottledReplicas};
pub use topic::{ACCEPTS_DEAD_LETTERS, CleanupPolicy, Durability, MinIsr, TimestampType, TopicConfig};
pub use value::{InvalidConfig, validate_cluster, validate_topic};

pub use dynamic::{CLEANER_MEMORY, CLEANER_RATE, IO_THREADS, IO_THREADS_MAX, PRODUCER_EXPIRATION, is_renewal_setting, needs_restart, read_only};
pub(crate) use dynamic::check_scope;
pub use entry::{ConfigEntry, Synonym};
pub use group_defs::bound_settings;
pub use group_settings::GroupSettings;
pub use resolved_group::{DeadLetterValues, OffsetReset, ResolvedGroup, ShareValues};
pub(crate) use resolved_group::StreamsValues;
pub use static_config::StaticConfig;
pub use static_defaults::MIN_ISR;
pub(crate) use static_defaults::ELECTION_KEYS;
pub use subscriptions::{PUSH_INTERVAL_MS, SELECTORS, Subscription, subscription_def};
pub(crate) use subscriptions::validate_subscription;
pub use throttle::KEEP_THROTTLE;
pub use crate::types::settings::list_items;
