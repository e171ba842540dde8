//! `kontiki partition`: who holds which partition, moving that, and whether replicas are equal.

mod compare;
mod moves;
mod recover;

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::connect::Connect;
use super::error::Failure;
use super::output::count;
use super::plan;
use super::session::Session;
use crate::cluster::plans::Goal;

/// Reassign, compare and recover replicas, and elect leaders
#[derive(Debug, Args)]
pub(super) struct PartitionArgs {
    #[command(flatten)]
    connect: Connect,
    #[command(subcommand)]
    command: PartitionCommand,
}

#[derive(Debug, Subcommand)]
enum PartitionCommand {
    /// Reassign one partition, or move one broker's replicas to another
    #[command(
        after_help = "Examples:\n  kontiki partition move orders 3 --to 4,1,2\n  kontiki partition move --from 2 --to 6 --throttle 50000000\n\nThe first broker is the preferred leader. New replicas catch up before old ones are removed; `kontiki partition status` shows progress."
    )]
    Move(moves::MoveArgs),
    /// Apply a plan in the JSON format of kafka-reassign-partitions, log directories included
    #[command(after_help = "Examples:\n  kontiki partition reassign plan.json --dry-run\n  kontiki partition reassign plan.json --throttle 50000000 --wait")]
    Reassign {
        /// A reassignment JSON file
        file: PathBuf,
        #[command(flatten)]
        start: plan::StartArgs,
    },
    /// Show reassignments in progress, with the bytes and time left
    #[command(
        after_help = "Examples:\n  kontiki partition status --output json\n  kontiki partition status --wait"
    )]
    Status {
        /// Wait until all reassignments are complete
        #[arg(long)]
        wait: bool,
    },
    /// Cancel a reassignment and keep the original replicas
    #[command(after_help = "Example:\n  kontiki partition cancel orders 3")]
    Cancel {
        /// Topic name
        topic: String,
        /// Partition number
        partition: i32,
    },
    /// Run a preferred leader election
    #[command(
        after_help = "Example:\n  kontiki partition elect orders\n\nThe controller also does this periodically; see auto.leader.rebalance.enable."
    )]
    Elect {
        /// Topic name [default: all topics]
        topic: Option<String>,
    },
    /// Run an unclean leader election for a leaderless partition, and report the data loss
    #[command(
        after_help = "Examples:\n  kontiki partition recover orders 3 --dry-run\n  kontiki partition recover orders 3 --to 2\n\nA last resort: records that only unreachable replicas hold are lost, even if those replicas return. `kontiki explain partition` names the brokers to wait for instead. unclean.leader.election.enable does this automatically, but elects a replica that a reassignment is still adding only after unclean.recovery.timeout.ms."
    )]
    Recover(recover::RecoverArgs),
    /// Compare the replicas of a topic, or of one partition, byte for byte below the high watermark
    #[command(
        after_help = "Examples:\n  kontiki partition compare orders\n  kontiki partition compare orders 3 --output json\n\nExit code 10 if replicas differ, or one is out of sync or cannot be read. In a difference, `here` is the first listed replica, normally the leader. Replicas of a compacted topic must agree on the records that both still hold, on the latest value of each key and on open transactions."
    )]
    Compare(compare::CompareArgs),
}

pub(super) async fn run(args: PartitionArgs) -> Result<(), Failure> {
    let session = Session::open(&args.connect).await?;
    let Session { service, context, output } = &session;
    match args.command {
        PartitionCommand::Recover(recover) => recover::run(&session, recover).await,
        PartitionCommand::Compare(compare) => compare::run(&session, compare).await,
        PartitionCommand::Move(moved) => moves::run(&session, moved).await,
        PartitionCommand::Reassign { file, start } => {
            plan::start(&session, Goal::Reassignment(plan::read_reassignment(&file)?), start).await
        }
        PartitionCommand::Status { wait } => moves::status(&session, wait).await,
        PartitionCommand::Cancel { topic, partition } => {
            let cancelled = service.cancel_move(context, &topic, partition).await?;
            output.print(&cancelled, || format!("cancelled the move of {topic}-{partition}"))
        }
        PartitionCommand::Elect { topic } => {
            let election = service.elect_preferred_leaders(context, topic.as_deref()).await?;
            let refused = &election.refused;
            output.print(&election, || {
                let first = refused.first().map(|why| format!(" ({why})")).unwrap_or_default();
                format!(
                    "{} moved, {} failed{first}",
                    count(election.moved, "leader"),
                    refused.len()
                )
            })?;
            if refused.is_empty() { Ok(()) } else { Err(Failure::unhealthy()) }
        }
    }
}
