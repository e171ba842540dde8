//! `kontiki topic`.

mod deleted;
mod last_use;
mod limits;
mod protection;
mod show;

use std::collections::BTreeMap;

use clap::{Args, Subcommand};

use super::configs::{self, ConfigChanges};
use super::connect::Connect;
use super::error::Failure;
use super::output::{count, warn};
use super::plan;
use super::pairs::parse_pair;
use super::review::reviewed;
use super::session::Session;
use super::trim::{self, TrimArgs};
use crate::client::NewTopic;
use crate::cluster::deletion::DeleteRequest;
use crate::cluster::plans::Goal;
use crate::cluster::topics::CreateRequest;
use crate::types::{ConfigResource, NodeId};

/// Create, describe, change and delete topics
#[derive(Debug, Args)]
pub(super) struct TopicArgs {
    #[command(flatten)]
    connect: Connect,
    #[command(subcommand)]
    command: TopicCommand,
}

#[derive(Debug, Subcommand)]
enum TopicCommand {
    /// Create a topic
    #[command(
        after_help = "Examples:\n  kontiki topic create orders --partitions 12 --config retention.ms=7d\n  kontiki topic create pinned --assign 0=1,2,3 --assign 1=2,3,1"
    )]
    Create(CreateArgs),
    /// List topics with their record counts, sizes and rates
    #[command(after_help = "Examples:\n  kontiki topic list --output json\n  kontiki topic list --unused 30d")]
    List {
        /// List the deleted topics that can still be undeleted
        #[arg(long)]
        deleted: bool,
        /// List only the topics that no client has written or read for this long, such as 30d
        #[arg(long, value_name = "PERIOD", value_parser = crate::cluster::usage::period_ms, conflicts_with = "deleted")]
        unused: Option<i64>,
    },
    /// Show each partition's replicas, offsets and size, and the topic's users and groups
    #[command(after_help = "Example:\n  kontiki topic describe orders")]
    Describe {
        /// Topic names
        #[arg(required = true)]
        names: Vec<String>,
    },
    /// Delete topics and their records
    ///
    /// The cluster keeps them for topic.undelete.window.ms, so that `topic undelete` can bring them back.
    #[command(after_help = "Example:\n  kontiki topic delete orders --dry-run")]
    Delete {
        /// Topic names
        #[arg(required = true)]
        names: Vec<String>,
        /// Show the topics' records, traffic and groups without deleting them
        #[arg(long)]
        dry_run: bool,
        /// Skip topics that do not exist
        #[arg(long)]
        if_exists: bool,
        /// Remove the records now, so that the deletion cannot be undone
        #[arg(long)]
        permanent: bool,
        /// Confirm deleting a topic that is in use or internal, or with --permanent one that has records
        #[arg(long)]
        yes: bool,
    },
    /// Bring deleted topics back, with their records, configs and group offsets
    #[command(
        after_help = "Examples:\n  kontiki topic undelete orders\n  kontiki topic undelete orders --as orders-old\n  kontiki topic undelete --since 1h --dry-run"
    )]
    Undelete(deleted::UndeleteArgs),
    /// Remove deleted topics for good, before their undelete window ends
    #[command(after_help = "Examples:\n  kontiki topic purge orders\n  kontiki topic purge --all --dry-run")]
    Purge(deleted::PurgeArgs),
    /// Show or change the configs of a topic
    #[command(
        after_help = "Examples:\n  kontiki topic config orders\n  kontiki topic config orders --set max.message.bytes=4MiB --unset segment.bytes"
    )]
    Config(ConfigArgs),
    /// Increase the partition count of a topic, or change its replication factor
    ///
    /// With more partitions, keys may map to different ones. A new replication factor is applied by an operation.
    #[command(
        after_help = "Examples:\n  kontiki topic alter orders --partitions 24\n  kontiki topic alter orders --replication-factor 3 --wait"
    )]
    Alter(AlterArgs),
    /// Delete records at the beginning of a topic
    #[command(
        after_help = "Examples:\n  kontiki topic trim orders --partition 3 --to 1000\n  kontiki topic trim orders --to end\n  kontiki topic trim orders --before 30d --dry-run"
    )]
    Trim(TrimArgs),
    /// Protect a topic or a prefix against deletion, trims and a shorter retention
    #[command(
        after_help = "Examples:\n  kontiki topic protect orders\n  kontiki topic protect --prefix prod."
    )]
    Protect(protection::ScopeArgs),
    /// Remove the protection of a topic or a prefix
    #[command(after_help = "Example:\n  kontiki topic unprotect --prefix prod. --dry-run")]
    Unprotect(protection::ScopeArgs),
    /// List the protected topics and prefixes
    #[command(after_help = "Example:\n  kontiki topic protections")]
    Protections,
    /// Limit the partitions, replication factor or retention of a prefix or a topic
    ///
    /// Limits that are not given stay as they are. Existing topics are never changed.
    #[command(
        after_help = "Examples:\n  kontiki topic limit --prefix payments. --max-partitions 200\n  kontiki topic limit --prefix payments. --min-replication-factor 3 --max-retention 30d"
    )]
    Limit(limits::LimitArgs),
    /// Lift the limits of a prefix or a topic: those that are named, or else all
    #[command(
        after_help = "Examples:\n  kontiki topic unlimit --prefix payments. --max-retention\n  kontiki topic unlimit --prefix payments."
    )]
    Unlimit(limits::UnlimitArgs),
    /// List the limits of prefixes and topics, with their present use
    #[command(after_help = "Examples:\n  kontiki topic limits\n  kontiki topic limits payments.in")]
    Limits {
        /// List only the limits that apply to this topic name
        name: Option<String>,
    },
}

