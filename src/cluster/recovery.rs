//! Unclean leader election in two steps, so that the expected loss is shown even if the election times out.

use schemars::JsonSchema;
use serde::Serialize;

use super::explain::find_damage;
use super::{ClusterService, Result, find_partition, refused};
use crate::metadata::PartitionState;
use crate::protocol::ErrorCode;
use crate::protocol::native::{PartitionView, ReplicaState};
use crate::service::{AclOperation, RequestContext, Resource};
use crate::types::text::nodes;
use crate::types::{NodeId, TopicIdPartition};

/// A reachable replica of a leaderless partition: its broker and the state of its log.
type Survivor = (NodeId, ReplicaState);

#[derive(Debug)]
pub struct RecoveryRequest {
    pub topic: String,
    pub partition: i32,
    /// The replica to elect. If `None`, the one with the most recent log is chosen.
    pub leader: Option<NodeId>,
    pub dry_run: bool,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct RecoveryPlan {
    pub topic: String,
    pub partition: i32,
    pub dry_run: bool,
    pub leader: NodeId,
    pub survivors: Vec<SurvivingReplica>,
    pub absent: Vec<NodeId>,
    pub losses: Vec<String>,
    #[serde(skip)]
    id: TopicIdPartition,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct SurvivingReplica {
    pub node: NodeId,
    #[serde(flatten)]
    pub state: ReplicaState,
}

impl ClusterService {
    /// Chooses a leader for a leaderless partition and works out the loss. Changes nothing.
    pub async fn plan_recovery(
        &self,
        context: &RequestContext,
        request: RecoveryRequest,
    ) -> Result<RecoveryPlan> {
        let RecoveryRequest { topic, partition, leader, dry_run } = request;
        let admin = self.admin_for(context, AclOperation::Describe, Resource::Cluster).await?;
        let described = self.visible_topic(context, &topic).await?;
        let view = find_partition(&described, partition)?;
        if let Some(leader) = view.leader.known() {
            let explained = self.source.explain(context, &topic, partition).await?;
            if let Some(found) = explained.filter(|it| it.state == PartitionState::Unavailable) {
                let message = [vec![found.summary], found.advice].concat().join("; ");
                return Err(refused(ErrorCode::LeaderNotAvailable, message));
            }
            let message =
                format!("node {leader} leads {topic}-{partition}: there is nothing to recover");
            return Err(refused(ErrorCode::ElectionNotNeeded, message));
        }
        let cluster = admin.describe_cluster().await?;
        let id = TopicIdPartition { topic_id: described.topic_id, partition };
        let (mut survivors, mut absent) = (Vec::new(), Vec::new());
        for &node in &view.replicas {
            let is_fenced = cluster.brokers.get(&node).is_none_or(|broker| broker.fenced);
            match admin.replica_state(node, id).await {
                Ok(state) if !is_fenced => survivors.push((node, state)),
                _ => absent.push(node),
            }
        }
        let leader = choose(&survivors, leader)
            .map_err(|message| refused(ErrorCode::EligibleLeadersNotAvailable, message))?;
        if cluster.brokers.get(&leader.0).is_some_and(|broker| broker.in_controlled_shutdown) {
            let message = format!(
                "node {0} is drained or stopping; run `kontiki broker undrain {0}`, or elect another replica",
                leader.0
            );
            return Err(refused(ErrorCode::EligibleLeadersNotAvailable, message));
        }
        let mut losses = losses(view, &survivors, &absent, leader);
        for (node, _) in &survivors {
            let reason = match find_damage(admin, *node, id).await {
                Ok(None) => continue,
                Ok(Some(damage)) => damage.to_string(),
                Err(error) => format!(
                    "its log was not checked ({error}), and may be damaged; see `kontiki explain partition {topic} {partition}`"
                ),
            };
            let outcome = match *node == leader.0 {
                true => {
                    "its unreadable records are lost; readable ones behind them are kept".to_owned()
                }
                false => format!("it may hold records beyond its end; `--to {node}` keeps those"),
            };
            losses.insert(0, format!("node {node}: {reason}; {outcome}"));
        }
        if super::tiers::is_tiered(&described) {
            losses.push(
                "the topic is tiered: of these records, the uploaded ones are not lost".to_owned(),
            );
        }
        let leader = leader.0;
        let survivors =
            survivors.into_iter().map(|(node, state)| SurvivingReplica { node, state }).collect();
        Ok(RecoveryPlan { topic, partition, dry_run, leader, survivors, absent, losses, id })
    }

    /// Elects the plan's leader, unless the plan is a dry run, and waits until it serves the partition. A damaged replica
    /// first rewrites its log.
    pub async fn recover(&self, context: &RequestContext, plan: &RecoveryPlan) -> Result<()> {
        if plan.dry_run {
            return Ok(());
        }
        let admin = self.admin_for(context, AclOperation::Alter, Resource::Cluster).await?;
        admin.elect_unclean(plan.id, plan.leader).await?;
        let RecoveryPlan { topic, partition, leader, .. } = plan;
        admin.wait_until_served(*leader, (topic, *partition)).await.map_err(|reason| {
            let message = format!(
                "node {leader} does not serve {topic}-{partition} yet: {reason}; see its output, and `kontiki explain \
                 partition {topic} {partition}`"
            );
            refused(ErrorCode::RequestTimedOut, message)
        })
    }
}

/// Chooses the new leader: the `asked` replica, or else the one with the longest log in the latest leader epoch.
fn choose(survivors: &[Survivor], asked: Option<NodeId>) -> Result<&Survivor, String> {
    let may_lead = |(node, _): &&Survivor| asked.is_none_or(|asked| asked == *node);
    let chosen = survivors
        .iter()
        .rev()
        .filter(may_lead)
        .max_by_key(|(_, state)| (state.last_epoch, state.end_offset));
    chosen.ok_or_else(|| match asked {
        Some(asked) => format!("node {asked} has no reachable replica of this partition"),
        None => "no replica is reachable; start a broker that holds one".to_owned(),
    })
}

/// Describes the records that the new leader's log lacks.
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
        if state.last_epoch > chosen.last_epoch {
            losses.push(format!(
                "node {node} is newer: its records of leader epochs after {} are lost, up to offset {}",
                chosen.last_epoch,
                state.end_offset - 1
            ));
        } else if state.last_epoch == chosen.last_epoch && state.end_offset > end {
            let past = state.end_offset - end;
            losses.push(format!("node {node} is longer: up to {past} offsets are lost"));
        } else if state.end_offset > end {
            losses.push(format!(
                "node {node} has offsets {end} to {} of an older leader epoch: they will be truncated",
                state.end_offset - 1
            ));
        }
    }
    let complete: Vec<NodeId> = view.isr.iter().chain(&view.elr).copied().collect();
    let away: Vec<NodeId> = absent.iter().copied().filter(|node| complete.contains(node)).collect();
    losses.push(match away[..] {
        [] if absent.is_empty() => "every replica is there: nothing else can be lost".to_owned(),
        [] => format!("records from offset {end} on that only {} had are lost; they may have been acknowledged", nodes(absent)),
        _ => format!(
            "{} had everything: acknowledged records from offset {end} on are lost, even if it returns",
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
        let newer = losses(&view, &[two, survivor(3, 5, 8, 9)], &[], &two);
        let lost = "node 3 is newer: its records of leader epochs after 4 are lost, up to offset 8";
        assert_eq!(newer[0], lost);
        assert_eq!(all, ["every replica is there: nothing else can be lost"]);
    }
}
