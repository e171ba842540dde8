//! Starts cluster operations, such as a balance or a decommission: checks the request, gathers the partition sizes, and
//! has the controller plan the replica moves.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU64;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::log_dirs::{BrokerDirs, find_dir};
use super::moves::Move;
use super::operations::unnamed;
use super::space::{size_of, usage};
use super::{ClusterService, Error, Result, find_partition, refused};
use crate::client::{ClusterView, unexpected};
use crate::controller::{BrokerOutlook, DiskUsage, NewOperation, OperationReply, OperationRequest};
use crate::metadata::InternalTopic;
use crate::metadata::operations::{OperationGoal, total_bytes};
use crate::protocol::ErrorCode;
use crate::service::{AclOperation, RequestContext, Resource};
use crate::types::metrics::shortened;
use crate::types::text::count;
use crate::types::{NodeId, TopicIdPartition};

/// The entry in a reassignment plan's `log_dirs` that lets the broker choose the directory.
const ANY_DIR: &str = "any";

#[derive(Debug)]
pub enum Goal {
    Balance,
    Decommission(Vec<NodeId>),
    ReplicationFactor { topic: String, factor: u16 },
    Reassignment(ReassignmentFile),
}

/// A reassignment plan, in the format of `kafka-reassign-partitions --reassignment-json-file`.
#[derive(Debug, Deserialize, JsonSchema)]
pub struct ReassignmentFile {
    /// The version of the file format. If given, it must be 1.
    version: Option<i32>,
    partitions: Vec<ReassignmentEntry>,
    /// Unknown fields are ignored with a warning. Kafka's tool ignores them too.
    #[serde(flatten)]
    others: BTreeMap<String, Value>,
}

#[derive(Debug, Deserialize, JsonSchema)]
struct ReassignmentEntry {
    topic: String,
    partition: i32,
    /// The partition's new replicas, with the preferred leader first.
    replicas: Vec<NodeId>,
    /// The log directory of each replica: an absolute path, or `any`.
    log_dirs: Option<Vec<String>>,
    #[serde(flatten)]
    others: BTreeMap<String, Value>,
}

impl ReassignmentFile {
    pub(super) fn of(moves: &[Move]) -> Self {
        let entry = |it: &Move| ReassignmentEntry {
            topic: it.topic.clone(),
            partition: it.partition,
            replicas: it.to.clone(),
            log_dirs: None,
            others: BTreeMap::new(),
        };
        Self {
            version: None,
            partitions: moves.iter().map(entry).collect(),
            others: BTreeMap::new(),
        }
    }