#[derive(Debug, Args)]
struct CreateArgs {
    /// Topic name
    name: String,
    /// Number of partitions [default: num.partitions]
    #[arg(long, short, value_name = "COUNT")]
    partitions: Option<i32>,
    /// Replicas per partition [default: default.replication.factor, else the broker count up to 3]
    #[arg(long, short, value_name = "COUNT")]
    replication_factor: Option<i16>,
    /// Replicas of one partition, the preferred leader first; repeat for every partition
    #[arg(
        long = "assign",
        value_name = "PARTITION=ID,ID,...",
        value_parser = parse_assignment,
        conflicts_with_all = ["partitions", "replication_factor"]
    )]
    assignments: Vec<(i32, Vec<NodeId>)>,
    /// Set a topic config; may be repeated
    #[arg(long = "config", short, value_name = "KEY=VALUE", value_parser = parse_pair)]
    configs: Vec<(String, String)>,
    /// Succeed if the topic already exists
    #[arg(long)]
    if_not_exists: bool,
    /// Validate without creating
    #[arg(long)]
    dry_run: bool,
}

#[derive(Debug, Args)]
struct ConfigArgs {
    /// Topic name
    name: String,
    #[command(flatten)]
    changes: ConfigChanges,
    /// Confirm a change that deletes records
    #[arg(long)]
    yes: bool,
}

#[derive(Debug, Args)]
struct AlterArgs {
    /// Topic name
    name: String,
    /// New partition count, greater than the current one
    #[arg(
        long,
        short,
        value_name = "COUNT",
        required_unless_present = "replication_factor",
        conflicts_with_all = ["replication_factor", "throttle", "wait"]
    )]
    partitions: Option<i32>,
    /// New number of replicas per partition
    #[arg(long, short, value_name = "COUNT")]
    replication_factor: Option<u16>,
    #[command(flatten)]
    start: plan::StartArgs,
}

fn parse_assignment(text: &str) -> Result<(i32, Vec<NodeId>), String> {
    let parse = || {
        let (partition, replicas) = text.split_once('=')?;
        let replicas: Result<Vec<i32>, _> = replicas.split(',').map(str::parse).collect();
        let replicas = replicas.ok()?.into_iter().map(NodeId).collect();
        Some((partition.parse().ok()?, replicas))
    };
    parse().ok_or_else(|| format!("{text:?} is not PARTITION=ID,ID,..."))
}

pub(super) async fn run(args: TopicArgs) -> Result<(), Failure> {
    let session = &Session::open(&args.connect).await?;
    match args.command {
        TopicCommand::Create(args) => create(session, args).await,
        TopicCommand::List { unused: Some(period_ms), .. } => last_use::list_unused(session, period_ms).await,
        TopicCommand::List { deleted: false, .. } => show::list(session).await,
        TopicCommand::List { deleted: true, .. } => deleted::list(session).await,
        TopicCommand::Undelete(args) => deleted::undelete(session, args).await,
        TopicCommand::Purge(args) => deleted::purge(session, args).await,
        TopicCommand::Describe { names } => show::describe(session, &names).await,
        TopicCommand::Delete { names, dry_run, if_exists, permanent, yes } => {
            delete(session, DeleteRequest { names, if_exists, permanent, dry_run }, yes).await
        }
        TopicCommand::Config(ConfigArgs { name, changes, yes }) => {
            configs::run(session, ConfigResource::Topic(name.into()), changes, yes).await
        }
        TopicCommand::Alter(args) => alter(session, args).await,
        TopicCommand::Trim(args) => trim::run(session, args).await,
        TopicCommand::Protect(args) => protection::change(session, args, true).await,
        TopicCommand::Unprotect(args) => protection::change(session, args, false).await,
        TopicCommand::Protections => protection::list(session).await,
        TopicCommand::Limit(args) => limits::set(session, args).await,
        TopicCommand::Unlimit(args) => limits::lift(session, args).await,
        TopicCommand::Limits { name } => limits::list(session, name).await,
    }
}

