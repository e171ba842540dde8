//! AlterPartitionReassignments: starts and cancels moves of replicas.

use std::collections::BTreeMap;

use super::admin_call::AdminCall;
use super::dispatch::Reply;
use super::refusal::{DONE, Outcome, each, outcome, outcome_of, refused, results_of};
use crate::controller::{ControllerRequest, Reassignment};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
    ReassignedPartitionResult, ReassignedTopicResult,
};
use crate::service::AclOperation::Alter;
use crate::types::gather::Gather;
use crate::types::{NodeId, TopicIdPartition, Uuid};

pub(super) async fn handle(
    call: AdminCall,
    request: AlterPartitionReassignmentsRequest,
) -> Reply<AlterPartitionReassignmentsResponse> {
    let image = match call.service().cluster_wide_view(&call.context, Alter) {
        Ok(image) => image,
        Err(refusal) => {
            let denied = outcome_of(&refusal);
            return respond(request, denied.clone(), std::iter::repeat(denied));
        }
    };
    let mut asked = Vec::new();
    for topic in &request.topics {
        let found = image.topic(Alter, &topic.name).ok();
        for partition in &topic.partitions {
            let id = TopicIdPartition {
                // Nobody has the id of a topic that does not exist.
                topic_id: found.map_or(Uuid::ZERO, |topic| topic.topic_id),
                partition: partition.partition_index,
            };
            let replicas = partition.replicas.as_ref();
            let replicas = replicas.map(|ids| ids.iter().copied().map(NodeId).collect::<Vec<_>>());
            let state = found.and_then(|topic| topic.partition(id.partition));
            let settled = state.map(|state| state.replicas.len() - state.adding.len());
            let changes_factor =
                replicas.as_ref().is_some_and(|new| settled.is_some_and(|old| old != new.len()));
            let is_allowed = request.allow_replication_factor_change || !changes_factor;
            asked.push((Reassignment { partition: id, replicas }, is_allowed));
        }
    }
    // As in Kafka, the last entry of a repeated partition counts. All of its entries get that result.
    let mut last: BTreeMap<_, _> = asked.iter().map(|it| (it.0.partition, it)).gather();
    last.retain(|_, (_, is_allowed)| *is_allowed);
    let partitions = last.values().map(|it| it.0.clone()).collect();
    let reassign = ControllerRequest::Reassign { partitions };
    let results = results_of!(call.submit(reassign, request.timeout_ms).await, Reassign);
    let results = each(results, last.len()).into_iter().map(outcome);
    let outcomes: BTreeMap<_, _> = last.into_keys().zip(results).gather();
    let results = Vec::from_iter(asked.iter().map(|(it, _)| {
        let sentence = "the request does not allow a change of the replication factor";
        let forbidden = || refused(ErrorCode::InvalidReplicationFactor, sentence);
        outcomes.get(&it.partition).cloned().unwrap_or_else(forbidden)
    }));
    respond(request, DONE, results.into_iter())
}

fn respond(
    request: AlterPartitionReassignmentsRequest,
    (error_code, error_message): Outcome,
    mut results: impl Iterator<Item = Outcome>,
) -> Reply<AlterPartitionReassignmentsResponse> {
    let responses = request.topics.into_iter().map(|topic| ReassignedTopicResult {
        partitions: (topic.partitions.iter().zip(&mut results))
            .map(|(partition, (error_code, error_message))| ReassignedPartitionResult {
                partition_index: partition.partition_index,
                error_code,
                error_message,
            })
            .collect(),
        name: topic.name,
    });
    AlterPartitionReassignmentsResponse {
        error_code,
        error_message,
        responses: responses.collect(),
        allow_replication_factor_change: request.allow_replication_factor_change,
        ..Default::default()
    }
    .into()
}
