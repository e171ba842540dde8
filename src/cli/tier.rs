//! `kontiki tier`.

use clap::{Args, Subcommand};
use serde_json::json;

use super::connect::Connect;
use super::error::Failure;
use super::output::{escape, or_unknown, table};
use super::session::Session;
use crate::broker::tier::check::Damage;
use crate::service::cluster::tiers::{TierCheck, TierRepair, TieredStorage};
use crate::types::units::Size;

const NO_TOPIC: &str = "no topic is tiered";

/// Describe, check and repair tiered storage
#[derive(Debug, Args)]
pub(super) struct TierArgs {
    #[command(flatten)]
    connect: Connect,
    #[command(subcommand)]
    command: TierCommand,
}

#[derive(Debug, Subcommand)]
enum TierCommand {
    /// Show each broker's bucket, and where the records of tiered partitions are; exit code 10 on a problem
    #[command(after_help = "Example:\n  kontiki tier describe orders")]
    Describe {
        /// Topic name [default: all tiered topics]
        topic: Option<String>,
    },
    /// Verify that the bucket has every object; exit code 10 if one is missing or corrupt
    #[command(after_help = "Example:\n  kontiki tier check orders --read")]
    Check {
        /// Topic name [default: all tiered topics]
        topic: Option<String>,
        /// Also download every object and verify its checksums
        #[arg(long)]
        read: bool,
    },
    /// Adopt objects that are newer than the metadata, after older metadata was restored
    #[command(after_help = "Example:\n  kontiki tier repair orders")]
    Repair {
        /// Topic name
        topic: String,
        /// Delete the newer objects that the leader's log lacks or contradicts
        #[arg(long)]
        discard: bool,
    },
    /// Forget the bucket, so that brokers accept another one; refused while a topic is tiered
    #[command(after_help = "Example:\n  kontiki tier reset")]
    Reset,
}

pub(super) async fn run(args: TierArgs) -> Result<(), Failure> {
    let Session { service, context, output } = &Session::open(&args.connect).await?;
    let is_well = match args.command {
        TierCommand::Describe { topic } => {
            let found = service.describe_tiers(context, topic.as_deref()).await?;
            output.print(&found, || described(&found))?;
            found.problems().next().is_none()
        }
        TierCommand::Check { topic, read } => {
            let checks = service.check_tiers(context, topic.as_deref(), read).await?;
            output.print(&json!({ "partitions": checks }), || checked(&checks))?;
            checks
                .iter()
                .all(|it| it.problem.is_none() && it.missing.is_empty() && it.corrupt.is_empty())
        }
        TierCommand::Repair { topic, discard } => {
            let repairs = service.repair_tiers(context, &topic, discard).await?;
            output.print(&json!({ "partitions": repairs }), || repaired(&repairs))?;
            repairs.iter().all(|it| it.problem.is_none())
        }
        TierCommand::Reset => {
            service.forget_bucket(context).await?;
            let text = || "the next upload marks the bucket that the brokers then have".to_owned();
            return output.print(&json!({ "reset": true }), text);
        }
    };
    if is_well { Ok(()) } else { Err(Failure::unhealthy()) }
}

fn with_lines(mut text: String, lines: impl Iterator<Item = String>) -> String {
    for (number, line) in lines.enumerate() {
        text += if number == 0 { "\n\n" } else { "\n" };
        text += &escape(&line);
    }
    text
}

fn described(found: &TieredStorage) -> String {
    let brokers = found
        .brokers
        .iter()
        .map(|it| [it.node_id.to_string(), it.url.as_deref().unwrap_or("-").to_owned()]);
    let rows = found.partitions.iter().map(|it| {
        [
            it.topic.clone(),
            it.partition.to_string(),
            it.leader.map_or_else(|| "none".to_owned(), |id| id.to_string()),
            or_unknown(it.start_offset),
            or_unknown(it.local_start_offset),
            or_unknown(it.tiered_end_offset),
            or_unknown(it.end_offset),
            or_unknown(it.remote_bytes.map(Size)),
            or_unknown(it.local_bytes.map(Size)),
            or_unknown(it.lag_bytes.map(Size)),
        ]
    });
    let heading = [
        "topic",
        "partition",
        "leader",
        "start",
        "local start",
        "tiered end",
        "end",
        "remote",
        "local",
        "lag",
    ];
    let partitions =
        if found.partitions.is_empty() { NO_TOPIC.to_owned() } else { table(heading, rows) };
    let text = format!("{}\n\n{partitions}", table(["broker", "bucket"], brokers));
    with_lines(text, found.problems().map(|it| format!("problem: {it}")))
}

fn checked(checks: &[TierCheck]) -> String {
    if checks.is_empty() {
        return NO_TOPIC.to_owned();
    }
    let rows = checks.iter().map(|it| {
        let count = |count: u64| or_unknown(it.problem.is_none().then_some(count));
        let [missing, corrupt] = [&it.missing, &it.corrupt].map(|names| count(names.len() as u64));
        [
            it.topic.clone(),
            it.partition.to_string(),
            count(it.objects),
            missing,
            corrupt,
            count(it.unreferenced),
        ]
    });
    let lines = checks.iter().flat_map(|it| {
        let TierCheck { topic, partition, .. } = it;
        let line = move |what: &str, Damage { start_offset, end_offset, name }: &Damage| {
            format!(
                "{what}: {name}, with offsets {start_offset} to {} of {topic}-{partition}; put it back, or delete all \
                 records up to its end with `kontiki topic trim {topic} --partition {partition} --to {end_offset}`",
                end_offset - 1
            )
        };
        let missing = it.missing.iter().map(move |damage| line("missing", damage));
        let corrupt = it.corrupt.iter().map(move |damage| line("corrupt", damage));
        let problem = it
            .problem
            .iter()
            .map(|problem| format!("not checked: {}-{}: {problem}", it.topic, it.partition));
        missing.chain(corrupt).chain(problem)
    });
    with_lines(
        table(["topic", "partition", "objects", "missing", "corrupt", "unreferenced"], rows),
        lines,
    )
}

fn repaired(repairs: &[TierRepair]) -> String {
    let rows = repairs.iter().map(|it| {
        let result = if it.changed { "repaired" } else { "nothing to repair" };
        [
            it.topic.clone(),
            it.partition.to_string(),
            it.problem.as_deref().unwrap_or(result).to_owned(),
        ]
    });
    table(["topic", "partition", "result"], rows)
}
