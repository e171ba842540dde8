//! `kontiki cluster`.

use clap::{Args, Subcommand};
use serde_json::{Value, json};

use super::broker;
use super::clone::{self, CloneArgs};
use super::connect::{Connect, OUTDATED, is_current};
use super::error::Failure;
use super::output::{count, table};
use super::quorum;
use super::upgrade::{self, UpgradeCommand};
use crate::client::ClusterView;
use crate::protocol::native::{PartitionView, QuorumStatus};

/// See the whole cluster
#[derive(Debug, Args)]
pub(super) struct ClusterArgs {
    #[command(flatten)]
    connect: Connect,
    #[command(subcommand)]
    command: ClusterCommand,
}

#[derive(Debug, Subcommand)]
enum ClusterCommand {
    /// Whether all is well, and if not, what is not; exit code 10 then
    #[command(
        visible_alias = "health",
        after_help = "Example:\n  kontiki cluster status || echo 'look at it'"
    )]
    Status,
    /// Follow a rolling upgrade, and finalize it
    #[command(subcommand)]
    Upgrade(UpgradeCommand),
    /// Make stopped copies of nodes an independent cluster, with a new id and new addresses
    Clone(CloneArgs),
}

pub(super) async fn run(args: ClusterArgs) -> Result<(), Failure> {
    match args.command {
        ClusterCommand::Upgrade(command) => return upgrade::run(&args.connect, command).await,
        ClusterCommand::Clone(copy) => return clone::run(&args.connect, &copy).await,
        ClusterCommand::Status => {}
    }
    let admin = args.connect.client().await?.admin();
    let is_outdated = !is_current(&admin).await;
    let (view, status) = (admin.describe_cluster().await?, admin.quorum_status().await?);
    let mut problems = problems(&view, &status);
    if is_outdated {
        problems.insert(0, OUTDATED.to_owned());
    }
    let remark = quorum::remark(&status);
    let brokers: Vec<Value> =
        view.brokers.values().map(|broker| broker::to_json(&view, broker)).collect();
    let partitions: usize = view.topics.values().map(|topic| topic.partitions.len()).sum();
    let json = json!({
        "cluster_id": view.cluster_id.map(|id| id.to_string()),
        "healthy": problems.is_empty(),
        "problems": problems,
        "remark": remark,
        "controller": view.controller,
        "topics": view.topics.len(),
        "partitions": partitions,
        "brokers": brokers,
    });
    args.connect.output.print(&json, || {
        let rows = view.brokers.values().map(|b| {
            let address = b.endpoints.client.to_string();
            let is_controller = view.controller == Some(b.node_id);
            let role = if is_controller { "active controller" } else { "" };
            [b.node_id.to_string(), broker::state(b).to_owned(), address, role.to_owned()]
        });
        let mut health = match problems.as_slice() {
            [] => "healthy".to_owned(),
            problems => format!("UNHEALTHY\n  {}", problems.join("\n  ")),
        };
        if let Some(remark) = &remark {
            health += &format!("\n  remark: {remark}");
        }
        format!(
            "{health}\n\n{}, {}\n\n{}",
            count(view.topics.len(), "topic"),
            count(partitions, "partition"),
            table(["id", "state", "address", ""], rows),
        )
    })?;
    if problems.is_empty() { Ok(()) } else { Err(Failure::unhealthy()) }
}

