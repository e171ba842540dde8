//! `kontiki quorum`.

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use serde_json::json;

use super::connect::Connect;
use super::error::Failure;
use super::output::{nodes, table, warn};
use super::reset::{self, ResetArgs};
use super::session::Session;
use crate::quorum::recover::{self, Survivor};
use crate::cluster::quorum::{Member, QuorumChange, QuorumDescription};
use crate::types::NodeId;

/// Show and change the metadata quorum
#[derive(Debug, Args)]
pub(super) struct QuorumArgs {
    #[command(flatten)]
    connect: Connect,
    #[command(subcommand)]
    command: QuorumCommand,
}

#[derive(Debug, Subcommand)]
enum QuorumCommand {
    /// Show the leader, term, voters and learners, with their lag
    #[command(after_help = "Example:\n  kontiki quorum status --output json")]
    Status,
    /// Promote a caught-up learner to voter
    #[command(after_help = "Example:\n  kontiki quorum add 4")]
    Add {
        /// Node id
        node: i32,
    },
    /// Demote a voter to learner; it keeps replicating metadata
    #[command(after_help = "Example:\n  kontiki quorum remove 2")]
    Remove {
        /// Node id
        node: i32,
    },
    /// Make a stopped node the only voter after a majority of voters is permanently lost
    #[command(
        after_help = "Examples:\n  kontiki quorum recover kontiki-data/node-1 --dry-run\n  kontiki quorum recover kontiki-data/node-1\n\nRISK: use this only if a majority of the voters will never return. Metadata that this node has not replicated is\nlost (topics, configs, ISR changes), so acknowledged records may be lost too. Run --dry-run on every survivor, then\nrecover only the one with the highest last entry (term, then index). Empty the data directory of a lost voter before\nrestarting it, or it can form a second cluster with the same id. Other survivors rejoin as learners;\n`kontiki quorum add` promotes them."
    )]
    Recover {
        /// The directory that contains the node's `meta`: `data.dir`, `metadata.log.dir` or one of `log.dirs`
        dir: PathBuf,
        /// Show the node's metadata state without changing it
        #[arg(long)]
        dry_run: bool,
    },
    /// Set the metadata of a stopped node aside, so that it rejoins the other voters with its partition logs
    Reset(ResetArgs),
    /// Make another voter the active controller
    #[command(after_help = "Example:\n  kontiki quorum transfer 3")]
    Transfer {
        /// Node id
        node: i32,
    },
}

pub(super) async fn run(args: QuorumArgs) -> Result<(), Failure> {
    let connect = &args.connect;
    let change = match args.command {
        QuorumCommand::Recover { dir, dry_run } => return recover(connect, &dir, dry_run).await,
        QuorumCommand::Reset(node) => return reset::run(connect, &node),
        QuorumCommand::Status => None,
        QuorumCommand::Add { node } => Some(QuorumChange::AddVoter(NodeId(node))),
        QuorumCommand::Remove { node } => Some(QuorumChange::RemoveVoter(NodeId(node))),
        QuorumCommand::Transfer { node } => Some(QuorumChange::TransferLeadership(NodeId(node))),
    };
    let Session { service, context, output } = &Session::open(connect).await?;
    let quorum = match change {
        Some(change) => service.change_quorum(context, change).await?,
        None => service.describe_quorum(context).await?,
    };
    output.print(&quorum, || to_text(&quorum))?;
    warn(&quorum.warnings);
    if quorum.is_available { Ok(()) } else { Err(Failure::unhealthy()) }
}

async fn recover(connect: &Connect, dir: &Path, dry_run: bool) -> Result<(), Failure> {
    let survivor = recover::recover(&dir.join("meta"), dry_run).await;
    let Survivor { node_id, cluster_id, last: (term, index), committed_index, voters, learners } =
        survivor.map_err(|error| Failure::refused(format!("{error}; nothing was changed")))?;
    let others: Vec<NodeId> = voters.iter().copied().filter(|voter| *voter != node_id).collect();
    let json = json!({
        "node_id": node_id, "cluster_id": cluster_id.to_string(), "dry_run": dry_run,
        "last_term": term, "last_index": index, "committed_index": committed_index,
        "voters_before": voters, "voters_after": [node_id], "learners": learners,
    });
    connect.output.print(&json, || {
        let (would, others) = (if dry_run { "would be" } else { "is" }, nodes(&others));
        let known = committed_index.map_or("?".to_owned(), |index| index.to_string());
        format!(
            "cluster    {cluster_id}\nnode       {node_id}\nlast entry term {term}, index {index} (known committed: {known})\n\
             voters     {}\n\nnode {node_id} {would} the only voter; its whole log counts as committed.\n\
             lost: entries that {others} committed after index {index}.\n\
             do not restart {others} on their old disks, except as survivors that follow node {node_id}: a majority of \
             them would form a second cluster.\n\
             next: start node {node_id}, check `kontiki cluster status`, then `kontiki quorum add` for each survivor",
            nodes(&voters),
        )
    })
}

fn to_text(status: &QuorumDescription) -> String {
    let leader = match status.leader_id {
        Some(leader) => format!("node {leader}"),
        None => "none: metadata cannot be changed".to_owned(),
    };
    let row = |member: &Member, role: &str| {
        let is_leader = status.leader_id == Some(member.id);
        [
            member.id.to_string(),
            if is_leader { "leader".to_owned() } else { role.to_owned() },
            member.peer.clone(),
            member.lag.map_or_else(|| "?".to_owned(), |lag| lag.to_string()),
        ]
    };
    let voters = status.voters.iter().map(|member| row(member, "voter"));
    let learners = status.learners.iter().map(|member| row(member, "learner"));
    format!(
        "cluster  {}\nleader   {leader}\nterm     {}\napplied  {} of {}\n\n{}",
        status.cluster_id,
        status.term,
        status.applied_index,
        status.last_log_index,
        table(["id", "role", "peer", "lag"], voters.chain(learners)),
    )
}
