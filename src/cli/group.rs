//! `kontiki group`.

pub(super) mod backlog;
mod offsets_file;

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::{ArgGroup, Args, Subcommand};

use super::configs::{self, ConfigChanges};
use super::connect::Connect;
use super::error::Failure;
use super::moment::From;
use super::output::{columns, count, escape, table, warn};
use super::session::Session;
use crate::client::share_groups::is_share;
use crate::cluster::groups::{GroupDescription, Member, ResetRequest, ResetTarget};
use crate::types::{ConfigResource, TopicPartition};

/// Manage consumer, share and streams groups, their offsets and lag
#[derive(Debug, Args)]
pub(super) struct GroupArgs {
    #[command(flatten)]
    connect: Connect,
    #[command(subcommand)]
    command: GroupCommand,
}

#[derive(Debug, Subcommand)]
enum GroupCommand {
    /// List groups with their state and type
    #[command(after_help = "Example:\n  kontiki group list --lag")]
    List {
        /// Also show each group's lag, its age, and the time until unread records are deleted
        #[arg(long)]
        lag: bool,
    },
    /// Show the members, committed offsets and lag of a group
    #[command(after_help = "Example:\n  kontiki group describe billing")]
    Describe {
        /// Group id
        name: String,
    },
    /// Show or change the configs of a group
    #[command(
        after_help = "Example:\n  kontiki group config billing --set consumer.session.timeout.ms=60000"
    )]
    Config {
        /// Group id
        name: String,
        #[command(flatten)]
        changes: ConfigChanges,
    },
    /// Delete empty groups and their committed offsets
    #[command(after_help = "Example:\n  kontiki group delete billing --dry-run")]
    Delete {
        /// Group ids
        #[arg(required = true)]
        names: Vec<String>,
        /// Validate without deleting
        #[arg(long)]
        dry_run: bool,
    },
    /// Reset the committed offsets of an empty group
    #[command(
        after_help = "Examples:\n  kontiki group reset-offsets billing --topic orders --to earliest\n  kontiki group reset-offsets billing --topic orders --partition 3 --to 1000\n  kontiki group reset-offsets billing --topic orders --to 2h --dry-run\n  kontiki group reset-offsets billing --all-topics --shift-by -100"
    )]
    ResetOffsets(ResetArgs),
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("scope").required(true).args(["topics", "all_topics", "from_file"])))]
#[command(group(ArgGroup::new("target").required(true).args(["to", "shift_by", "from_file"])))]
struct ResetArgs {
    /// Group id
    name: String,
    /// Topic whose offsets to reset; may be repeated
    #[arg(long = "topic", value_name = "TOPIC", value_delimiter = ',')]
    topics: Vec<String>,
    /// Every partition in which the group has an offset
    #[arg(long, conflicts_with = "partitions")]
    all_topics: bool,
    /// Only this partition of each topic; may be repeated [default: all]
    #[arg(long = "partition", value_name = "PARTITION")]
    partitions: Vec<i32>,
    /// earliest, latest, an offset, a time (2026-03-14T15:09:26Z) or an age (2h)
    #[arg(long)]
    to: Option<From>,
    /// Add this to each committed offset; a negative number rewinds
    #[arg(long, value_name = "COUNT", allow_negative_numbers = true)]
    shift_by: Option<i64>,
    /// Take the offsets from a CSV file with lines of TOPIC,PARTITION,OFFSET, as Kafka's tool exports it
    #[arg(long, value_name = "FILE", conflicts_with = "partitions")]
    from_file: Option<PathBuf>,
    /// Show the new offsets without committing them
    #[arg(long)]
    dry_run: bool,
}

