//! The command line of `kontiki bench`.

use std::time::Duration;

use clap::builder::PossibleValuesParser;
use clap::{Args, Subcommand, value_parser};

use super::payload::Content;
use super::units::{Rate, parse_duration, parse_linger, parse_rate, parse_size};
use crate::cli::connect::Connect;
use crate::cli::moment;
use crate::cli::pairs::parse_config;
use crate::client::Compression;

const TEMPORARY: &str = "Temporary topic";
const PRODUCERS: &str = "Producers";
const CONSUMERS: &str = "Consumers";

/// Measure the throughput and latency of any Kafka-protocol cluster
#[derive(Debug, Args)]
pub struct BenchArgs {
    #[command(flatten)]
    pub(super) connect: Connect,
    #[command(subcommand)]
    pub(super) command: BenchCommand,
}

#[derive(Debug, Subcommand)]
pub(super) enum BenchCommand {
    /// Write records; report throughput and the latency until the acknowledgement
    #[command(
        after_help = "Examples:\n  kontiki bench produce --partitions 12 --duration 30s\n  kontiki bench produce perf --rate 5MB/s --warmup 5s --output json"
    )]
    Produce {
        #[command(flatten)]
        length: LengthArgs,
        #[command(flatten)]
        topic: TopicArgs,
        #[command(flatten)]
        producers: ProducerArgs,
        /// Write transactions of this many records, one at a time per producer; needs Kafka 4.0 or later
        #[arg(long, value_name = "COUNT", value_parser = value_parser!(u32).range(1..=100_000), conflicts_with_all = ["sync", "linger_ms", "batch_size"], help_heading = PRODUCERS)]
        transaction_records: Option<u32>,
    },
    /// Read an existing topic; report throughput
    #[command(
        after_help = "Examples:\n  kontiki bench consume perf --consumers 4\n  kontiki bench consume orders --from latest --duration 1m"
    )]
    Consume {
        /// Topic to read
        topic: String,
        /// Start position: earliest, latest, an offset, a time (2026-03-14T15:09:26Z, @MILLISECONDS) or an age (10m)
        #[arg(long, short, value_name = "WHERE", default_value = "earliest")]
        from: moment::From,
        #[command(flatten)]
        length: LengthArgs,
        #[command(flatten)]
        consumers: ConsumerArgs,
    },
    /// Write records and read them back; report end-to-end latency, and missing or duplicated records
    #[command(
        after_help = "Examples:\n  kontiki bench e2e\n  kontiki bench e2e --partitions 100 --rate 20000 --consumers 4 --warmup 10s --duration 1m"
    )]
    E2e {
        #[command(flatten)]
        length: LengthArgs,
        #[command(flatten)]
        topic: TopicArgs,
        #[command(flatten)]
        producers: ProducerArgs,
        #[command(flatten)]
        consumers: ConsumerArgs,
        /// Read every record this many times, each time by another set of --consumers
        #[arg(long, value_name = "COUNT", value_parser = value_parser!(u16).range(1..=64), default_value_t = 1, help_heading = CONSUMERS)]
        fanout: u16,
    },
}

#[derive(Debug, Args)]
pub(super) struct LengthArgs {
    /// Run this long after the warm-up, e.g. 30s or 5m [default: 10s; consume stops at the current end offsets]
    #[arg(long, short, value_name = "TIME", value_parser = parse_duration)]
    pub(super) duration: Option<Duration>,
    /// Stop after this many records, not counting the warm-up
    #[arg(long, short = 'n', value_name = "COUNT", value_parser = value_parser!(u64).range(1..), conflicts_with = "duration")]
    pub(super) records: Option<u64>,
    /// Leave this initial period out of the summary
    #[arg(long, value_name = "TIME", value_parser = parse_duration, default_value = "0s")]
    pub(super) warmup: Duration,
}

#[derive(Debug, Args)]
pub(super) struct TopicArgs {
    /// Existing topic to write to; the records stay in it [default: a temporary topic, deleted afterwards]
    #[arg(conflicts_with_all = ["partitions", "replication_factor", "topic_configs"])]
    pub(super) topic: Option<String>,
    /// Number of partitions [default: the cluster's]
    #[arg(long, short, value_name = "COUNT", value_parser = value_parser!(i32).range(1..), help_heading = TEMPORARY)]
    pub(super) partitions: Option<i32>,
    /// Replicas per partition [default: the cluster's]
    #[arg(long, short, value_name = "COUNT", value_parser = value_parser!(i16).range(1..), help_heading = TEMPORARY)]
    pub(super) replication_factor: Option<i16>,
    /// Set a topic config; may be repeated
    #[arg(long = "topic-config", value_name = "KEY=VALUE", value_parser = parse_config, help_heading = TEMPORARY)]
    pub(super) topic_configs: Vec<(String, String)>,
}

#[derive(Debug, Args)]
pub(super) struct ProducerArgs {
    /// Total rate: records per second (5000), bytes per second (5MB/s) or max [default: max; 1000 for e2e]
    #[arg(long, value_name = "RATE", value_parser = parse_rate, help_heading = PRODUCERS)]
    pub(super) rate: Option<Rate>,
    /// Size of each value, e.g. 100 or 10KiB
    #[arg(long, short = 's', value_name = "SIZE", value_parser = parse_size, default_value = "1KiB", help_heading = PRODUCERS)]
    pub(super) record_size: u32,
    /// Content of the values
    #[arg(long, value_enum, default_value_t = Content::Letters, help_heading = PRODUCERS)]
    pub(super) payload: Content,
    /// Draw each record's key from this many distinct keys [default: no keys; batches rotate over the partitions]
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u64).range(1..), help_heading = PRODUCERS)]
    pub(super) keys: Option<u64>,
    /// Number of producers, each with its own connections
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u16).range(1..=256), default_value_t = 1, help_heading = PRODUCERS)]
    pub(super) producers: u16,
    /// Acknowledgements to wait for
    #[arg(long, value_parser = ["all", "1", "0"], default_value = "all", help_heading = PRODUCERS)]
    pub(super) acks: String,
    /// Compression codec
    #[arg(long, value_parser = PossibleValuesParser::new(Compression::ALL.map(Compression::name)), default_value = "none", help_heading = PRODUCERS)]
    pub(super) compression: String,
    /// How long a batch waits for more records [default: 5; 0 for e2e]
    #[arg(long, value_name = "MILLISECONDS", value_parser = parse_linger, help_heading = PRODUCERS)]
    pub(super) linger_ms: Option<u32>,
    /// Maximum size of a batch before compression
    #[arg(long, value_name = "SIZE", value_parser = parse_size, default_value = "256KiB", help_heading = PRODUCERS)]
    pub(super) batch_size: u32,
    /// Each producer waits for the acknowledgement of a record before it sends the next
    #[arg(long, conflicts_with_all = ["linger_ms", "batch_size"], help_heading = PRODUCERS)]
    pub(super) sync: bool,
}

#[derive(Debug, Args)]
pub(super) struct ConsumerArgs {
    /// Number of consumers; they divide the partitions among themselves, without a group
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u16).range(1..=256), default_value_t = 1, help_heading = CONSUMERS)]
    pub(super) consumers: u16,
    /// Maximum size of a fetch per partition
    #[arg(long, value_name = "SIZE", value_parser = parse_size, default_value = "1MiB", help_heading = CONSUMERS)]
    pub(super) fetch_size: u32,
}
