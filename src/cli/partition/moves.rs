//! `kontiki partition move` and `status`: replicas go to other brokers, and how far they are.

use std::collections::BTreeSet;

use clap::Args;

use crate::cli::error::Failure;
use crate::cli::output::{Progress, count, nodes, table, warn};
use crate::cli::session::Session;
use crate::cluster::move_progress::{MoveProgress, waiting_for_space};
use crate::cluster::moves::{Move, MoveRequest, MoveScope};
use crate::types::NodeId;
use crate::types::units::Unit;

#[derive(Debug, Args)]
pub(super) struct MoveArgs {
    /// Topic name; optional with --from
    #[arg(required_unless_present = "from")]
    topic: Option<String>,
    /// Partition number
    #[arg(required_unless_present = "from")]
    partition: Option<i32>,
    /// Move this broker's replicas, except of partitions that the --to broker already holds
    #[arg(long, value_name = "ID")]
    from: Option<i32>,
    /// Target brokers, the preferred leader first; exactly one with --from
    #[arg(long, value_name = "ID,...", required = true, value_delimiter = ',')]
    to: Vec<i32>,
    /// Replication limit per broker in bytes per second; removed when the move ends
    #[arg(long, value_name = "BYTES", value_parser = |text: &str| Unit::BytesPerSecond.parse(text))]
    throttle: Option<u64>,
    /// Show the plan without starting it
    #[arg(long)]
    dry_run: bool,
}

pub(super) async fn run(session: &Session, args: MoveArgs) -> Result<(), Failure> {
    let MoveArgs { topic, partition, from, to, throttle, dry_run } = args;
    let to: Vec<NodeId> = to.into_iter().map(NodeId).collect();
    let scope = match (from, topic, partition) {
        (None, Some(topic), Some(partition)) => MoveScope::Partition { topic, partition, to },
        (Some(from), topic, None) => match to[..] {
            [to] => MoveScope::Broker { from: NodeId(from), to, topic },
            _ => return Err(Failure::usage("with --from, --to takes exactly one broker")),
        },
        _ => return Err(Failure::usage("give either a partition or --from, not both")),
    };
    let request = MoveRequest { scope, throttle, dry_run };
    let plan = session.service.move_partitions(&session.context, request).await?;
    warn(&plan.warnings);
    let verb = if dry_run { "would move" } else { "moving" };
    let text = || match &plan.moves[..] {
        [] => "no replicas can be moved".to_owned(),
        moves => moves.iter().map(|it| format!("{verb} {}\n", move_text(it))).collect(),
    };
    match (from, &plan.moves[..]) {
        (None, [one]) => session.output.print(one, text)?,
        _ => session.output.print(&plan, text)?,
    }
    match plan.skipped {
        0 => Ok(()),
        skipped => {
            Err(Failure::refused(format!("the move leaves out {}", count(skipped, "replica"))))
        }
    }
}

fn move_text(Move { topic, partition, to, adding, removing, .. }: &Move) -> String {
    if adding.is_empty() && removing.is_empty() {
        return format!("{topic}-{partition}: the same replicas, in the order {}", nodes(to));
    }
    format!("{topic}-{partition}: adds {}, removes {}", nodes(adding), nodes(removing))
}

pub(super) async fn status(session: &Session, wait: bool) -> Result<(), Failure> {
    session.warn_if_stale().await;
    let mut bar = None;
    let on_sample = move |copied: u64, left: u64| {
        bar.get_or_insert_with(|| Progress::start(Some(copied + left), "bytes")).advance(copied);
    };
    let progress = session.service.move_progress(&session.context, wait, on_sample).await?;
    warn(match progress.omitted {
        Some(0) => None,
        Some(hidden) => Some(format!(
            "{} of topics that this user may not describe",
            count(hidden, "more reassignment")
        )),
        None => Some("reassignments of topics that this user may not describe are unknown".into()),
    });
    session.output.print(&progress, || progress_text(&progress))
}

fn progress_text(progress: &MoveProgress) -> String {
    if progress.moving.is_empty() {
        let of = if progress.omitted == Some(0) { "" } else { " of a visible topic" };
        return format!("no reassignment{of} in progress");
    }
    let rows = progress.moving.iter().map(|it| {
        [
            format!("{}-{}", it.topic, it.partition),
            it.leader.to_string(),
            nodes(&it.isr),
            nodes(&it.adding),
            nodes(&it.removing),
            nodes(&it.waits_for),
            it.bytes_left.map_or("?".to_owned(), |left| left.to_string()),
        ]
    });
    let headings =
        ["partition", "leader", "in sync", "adding", "removing", "waits for", "bytes left"];
    let time = match (progress.seconds_left, progress.bytes_per_second) {
        (Some(seconds), Some(rate)) => format!("about {seconds} s at {rate} bytes per second"),
        (_, None) => "time unknown".to_owned(),
        _ => "no progress in the last second".to_owned(),
    };
    let short: BTreeSet<_> =
        progress.moving.iter().flat_map(|it| &it.short_of_space).copied().collect();
    let shortage = match short.is_empty() {
        true => String::new(),
        false => format!("\n{}", waiting_for_space(&short)),
    };
    format!(
        "{}\n\n{}, {} bytes left, {time}{shortage}",
        table(headings, rows),
        count(progress.moving.len(), "partition"),
        progress.bytes_left.map_or("an unknown number of".to_owned(), |left| left.to_string())
    )
}
