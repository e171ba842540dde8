//! What holds for one topic, typed.

use std::str::FromStr;

use imbl::OrdMap;

use super::defs::topic_def;
use super::schemas::{self, Validation};
use super::static_defaults::{MIN_ISR, UNCLEAN_ELECTION, is_inherited};
use super::throttle::ThrottledReplicas;
use super::list_items;
use crate::metadata::MetadataImage;
use crate::metadata::retention_wait::RetentionWaits;
use crate::metadata::sync_quorum::{SYNC_REPLICAS, SyncReplicas};
use crate::metadata::tier::{self, TopicTiering};
use crate::record::Compression;
use crate::types::{ConfigResource, TimestampMs};

pub const ACCEPTS_DEAD_LETTERS: &str = "errors.deadletterqueue.group.enable";

/// When a record counts (design D9).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Durability {
    /// When it is on disk.
    Fsync,
    /// When the operating system has it.
    PageCache,
}

/// Which time a record has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimestampType {
    CreateTime,
    LogAppendTime,
}

/// What happens to old segments; both may hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct CleanupPolicy {
    /// Only the last record of each key stays.
    pub compact: bool,
    /// They go by age and size.
    pub delete: bool,
}

/// `min.insync.replicas` of a topic; `None` where nobody set it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct MinIsr(pub Option<u32>);

impl MinIsr {
    /// How many in-sync replicas an acknowledgement of all needs, of a partition with so many replicas: never more
    /// than there are. Unset, it is 2 when there are three replicas or more, else 1.
    pub fn of(self, replica_count: usize) -> usize {
        let wanted = match self.0 {
            Some(count) => count as usize,
            None if replica_count >= 3 => 2,
            None => 1,
        };
        wanted.min(replica_count)
    }
}

/// The configs of a topic that something reads, valid.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicConfig {
    pub segment_bytes: u32,
    pub preallocate: bool,
    pub segment_ms: TimestampMs,
    pub segment_jitter_ms: TimestampMs,
    /// -1: no limit.
    pub retention_ms: TimestampMs,
    /// -1: no limit.
    pub retention_bytes: i64,
    pub segment_index_bytes: u32,
    pub index_interval_bytes: u32,
    pub max_message_bytes: u32,
    pub max_decompressed_message_bytes: u32,
    /// `None`: as the producer did. Read it through [`TopicConfig::compression`].
    pub compression_type: Option<Compression>,
    pub compression_gzip_level: i32,
    pub compression_lz4_level: i32,
    pub compression_zstd_level: i32,
    pub message_timestamp_type: TimestampType,
    pub message_timestamp_before_max_ms: TimestampMs,
    pub message_timestamp_after_max_ms: TimestampMs,
    pub file_delete_delay_ms: TimestampMs,
    /// With page-cache durability: records after which they are flushed, and time.
    pub flush_messages: i64,
    pub flush_ms: TimestampMs,
    pub cleanup_policy: CleanupPolicy,
    pub delete_retention_ms: TimestampMs,
    pub min_compaction_lag_ms: TimestampMs,
    pub max_compaction_lag_ms: TimestampMs,
    /// `min.cleanable.dirty.ratio`, in millionths.
    pub min_cleanable_dirty_ppm: u32,
    /// Read it through [`TopicConfig::min_isr`].
    pub min_insync_replicas: Option<u32>,
    /// `None`: the broker's.
    pub durability: Option<Durability>,
    /// What leaders feed slowly, and what followers get slowly.
    pub throttled_at_leader: ThrottledReplicas,
    pub throttled_at_follower: ThrottledReplicas,
    /// Share groups may use the topic as their dead letter queue.
    pub accepts_dead_letters: bool,
    /// True for a mirror topic that was cut over and can still be rolled back. Compaction must keep the tombstones
    /// written since, because a rollback copies them to the source.
    pub keeps_own_tombstones: bool,
    /// True for a protected mirror topic. It does not adopt its source's log start offset, which a trim can have moved,
    /// and applies its retention configs instead.
    pub keeps_own_start: bool,
    /// The replaced retention rules that are still in force. Delete only by [`TopicConfig::in_force`].
    pub waits: RetentionWaits,
    pub sync_replicas: SyncReplicas,
    pub tier: TopicTiering,
    /// The schema validation configs, for keys (index 0) and for values (index 1).
    pub validation: [Validation; 2],
    /// Stored values that this release cannot parse, as `key=value`. The built-in default applies in their place,
    /// because committed metadata must not stop a broker. The broker logs them.
    pub invalid: Vec<String>,
}

