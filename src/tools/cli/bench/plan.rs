//! The validated settings of a run, with all defaults applied.

use std::time::Duration;

use serde::Serialize;

use super::args::{BenchArgs, BenchCommand, ConsumerArgs, LengthArgs, ProducerArgs, TopicArgs};
use super::payload::{Content, Stamp};
use super::units::Rate;
use crate::client::{Acks, Compression, ConsumerConfig, NewTopic, ProducerConfig, StartAt};
use crate::types::random;

const DURATION_DEFAULT: Duration = Duration::from_secs(10);
/// The default rate of an end-to-end run. An unthrottled run would measure mostly the time in the
/// producer's buffer.
const E2E_RATE_DEFAULT: Rate = Rate::RecordsPerSecond(1000);
/// The highest benchmark rate, in records per second, because send times have a resolution of one nanosecond.
const RATE_MAX: u64 = 1_000_000_000;
/// The size limit of one transaction, because it is held in memory and sent in one request per
/// leader.
const TRANSACTION_BYTES_MAX: u64 = 16 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Mode {
    Produce,
    Consume,
    E2e,
}

#[derive(Debug)]
pub(super) struct Plan {
    pub(super) mode: Mode,
    pub(super) topic: Topic,
    pub(super) warmup: Duration,
    /// The length of the run. If `None`, consumers read up to the end offsets that the topic had at
    /// the start.
    pub(super) limit: Option<Limit>,
    /// How long the run waits without progress before it gives up.
    pub(super) timeout: Duration,
    pub(super) producers: Option<Producers>,
    pub(super) consumers: Option<Consumers>,
}

#[derive(Debug)]
pub(super) enum Topic {
    Existing(String),
    Temporary(NewTopic),
}

/// The length of a run after its warm-up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Limit {
    Duration(Duration),
    Records(u64),
}

#[derive(Debug, Clone, Serialize)]
pub(super) struct Producers {
    pub(super) count: u16,
    /// Records per second of all producers together; `None` is unthrottled.
    pub(super) rate: Option<u64>,
    pub(super) record_size: u32,
    pub(super) payload: Content,
    pub(super) keys: Option<u64>,
    pub(super) acks: String,
    pub(super) compression: String,
    pub(super) linger_ms: u32,
    pub(super) batch_size: u32,
    /// If true, each producer has only one record in flight at a time.
    pub(super) sync: bool,
    pub(super) transaction_records: Option<u32>,
}

#[derive(Debug, Clone, Copy, Serialize)]
pub(super) struct Consumers {
    pub(super) count: u16,
    pub(super) fetch_size: u32,
    /// The number of consumer sets. Each set has `count` consumers and reads every record.
    pub(super) fanout: u16,
    #[serde(skip)]
    pub(super) from: StartAt,
}

impl Plan {
    /// Validates the command line and applies the defaults. An error names the offending option.
    pub(super) fn new(args: &BenchArgs) -> Result<Self, String> {
        let timeout = args.connect.timeout();
        let (mode, topic, length, producers, consumers) = match &args.command {
            BenchCommand::Produce { length, topic, producers, transaction_records } => {
                let producers =
                    Producers::new(producers, *transaction_records, Mode::Produce, timeout)?;
                (Mode::Produce, Topic::new(topic), length, Some(producers), None)
            }
            BenchCommand::Consume { topic, from, length, consumers } => {
                let consumers = Consumers::new(consumers, from.0, 1)?;
                (Mode::Consume, Topic::Existing(topic.clone()), length, None, Some(consumers))
            }
            BenchCommand::E2e { length, topic, producers, consumers, fanout } => {
                let consumers = Consumers::new(consumers, StartAt::Latest, *fanout)?;
                let producers = Producers::new(producers, None, Mode::E2e, timeout)?;
                (Mode::E2e, Topic::new(topic), length, Some(producers), Some(consumers))
            }
        };
        let limit = limit(length, mode)?;
        if limit.is_none() && consumers.is_some_and(|it| it.from == StartAt::Latest) {
            return Err("--from latest needs --duration or --records".to_owned());
        }
        Ok(Self { mode, topic, warmup: length.warmup, limit, timeout, producers, consumers })
    }

