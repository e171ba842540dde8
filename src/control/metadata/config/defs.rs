//! The table of configs: Kafka 4.4's topic configs, and ours.

use std::fmt;

use self::ConfigKind::{Boolean, Choice, Int, List, Long, Ratio, Replicas};
use super::schemas::{self, STRATEGIES};
use super::throttle::MOVE_RATE;
use crate::metadata::deleted::{UNDELETE_WINDOW, UNDELETE_WINDOW_DEFAULT};
use crate::metadata::demotion::AUTO_DEMOTION;
use crate::metadata::recovery::{RECOVERY_TIMEOUT, RECOVERY_TIMEOUT_DEFAULT};
use crate::metadata::sync_quorum::SYNC_REPLICAS;

/// One config.
#[derive(Debug, PartialEq, Eq)]
pub struct ConfigDef {
    pub name: &'static str,
    pub kind: ConfigKind,
    /// In canonical spelling.
    pub default: &'static str,
    /// Its name on brokers, by which the default of all topics is set. `None`: only topics have it.
    pub cluster_name: Option<&'static str>,
    /// Otherwise it belongs to a feature that cannot be turned on, and has no effect.
    pub implemented: bool,
    pub doc: &'static str,
}

/// What a value may be. Bounds are inclusive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConfigKind {
    Boolean,
    Int {
        min: i32,
        max: i32,
    },
    Long {
        min: i64,
    },
    /// A decimal number from 0 to 1.
    Ratio,
    /// Any text when there are no choices.
    Choice(&'static [&'static str]),
    /// Separated by commas; any item when there are no choices.
    List(&'static [&'static str]),
    /// A list of replicas, as `partition:broker`, or `*` for all.
    Replicas,
}

impl fmt::Display for ConfigKind {
    /// What it takes, for a sentence.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Boolean => write!(f, "true or false"),
            Self::Int { min, max } => write!(f, "a whole number from {min} to {max}"),
            Self::Long { min: i64::MIN } => write!(f, "a whole number"),
            Self::Long { min } => write!(f, "a whole number from {min}"),
            Self::Ratio => write!(f, "a number from 0 to 1"),
            Self::Choice([]) => write!(f, "a text"),
            Self::Choice(choices) => write!(f, "one of {}", choices.join(", ")),
            Self::List([]) => write!(f, "a list"),
            Self::Replicas => write!(f, "a list of partition:broker, or * for all"),
            Self::List(choices) => write!(f, "a list of {}", choices.join(", ")),
        }
    }
}

/// A row of the tables: a config that only topics have.
pub(super) const fn config(name: &'static str, kind: ConfigKind, default: &'static str) -> ConfigDef {
    ConfigDef { name, kind, default, cluster_name: None, implemented: true, doc: "" }
}

impl ConfigDef {
    pub(super) const fn on_brokers(self, name: &'static str) -> Self {
        Self { cluster_name: Some(name), ..self }
    }

    pub(super) const fn not_implemented(self) -> Self {
        Self { implemented: false, ..self }
    }

    pub(super) const fn doc(self, doc: &'static str) -> Self {
        Self { doc, ..self }
    }
}

/// All topic configs, by name.
pub fn topic_defs() -> &'static [ConfigDef] {
    TOPIC_DEFS
}

pub fn topic_def(name: &str) -> Option<&'static ConfigDef> {
    let position = TOPIC_DEFS.binary_search_by(|def| def.name.cmp(name)).ok()?;
    TOPIC_DEFS.get(position)
}

/// Those that can be set on brokers: defaults of topics, and their own.
pub fn cluster_defs() -> impl Iterator<Item = &'static ConfigDef> {
    let of_topics = TOPIC_DEFS.iter().filter(|def| def.cluster_name.is_some());
    of_topics.chain(BROKER_DEFS)
}

/// Those that only brokers have, and that change while they run.
const BROKER_DEFS: &[ConfigDef] = &[
    config(AUTO_DEMOTION, Boolean, "true").on_brokers(AUTO_DEMOTION).doc(
        "Whether leadership moves away from a node that runs but cannot do its work. If false, \
             such a node is only reported.",
    ),
    config("follower.replication.throttled.rate", Long { min: 0 }, "9223372036854775807")
        .on_brokers("follower.replication.throttled.rate")
        .doc("Maximum bytes per second that throttled follower replicas on the broker receive."),
    config("leader.replication.throttled.rate", Long { min: 0 }, "9223372036854775807")
        .on_brokers("leader.replication.throttled.rate")
        .doc("Maximum bytes per second that throttled leader replicas on the broker send."),
    config(MOVE_RATE, Long { min: 1 }, "9223372036854775807").on_brokers(MOVE_RATE).doc(
        "Maximum bytes per second that the broker copies to move replicas between its log \
             directories.",
    ),
    config(UNDELETE_WINDOW, Long { min: 0 }, UNDELETE_WINDOW_DEFAULT).on_brokers(UNDELETE_WINDOW).doc(
        "How long a deleted topic keeps its records, so that it can be undeleted. With 0, a deletion \
             removes them at once.",
    ),
    config(RECOVERY_TIMEOUT, Long { min: -1 }, RECOVERY_TIMEOUT_DEFAULT)
        .on_brokers(RECOVERY_TIMEOUT)
        .doc(
            "How long an election that rests on the disk of one restarted replica waits for the \
             other replicas; -1 is no limit.",
        ),
];

