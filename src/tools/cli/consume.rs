//! `kontiki consume`: records become lines, byte for byte.

mod member;
mod printer;
mod standalone;

use std::collections::BTreeMap;
use std::time::Duration;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, ValueEnum};
use tokio::time::Instant;

use self::printer::Printer;
use super::connect::Connect;
use super::error::Failure;
use super::moment::From;
use super::output::{Output, say, warn};
use super::schemas::DecodeArgs;
use crate::client::group_consumer::{Bounds, GroupConsumer};
use crate::client::share::ShareConsumer;
use crate::client::{Admin, ConsumerConfig, StartAt};
use crate::service::search::{Criteria, Filter, Scope};
use crate::types::units::duration_ms;
use crate::types::{ConfigResource, Offset};

/// Print records: one value per line, or all fields as JSON
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  kontiki consume greetings --until-end\n  kontiki consume orders --from 10m --key-separator ' '\n  kontiki consume orders --from latest --count 1 --output json\n  kontiki consume orders --group billing\n  kontiki consume orders --from 2h --until 1h --grep timeout --ignore-case\n  kontiki consume orders --decode --field customer.name=Ada\n\nPartitions that are added meanwhile are read from their first record, unless --partition or an end is given.\nControl characters are escaped on a terminal. A pipe or file receives the exact bytes.\nA record that cannot be decoded is printed raw, with a warning, and the exit code is 1."
)]
pub struct ConsumeArgs {
    #[command(flatten)]
    connect: Connect,
    /// Topic to read
    topic: String,
    /// Read this partition only; may be repeated [default: all]
    #[arg(long = "partition", short, value_name = "PARTITION")]
    partitions: Vec<i32>,
    /// Start position: earliest, latest, an offset, a time (2026-03-14T15:09:26Z, @MILLISECONDS) or an age (10m).
    /// A group's committed offsets take precedence [default: earliest]
    #[arg(long, short, value_name = "WHERE")]
    from: Option<From>,
    /// Stop before this position, given as for --from, or at the current end offsets if they come first
    #[arg(long, value_name = "WHERE", conflicts_with = "until_end")]
    until: Option<From>,
    /// Stop after printing this many records
    #[arg(long, short, value_name = "COUNT")]
    count: Option<u64>,
    /// Stop at the current end offsets
    #[arg(long)]
    until_end: bool,
    /// Fail unless --count or the end is reached in this time, such as 10s
    #[arg(long, value_name = "DURATION", value_parser = parse_within)]
    within: Option<Duration>,
    /// Print this text for a null key or value [default: nothing]
    #[arg(long, value_name = "TEXT")]
    null_marker: Option<String>,
    /// Which transactional records to read
    #[arg(long, value_enum, value_name = "LEVEL", default_value_t = IsolationLevel::ReadCommitted)]
    isolation_level: IsolationLevel,
    /// Print the key and this separator before each value
    #[arg(long, value_name = "TEXT")]
    key_separator: Option<String>,
    /// Join this consumer group, and commit the offsets of printed records
    #[arg(long, short, value_parser = NonEmptyStringValueParser::new(), conflicts_with_all = ["partitions", "SearchArgs"])]
    group: Option<String>,
    /// Join this share group, and accept printed records. Its configs set the start position and isolation level
    #[arg(
        long,
        value_name = "GROUP",
        value_parser = NonEmptyStringValueParser::new(),
        conflicts_with_all = ["group", "partitions", "SearchArgs", "from", "until", "isolation_level"]
    )]
    share_group: Option<String>,
    #[command(flatten)]
    search: SearchArgs,
    #[command(flatten)]
    schemas: DecodeArgs,
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Search")]
struct SearchArgs {
    /// Print only records with this text in the key, the value or a header
    #[arg(long, value_name = "TEXT")]
    grep: Option<String>,
    /// Read --grep as a regular expression
    #[arg(long, requires = "grep")]
    regex: bool,
    /// Ignore case in --grep
    #[arg(long, short, requires = "grep")]
    ignore_case: bool,
    /// Where --grep looks: key, value, headers [default: all]
    #[arg(long = "in", value_name = "PART,...", value_delimiter = ',', requires = "grep")]
    scopes: Vec<Scope>,
    /// Print only records whose JSON value has this field, such as `items.*.sku=7`; may be repeated
    #[arg(long = "field", value_name = "PATH=VALUE")]
    fields: Vec<String>,
}

/// Named as Kafka does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
#[value(rename_all = "snake_case")]
enum IsolationLevel {
    /// Include records of open and aborted transactions
    ReadUncommitted,
    /// Skip aborted transactions and read up to the last stable offset
    ReadCommitted,
}

fn parse_within(text: &str) -> Result<Duration, &'static str> {
    let ms = duration_ms(text).and_then(|ms| u32::try_from(ms).ok()).filter(|ms| *ms > 0);
    ms.map(|ms| Duration::from_millis(ms.into())).ok_or("expected a duration, such as 10s or 2m")
}

pub fn run(args: ConsumeArgs) -> Result<(), Failure> {
    super::block_on(execute(args))
}