    /// The number of times that each record is read: once per consumer set.
    pub(super) fn fanout(&self) -> u16 {
        self.consumers.map_or(1, |it| it.fanout)
    }
}

fn limit(args: &LengthArgs, mode: Mode) -> Result<Option<Limit>, String> {
    Ok(match (args.duration, args.records) {
        (Some(Duration::ZERO), _) => return Err("--duration must be at least 1s".to_owned()),
        (Some(duration), _) => Some(Limit::Duration(duration)),
        (None, Some(records)) => Some(Limit::Records(records)),
        (None, None) => (mode != Mode::Consume).then_some(Limit::Duration(DURATION_DEFAULT)),
    })
}

impl Topic {
    fn new(args: &TopicArgs) -> Self {
        match &args.topic {
            Some(name) => Self::Existing(name.clone()),
            None => Self::Temporary(NewTopic {
                partitions: args.partitions,
                replication_factor: args.replication_factor,
                configs: args.topic_configs.clone(),
                ..NewTopic::new(format!("kontiki-bench-{:016x}", random::seed()))
            }),
        }
    }

    pub(super) fn name(&self) -> &str {
        match self {
            Self::Existing(name) => name,
            Self::Temporary(topic) => &topic.name,
        }
    }
}

impl Producers {
    fn new(
        args: &ProducerArgs,
        transaction_records: Option<u32>,
        mode: Mode,
        timeout: Duration,
    ) -> Result<Self, String> {
        let is_e2e = mode == Mode::E2e;
        if is_e2e && (args.record_size as usize) < Stamp::SIZE {
            let size = Stamp::SIZE;
            return Err(format!(
                "--record-size must be at least {size} for e2e, to hold a send time"
            ));
        }
        if args.sync && args.acks == "0" {
            return Err("--sync waits for acknowledgements; use --acks all or 1".to_owned());
        }
        if transaction_records.is_some() && args.acks != "all" {
            return Err("--transaction-records needs --acks all".to_owned());
        }
        let is_serial = args.sync || transaction_records.is_some();
        let linger_ms = args.linger_ms.unwrap_or(if is_e2e || is_serial { 0 } else { 5 });
        if Duration::from_millis(linger_ms.into()) >= timeout {
            return Err("--timeout must be longer than --linger-ms".to_owned());
        }
        let size = u64::from(args.record_size);
        if transaction_records.is_some_and(|it| u64::from(it) * size > TRANSACTION_BYTES_MAX) {
            return Err("--transaction-records times --record-size is above 16MiB".to_owned());
        }
        let rate = match args.rate.or(is_e2e.then_some(E2E_RATE_DEFAULT)) {
            None | Some(Rate::Unthrottled) => None,
            Some(Rate::RecordsPerSecond(records)) => Some(records),
            Some(Rate::BytesPerSecond(bytes)) if size == 0 || bytes < size => {
                return Err(
                    "--rate in bytes needs a --record-size between 1 and that rate".to_owned()
                );
            }
            Some(Rate::BytesPerSecond(bytes)) => Some(bytes.saturating_add(size / 2) / size),
        };
        if rate.is_some_and(|rate| rate > RATE_MAX) {
            return Err(format!("--rate is above {RATE_MAX} records per second; use --rate max"));
        }
        Ok(Self {
            count: args.producers,
            rate,
            record_size: args.record_size,
            payload: args.payload,
            keys: args.keys,
            acks: args.acks.clone(),
            compression: args.compression.clone(),
            linger_ms,
            batch_size: args.batch_size,
            sync: args.sync,
            transaction_records,
        })
    }

    pub(super) fn config(&self, delivery_timeout: Duration) -> ProducerConfig {
        ProducerConfig {
            acks: match self.acks.as_str() {
                "0" => Acks::None,
                "1" => Acks::Leader,
                _ => Acks::All,
            },
            batch_bytes: self.batch_size as usize,
            linger: Duration::from_millis(self.linger_ms.into()),
            compression: Compression::from_name(&self.compression).expect("clap checked the name"),
            delivery_timeout,
            ..ProducerConfig::default()
        }
    }
}