pub(super) async fn run(args: GroupArgs) -> Result<(), Failure> {
    let session = Session::open(&args.connect).await?;
    let Session { service, context, output } = &session;
    match args.command {
        GroupCommand::List { lag: true } => {
            let mut groups = service.list_groups(context).await?;
            service.add_lag(context, &mut groups).await;
            warn(groups.iter().find_map(|it| it.unknown.as_ref()).map(lag_is_unknown));
            let rows = groups.iter().map(|it| {
                let [lag, age, loss, lost] = backlog::cells(it.lag.flatten(), it.backlog.flatten());
                [it.name.clone(), it.state.clone(), it.r#type.clone(), lag, age, loss, lost]
            });
            output.print(&groups, || table(["name", "state", "type", "lag", "age", "loss in", "lost"], rows))
        }
        GroupCommand::List { lag: false } => {
            let groups = service.list_groups(context).await?;
            let shown = ["name", "state", "type"].map(|field| (field, field));
            output.print(&groups, || columns(&groups, shown))
        }
        GroupCommand::Describe { name } => {
            let group = service.describe_group(context, &name).await?;
            warn((group.omitted_offsets > 0).then(|| {
                let offsets = count(group.omitted_offsets, "offset");
                format!("this leaves out {offsets} of topics that this user may not describe")
            }));
            warn(group.unknown.as_ref().map(lag_is_unknown));
            output.print(&group, || to_text(&group))
        }
        GroupCommand::Config { name, changes } => {
            configs::run(&session, ConfigResource::Group(name.into()), changes, true).await
        }
        GroupCommand::Delete { names, dry_run } => {
            let deletion = service.delete_groups(context, names, dry_run).await?;
            warn(&deletion.warnings);
            deletion.undo.iter().for_each(|it| say_how_to_undo(it));
            let verb = if dry_run { "would delete" } else { "deleted" };
            output.print(&deletion, || format!("{verb} {}", escape(&deletion.names.join(", "))))
        }
        GroupCommand::ResetOffsets(args) => reset_offsets(&session, args).await,
    }
}

fn say_how_to_undo(command: &str) {
    super::output::say(format_args!("to put the offsets back: {}", escape(command)));
}

async fn reset_offsets(session: &Session, args: ResetArgs) -> Result<(), Failure> {
    // With --all-topics, `topics` is empty, which is how the request says it.
    let ResetArgs { name, topics, all_topics: _, partitions, to, shift_by, from_file, dry_run } =
        args;
    let listed = from_file.map(|path| offsets_file::read(&path, &name)).transpose();
    let listed = listed.map_err(|problem| Failure::usage(escape(&problem)))?;
    let to = to.map(|to| ResetTarget::Position(to.0)).or(shift_by.map(ResetTarget::Shift));
    let to = to.or(listed.map(ResetTarget::Listed)).expect("clap requires one of them");
    let request = ResetRequest { group: name, topics, partitions, to, dry_run };
    let reset = session.service.reset_offsets(&session.context, request).await?;
    warn(&reset.warnings);
    reset.undo.iter().for_each(|it| say_how_to_undo(it));
    let heading = if dry_run { "new offset (dry run)" } else { "new offset" };
    let shown = [
        ("topic", "topic"),
        ("partition", "partition"),
        ("old offset", "previous"),
        (heading, "offset"),
    ];
    session.output.print(&reset, || columns(&reset.offsets, shown))
}

fn lag_is_unknown(reason: impl std::fmt::Display) -> String {
    format!("lag is unknown: {reason}")
}

fn to_text(group: &GroupDescription) -> String {
    let members = group.members.iter().map(|Member { id, client, host, assigned, .. }| {
        [id.clone(), client.clone(), host.clone(), by_topic(assigned)]
    });
    let offset = if is_share(group.r#type) { "start offset" } else { "offset" };
    let offsets = group.offsets.iter().map(|it| {
        let [offset, end] = [it.offset, it.end].map(|it| it.map_or_else(|| "-".to_owned(), |it| it.to_string()));
        let [lag, age, loss, lost] = backlog::cells(it.lag, it.backlog);
        [it.topic.to_string(), it.partition.to_string(), offset, end, lag, age, loss, lost]
    });
    let lost: i64 = group.offsets.iter().filter_map(|it| Some(it.backlog?.lost)).sum();
    let not_ready = group.not_ready.as_ref().map_or_else(String::new, |it| {
        format!("\ncause:  {} ({})\nremedy: {}", escape(&it.detail), it.status, it.remedy)
    });
    let lag = match (group.lag.map(|it| (it - lost).max(0)), group.uncounted_partitions()) {
        (None, _) => "-".to_owned(),
        (Some(lag), 0) => lag.to_string(),
        (Some(lag), others) => {
            format!("{lag}, without {} where it has no offset", count(others, "partition"))
        }
    };
    format!(
        "{}: {} ({}){not_ready}\n\n{}\n\n{}\n\ntotal lag: {lag}\n{}",
        escape(&group.name),
        group.state,
        group.r#type.to_lowercase(),
        table(["member", "client", "host", "partitions"], members),
        table(["topic", "partition", offset, "end", "lag", "age", "loss in", "lost"], offsets),
        backlog::loss_text(lost).unwrap_or_default(),
    )
}

/// `orders 0,1; payments 2`, or a dash for none.
fn by_topic(partitions: &[TopicPartition]) -> String {
    let mut by_topic: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for TopicPartition { topic, partition } in partitions {
        by_topic.entry(topic).or_default().push(partition.to_string());
    }
    if by_topic.is_empty() {
        return "-".to_owned();
    }
    let topics = by_topic.iter().map(|(topic, numbers)| format!("{topic} {}", numbers.join(",")));
    topics.collect::<Vec<_>>().join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_are_named_by_topic() {
        let of = |names: &[&str]| {
            let parse = |name: &&str| TopicPartition::parse(name).unwrap();
            by_topic(&names.iter().map(parse).collect::<Vec<_>>())
        };
        assert_eq!(of(&["b-2", "a-0", "a-1"]), "a 0,1; b 2");
        assert_eq!(of(&[]), "-");
    }
}
