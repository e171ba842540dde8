//! `kontiki partition recover`: an unclean election by an operator who has seen what it costs.

use clap::Args;
use serde_json::{Value, json};

use super::find;
use crate::cli::connect::Connect;
use crate::cli::damage;
use crate::cli::error::Failure;
use crate::cli::output::{nodes, table};
use crate::client::Client;
use crate::protocol::native::{PartitionView, ReplicaState};
use crate::types::{NodeId, TopicIdPartition};

#[derive(Debug, Args)]
pub(super) struct RecoverArgs {
    topic: String,
    partition: i32,
    /// The replica that shall lead, rather than the longest
    #[arg(long, value_name = "ID")]
    to: Option<i32>,
    /// Only say who would lead and what would be lost
    #[arg(long)]
    dry_run: bool,
}

/// A replica that is there, and how far it is.
type Survivor = (NodeId, ReplicaState);

pub(super) async fn run(
    connect: &Connect,
    client: &Client,
    args: RecoverArgs,
) -> Result<(), Failure> {
    let RecoverArgs { topic, partition, to, dry_run } = args;
    let admin = client.admin();
    let view = find(&admin, &topic, partition).await?;
    if let Some(leader) = view.leader.known() {
        let sentence =
            format!("node {leader} leads {topic}-{partition}: there is nothing to recover");
        return Err(Failure::refused(sentence));
    }
    let topic_id = admin.describe_topic(&topic).await?.topic_id;
    let cluster = admin.describe_cluster().await?;
    let id = TopicIdPartition { topic_id, partition };
    let (mut survivors, mut absent) = (Vec::new(), Vec::new());
    for &node in &view.replicas {
        let is_fenced = cluster.brokers.get(&node).is_none_or(|broker| broker.fenced);
        match admin.replica_state(node, id).await {
            Ok(state) if !is_fenced => survivors.push((node, state)),
            _ => absent.push(node),
        }
    }
    let leader = choose(&survivors, to.map(NodeId)).map_err(Failure::refused)?;
    let mut losses = losses(&view, &survivors, &absent, leader);
    for (node, _) in &survivors {
        let Some(reason) = damage::find_reason(&admin, *node, id).await else { continue };
        let outcome = match *node == leader.0 {
            true => {
                "its unreadable records are lost; readable ones behind them are kept".to_owned()
            }
            false => format!("it may hold records beyond its end; `--to {node}` keeps those"),
        };
        losses.insert(0, format!("node {node}: {reason}; {outcome}"));
    }
    let replicas: Vec<Value> = survivors
        .iter()
        .map(|(node, state)| {
            json!({
                "node": node, "log_start_offset": state.log_start_offset,
                "end_offset": state.end_offset, "high_watermark": state.high_watermark,
                "last_epoch": state.last_epoch.0, "size": state.size,
            })
        })
        .collect();
    let json = json!({
        "topic": topic, "partition": partition, "dry_run": dry_run, "leader": leader.0,
        "survivors": replicas, "absent": absent, "losses": losses,
    });
    connect.output.print(&json, || {
        let rows = survivors.iter().map(|(node, state)| {
            let mark = if *node == leader.0 { " (leads)" } else { "" };
            [
                format!("{node}{mark}"),
                state.log_start_offset.to_string(),
                state.end_offset.to_string(),
                state.high_watermark.to_string(),
                state.last_epoch.to_string(),
            ]
        });
        let verb = if dry_run { "would lead" } else { "is to lead" };
        format!(
            "{}\n\nnot there: {}\n\nnode {} {verb} {topic}-{partition}\n{}",
            table(["node", "start", "end", "committed", "last epoch"], rows),
            nodes(&absent),
            leader.0,
            losses.iter().map(|loss| format!("  {loss}\n")).collect::<String>(),
        )
    })?;
    if !dry_run {
        admin.elect_unclean(id, leader.0).await?;
    }
    Ok(())
}