impl Consumers {
    fn new(args: &ConsumerArgs, from: StartAt, fanout: u16) -> Result<Self, String> {
        if args.fetch_size == 0 {
            return Err("--fetch-size must be at least 1".to_owned());
        }
        Ok(Self { count: args.consumers, fetch_size: args.fetch_size, fanout, from })
    }

    pub(super) fn config(&self) -> ConsumerConfig {
        ConsumerConfig {
            committed_only: false,
            partition_bytes_max: self.fetch_size,
            ..ConsumerConfig::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: BenchArgs,
    }

    fn plan(line: &str) -> Result<Plan, String> {
        let words = ["bench"].into_iter().chain(line.split(' '));
        Plan::new(&Line::try_parse_from(words).map_err(|error| error.to_string())?.args)
    }

    #[test]
    fn defaults_depend_on_the_mode() {
        let pacing = |line| plan(line).unwrap().producers.map(|it| (it.rate, it.linger_ms));
        assert_eq!(pacing("produce"), Some((None, 5)));
        assert_eq!(pacing("produce --sync"), Some((None, 0)));
        assert_eq!(pacing("produce --transaction-records 5 --rate 50"), Some((Some(50), 0)));
        assert_eq!(pacing("e2e"), Some((Some(1000), 0)));
        assert_eq!(pacing("e2e --rate max --linger-ms 2"), Some((None, 2)));
        assert_eq!(pacing("produce --rate 5MB/s"), Some((Some(4883), 5)));
        assert_eq!(plan("produce").unwrap().limit, Some(Limit::Duration(DURATION_DEFAULT)));
        assert_eq!(plan("consume t").unwrap().limit, None);
    }

    #[test]
    fn only_an_unnamed_topic_is_temporary() {
        assert!(matches!(plan("e2e kontiki-bench-1").unwrap().topic, Topic::Existing(_)));
        let Topic::Temporary(topic) = plan("e2e -p 3 -r 2 --topic-config a=b").unwrap().topic
        else {
            panic!("not temporary");
        };
        let expected = NewTopic::new(&topic.name).partitions(3).replication_factor(2);
        assert_eq!(topic, expected.config("a", "b"));
    }

    #[test]
    fn errors_name_the_option() {
        for (line, expected) in [
            ("produce t --partitions 3", "--partitions"),
            ("e2e t --topic-config a=b", "--topic-config"),
            ("produce --duration 1s --records 5", "--records"),
            ("produce --duration 0s", "--duration"),
            ("produce --records 0", "--records"),
            ("produce --producers 0", "--producers"),
            ("produce --consumers 2", "--consumers"),
            ("produce --rate 10B/s", "--rate"),
            ("produce --rate 1MB/s --record-size 0", "--record-size"),
            ("produce --rate 2000000000", "--rate"),
            ("produce --linger-ms 30000", "--linger-ms"),
            ("e2e --record-size 23", "at least 24"),
            ("produce --sync --acks 0", "--acks"),
            ("produce --sync --linger-ms 1", "--linger-ms"),
            ("e2e --sync --batch-size 1KB", "--batch-size"),
            ("produce --transaction-records 2 --sync", "--sync"),
            ("produce --transaction-records 2 --acks 1", "--acks"),
            ("produce --transaction-records 2 --linger-ms 1", "--linger-ms"),
            ("produce --transaction-records 2 --batch-size 1KB", "--batch-size"),
            ("produce --transaction-records 2 --record-size 9MiB", "--record-size"),
            ("produce --transaction-records 0", "--transaction-records"),
            ("e2e --transaction-records 2", "--transaction-records"),
            ("e2e --fanout 0", "--fanout"),
            ("consume t --fanout 2", "--fanout"),
            ("consume", "<TOPIC>"),
            ("consume t --acks 1", "--acks"),
            ("consume t --from latest", "--from latest"),
            ("consume t --fetch-size 0", "--fetch-size"),
        ] {
            let error = plan(line).unwrap_err();
            assert!(error.contains(expected), "{line}: {error}");
        }
    }
}
