//! `kontiki topic limit`, `unlimit` and `limits`.

use clap::{ArgGroup, Args};

use super::protection::ScopeArgs;
use crate::cli::error::Failure;
use crate::cli::output::{count, table, warn};
use crate::cli::session::Session;
use crate::controller::topic_limits::ChangeLimits;
use crate::metadata::topic_limits::{LimitKind, Limits, parse_retention, retention_text};
use crate::service::topic_limits::ListedLimits;

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("limit").required(true).multiple(true))]
pub(super) struct LimitArgs {
    #[command(flatten)]
    target: ScopeArgs,
    /// The most partitions of all the topics together
    #[arg(long, value_name = "COUNT", group = "limit")]
    max_partitions: Option<u32>,
    /// The fewest replicas of each partition
    #[arg(long, value_name = "COUNT", group = "limit")]
    min_replication_factor: Option<u16>,
    /// The highest retention.ms, such as 30d
    #[arg(long, value_name = "PERIOD", group = "limit", value_parser = parse_retention)]
    max_retention: Option<i64>,
}

#[derive(Debug, Args)]
pub(super) struct UnlimitArgs {
    #[command(flatten)]
    target: ScopeArgs,
    /// Lift the limit on partitions
    #[arg(long)]
    max_partitions: bool,
    /// Lift the limit on the replication factor
    #[arg(long)]
    min_replication_factor: bool,
    /// Lift the limit on retention
    #[arg(long)]
    max_retention: bool,
}

pub(super) async fn set(session: &Session, args: LimitArgs) -> Result<(), Failure> {
    let LimitArgs { target, max_partitions, min_replication_factor, max_retention } = args;
    let set = Limits { max_partitions, min_replication_factor, max_retention_ms: max_retention };
    change(session, target, Vec::new(), set).await
}

pub(super) async fn lift(session: &Session, args: UnlimitArgs) -> Result<(), Failure> {
    let flags = [args.max_partitions, args.min_replication_factor, args.max_retention];
    let is_all = !flags.contains(&true);
    let named = LimitKind::ALL.into_iter().zip(flags).filter(|(_, is_named)| *is_named || is_all);
    change(session, args.target, named.map(|(kind, _)| kind).collect(), Limits::default()).await
}

async fn change(
    Session { service, context, output }: &Session,
    target: ScopeArgs,
    lift: Vec<LimitKind>,
    set: Limits,
) -> Result<(), Failure> {
    let (scope, dry_run) = target.into_parts()?;
    let update = service.change_limits(context, ChangeLimits { scope, lift, set, dry_run }).await?;
    warn(&update.warnings);
    output.print(&update, || {
        let verb = match (update.limits == update.previous, dry_run) {
            (true, _) => "already has",
            (false, true) => "would have",
            (false, false) => "now has",
        };
        let topics = count(update.topic_count, "topic");
        let partitions = count(update.partition_count, "partition");
        let these = if update.limits.is_empty() { "" } else { "the limits: " };
        format!("{} ({topics}, {partitions}) {verb} {these}{}", update.scope, update.limits)
    })
}

pub(super) async fn list(session: &Session, topic: Option<String>) -> Result<(), Failure> {
    session.warn_if_stale().await;
    let mut all = session.service.list_limits(&session.context).await?;
    all.retain(|it| topic.as_ref().is_none_or(|topic| it.applies_to(topic)));
    session.output.print(&all, || {
        warn(all.iter().flat_map(|it| &it.exceeded));
        let heading = ["scope", "topics", "partitions", "fewest replicas", "longest retention"];
        table(heading, all.iter().map(row))
    })
}

fn row(listed: &ListedLimits) -> [String; 5] {
    let cell = |used: Option<String>, bound: &str, limit: Option<String>| {
        let limit = limit.map(|it| format!(" ({bound} {it})")).unwrap_or_default();
        format!("{}{limit}", used.as_deref().unwrap_or("-"))
    };
    let (number, limits) = (|it: Option<usize>| it.map(|it| it.to_string()), listed.limits);
    let period = |it: Option<i64>| it.map(retention_text);
    [
        listed.scope.to_string(),
        listed.topic_count.to_string(),
        cell(number(Some(listed.partition_count)), "max", number(limits.partitions())),
        cell(number(listed.lowest_replication_factor), "min", number(limits.factor())),
        cell(period(listed.longest_retention_ms), "max", period(limits.max_retention_ms)),
    ]
}
