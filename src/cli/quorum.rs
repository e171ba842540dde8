//! `kontiki quorum`.

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use serde_json::{Value, json};

use super::connect::{Connect, warn_if_outdated};
use super::error::Failure;
use super::output::{count, nodes, say, table};
use super::reset::{self, ResetArgs};
use crate::controller::ControllerRequest;
use crate::protocol::native::{QuorumMember, QuorumStatus};
use crate::quorum::recover::{self, Survivor};
use crate::types::NodeId;

/// See and change the metadata quorum
#[derive(Debug, Args)]
pub(super) struct QuorumArgs {
    #[command(flatten)]
    connect: Connect,
    #[command(subcommand)]
    command: QuorumCommand,
}

#[derive(Debug, Subcommand)]
enum QuorumCommand {
    /// Leader, term, voters and learners, with how far each is behind
    #[command(after_help = "Example:\n  kontiki quorum status --output json")]
    Status,
    /// Make a node that has caught up a voter
    #[command(after_help = "Example:\n  kontiki quorum add 4")]
    Add { node: i32 },
    /// Make a voter a learner: it still gets all metadata, and does not count any more
    #[command(after_help = "Example:\n  kontiki quorum remove 2")]
    Remove { node: i32 },
    /// Make the metadata of a stopped node a quorum of its own, when the majority of voters is lost for good
    #[command(
        after_help = "Examples:\n  kontiki quorum recover kontiki-data/node-1 --dry-run\n  kontiki quorum recover kontiki-data/node-1\n\nRISK. Use it only when a majority of the voters will never come back. What they had agreed on and this node had not heard\nof is lost: topics, configs, and who had which records; so acknowledged records may be lost too. Compare --dry-run on all\nsurvivors first, and recover the one whose last entry is the largest (term before index), and no other. A lost voter that\nis started again with its old disk makes a second cluster of the same name: empty its data directory first; it then joins\nas a new one. Survivors follow by themselves as learners; `kontiki quorum add` makes them voters again."
    )]
    Recover {
        /// The directory that contains the node's `meta`: `data.dir`, `metadata.log.dir` or one of `log.dirs`
        dir: PathBuf,
        /// Only say what is there and what would be done
        #[arg(long)]
        dry_run: bool,
    },
    /// Set the metadata of a stopped node aside, so that it rejoins the other voters with its partition logs
    Reset(ResetArgs),
    /// Make another voter the active controller
    #[command(after_help = "Example:\n  kontiki quorum transfer 3")]
    Transfer { node: i32 },
}

pub(super) async fn run(args: QuorumArgs) -> Result<(), Failure> {
    if let QuorumCommand::Recover { dir, dry_run } = &args.command {
        return recover(&args.connect, dir, *dry_run).await;
    }
    if let QuorumCommand::Reset(node) = &args.command {
        return reset::run(&args.connect, node);
    }
    let admin = args.connect.client().await?.admin();
    let request = match args.command {
        QuorumCommand::Status | QuorumCommand::Recover { .. } | QuorumCommand::Reset(_) => None,
        QuorumCommand::Add { node } => Some(ControllerRequest::AddVoter { node_id: NodeId(node) }),
        QuorumCommand::Remove { node } => {
            Some(ControllerRequest::RemoveVoter { node_id: NodeId(node) })
        }
        QuorumCommand::Transfer { node } => {
            Some(ControllerRequest::TransferController { node_id: NodeId(node) })
        }
    };
    if let Some(request) = request {
        admin.change_quorum(request).await?;
    }
    // After a transfer, this waits for the next active controller.
    let is_outdated = warn_if_outdated(&admin).await;
    let status = admin.quorum_status().await?;
    args.connect.output.print(&to_json(&status), || to_text(&status))?;
    if let Some(remark) = remark(&status) {
        say(format_args!("warning: {remark}"));
    }
    match status.leader_id {
        Some(_) if !is_outdated => Ok(()),
        _ => Err(Failure::unhealthy()),
    }
}

/// What is to be known of a number of voters that is even, or too small for the cluster.
pub(super) fn remark(status: &QuorumStatus) -> Option<String> {
    let (voters, others) = (status.voters.len(), status.learners.len());
    let survives = voters.saturating_sub(1) / 2;
    if voters == 0 || voters % 2 == 1 && (voters >= 3 || others == 0) {
        return None;
    }
    let outcome = match survives {
        0 => "no change of metadata is possible once a voter fails".to_owned(),
        _ => format!("only {survives} may fail, as with {} voters", voters - 1),
    };
    let more = if others > 0 { "; `kontiki quorum add` makes another node a voter" } else { "" };
    Some(format!("the metadata quorum has {}: {outcome}{more}", count(voters, "voter")))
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
            "cluster    {cluster_id}\nnode       {node_id}\nlast entry term {term}, index {index} (known to be agreed on: {known})\n\
             voters     {}\n\nnode {node_id} {would} the only voter; what it has counts, agreed on or not.\n\
             lost: whatever {others} agreed on after index {index}.\n\
             never start {others} with the old disks again, unless as survivors that follow node {node_id}: a majority of \
             them would be a second cluster.\n\
             next: start node {node_id}, look at `kontiki cluster status`, then `kontiki quorum add` for each survivor",
            nodes(&voters),
        )
    })
}

fn to_json(status: &QuorumStatus) -> Value {
    let member = |member: &QuorumMember| {
        json!({
            "id": member.node_id,
            "raft_node_id": format!("{:016x}", member.raft_node_id),
            "peer": member.peer.to_string(),
            "lag": member.lag,
        })
    };
    json!({
        "cluster_id": status.cluster_id.to_string(),
        "leader_id": status.leader_id,
        "term": status.term,
        "last_log_index": status.last_log_index,
        "applied_index": status.applied_index,
        "answered_by": status.node_id,
        "voters": status.voters.iter().map(member).collect::<Vec<_>>(),
        "learners": status.learners.iter().map(member).collect::<Vec<_>>(),
    })
}

fn to_text(status: &QuorumStatus) -> String {
    let leader = match status.leader_id {
        Some(leader) => format!("node {leader}"),
        None => "none: no change of metadata is possible".to_owned(),
    };
    let row = |member: &QuorumMember, role: &str| {
        let is_leader = status.leader_id == Some(member.node_id);
        [
            member.node_id.to_string(),
            if is_leader { "leader".to_owned() } else { role.to_owned() },
            member.peer.to_string(),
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Uuid;

    #[test]
    fn few_or_even_voters_are_remarked_on() {
        let members = |count: i32| {
            let member = |id| QuorumMember {
                node_id: NodeId(id),
                raft_node_id: 1,
                peer: "127.0.0.1:1".parse().unwrap(),
                lag: None,
            };
            (0..count).map(member).collect()
        };
        for (voters, learners, expected) in [
            (1, 0, None),
            (3, 0, None),
            (3, 2, None),
            (1, 2, Some("has 1 voter: no change")),
            (2, 0, Some("has 2 voters: no change")),
            (4, 0, Some("only 1 may fail, as with 3 voters")),
        ] {
            let status = QuorumStatus {
                cluster_id: Uuid([1; 16]),
                node_id: NodeId(1),
                leader_id: Some(NodeId(1)),
                term: 1,
                last_log_index: 1,
                applied_index: 1,
                voters: members(voters),
                learners: members(learners),
            };
            let remark = remark(&status);
            assert_eq!(remark.is_some(), expected.is_some(), "{voters} {learners}: {remark:?}");
            assert!(remark.unwrap_or_default().contains(expected.unwrap_or_default()));
        }
    }
}
