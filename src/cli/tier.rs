//! `kontiki tier`: describes, checks, repairs and purges tiered storage.

use std::time::Duration;

use clap::builder::{PathBufValueParser, TypedValueParser};
use clap::{Args, Subcommand};
use serde_json::json;
use tokio::time::timeout;

use super::backup::{BucketArgs, Place, place};
use super::connect::Connect;
use super::error::Failure;
use super::output::{count, escape, or_unknown, table};
use super::review::confirm_loss;
use super::session::Session;
use super::utc::utc;
use crate::backup;
use crate::broker::tier::check::Damage;
use crate::cluster::tiers::{TierCheck, TierRepair, TieredStorage};
use crate::controller::tier::ChangeTiers;
use crate::types::TopicId;
use crate::types::units::Size;

const NO_TOPIC: &str = "no topic is tiered";
/// How long `tier purge` waits for an answer from a cluster that is expected to be gone.
const ANSWER_MAX: Duration = Duration::from_secs(5);

/// Describe, check, repair and purge tiered storage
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
    /// Upload damaged objects again from the leader, and adopt newer objects after older metadata was restored
    #[command(after_help = "Example:\n  kontiki tier repair orders")]
    Repair {
        /// Topic name
        topic: String,
        /// Instead, delete the newer objects whose records the leader's log does not have; in a compacted topic, their keys can lose older values too
        #[arg(long)]
        discard: bool,
    },
    /// Forget the bucket, so that brokers accept another one; refused while a topic is tiered
    #[command(after_help = "Example:\n  kontiki tier reset")]
    Reset,
    /// Delete the objects and backups of a cluster that no longer runs, or the objects of a topic that is gone
    #[command(
        after_help = "Examples:\n  kontiki tier purge s3://logs/prod/4L6g3nShT-eMCtK--X86sw --bucket-credentials environment --dry-run\n  kontiki tier purge --topic-id 5UQ1kN0mR0Kc3tWqzXy7aA"
    )]
    Purge(PurgeArgs),
}

#[derive(Debug, Args)]
struct PurgeArgs {
    /// remote.storage.url followed by the id of the cluster; needs no running cluster
    #[arg(value_name = "DIR|URL", required_unless_present = "topic_id", value_parser = PathBufValueParser::new().try_map(place))]
    place: Option<Place>,
    #[command(flatten)]
    bucket: BucketArgs,
    /// A former topic of this cluster, such as a mirror from before a resync
    #[arg(long, value_name = "ID", allow_hyphen_values = true, conflicts_with_all = ["place", "bucket_config", "bucket_credentials", "dry_run"])]
    topic_id: Option<TopicId>,
    /// Check and count the objects of the cluster, but delete nothing
    #[arg(long)]
    dry_run: bool,
    /// Do not ask; a script needs this
    #[arg(long)]
    yes: bool,
}

async fn purge(args: PurgeArgs, connect: &Connect) -> Result<(), Failure> {
    let ask = |what: String| match args.yes {
        true => Ok(()),
        false => confirm_loss(&format!("this deletes {what}")),
    };
    if let Some(id) = args.topic_id {
        let Session { service, context, output } = &Session::open(connect).await?;
        ask(format!("the objects of the topic with id {id}"))?;
        service.change_tiers(context, ChangeTiers::BeginPurge(id)).await?;
        let text = || {
            format!(
                "any objects of topic {id} go after remote.log.delete.delay.ms, once no backup refers to them"
            )
        };
        return output.print(&json!({ "topic_id": id.to_string() }), text);
    }
    let location =
        args.bucket.read(args.place.ok_or_else(|| Failure::usage("pass a URL or --topic-id"))?)?;
    let mut purged = backup::purge(&location, true)?;
    refuse_running(connect, &purged.cluster_id).await?;
    let what = format!(
        "{} ({}) of cluster {}",
        count(purged.objects, "object"),
        Size(purged.size),
        purged.cluster_id
    );
    if !args.dry_run {
        ask(format!("{what}, with its backups"))?;
        purged = backup::purge(&location, false)?;
    }
    connect.output.print(&purged, || {
        format!("{} {what}", if purged.deleted { "deleted" } else { "would delete" })
    })
}

/// Fails if the cluster `cluster_id` still answers. The bucket alone cannot show this, because running brokers may be unable to
/// reach it.
async fn refuse_running(connect: &Connect, cluster_id: &str) -> Result<(), Failure> {
    let ask = async { connect.client().await.ok()?.admin().refresh().await.ok()?.cluster_id };
    if connect.is_given()
        && let Ok(Some(found)) = timeout(ANSWER_MAX, Box::pin(ask)).await
        && found.to_string() == cluster_id
    {
        return Err(Failure::refused(format!(
            "cluster {cluster_id} is running, although it has not written to this folder lately; see `kontiki tier describe`"
        )));
    }
    Ok(())
}

pub(super) async fn run(args: TierArgs) -> Result<(), Failure> {
    let open = async || Session::open(&args.connect).await;
    let is_well = match args.command {
        TierCommand::Purge(purge_args) => return purge(purge_args, &args.connect).await,
        TierCommand::Describe { topic } => {
            let Session { service, context, output } = &open().await?;
            let found = service.describe_tiers(context, topic.as_deref()).await?;
            output.print(&found, || described(&found))?;
            found.problems().next().is_none()
        }
        TierCommand::Check { topic, read } => {
            let Session { service, context, output } = &open().await?;
            let checks = service.check_tiers(context, topic.as_deref(), read).await?;
            output.print(&json!({ "partitions": checks }), || checked(&checks))?;
            checks.iter().all(|it| it.problem.is_none() && it.damage().next().is_none())
        }
        TierCommand::Repair { topic, discard } => {
            let Session { service, context, output } = &open().await?;
            let repairs = service.repair_tiers(context, &topic, discard).await?;
            output.print(&json!({ "partitions": repairs }), || repaired(&repairs))?;
            repairs.iter().all(|it| it.problem.is_none())
        }
        TierCommand::Reset => {
            let Session { service, context, output } = &open().await?;
            service.change_tiers(context, ChangeTiers::ForgetBucket).await?;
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
    let backups = found.backups.iter().map(|it| match it.generation.zip(it.taken_ms) {
        Some((generation, taken_ms)) => format!(
            "scheduled backups: generation {generation} of {}, by broker {}",
            utc(taken_ms),
            it.node_id
        ),
        None => format!("scheduled backups: none yet, by broker {}", it.node_id),
    });
    let borrowing = found.partitions.iter().filter(|it| it.borrows == Some(true)).count();
    let borrowing = (borrowing > 0).then(|| {
        format!(
            "still copying the objects of a restore or clone: {}",
            count(borrowing, "partition")
        )
    });
    with_lines(
        text,
        backups.chain(borrowing).chain(found.problems().map(|it| format!("problem: {it}"))),
    )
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
        let damage = it.damage().map(move |(what, damage)| {
            let Damage { start_offset, end_offset, name } = damage;
            format!(
                "{what}: {name}, with offsets {start_offset} to {} of {topic}-{partition}; {}",
                end_offset - 1,
                it.remedy(damage)
            )
        });
        let problem = it
            .problem
            .iter()
            .map(|problem| format!("not checked: {}-{}: {problem}", it.topic, it.partition));
        damage.chain(problem)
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