    fn ignored_fields(&self) -> impl Iterator<Item = String> {
        const SHOWN_MAX: usize = 10;
        let of_entries = self.partitions.iter().flat_map(|entry| entry.others.keys());
        let names = BTreeSet::from_iter(self.others.keys().chain(of_entries));
        names.into_iter().take(SHOWN_MAX).map(|name| {
            format!("the plan's field {:?} is unknown, and has no effect", shortened(name))
        })
    }
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct Plan {
    /// The id of the started operation. Null after a dry run, or if no replica has to move to another broker.
    pub operation_id: Option<u64>,
    pub dry_run: bool,
    /// The total bytes to copy between brokers.
    pub bytes: u64,
    pub moves: Vec<PlanMove>,
    /// The number of replicas that a reassignment plan places in a named log directory.
    pub log_dir_placements: usize,
    pub brokers: Vec<BrokerOutlook>,
    pub warnings: Vec<String>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct PlanMove {
    pub topic: String,
    pub partition: i32,
    pub from: Vec<NodeId>,
    pub to: Vec<NodeId>,
    pub bytes: u64,
}

type Assignments = Vec<(TopicIdPartition, Vec<NodeId>)>;
/// For each broker, the replicas to place in a named log directory, as (directory, topic, partition).
type Placements = BTreeMap<NodeId, Vec<(String, String, i32)>>;

impl ClusterService {
    /// Plans a cluster operation and, unless `dry_run`, starts it. Returns once the controller has stored it;
    /// it then runs without the caller.
    pub async fn start_operation(
        &self,
        context: &RequestContext,
        goal: Goal,
        throttle: Option<NonZeroU64>,
        dry_run: bool,
    ) -> Result<Plan> {
        self.policy.authorize(context, AclOperation::Alter, Resource::Cluster)?;
        if throttle.is_some() {
            self.policy.authorize(context, AclOperation::AlterConfigs, Resource::Cluster)?;
        }
        let cluster = self.visible_metadata(context).await?;
        let (dirs, failures) = self.all_log_dirs(&cluster).await?;
        let mut warnings = Vec::new();
        for (node, error) in failures {
            if error.is_access_denied() {
                let message = "this needs Alter on the cluster";
                return Err(refused(ErrorCode::ClusterAuthorizationFailed, message));
            }
            // It may be dead and not fenced yet, and a plan could then keep its replica and drop live ones.
            if !matches!(&goal, Goal::Decommission(leaving) if leaving.contains(&node)) {
                let message = format!(
                    "broker {node} does not answer; retry when it is back or fenced: {error}"
                );
                return Err(refused(ErrorCode::IneligibleReplica, message));
            }
            warnings.push(format!("the partition sizes of broker {node} are unknown: {error}"));
        }
        let (mut assignments, mut placements) = (Vec::new(), Placements::new());
        let goal = match goal {
            Goal::Balance => {
                warnings.extend(misplaced_leaders(&cluster));
                OperationGoal::Balance
            }
            Goal::Decommission(brokers) => {
                self.check_decommission(context, &cluster, &brokers).await?;
                OperationGoal::Decommission { brokers }
            }
            Goal::ReplicationFactor { topic, factor } => {
                let topic_id = self.visible_topic(context, &topic).await?.topic_id;
                OperationGoal::ReplicationFactor { topic_id, factor }
            }
            Goal::Reassignment(file) => {
                warnings.extend(file.ignored_fields());
                (assignments, placements) = self.resolve(context, &cluster, &dirs, file)?;
                OperationGoal::Reassignment
            }
        };
        let throttle = throttle.map(NonZeroU64::get);
        let usage = usage(&cluster, &dirs, &self.tier_tails(&cluster).await);
        check_placements(&dirs, &usage, &placements)?;
        let new = NewOperation { goal, assignments, usage, throttle, validate_only: dry_run };
        if !dry_run && !placements.is_empty() {
            // Brokers must know the directories before the replicas arrive, and only of a plan that is valid.
            let check = NewOperation { validate_only: true, ..new.clone() };
            self.operate(context, OperationRequest::Start(check)).await?;
            for (node, moves) in &placements {
                let moves: Vec<_> = moves
                    .iter()
                    .map(|(dir, topic, partition)| (&**dir, &**topic, *partition))
                    .collect();
                self.source.admin().await?.alter_log_dirs(&dirs[node].address, moves).await?;
            }
        }
        let OperationReply::Plan(plan) =
            self.operate(context, OperationRequest::Start(new)).await?
        else {
            return Err(unexpected());
        };
        let names: BTreeMap<_, _> =
            cluster.topics.values().map(|it| (it.topic_id, &it.name)).collect();
        let moves = plan.moves.iter().map(|it| PlanMove {
            topic: names
                .get(&it.partition.topic_id)
                .map_or_else(|| unnamed(it.partition.topic_id), |it| (*it).clone()),
            partition: it.partition.partition,
            from: it.from.clone(),
            to: it.to.clone(),
            bytes: it.bytes(),
        });
        let mut moves: Vec<_> = moves.collect();
        // A short listing would otherwise show only internal topics.
        let place = |it: &PlanMove| {
            (InternalTopic::of_name(&it.topic).is_some(), it.topic.clone(), it.partition)
        };
        moves.sort_by_cached_key(place);
        warnings.extend(plan.warnings);
        Ok(Plan {
            operation_id: plan.id,
            dry_run,
            bytes: total_bytes(&plan.moves),
            moves,
            log_dir_placements: placements.values().map(Vec::len).sum(),
            brokers: plan.brokers,
            warnings,
        })
    }

    /// Checks that the `leaving` nodes are brokers that can be decommissioned.
    async fn check_decommission(
        &self,
        context: &RequestContext,
        cluster: &ClusterView,
        leaving: &[NodeId],
    ) -> Result<()> {
        let quorum = self.source.quorum(context).await?;
        let voters = quorum.voter_ids();
        let learners: Vec<_> = quorum.learners.iter().map(|it| it.node_id).collect();
        for node in leaving.iter().filter(|node| !cluster.brokers.contains_key(node)) {
            let mut partitions = cluster.topics.values().flat_map(|topic| &topic.partitions);
            if partitions.any(|it| it.replicas.contains(node)) || learners.contains(node) {
                continue;
            }
            let message = match voters.contains(node) {
                true => format!(
                    "node {node} is a voter without a broker; `kontiki quorum remove` takes its vote"
                ),
                false => format!("there is no broker {node}; see `kontiki broker list`"),
            };
            return Err(refused(ErrorCode::BrokerIdNotRegistered, message));
        }
        Ok(())
    }

    fn resolve(
        &self,
        context: &RequestContext,
        cluster: &ClusterView,
        dirs: &BTreeMap<NodeId, BrokerDirs>,
        file: ReassignmentFile,
    ) -> Result<(Assignments, Placements)> {
        let invalid = |message: String| Err(refused(ErrorCode::InvalidRequest, message));
        if let Some(version) = file.version.filter(|version| *version != 1) {
            return invalid(format!("the plan has version {version}, and only version 1 is known"));
        }
        if file.partitions.is_empty() {
            return invalid("the plan lists no partitions".to_owned());
        }
        let (mut assignments, mut placements) = (Vec::new(), Placements::new());
        for ReassignmentEntry { topic: name, partition, replicas, log_dirs, .. } in file.partitions
        {
            self.policy.authorize(context, AclOperation::Describe, Resource::Topic(&name))?;
            let Some(topic) = cluster.topics.get(&*name) else {
                return Err(Error::UnknownTopic { name, nearest: None });
            };
            find_partition(topic, partition)?;
            if log_dirs.as_ref().is_some_and(|it| it.len() != replicas.len()) {
                return invalid(format!(
                    "{name}-{partition}: log_dirs must have one entry for each replica"
                ));
            }
            for (node, path) in
                replicas.iter().zip(log_dirs.unwrap_or_default()).filter(|it| it.1 != ANY_DIR)
            {
                let Some(broker) = dirs.get(node) else {
                    return invalid(format!(
                        "{name}-{partition}: broker {node} must be running to take a log directory"
                    ));
                };
                let path = find_dir(*node, broker, &path)?.log_dir.to_string();
                placements.entry(*node).or_default().push((path, name.clone(), partition));
            }
            assignments.push((TopicIdPartition { topic_id: topic.topic_id, partition }, replicas));
        }
        Ok((assignments, placements))
    }
}

/// Warns if partitions are not led by their preferred leader. A balance plan counts preferred leaders, but
/// elects them only in the partitions that it moves.
fn misplaced_leaders(cluster: &ClusterView) -> Option<String> {
    let partitions = cluster.topics.values().flat_map(|topic| &topic.partitions);
    let settled = partitions.filter(|it| it.adding.is_empty() && it.removing.is_empty());
    let misplaced = settled.filter(|it| it.replicas.first() != Some(&it.leader)).count();
    (misplaced > 0).then(|| {
        let partitions = count(misplaced, "partition");
        format!("the plan counts preferred leaders, and others lead {partitions} now; run `kontiki partition elect`")
    })
}

/// Refuses a plan whose replicas do not fit into the log directories that it names.
fn check_placements(
    dirs: &BTreeMap<NodeId, BrokerDirs>,
    usage: &DiskUsage,
    placements: &Placements,
) -> Result<()> {
    for (node, placed) in placements {
        let broker = &dirs[node];
        for dir in &broker.dirs {
            let here = placed.iter().filter(|(path, ..)| **path == *dir.log_dir);
            let sizes = here.map(|(_, topic, partition)| {
                ((&**topic, *partition), size_of(usage, topic, *partition))
            });
            broker.check_room(dir, sizes.collect())?;
        }
    }
    Ok(())
}
