//! Names the partitions that hold up a cluster operation. Nodes report only counts and broker ids, because the caller
//! may not be allowed to see the topics.

use super::moves::without;
use crate::client::ClusterView;
use crate::metadata::operations::{Operation, OperationGoal};
use crate::protocol::native::{PartitionView, TopicView};
use crate::types::text::{count, nodes};
use crate::types::{NodeId, TopicIdPartition};

const NAMED_MAX: usize = 5;

/// Lists the reassignments that a running operation is waiting for. If some lack a leader or an active target broker,
/// only those are listed, with advice.
pub(super) fn of_running(cluster: &ClusterView, operation: &Operation) -> Option<String> {
    let is_active = |node: &NodeId| {
        cluster.brokers.get(node).is_some_and(|it| !it.fenced && !it.in_controlled_shutdown)
    };
    let is_stuck = |view: &PartitionView| {
        view.leader == NodeId::NONE
            || !without(&view.replicas, &view.removing).iter().all(is_active)
    };
    let awaited = moving(cluster).filter(|(topic, view)| match &operation.goal {
        _ if !operation.active.is_empty() => is_listed(operation, topic, view),
        OperationGoal::Decommission { brokers } => {
            brokers.iter().any(|it| view.replicas.contains(it))
        }
        OperationGoal::ReplicationFactor { topic_id, .. } => *topic_id == topic.topic_id,
        OperationGoal::Balance | OperationGoal::Reassignment => false,
    });
    let (stuck, others): (Vec<_>, Vec<_>) = awaited.partition(|(_, view)| is_stuck(view));
    if stuck.is_empty() {
        return list(&others);
    }
    Some(format!(
        "{}. If a broker is lost, cancel the operation and decommission that broker too",
        list(&stuck)?
    ))
}

/// Describes the reassignments of a cancelled operation that could not be reverted. `None` if there are none.
pub(super) fn of_cancelled(cluster: &ClusterView, operation: &Operation) -> Option<String> {
    let listed: Vec<_> =
        moving(cluster).filter(|(topic, view)| is_listed(operation, topic, view)).collect();
    let names = list(&listed).map(|it| format!(": {it}")).unwrap_or_default();
    (!operation.active.is_empty()).then(|| {
        format!(
            "{} could not be reverted, because the new replicas are needed for min.insync.replicas{names}; \
             see `kontiki partition status`",
            count(operation.active.len(), "move")
        )
    })
}

pub(super) fn moving(cluster: &ClusterView) -> impl Iterator<Item = (&TopicView, &PartitionView)> {
    let all = cluster
        .topics
        .values()
        .flat_map(|topic| topic.partitions.iter().map(move |it| (&**topic, it)));
    all.filter(|(_, view)| !view.adding.is_empty() || !view.removing.is_empty())
}

fn is_listed(operation: &Operation, topic: &TopicView, view: &PartitionView) -> bool {
    let id = TopicIdPartition { topic_id: topic.topic_id, partition: view.partition };
    operation.active.iter().any(|it| it.partition == id)
}

/// Lists the first few moving partitions with their target brokers, for a message. `None` if `partitions` is empty.
pub(super) fn list(partitions: &[(&TopicView, &PartitionView)]) -> Option<String> {
    let named = partitions.iter().take(NAMED_MAX).map(|(topic, view)| {
        let target = nodes(&without(&view.replicas, &view.removing));
        format!("{}-{} (moving to {target})", topic.name, view.partition)
    });
    let named = named.collect::<Vec<_>>().join(", ");
    match partitions.len() {
        0 => None,
        1..=NAMED_MAX => Some(named),
        all => Some(format!("{named} and {} more", all - NAMED_MAX)),
    }
}