impl Default for TopicConfig {
    fn default() -> Self {
        Self {
            segment_bytes: 1 << 30,
            preallocate: false,
            segment_ms: 7 * 24 * 3_600_000,
            segment_jitter_ms: 0,
            retention_ms: 7 * 24 * 3_600_000,
            retention_bytes: -1,
            segment_index_bytes: 10 << 20,
            index_interval_bytes: 4096,
            max_message_bytes: (1 << 20) + 12,
            max_decompressed_message_bytes: 2_147_483_639,
            compression_type: None,
            compression_gzip_level: Compression::Gzip.default_level(),
            compression_lz4_level: Compression::Lz4.default_level(),
            compression_zstd_level: Compression::Zstd.default_level(),
            message_timestamp_type: TimestampType::CreateTime,
            message_timestamp_before_max_ms: TimestampMs::MAX,
            message_timestamp_after_max_ms: 3_600_000,
            file_delete_delay_ms: 60_000,
            flush_messages: i64::MAX,
            flush_ms: TimestampMs::MAX,
            cleanup_policy: CleanupPolicy { compact: false, delete: true },
            delete_retention_ms: 24 * 3_600_000,
            min_compaction_lag_ms: 0,
            max_compaction_lag_ms: TimestampMs::MAX,
            min_cleanable_dirty_ppm: 500_000,
            min_insync_replicas: None,
            durability: None,
            throttled_at_leader: ThrottledReplicas::default(),
            throttled_at_follower: ThrottledReplicas::default(),
            accepts_dead_letters: false,
            keeps_own_tombstones: false,
            keeps_own_start: false,
            sync_replicas: SyncReplicas::default(),
            tier: TopicTiering::default(),
            validation: Default::default(),
            waits: RetentionWaits::default(),
            invalid: Vec::new(),
        }
    }
}

impl TopicConfig {
    /// How many in-sync replicas an acknowledgement of all needs, of a partition with so many replicas.
    #[inline]
    pub fn min_isr(&self, replica_count: usize) -> usize {
        MinIsr(self.min_insync_replicas).of(replica_count)
    }

    /// What retention goes by.
    pub fn retention(&self) -> (CleanupPolicy, TimestampMs, i64, &RetentionWaits) {
        (self.cleanup_policy, self.retention_ms, self.retention_bytes, &self.waits)
    }

    /// Age at which a segment ends: one with records that must be compacted cannot stay the active one.
    pub fn roll_ms(&self) -> TimestampMs {
        let is_compacted = self.cleanup_policy.compact;
        if is_compacted { self.segment_ms.min(self.max_compaction_lag_ms) } else { self.segment_ms }
    }

    /// The codec in which batches are stored, and its level; `None`: the producer's.
    pub fn compression(&self) -> Option<(Compression, i32)> {
        let compression = self.compression_type?;
        let level = match compression {
            Compression::Gzip => self.compression_gzip_level,
            Compression::Lz4 => self.compression_lz4_level,
            Compression::Zstd => self.compression_zstd_level,
            Compression::None | Compression::Snappy => compression.default_level(),
        };
        Some((compression, level))
    }