/// The longest log of the latest leadership: as in an election by vote.
fn choose(survivors: &[Survivor], asked: Option<NodeId>) -> Result<&Survivor, String> {
    let may_lead = |(node, _): &&Survivor| asked.is_none_or(|asked| asked == *node);
    let chosen = survivors
        .iter()
        .rev()
        .filter(may_lead)
        .max_by_key(|(_, state)| (state.last_epoch, state.end_offset));
    chosen.ok_or_else(|| match asked {
        Some(asked) => format!("node {asked} has no replica that is there"),
        None => "no replica is there: start a node that has one".to_owned(),
    })
}

/// What is not in the leader's log, as far as anybody knows.
fn losses(
    view: &PartitionView,
    survivors: &[Survivor],
    absent: &[NodeId],
    (leader, chosen): &Survivor,
) -> Vec<String> {
    let mut losses = Vec::new();
    let end = chosen.end_offset;
    let committed = survivors.iter().map(|(_, state)| state.high_watermark).max().unwrap_or(end);
    if committed > end {
        losses.push(format!("lost: offsets {end} to {} were acknowledged", committed - 1));
    }
    for (node, state) in survivors.iter().filter(|(node, _)| node != leader) {
        if (state.last_epoch, state.end_offset) > (chosen.last_epoch, end) {
            let past = state.end_offset.saturating_sub(end);
            losses.push(format!("node {node} is longer, or newer: up to {past} offsets are lost"));
        } else if state.end_offset > end {
            losses.push(format!(
                "node {node} has offsets {end} to {} of an older leadership: they go",
                state.end_offset - 1
            ));
        }
    }
    let complete: Vec<NodeId> = view.isr.iter().chain(&view.elr).copied().collect();
    let away: Vec<NodeId> = absent.iter().copied().filter(|node| complete.contains(node)).collect();
    losses.push(match away[..] {
        [] if absent.is_empty() => "every replica is there: nothing else can be lost".to_owned(),
        [] => format!("what only {} had from offset {end} on is lost", nodes(absent)),
        _ => format!(
            "{} had everything: what was acknowledged from offset {end} on is lost, also when it comes back",
            nodes(&away)
        ),
    });
    losses
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{LeaderEpoch, PartitionEpoch};

    fn survivor(node: i32, last_epoch: i32, high_watermark: i64, end_offset: i64) -> Survivor {
        let last_epoch = LeaderEpoch(last_epoch);
        let state =
            ReplicaState { log_start_offset: 0, high_watermark, end_offset, last_epoch, size: 1 };
        (NodeId(node), state)
    }

    #[test]
    fn the_longest_log_of_the_latest_leadership_leads() {
        let survivors = [survivor(1, 3, 5, 90), survivor(2, 4, 7, 10), survivor(3, 4, 9, 12)];
        assert_eq!(choose(&survivors, None).unwrap().0, NodeId(3));
        assert_eq!(choose(&survivors, Some(NodeId(2))).unwrap().0, NodeId(2));
        assert!(choose(&survivors, Some(NodeId(7))).is_err() && choose(&[], None).is_err());
        let equal = [survivor(5, 1, 0, 3), survivor(4, 1, 0, 3)];
        assert_eq!(choose(&equal, None).unwrap().0, NodeId(5), "the preferred of equals");
    }

    #[test]
    fn what_is_lost_is_said() {
        let view = PartitionView {
            partition: 0,
            leader: NodeId::NONE,
            leader_epoch: LeaderEpoch(5),
            partition_epoch: PartitionEpoch(9),
            replicas: vec![NodeId(1), NodeId(2), NodeId(3)],
            isr: Vec::new(),
            elr: vec![NodeId(1)],
            adding: Vec::new(),
            removing: Vec::new(),
        };
        let (two, three) = (survivor(2, 4, 8, 10), survivor(3, 4, 12, 12));
        let said = losses(&view, &[two, three], &[NodeId(1)], &two);
        assert_eq!(said.len(), 3, "{said:?}");
        assert!(said[0].contains("10 to 11 were acknowledged"), "{said:?}");
        assert!(said[1].contains("node 3 is longer"), "{said:?}");
        assert!(said[2].starts_with("1 had everything"), "{said:?}");
        let all = losses(&view, &[two, three], &[], &three);
        assert_eq!(all, ["every replica is there: nothing else can be lost"]);
    }
}
