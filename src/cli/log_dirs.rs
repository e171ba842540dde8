//! `kontiki broker log-dirs` and `move-logs`: list a broker's log directories, and move replicas between
//! them.

use std::num::NonZeroU64;

use clap::{ArgGroup, Args};

use super::bench::units::parse_throttle;
use super::error::Failure;
use super::output::{count, table, warn};
use super::session::Session;
use crate::cluster::log_dirs::{LogMove, LogMoveRequest};
use crate::types::NodeId;
use crate::types::units::Size;

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("replicas").args(["from", "topic", "cancel"]).multiple(true).required(true))]
pub(super) struct MoveLogsArgs {
    /// Broker id
    id: i32,
    /// The target directory, as `kontiki broker log-dirs` shows it
    #[arg(long, value_name = "DIR", required_unless_present = "cancel")]
    to: Option<String>,
    /// Only replicas in this directory
    #[arg(long, value_name = "DIR")]
    from: Option<String>,
    /// Only replicas of this topic
    #[arg(long)]
    topic: Option<String>,
    /// Only this partition of --topic
    #[arg(long, requires = "topic")]
    partition: Option<i32>,
    /// Bytes per second; sets the broker's replica.alter.log.dirs.io.max.bytes.per.second, which stays set
    #[arg(long, value_name = "BYTES", value_parser = parse_throttle)]
    throttle: Option<NonZeroU64>,
    /// Cancel all moves between the broker's directories
    #[arg(long, conflicts_with_all = ["to", "from", "topic", "partition", "throttle"])]
    cancel: bool,
    /// Show the moves without starting or cancelling them
    #[arg(long)]
    dry_run: bool,
}

pub(super) async fn list(session: &Session, id: i32) -> Result<(), Failure> {
    let dirs = session.service.log_dirs(&session.context, NodeId(id)).await?;
    session.output.print(&dirs, || {
        let rows = dirs.directories.iter().map(|it| {
            [
                it.path.clone(),
                if it.offline { "offline" } else { "online" }.to_owned(),
                it.replicas.to_string(),
                Size(it.bytes).to_string(),
                it.free_bytes.map_or_else(|| "-".to_owned(), |free| Size(free).to_string()),
            ]
        });
        format!(
            "{}\n\n{}",
            table(["directory", "state", "replicas", "size", "free"], rows),
            to_table(&dirs.moves)
        )
    })
}

pub(super) async fn move_logs(session: &Session, args: MoveLogsArgs) -> Result<(), Failure> {
    let Session { service, context, output } = session;
    let MoveLogsArgs { id, to, from, topic, partition, throttle, cancel, dry_run } = args;
    let emptied = from.clone().filter(|_| topic.is_none());
    let moves = match to {
        Some(to) => {
            let request = LogMoveRequest { to, from, topic, partition, throttle };
            service.move_logs(context, NodeId(id), request, dry_run).await?
        }
        None => service.cancel_log_moves(context, NodeId(id), dry_run).await?,
    };
    warn(emptied.map(|dir| {
        format!(
            "{dir} takes new replicas, and empty ones at a restart, until it is removed from log.dirs; before you stop the node for that, check that `kontiki broker log-dirs {id}` shows none there"
        )
    }));
    let verb = match (cancel, dry_run) {
        (false, false) => "started",
        (false, true) => "would start",
        (true, false) => "cancelled",
        (true, true) => "would cancel",
    };
    output.print(&moves, || {
        format!("{verb} {}\n\n{}", count(moves.moves.len(), "move"), to_table(&moves.moves))
    })
}

fn to_table(moves: &[LogMove]) -> String {
    let row = |it: &LogMove| {
        [
            format!("{}-{}", it.topic, it.partition),
            it.from.clone(),
            it.to.clone(),
            Size(it.bytes_left).to_string(),
        ]
    };
    if moves.is_empty() {
        String::new()
    } else {
        table(["partition", "from", "to", "left"], moves.iter().map(row))
    }
}