/// By a name that it has on brokers.
pub fn cluster_def(name: &str) -> Option<&'static ConfigDef> {
    cluster_defs().find(|def| def.cluster_name == Some(name))
}

/// What Kafka's `server.properties` may say in coarser units, and the config that it stands for.
pub fn in_milliseconds(name: &str) -> Option<&'static str> {
    match name {
        "log.retention.hours" | "log.retention.minutes" => Some("log.retention.ms"),
        "log.roll.hours" => Some("log.roll.ms"),
        "log.roll.jitter.hours" => Some("log.roll.jitter.ms"),
        "log.flush.scheduler.interval.ms" => Some("log.flush.interval.ms"),
        _ => None,
    }
}

const TOPIC_DEFS: &[ConfigDef] = &[
    config("cleanup.policy", List(&["compact", "delete"]), "delete")
        .on_brokers("log.cleanup.policy")
        .doc(
            "What happens to old segments: `delete` drops them, `compact` keeps the last record of \
             each key, both do both.",
        ),
    config("compression.gzip.level", Int { min: -1, max: 9 }, "-1")
        .on_brokers("compression.gzip.level")
        .doc("Level at which the broker compresses with gzip; -1 is gzip's own default."),
    config("compression.lz4.level", Int { min: 1, max: 17 }, "9")
        .on_brokers("compression.lz4.level")
        .doc(
            "Level at which the broker compresses with lz4. 9 is the fast compressor; all others \
             are slow and pack tighter.",
        ),
    config(
        "compression.type",
        Choice(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]),
        "producer",
    )
    .on_brokers("compression.type")
    .doc("How batches are stored; `producer` keeps the producer's codec."),
    config("compression.zstd.level", Int { min: -131_072, max: 22 }, "3")
        .on_brokers("compression.zstd.level")
        .doc("Level at which the broker compresses with zstd."),
    config(schemas::KEY_VALIDATION, Boolean, "false")
        .doc("Whether a produced key needs the id of a schema in its subject."),
    config(schemas::KEY_STRATEGY, Choice(&STRATEGIES), STRATEGIES[0])
        .doc("How validation finds the subject of a key."),
    config(schemas::VALUE_VALIDATION, Boolean, "false")
        .doc("Whether a produced value needs the id of a schema in its subject."),
    config(schemas::VALUE_STRATEGY, Choice(&STRATEGIES), STRATEGIES[0])
        .doc("How validation finds the subject of a value."),
    config("delete.retention.ms", Long { min: 0 }, "86400000")
        .on_brokers("log.cleaner.delete.retention.ms")
        .doc(
            "How long compaction keeps the tombstone of a deleted key, so that a slow reader still \
             sees it.",
        ),
    config("errors.deadletterqueue.group.enable", Boolean, "false")
        .doc("Whether share groups may use the topic as their dead letter queue."),
    config("file.delete.delay.ms", Long { min: 0 }, "60000")
        .on_brokers("log.segment.delete.delay.ms")
        .doc("How long a deleted file stays on disk under another name."),
    config("flush.messages", Long { min: 1 }, "9223372036854775807")
        .on_brokers("log.flush.interval.messages")
        .doc(
            "Records after which the log is flushed. With `log.durability` fsync they are flushed \
             before they are committed.",
        ),
    config("flush.ms", Long { min: 0 }, "9223372036854775807")
        .on_brokers("log.flush.interval.ms")
        .doc(
            "Time after which records are flushed. With `log.durability` fsync they are flushed \
             before they are committed.",
        ),
    config("follower.replication.throttled.replicas", Replicas, "").doc(
        "Replicas, as partition:broker or `*`, that are limited to \
             `follower.replication.throttled.rate` while they catch up.",
    ),
    config("index.interval.bytes", Int { min: 0, max: i32::MAX }, "4096")
        .on_brokers("log.index.interval.bytes")
        .doc("Bytes of log between two entries of the offset index."),
    config("leader.replication.throttled.replicas", Replicas, "").doc(
        "Replicas, as partition:broker or `*`, that are limited to \
             `leader.replication.throttled.rate` towards followers that catch up.",
    ),
    config("local.retention.bytes", Long { min: -2 }, "-2")
        .on_brokers("log.local.retention.bytes")
        .doc("Size of the local part of a tiered partition; -2 is `retention.bytes`."),
    config("local.retention.ms", Long { min: -2 }, "-2")
        .on_brokers("log.local.retention.ms")
        .doc("Age of the local part of a tiered partition; -2 is `retention.ms`."),
    config("log.durability", Choice(&["fsync", "page-cache"]), "fsync")
        .on_brokers("log.durability")
        .doc(
            "When a record counts as written: `fsync`, when it is on disk; `page-cache`, when the \
             operating system has it.",
        ),
    config(SYNC_REPLICAS, Choice(&["all", "majority"]), "all").on_brokers(SYNC_REPLICAS).doc(
        "How many in-sync replicas must sync a record before it is committed: `all`, or a \
             `majority` that has at least `min.insync.replicas` members.",
    ),
    config("max.compaction.lag.ms", Long { min: 1 }, "9223372036854775807")
        .on_brokers("log.cleaner.max.compaction.lag.ms")
        .doc("Age at which a record must have been considered by compaction."),
    config("max.decompressed.message.bytes", Int { min: 1, max: 2_147_483_639 }, "2147483639")
        .on_brokers("max.decompressed.message.bytes")
        .doc("Largest record that a compressed batch may hold."),
    config("max.message.bytes", Int { min: 0, max: i32::MAX }, "1048588")
        .on_brokers("message.max.bytes")
        .doc("Largest batch, compressed, that is accepted."),
    config("message.timestamp.after.max.ms", Long { min: 0 }, "3600000")
        .on_brokers("log.message.timestamp.after.max.ms")
        .doc("How far a record's timestamp may be ahead of the broker's clock, with CreateTime."),
    config("message.timestamp.before.max.ms", Long { min: 0 }, "9223372036854775807")
        .on_brokers("log.message.timestamp.before.max.ms")
        .doc("How far a record's timestamp may be behind the broker's clock, with CreateTime."),
    config("message.timestamp.type", Choice(&["CreateTime", "LogAppendTime"]), "CreateTime")
        .on_brokers("log.message.timestamp.type")
        .doc("Whether a record has the producer's time or the broker's."),
    config("min.cleanable.dirty.ratio", Ratio, "0.5")
        .on_brokers("log.cleaner.min.cleanable.ratio")
        .doc("Share of a log that must be uncompacted before compaction runs."),
    config("min.compaction.lag.ms", Long { min: 0 }, "0")
        .on_brokers("log.cleaner.min.compaction.lag.ms")
        .doc("Age below which a record is not compacted."),
    config("min.insync.replicas", Int { min: 1, max: i32::MAX }, "1")
        .on_brokers("min.insync.replicas")
        .doc(
            "In-sync replicas that a write with acks=all needs. Default: 2 for a replication \
             factor of 3 or more, otherwise 1.",
        ),
    config("preallocate", Boolean, "false")
        .on_brokers("log.preallocate")
        .doc("Whether to preallocate the file of a new segment."),
    config("remote.copy.lag.bytes", Long { min: -1 }, "-1")
        .on_brokers("log.remote.copy.lag.bytes")
        .doc("Bytes after a closed segment at which it is uploaded; -1 is the local retention."),
    config("remote.copy.lag.ms", Long { min: -1 }, "0")
        .on_brokers("log.remote.copy.lag.ms")
        .doc("Age at which a closed segment is uploaded; 0 is at once, -1 the local retention."),
    config("remote.log.copy.disable", Boolean, "false")
        .doc("Whether a tiered topic stops uploading. The records in the bucket stay readable."),
    config("remote.log.delete.on.disable", Boolean, "false")
        .doc("Whether tiered data is deleted when tiering is switched off."),
    config("remote.storage.enable", Boolean, "false")
        .doc("Whether old segments move to remote storage."),
    config("retention.bytes", Long { min: i64::MIN }, "-1")
        .on_brokers("log.retention.bytes")
        .doc("Size of a partition above which old segments are deleted; -1 is no limit."),
    config("retention.ms", Long { min: -1 }, "604800000")
        .on_brokers("log.retention.ms")
        .doc("Age at which old segments are deleted; -1 is never."),
    config("segment.bytes", Int { min: 1_048_576, max: i32::MAX }, "1073741824")
        .on_brokers("log.segment.bytes")
        .doc("Size at which a new segment begins."),
    config("segment.index.bytes", Int { min: 4, max: i32::MAX }, "10485760")
        .on_brokers("log.index.size.max.bytes")
        .doc("Largest size of an index file."),
    config("segment.jitter.ms", Long { min: 0 }, "0")
        .on_brokers("log.roll.jitter.ms")
        .doc("Random part of `segment.ms`, so that segments do not all roll at once."),
    config("segment.ms", Long { min: 1 }, "604800000")
        .on_brokers("log.roll.ms")
        .doc("Age at which a new segment begins."),
    config("unclean.leader.election.enable", Boolean, "false")
        .on_brokers("unclean.leader.election.enable")
        .doc(
            "Whether an out-of-sync replica may become leader when no eligible one is available. \
             Acknowledged records can be lost.",
        ),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_is_sorted_and_names_are_unique() {
        assert!(TOPIC_DEFS.is_sorted_by(|a, b| a.name < b.name));
        for def in cluster_defs() {
            let name = def.cluster_name.unwrap();
            assert_eq!(cluster_def(name), Some(def));
        }
        assert_eq!(topic_def("retention.ms").unwrap().default, "604800000");
        assert_eq!(topic_def("retention"), None);
    }
}