/// Each partition once.
fn by_partition(assigned: Vec<(i32, Vec<NodeId>)>) -> Result<BTreeMap<i32, Vec<NodeId>>, Failure> {
    let mut assignments = BTreeMap::new();
    for (partition, replicas) in assigned {
        if assignments.insert(partition, replicas).is_some() {
            return Err(Failure::usage(format!("--assign names partition {partition} twice")));
        }
    }
    Ok(assignments)
}

async fn create(session: &Session, args: CreateArgs) -> Result<(), Failure> {
    let topic = NewTopic {
        partitions: args.partitions,
        replication_factor: args.replication_factor,
        assignments: by_partition(args.assignments)?,
        configs: args.configs,
        ..NewTopic::new(args.name)
    };
    let request = CreateRequest { topic, if_not_exists: args.if_not_exists, dry_run: args.dry_run };
    let creation = session.service.create_topic(&session.context, request).await?;
    warn(&creation.warnings);
    session.output.print(&creation, || match &creation.layout {
        Some(layout) => format!(
            "{} {} with {}, {} each",
            if args.dry_run { "would create" } else { "created" },
            creation.name,
            count(usize::try_from(layout.partitions).unwrap_or(0), "partition"),
            count(usize::try_from(layout.replication_factor).unwrap_or(0), "replica"),
        ),
        None => format!("{} exists already", creation.name),
    })
}

async fn delete(
    session: &Session,
    request: DeleteRequest,
    is_confirmed: bool,
) -> Result<(), Failure> {
    let Session { service, context, .. } = session;
    let change = async |intent| service.review_and_delete_topics(context, request.clone(), intent).await;
    let deletion = reviewed(request.dry_run, is_confirmed, change).await?;
    let verb = if request.dry_run { "would delete" } else { "deleted" };
    deleted::say_how_to_undo(&deletion);
    session.output.print(&deletion, || {
        let topics = deletion.found.iter().zip(&deletion.partition_counts);
        topics.map(|(name, n)| format!("{verb} {name} ({})\n", count(*n, "partition"))).collect()
    })
}

async fn alter(session: &Session, args: AlterArgs) -> Result<(), Failure> {
    let Session { service, context, output } = session;
    if let Some(factor) = args.replication_factor {
        let goal = Goal::ReplicationFactor { topic: args.name, factor };
        return plan::start(session, goal, args.start).await;
    }
    let (partitions, dry_run) = (args.partitions.unwrap_or_default(), args.start.dry_run);
    let grown = service.add_partitions(context, &args.name, partitions, dry_run).await?;
    output.print(&grown, || {
        let verb = if dry_run { "would have" } else { "has" };
        let partitions = count(usize::try_from(partitions).unwrap_or(0), "partition");
        let replicas = count(grown.replication_factor, "replica");
        format!("{} {verb} {partitions}, the new ones with {replicas} each", args.name)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn assignments_and_pairs() {
        assert_eq!(parse_assignment("2=3,1"), Ok((2, vec![NodeId(3), NodeId(1)])));
        for bad in ["", "1", "a=1", "1=", "1=a", "1=1,,2"] {
            assert!(parse_assignment(bad).is_err(), "{bad}");
        }
        let (one, other) = ((0, vec![NodeId(1)]), (1, vec![NodeId(1)]));
        assert_eq!(by_partition(vec![one.clone(), other.clone()]).expect("two").len(), 2);
        assert!(by_partition(vec![one.clone(), other, one]).is_err());
        assert_eq!(parse_pair("a=b=c"), Ok(("a".to_owned(), "b=c".to_owned())));
        assert_eq!(parse_pair("a="), Ok(("a".to_owned(), String::new())));
        assert!(parse_pair("=a").is_err() && parse_pair("a").is_err());
    }
}