/// What an operator should know, worst first.
fn problems(view: &ClusterView, quorum: &QuorumStatus) -> Vec<String> {
    let mut problems = Vec::new();
    if quorum.leader_id.is_none() {
        problems.push("the metadata quorum has no leader: no change is possible".to_owned());
    }
    let partitions = |is_bad: fn(&PartitionView) -> bool| -> Vec<String> {
        let named = view.topics.values().flat_map(|topic| {
            let bad = topic.partitions.iter().filter(|partition| is_bad(partition));
            bad.map(|partition| format!("{}-{}", topic.name, partition.partition))
        });
        named.collect()
    };
    let mut say = |names: Vec<String>, what: &str| {
        const NAMES_MAX: usize = 5;
        if !names.is_empty() {
            let more = names.len().saturating_sub(NAMES_MAX);
            let more = if more > 0 { format!(" and {more} more") } else { String::new() };
            let shown = names[..names.len().min(NAMES_MAX)].join(", ");
            problems.push(format!("{} {what}: {shown}{more}", count(names.len(), "partition")));
        }
    };
    say(partitions(|p| p.leader.known().is_none()), "without a leader (unavailable)");
    say(
        partitions(|p| p.leader.known().is_some() && p.isr.len() < p.replicas.len()),
        "with replicas out of sync",
    );
    for broker in view.brokers.values().filter(|broker| broker.fenced) {
        problems.push(format!("broker {} is fenced: it is down or cut off", broker.node_id));
    }
    for voter in quorum.voter_ids().iter().filter(|voter| !view.brokers.contains_key(voter)) {
        problems.push(format!(
            "node {voter} votes on metadata and is no broker: start it, or `kontiki quorum remove {voter}`"
        ));
    }
    for broker in view.brokers.values() {
        let failed = broker.offline_directories.iter();
        problems.extend(failed.map(|(path, why)| {
            format!("broker {} has lost a log directory: {path}: {why}", broker.node_id)
        }));
    }
    problems
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use super::*;
    use crate::protocol::native::{BrokerView, QuorumMember, TopicView};
    use crate::types::{Endpoints, HostPort, LeaderEpoch, NodeId, PartitionEpoch, Uuid};

    #[test]
    fn problems_are_named() {
        let partition = |number: i32, leader: i32, isr: &[i32]| PartitionView {
            partition: number,
            leader: NodeId(leader),
            leader_epoch: LeaderEpoch(1),
            partition_epoch: PartitionEpoch(1),
            replicas: vec![NodeId(1), NodeId(2)],
            isr: isr.iter().map(|id| NodeId(*id)).collect(),
            elr: Vec::new(),
            adding: Vec::new(),
            removing: Vec::new(),
        };
        let topic = TopicView {
            topic_id: Uuid([1; 16]),
            name: "t".to_owned(),
            partitions: vec![
                partition(0, 1, &[1, 2]),
                partition(1, -1, &[]),
                partition(2, 1, &[1]),
            ],
            configs: BTreeMap::new(),
        };
        let mut view = ClusterView::default();
        view.topics.insert("t".to_owned(), Arc::new(topic));
        let mut quorum = QuorumStatus {
            cluster_id: Uuid([2; 16]),
            node_id: NodeId(1),
            leader_id: Some(NodeId(1)),
            term: 1,
            last_log_index: 1,
            applied_index: 1,
            voters: Vec::new(),
            learners: Vec::new(),
        };
        assert_eq!(
            problems(&view, &quorum),
            [
                "1 partition without a leader (unavailable): t-1",
                "1 partition with replicas out of sync: t-2"
            ]
        );
        quorum.leader_id = None;
        view.topics.clear();
        assert_eq!(problems(&view, &quorum).len(), 1);

        quorum.leader_id = Some(NodeId(1));
        let address: HostPort = "127.0.0.1:1".parse().unwrap();
        let member = |id| QuorumMember {
            node_id: NodeId(id),
            raft_node_id: 1,
            peer: address.clone(),
            lag: None,
        };
        quorum.voters = vec![member(1), member(3)];
        let (client, peer, admin) = (address.clone(), address.clone(), address.clone());
        let broker = BrokerView {
            node_id: NodeId(1),
            endpoints: Endpoints { client, peer, admin },
            rack: None,
            broker_epoch: 1,
            fenced: false,
            in_controlled_shutdown: false,
            offline_directories: BTreeMap::from([("/disk-2".into(), "gone".into())]),
            offline_replicas: 0,
        };
        view.brokers.insert(NodeId(1), broker);
        let found = problems(&view, &quorum);
        assert_eq!(found.len(), 2, "{found:?}");
        assert!(found[0].contains("node 3") && found[1].contains("/disk-2: gone"), "{found:?}");
    }
}