    /// A value that cannot be parsed is only added to `invalid`.
    pub(super) fn set(&mut self, key: &str, value: &str) {
        let is_valid = match key {
            "segment.bytes" => assign(&mut self.segment_bytes, value),
            "preallocate" => assign(&mut self.preallocate, value),
            "segment.ms" => assign(&mut self.segment_ms, value),
            "segment.jitter.ms" => assign(&mut self.segment_jitter_ms, value),
            "retention.ms" => assign(&mut self.retention_ms, value),
            "retention.bytes" => assign(&mut self.retention_bytes, value),
            "flush.messages" => assign(&mut self.flush_messages, value),
            "flush.ms" => assign(&mut self.flush_ms, value),
            "file.delete.delay.ms" => assign(&mut self.file_delete_delay_ms, value),
            "segment.index.bytes" => assign(&mut self.segment_index_bytes, value),
            "index.interval.bytes" => assign(&mut self.index_interval_bytes, value),
            "max.message.bytes" => assign(&mut self.max_message_bytes, value),
            "max.decompressed.message.bytes" => {
                assign(&mut self.max_decompressed_message_bytes, value)
            }
            "compression.type" => {
                let codec = match value {
                    "producer" => Some(None),
                    "uncompressed" => Some(Some(Compression::None)),
                    codec => Compression::from_name(codec).map(Some),
                };
                store(&mut self.compression_type, codec)
            }
            "compression.gzip.level" => assign(&mut self.compression_gzip_level, value),
            "compression.lz4.level" => assign(&mut self.compression_lz4_level, value),
            "compression.zstd.level" => assign(&mut self.compression_zstd_level, value),
            "message.timestamp.type" => {
                let kind = match value {
                    "LogAppendTime" => Some(TimestampType::LogAppendTime),
                    "CreateTime" => Some(TimestampType::CreateTime),
                    _ => None,
                };
                store(&mut self.message_timestamp_type, kind)
            }
            "message.timestamp.before.max.ms" => {
                assign(&mut self.message_timestamp_before_max_ms, value)
            }
            "message.timestamp.after.max.ms" => {
                assign(&mut self.message_timestamp_after_max_ms, value)
            }
            "cleanup.policy" => {
                let has = |policy| list_items(value).any(|item| item == policy);
                self.cleanup_policy =
                    CleanupPolicy { compact: has("compact"), delete: has("delete") };
                // An unknown policy must not fall back to the default, which deletes.
                true
            }
            "delete.retention.ms" => assign(&mut self.delete_retention_ms, value),
            "min.compaction.lag.ms" => assign(&mut self.min_compaction_lag_ms, value),
            "max.compaction.lag.ms" => assign(&mut self.max_compaction_lag_ms, value),
            "min.cleanable.dirty.ratio" => {
                store(&mut self.min_cleanable_dirty_ppm, parse_ratio(value))
            }
            "min.insync.replicas" => {
                store(&mut self.min_insync_replicas, value.parse().ok().map(Some))
            }
            "log.durability" => store(&mut self.durability, value.parse().ok().map(Some)),
            "leader.replication.throttled.replicas" => {
                store(&mut self.throttled_at_leader, ThrottledReplicas::parse(value))
            }
            "follower.replication.throttled.replicas" => {
                store(&mut self.throttled_at_follower, ThrottledReplicas::parse(value))
            }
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
            _ => true,
        };
        if !is_valid {
            self.invalid.push(format!("{key}={value}"));
        }
    }
}

/// Returns whether the value could be parsed.
fn assign<T: FromStr>(field: &mut T, value: &str) -> bool {
    store(field, value.parse().ok())
}

fn store<T>(field: &mut T, parsed: Option<T>) -> bool {
    parsed.map(|value| *field = value).is_some()
}

/// A number from 0 to 1, in canonical spelling, in millionths.
fn parse_ratio(value: &str) -> Option<u32> {
    const MILLION: u32 = 1_000_000;
    let (whole, fraction) = value.split_once('.').unwrap_or((value, ""));
    let fraction: String = fraction.chars().chain("000000".chars()).take(6).collect();
    Some(whole.parse::<u32>().ok()?.checked_mul(MILLION)? + fraction.parse::<u32>().ok()?)
}

impl Durability {
    /// As configs spell it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Fsync => "fsync",
            Self::PageCache => "page-cache",
        }
    }
}

/// A text that is neither `fsync` nor `page-cache`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is neither fsync nor page-cache")]
pub struct InvalidDurability(String);

impl FromStr for Durability {
    type Err = InvalidDurability;

    fn from_str(text: &str) -> Result<Self, InvalidDurability> {
        match text {
            "fsync" => Ok(Self::Fsync),
            "page-cache" => Ok(Self::PageCache),
            _ => Err(InvalidDurability(text.to_owned())),
        }
    }
}

impl MetadataImage {
    /// `min.insync.replicas` of a topic, without making all of its config.
    pub fn min_isr(&self, topic: &str) -> MinIsr {
        MinIsr(self.election_config(topic, MIN_ISR).and_then(|value| value.parse().ok()))
    }

    /// Whether a replica that lost records may lead the topic's partitions when no other can.
    pub fn allows_unclean_election(&self, topic: &str) -> bool {
        self.election_config(topic, UNCLEAN_ELECTION) == Some("true")
    }

