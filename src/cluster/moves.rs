//! Plans, starts and cancels partition reassignments, and elects preferred leaders.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU64;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::Serialize;

use super::plans::{Goal, ReassignmentFile};
use super::{ClusterService, Error, Result, find_partition, refused};
use crate::client::{Admin, ClusterView};
use crate::controller::{ConfigOperation, ReplicaChange, move_warnings};
use crate::metadata::config::{THROTTLED_RATES, THROTTLED_REPLICAS};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::STRING_SIZE_MAX;
use crate::protocol::native::PartitionView;
use crate::service::{AclOperation, RequestContext, Resource};
use crate::types::{ConfigResource, NodeId};

#[derive(Debug)]
pub struct MoveRequest {
    pub scope: MoveScope,
    /// The replication throttle, in bytes per second for each broker.
    pub throttle: Option<u64>,
    pub dry_run: bool,
}

#[derive(Debug)]
pub enum MoveScope {
    /// New replicas for one partition, the preferred leader first.
    Partition { topic: String, partition: i32, to: Vec<NodeId> },
    /// Replaces `from` with `to` in each partition that `to` does not hold yet.
    Broker { from: NodeId, to: NodeId, topic: Option<String> },
}

#[derive(Debug, Default, Serialize, JsonSchema)]
pub struct MovePlan {
    pub moves: Vec<Move>,
    /// The number of replicas that are not moved, because the target broker already holds their partitions.
    pub skipped: usize,
    #[serde(skip)]
    pub warnings: Vec<String>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct Move {
    pub topic: String,
    pub partition: i32,
    dry_run: bool,
    pub to: Vec<NodeId>,
    pub adding: Vec<NodeId>,
    pub removing: Vec<NodeId>,
    /// The replicas before any reassignment in progress.
    #[serde(skip)]
    settled: Vec<NodeId>,
    /// The current replicas, including those that a reassignment in progress is adding.
    #[serde(skip)]
    pub(super) assigned: Vec<NodeId>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct CancelledMove {
    topic: String,
    partition: i32,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct Election {
    pub moved: usize,
    /// The reason for each partition whose preferred leader could not be elected.
    pub refused: Vec<String>,
}

impl ClusterService {
    /// Plans partition reassignments and, unless it is a dry run, starts them. Does not wait
    /// for them to complete.
    pub async fn move_partitions(
        &self,
        context: &RequestContext,
        request: MoveRequest,
    ) -> Result<MovePlan> {
        let admin = self.admin_for(context, AclOperation::Alter, Resource::Cluster).await?;
        if request.dry_run {
            self.check_access(context, AclOperation::Alter, Resource::Cluster).await?;
        }
        let mut plan = self.plan_moves(context, request.scope, request.dry_run).await?;
        if request.throttle.is_some() {
            self.policy.authorize(context, AclOperation::AlterConfigs, Resource::Cluster)?;
            for Move { topic, .. } in &plan.moves {
                self.policy.authorize(
                    context,
                    AclOperation::AlterConfigs,
                    Resource::Topic(topic),
                )?;
            }
        }
        let cluster = self.visible_metadata(context).await?;
        plan.warnings.extend(risks(&cluster, &plan.moves));
        plan.warnings.extend(Box::pin(self.check_moves_fit(&cluster, &plan.moves)).await?);
        if !request.dry_run {
            if let Some(rate) = request.throttle
                && !throttle(admin, &plan.moves, rate).await?
            {
                // An operation throttles only the moves that it has started.
                let goal = Goal::Reassignment(ReassignmentFile::of(&plan.moves));
                let rate = NonZeroU64::new(rate.max(1));
                let started = Box::pin(self.start_operation(context, goal, rate, false)).await?;
                plan.warnings.extend(started.operation_id.map(|id| {
                    format!(
                        "too many partitions to throttle at once, so operation {id} moves them in turn; \
                         see `kontiki operation status {id}`"
                    )
                }));
                return Ok(plan);
            }
            start(admin, &plan.moves).await?;
        }
        Ok(plan)
    }

    async fn plan_moves(
        &self,
        context: &RequestContext,
        scope: MoveScope,
        dry_run: bool,
    ) -> Result<MovePlan> {
        let mut plan = MovePlan::default();
        let (from, to, topic) = match scope {
            MoveScope::Partition { topic, partition, to } => {
                let topic = self.visible_topic(context, &topic).await?;
                let view = find_partition(&topic, partition)?;
                let cluster = self.visible_metadata(context).await?;
                if dry_run {
                    check_replicas(&cluster, view, &to)?;
                    let present = view.replicas.len() - view.adding.len().max(view.removing.len());
                    self.check_move_limits(context, &cluster, (&topic.name, present), &to).await?;
                    plan.warnings.extend(self.staleness_warning(context).await);
                }
                plan.warnings.extend(
                    without(&to, &view.replicas)
                        .into_iter()
                        .filter_map(|node| fenced_target(&cluster, node)),
                );
                plan.moves.push(Move::new(&topic.name, view, to, dry_run));
                return Ok(plan);
            }
            MoveScope::Broker { from, to, topic } => (from, to, topic),
        };
        plan.warnings.extend(self.staleness_warning(context).await);
        let cluster = self.visible_metadata(context).await?;
        if let Some(node) = [from, to].iter().find(|node| !is_known(&cluster, **node)) {
            let message = format!("there is no broker {node}; see `kontiki broker list`");
            return Err(refused(ErrorCode::BrokerIdNotRegistered, message));
        }
        plan.warnings.extend(fenced_target(&cluster, to));
        let topics = match topic {
            Some(name) => vec![Arc::new(self.visible_topic(context, &name).await?)],
            None => {
                let hidden = self.source.hidden_topics_if_told(context).await?;
                if hidden.is_none_or(|hidden| hidden.brokers.contains_key(&from)) {
                    let message = format!(
                        "broker {from} may hold replicas of topics that this user may not describe; \
                         name a topic, or use `kontiki broker decommission`"
                    );
                    return Err(refused(ErrorCode::TopicAuthorizationFailed, message));
                }
                cluster.topics.into_values().collect()
            }
        };
        let mut skipped = 0_usize;
        for topic in &topics {
            for view in &topic.partitions {
                let mut replicas = without(&view.replicas, &view.adding);
                match replicas.iter().position(|node| *node == from) {
                    Some(_) if replicas.contains(&to) => skipped += 1,
                    Some(index) => {
                        replicas[index] = to;
                        plan.moves.push(Move::new(&topic.name, view, replicas, dry_run));
                    }
                    None => {}
                }
            }
        }
        if skipped > 0 {
            let message = format!(
                "broker {from} keeps {skipped} of its replicas because broker {to} already holds \
                 those partitions; move them to another broker, or use `kontiki broker decommission`"
            );
            if plan.moves.is_empty() {
                return Err(refused(ErrorCode::InvalidReplicaAssignment, message));
            }
            plan.skipped = skipped;
            plan.warnings.push(message);
        }
        Ok(plan)
    }

    pub async fn cancel_move(
        &self,
        context: &RequestContext,
        topic: &str,
        partition: i32,
    ) -> Result<CancelledMove> {
        self.policy.authorize(context, AclOperation::Alter, Resource::Cluster)?;
        let admin = self.admin_for(context, AclOperation::Describe, Resource::Topic(topic)).await?;
        admin.reassign(topic, vec![(partition, None)]).await?;
        Ok(CancelledMove { topic: topic.to_owned(), partition })
    }

    /// Elects the preferred leaders of the partitions of `topic`, or of all topics if it is `None`.
    pub async fn elect_preferred_leaders(
        &self,
        context: &RequestContext,
        topic: Option<&str>,
    ) -> Result<Election> {
        let admin = self.admin_for(context, AclOperation::Alter, Resource::Cluster).await?;
        if let Some(topic) = topic {
            self.policy.authorize(context, AclOperation::Describe, Resource::Topic(topic))?;
        } else {
            // Refusals name their topics, if the client knows them.
            admin.describe_cluster().await?;
        }
        let (moved, refusals) = admin.elect_preferred(topic).await?;
        Ok(Election { moved, refused: refusals.into_iter().map(|it| it.message).collect() })
    }
}

impl Move {
    fn new(topic: &str, view: &PartitionView, to: Vec<NodeId>, dry_run: bool) -> Self {
        let settled = without(&view.replicas, &view.adding);
        let (adding, removing) = (without(&to, &settled), without(&settled, &to));
        let (topic, partition) = (topic.to_owned(), view.partition);
        Self {
            topic,
            partition,
            dry_run,
            to,
            adding,
            removing,
            settled,
            assigned: view.replicas.clone(),
        }
    }
}

pub(super) fn without(nodes: &[NodeId], others: &[NodeId]) -> Vec<NodeId> {
    nodes.iter().copied().filter(|node| !others.contains(node)).collect()
}

fn risks(cluster: &ClusterView, moves: &[Move]) -> Vec<String> {
    let changes = moves.iter().map(|it| {
        let topic = cluster.topics.get(&it.topic);
        let view = topic.and_then(|topic| find_partition(topic, it.partition).ok());
        let has_leader = view.is_none_or(|view| view.leader.known().is_some());
        ReplicaChange { from: it.settled.clone(), to: &it.to, has_leader }
    });
    let rack_of = |node| cluster.brokers.get(&node)?.rack.as_deref();
    move_warnings(&Vec::from_iter(changes), &rack_of)
}

fn fenced_target(cluster: &ClusterView, node: NodeId) -> Option<String> {
    let is_fenced = cluster.brokers.get(&node).is_some_and(|broker| broker.fenced);
    is_fenced.then(|| format!("broker {node} is fenced; a move to it waits until it returns"))
}

/// Checks that `to` is a non-empty list of distinct, known brokers. A dry run needs this because it does
/// not reach the controller.
fn check_replicas(cluster: &ClusterView, view: &PartitionView, to: &[NodeId]) -> Result<()> {
    let is_unknown =
        |node: &&NodeId| !cluster.brokers.contains_key(node) && !view.replicas.contains(node);
    let message = if let Some(node) = to.iter().find(is_unknown) {
        format!("there is no broker {node}; see `kontiki broker list`")
    } else if to.is_empty() || BTreeSet::from_iter(to).len() < to.len() {
        "the replicas must be one or more different brokers".to_owned()
    } else {
        return Ok(());
    };
    Err(refused(ErrorCode::InvalidReplicaAssignment, message))
}

/// Returns true if `node` is a registered broker, or an unregistered one that still has replicas.
fn is_known(cluster: &ClusterView, node: NodeId) -> bool {
    let mut partitions = cluster.topics.values().flat_map(|topic| &topic.partitions);
    cluster.brokers.contains_key(&node) || partitions.any(|it| it.replicas.contains(&node))
}

/// Submits the reassignments, one request per topic. It continues after a refusal, so that the controller
/// clears the throttles of the refused moves.
async fn start(admin: &Admin, moves: &[Move]) -> Result<()> {
    let mut by_topic: BTreeMap<&str, Vec<_>> = BTreeMap::new();
    for Move { topic, partition, to, .. } in moves {
        by_topic.entry(topic).or_default().push((*partition, Some(to.clone())));
    }
    let mut started = Ok(());
    for (topic, moves) in by_topic {
        started = started.and(admin.reassign(topic, moves).await);
        if started.as_ref().is_err_and(Error::is_unreachable) {
            break;
        }
    }
    started
}

/// Sets Kafka's throttle configs on the topics and brokers involved. The controller clears them afterwards.
/// Returns false, and sets nothing, if a list of replicas is too long for a config.
async fn throttle(admin: &Admin, moves: &[Move], rate: u64) -> Result<bool> {
    let mut lists: BTreeMap<&str, [Vec<String>; 2]> = BTreeMap::new();
    let mut brokers = BTreeSet::new();
    for m in moves.iter().filter(|m| !m.adding.is_empty()) {
        let lists = lists.entry(&m.topic).or_default();
        for (list, members) in lists.iter_mut().zip([&m.settled, &m.adding]) {
            brokers.extend(members.iter().copied());
            list.extend(members.iter().map(|node| format!("{}:{node}", m.partition)));
        }
    }
    let lists = lists.into_iter().map(|(topic, lists)| {
        let appended = THROTTLED_REPLICAS.into_iter().zip(lists);
        let operations =
            appended.map(|(key, list)| (key.to_owned(), ConfigOperation::Append(list.join(","))));
        (ConfigResource::Topic(topic.into()), operations.collect::<Vec<_>>())
    });
    let lists: Vec<_> = lists.collect();
    for (topic, operations) in &lists {
        let is_too_long = |it: &ConfigOperation| matches!(it, ConfigOperation::Append(list) if list.len() > STRING_SIZE_MAX);
        if operations.iter().any(|(_, operation)| is_too_long(operation)) {
            return Ok(false);
        }
        admin.alter_configs(topic.clone(), operations.clone(), true).await?;
    }
    for broker in brokers {
        let operations =
            THROTTLED_RATES.map(|key| (key.to_owned(), ConfigOperation::Set(rate.to_string())));
        let resource = ConfigResource::Broker(broker);
        match admin.alter_configs(resource, operations.to_vec(), false).await {
            // Its move is about to be refused, with a better sentence.
            Err(error) if error.code() == Some(ErrorCode::BrokerIdNotRegistered) => {}
            set => set?,
        }
    }
    for (topic, operations) in lists {
        admin.alter_configs(topic, operations, false).await?;
    }
    Ok(true)
}
