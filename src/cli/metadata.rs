//! `kontiki metadata`: shows the cluster's metadata and the history of its changes.

use clap::{Args, Subcommand};

use super::connect::Connect;
use super::error::Failure;
use super::output::{escape, table, warn};
use super::session::Session;
use super::utc::utc;
use crate::cluster::metadata_views::{MetadataSnapshot, TopicMetadata};
use crate::protocol::native::{METADATA_LOG_LIMIT_MAX, MetadataLogEntry, MetadataLogRequest};
use crate::types::NodeId;
use crate::types::text::nodes;

/// Show the cluster's metadata and its history
#[derive(Debug, Args)]
pub(super) struct MetadataArgs {
    #[command(flatten)]
    connect: Connect,
    #[command(subcommand)]
    command: MetadataCommand,
}

#[derive(Debug, Subcommand)]
enum MetadataCommand {
    /// Show the controller, brokers, dynamic configs, assignments, partition state and reassignments
    #[command(
        after_help = "Examples:\n  kontiki metadata show\n  kontiki metadata show --topic orders --output json"
    )]
    Show {
        /// Show only this topic [default: all]
        #[arg(long)]
        topic: Option<String>,
    },
    /// Show who changed what, when and why, newest first
    ///
    /// The history reaches as far back as the metadata log is retained. It needs Alter on the cluster.
    #[command(
        after_help = "Examples:\n  kontiki metadata log\n  kontiki metadata log --contains 'orders-3:' --limit 5\n  kontiki metadata log --contains 'fence broker'"
    )]
    Log {
        /// Show only entries whose principal, request or changes contain this text
        #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
        contains: String,
        /// Show at most this many entries
        #[arg(long, value_name = "COUNT", default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..))]
        limit: u32,
    },
}

pub(super) async fn run(args: MetadataArgs) -> Result<(), Failure> {
    let session = Session::open(&args.connect).await?;
    let Session { service, context, output } = &session;
    match args.command {
        MetadataCommand::Show { topic } => {
            let snapshot = service.metadata_snapshot(context, topic.as_deref()).await?;
            warn(&snapshot.warnings);
            output.print(&snapshot, || snapshot_text(&snapshot))
        }
        MetadataCommand::Log { contains, limit } => {
            session.warn_if_stale().await;
            let wanted = usize::try_from(limit).unwrap_or(usize::MAX);
            let limit = limit.min(METADATA_LOG_LIMIT_MAX);
            let (mut request, mut entries) =
                (MetadataLogRequest { from: None, limit, contains }, Vec::new());
            loop {
                let page = service.metadata_log(context, request.clone()).await?;
                entries.extend(page.entries);
                request.from = page.next;
                if entries.len() >= wanted || page.next.is_none() {
                    break;
                }
            }
            entries.truncate(wanted);
            output.print(&entries, || match &entries[..] {
                [] => "no matching entry in the retained log".to_owned(),
                entries => entries.iter().map(entry_text).collect(),
            })
        }
    }
}

fn or_none(id: Option<NodeId>) -> String {
    id.map_or_else(|| "none".to_owned(), |id| id.to_string())
}

fn snapshot_text(snapshot: &MetadataSnapshot) -> String {
    let brokers = snapshot.brokers.iter().map(|it| {
        let rack = it.rack.clone().unwrap_or_else(|| "-".to_owned());
        [it.id.to_string(), it.state.to_owned(), it.epoch.to_string(), it.kafka.clone(), rack]
    });
    let mut sections = vec![
        format!(
            "cluster {}\ncontroller {} in epoch {}, voters {}",
            snapshot.cluster_id,
            or_none(snapshot.controller),
            snapshot.controller_epoch,
            nodes(&snapshot.voters)
        ),
        table(["broker", "state", "epoch", "address", "rack"], brokers),
    ];
    if !snapshot.broker_configs.is_empty() {
        let configs = snapshot.broker_configs.iter().map(|it| {
            let broker = it.broker.map_or_else(|| "all".to_owned(), |id| id.to_string());
            [broker, it.name.clone(), it.value.clone().unwrap_or_else(|| "(hidden)".to_owned())]
        });
        sections.push(table(["broker", "config", "value"], configs));
    }
    sections.extend(snapshot.topics.iter().map(topic_text));
    sections.iter().map(|section| section.trim_end()).collect::<Vec<_>>().join("\n\n")
}

fn topic_text(topic: &TopicMetadata) -> String {
    let rows = topic.partitions.iter().map(|it| {
        let state = &it.state;
        let lists = [&state.replicas, &state.isr, &state.elr, &it.adding, &it.removing];
        let [replicas, isr, elr, adding, removing] = lists.map(|list| nodes(list));
        let (partition, epoch) = (state.partition.to_string(), state.leader_epoch.to_string());
        [partition, or_none(state.leader), epoch, replicas, isr, elr, adding, removing]
    });
    let heading = ["partition", "leader", "epoch", "replicas", "isr", "elr", "adding", "removing"];
    let mut lines = vec![format!("topic {} ({})", topic.name, topic.topic_id)];
    lines.extend(topic.configs.iter().map(|(key, value)| format!("  {key}={}", escape(value))));
    lines.push(table(heading, rows));
    lines.join("\n")
}

fn entry_text(entry: &MetadataLogEntry) -> String {
    let time = utc(entry.time_ms).replace('Z', &format!(".{:03}Z", entry.time_ms.rem_euclid(1000)));
    let principal = escape(&entry.principal);
    let mut lines =
        vec![format!("{time}  #{}  {principal}: {}", entry.index, escape(&entry.request))];
    lines.extend(entry.changes.iter().map(|change| format!("    {}", escape(change))));
    lines.extend((entry.more_changes > 0).then(|| format!("    and {} more", entry.more_changes)));
    lines.join("\n") + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_is_one_line_per_change_whatever_its_text() {
        let entry = MetadataLogEntry {
            index: 7,
            time_ms: 1_773_500_966_005,
            controller_epoch: 1,
            principal: "User:a\nb".to_owned(),
            request: "alter".to_owned(),
            changes: vec!["group g\n: x=1".to_owned()],
            more_changes: 2,
        };
        let text = entry_text(&entry);
        assert!(text.starts_with("2026-03-14T15:09:26.005Z  #7  User:a"), "{text}");
        assert_eq!(text.lines().count(), 3, "{text}");
    }
}