async fn execute(args: ConsumeArgs) -> Result<(), Failure> {
    let filter = args.search.filter()?;
    args.check_range()?;
    let is_json = args.connect.output == Output::Json;
    if is_json && args.null_marker.is_some() {
        return Err(Failure::usage("--null-marker does not apply to --output json, which has null"));
    }
    if args.within.is_some() && args.count.is_none() && args.until.is_none() && !args.until_end {
        return Err(Failure::usage("--within needs --count, --until or --until-end"));
    }
    let deadline = args.within.map(|within| Instant::now() + within);
    let uses_keys = is_json || args.key_separator.is_some() || args.search.grep.is_some();
    let (client, properties) = args.connect.client_and_properties().await?;
    let mut printer = Printer {
        topic: args.topic.clone(),
        output: args.connect.output,
        key_separator: args.key_separator.clone(),
        filter,
        decoder: args.schemas.decoder(&client, &properties, uses_keys).await?,
        null_marker: args.null_marker.clone(),
        deadline,
        hints: Vec::new(),
        left: args.count.unwrap_or(u64::MAX),
        undecoded: 0,
        has_json: None,
    };
    let (admin, topic) = (client.admin(), args.topic.as_str());
    let configs = share_configs(&admin, args.share_group.as_deref()).await;
    let has = |name: &str, value: &str| configs.get(name).map(|it| it == value);
    let committed_only = match args.share_group {
        Some(_) => has("share.isolation.level", "read_committed") == Some(true),
        None => args.config().committed_only,
    };
    let bounds = args.bounds(&admin, committed_only).await?;
    if let Some(group) = &args.group {
        if args.from.is_some() && has_offsets(&admin, group, false, topic).await {
            warn([format!(
                "--from does not apply where group {group:?} has offsets; see `kontiki group reset-offsets`"
            )]);
        }
        let member = GroupConsumer::new(&client, group, topic, args.config(), bounds);
        Box::pin(member::run(member, &mut printer)).await?;
    } else if let Some(group) = &args.share_group {
        let may_skip = has("share.auto.offset.reset", "latest").unwrap_or(true);
        if may_skip && !has_offsets(&admin, group, true, topic).await {
            say(
                "note: a new share group skips existing records, unless its share.auto.offset.reset is set",
            );
        }
        let member = ShareConsumer::new(&client, group, topic, bounds.ends);
        Box::pin(member::run(member, &mut printer)).await?;
    } else {
        Box::pin(standalone::run(&client, &args, &bounds, &mut printer)).await?;
    }
    printer.finish()
}

/// Empty if the user may not describe them, which a member does not need.
async fn share_configs(admin: &Admin, group: Option<&str>) -> BTreeMap<String, String> {
    let Some(group) = group else { return BTreeMap::new() };
    let configs = Box::pin(admin.describe_configs(ConfigResource::Group(group.into()))).await;
    configs.into_iter().flatten().filter_map(|it| Some((it.name, it.value?))).collect()
}

/// Only for a hint: joining the group reports any error.
async fn has_offsets(admin: &Admin, group: &str, is_share: bool, topic: &str) -> bool {
    let offsets = Box::pin(admin.offsets_by_type(group, is_share)).await;
    offsets.is_ok_and(|offsets| offsets.keys().any(|id| *id.topic == *topic))
}

/// Returns a warning if the position of `flag` is an offset above `end`, the highest end offset. For a stop position,
/// that is a mistake only if the number looks like a time.
fn beyond_the_end(flag: &str, position: Option<From>, end: Offset, is_start: bool) -> Option<String> {
    /// The start of the year 2000, in seconds.
    const TIME_MIN: Offset = 946_684_800;
    let Some(From(StartAt::Offset(offset))) = position else { return None };
    let hint = (offset >= TIME_MIN).then(|| format!("; for a time in milliseconds, write @{offset}"));
    (offset > end && (is_start || hint.is_some())).then(|| {
        format!(
            "{flag} {offset} is an offset beyond the end ({end}), so it means the end{}",
            hint.unwrap_or_default()
        )
    })
}

impl ConsumeArgs {
    fn start(&self) -> StartAt {
        self.from.map_or(StartAt::Earliest, |from| from.0)
    }

    fn config(&self) -> ConsumerConfig {
        let committed_only = self.isolation_level == IsolationLevel::ReadCommitted;
        ConsumerConfig { committed_only, ..ConsumerConfig::default() }
    }

    fn check_range(&self) -> Result<(), Failure> {
        match (self.start(), self.until.map(|until| until.0)) {
            (StartAt::Offset(from), Some(StartAt::Offset(until)))
            | (StartAt::Time(from), Some(StartAt::Time(until)))
                if until < from =>
            {
                Err(Failure::usage("--until is before --from"))
            }
            _ => Ok(()),
        }
    }

    async fn bounds(&self, admin: &Admin, committed_only: bool) -> Result<Bounds, Failure> {
        let (topic, start) = (&self.topic, self.start());
        let places = admin.find_readable(topic, &self.partitions, start, committed_only).await?;
        let end = places.values().map(|it| it.end).max().unwrap_or(0);
        warn(beyond_the_end("--from", self.from, end, true));
        warn(beyond_the_end("--until", self.until, end, false));
        let starts = places.iter().map(|(partition, place)| (*partition, place.at)).collect();
        let until = match self.until {
            Some(until) => {
                admin.find_places(topic, &Vec::from_iter(places.keys().copied()), until.0).await?
            }
            None if self.until_end => BTreeMap::new(),
            None => return Ok(Bounds { starts, ends: None }),
        };
        let ends = places.iter().map(|(partition, place)| {
            (*partition, until.get(partition).map_or(place.end, |it| it.at.min(place.end)))
        });
        Ok(Bounds { starts, ends: Some(ends.collect()) })
    }
}

impl SearchArgs {
    fn is_set(&self) -> bool {
        self.grep.is_some() || !self.fields.is_empty()
    }

    fn filter(&self) -> Result<Filter, Failure> {
        let criteria = Criteria {
            grep: self.grep.clone(),
            regex: self.regex,
            ignore_case: self.ignore_case,
            scopes: self.scopes.clone(),
            fields: self.fields.clone(),
            key: None,
        };
        Filter::new(criteria).map_err(Failure::usage)
    }
}