    fn election_config(&self, topic: &str, key: &str) -> Option<&str> {
        let own = self.topic_configs(topic).and_then(|configs| configs.get(key));
        let dynamic = own.or_else(|| self.configs.get(&ConfigResource::Cluster)?.get(key));
        dynamic.map(String::as_str).or_else(|| {
            let value = self.agreed_default(key)?;
            is_inherited(topic, topic_def(key)?, value).then_some(value)
        })
    }

    /// What was set for the topic itself.
    pub fn topic_configs(&self, topic: &str) -> Option<&OrdMap<String, String>> {
        let name = &self.any_topic(topic)?.name;
        self.configs.get(&ConfigResource::Topic(name.clone()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::MetadataRecord;
    use crate::metadata::config::topic_defs;
    use crate::metadata::test_support::*;
    use crate::types::NodeId;

    fn set(resource: ConfigResource, key: &str, value: &str) -> MetadataRecord {
        MetadataRecord::Config { resource, key: key.into(), value: Some(value.into()) }
    }

    #[test]
    fn the_topic_wins_over_the_cluster_and_the_cluster_over_the_built_in() {
        let mut image = image_with_topic("a", 1);
        assert_eq!(*image.topic_config("a", NodeId(1)), TopicConfig::default());
        apply(
            &mut image,
            vec![
                set(ConfigResource::Cluster, "log.segment.bytes", "2000000"),
                set(ConfigResource::Cluster, "message.max.bytes", "77"),
                set(ConfigResource::Topic("a".into()), "segment.bytes", "3000000"),
                set(ConfigResource::Topic("a".into()), "log.durability", "page-cache"),
                set(ConfigResource::Cluster, "min.insync.replicas", "1"),
            ],
        );
        let config = image.topic_config("a", NodeId(1));
        assert_eq!((config.segment_bytes, config.max_message_bytes), (3_000_000, 77));
        assert_eq!(config.durability, Some(Durability::PageCache));
        assert_eq!(image.topic_config("other", NodeId(1)).segment_bytes, 2_000_000);
        let broker = ConfigResource::Broker(NodeId(1));
        apply(&mut image, vec![set(broker.clone(), "log.segment.bytes", "4000000")]);
        apply(&mut image, vec![set(broker, "message.max.bytes", "78")]);
        let config = image.topic_config("a", NodeId(1));
        assert_eq!((config.segment_bytes, config.max_message_bytes), (3_000_000, 78));
        assert_eq!(image.topic_config("other", NodeId(1)).segment_bytes, 4_000_000);
        assert_eq!(image.topic_config("other", NodeId(2)).segment_bytes, 2_000_000);
        assert_eq!((config.min_isr(3), image.min_isr("a")), (1, MinIsr(Some(1))));
    }

    #[test]
    fn typed_defaults_are_those_of_the_table() {
        let mut from_table = TopicConfig::default();
        for def in topic_defs().iter().filter(|def| def.name != "min.insync.replicas") {
            from_table.set(def.name, def.default);
        }
        assert_eq!(
            from_table,
            TopicConfig { durability: Some(Durability::Fsync), ..Default::default() }
        );
    }

    #[test]
    fn compaction_is_typed() {
        let mut config = TopicConfig::default();
        config.set("cleanup.policy", "delete,compact");
        assert_eq!(config.cleanup_policy, CleanupPolicy { compact: true, delete: true });
        config.set("cleanup.policy", "compact");
        assert_eq!(config.cleanup_policy, CleanupPolicy { compact: true, delete: false });
        for (ratio, ppm) in [("0", 0), ("1", 1_000_000), ("0.25", 250_000), ("0.00000051", 0)] {
            config.set("min.cleanable.dirty.ratio", ratio);
            assert_eq!(config.min_cleanable_dirty_ppm, ppm, "{ratio}");
        }
    }

    #[test]
    fn the_minimum_isr_is_two_of_three_and_never_more_than_there_are() {
        let unset: Vec<usize> = (1..=5).map(|replicas| MinIsr(None).of(replicas)).collect();
        assert_eq!(unset, [1, 1, 2, 2, 2]);
        assert_eq!(MinIsr(Some(3)).of(2), 2);
    }
}
