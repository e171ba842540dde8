//! ElectLeaders: leadership goes back to first replicas, or to whoever is there where nobody leads.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::admin_call::AdminCall;
use super::dispatch::Reply;
use super::refusal::{Outcome, outcome, outcome_of, refused, results_of};
use crate::controller::{ControllerRequest, Refusal};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    ElectLeadersRequest, ElectLeadersResponse, ElectionResult, PartitionElectionResult,
    TopicPartitions,
};
use crate::service::AclOperation::Alter;
use crate::service::MetadataView;
use crate::types::TopicIdPartition;

const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

/// By topic and partition.
type Outcomes = BTreeMap<(Arc<str>, i32), Outcome>;

pub(super) async fn handle(
    call: AdminCall,
    request: ElectLeadersRequest,
) -> Reply<ElectLeadersResponse> {
    let image = match call.service().cluster_wide_view(&call.context, Alter) {
        Ok(image) => image,
        Err(refusal) => {
            let outcomes = same_for_all(request.topic_partitions, &outcome_of(&refusal));
            return respond(refusal.code, outcomes).into();
        }
    };
    if !matches!(request.election_type, PREFERRED | UNCLEAN) {
        let code = ErrorCode::InvalidRequest;
        let outcome = refused(code, "election type must be preferred (0) or unclean (1)");
        return respond(code, same_for_all(request.topic_partitions, &outcome)).into();
    }
    let (mut outcomes, partitions) = match request.topic_partitions {
        None => (Outcomes::new(), None),
        Some(asked) => {
            let (unknown, known) = look_up(&image, asked);
            (unknown, Some(known))
        }
    };
    let elect = match request.election_type {
        UNCLEAN => ControllerRequest::ElectUnclean { partitions: partitions.clone(), leader: None },
        _ => ControllerRequest::ElectLeaders { partitions: partitions.clone() },
    };
    let results = results_of!(call.submit(elect, request.timeout_ms).await, ElectLeaders);
    let (code, results) = match results {
        Ok(results) => (ErrorCode::None, results),
        Err(refusal) => {
            let refused = |id| (id, Err::<(), Refusal>(refusal.clone()));
            (refusal.code, partitions.unwrap_or_default().into_iter().map(refused).collect())
        }
    };
    for (id, result) in results {
        if let Ok(topic) = image.topic_by_id(Alter, id.topic_id) {
            outcomes.insert((topic.name.clone(), id.partition), outcome(result));
        }
    }
    respond(code, outcomes).into()
}

/// Those that nobody has, and the ids of the others.
fn look_up(
    image: &MetadataView<'_>,
    asked: Vec<TopicPartitions>,
) -> (Outcomes, Vec<TopicIdPartition>) {
    let (mut unknown, mut known) = (Outcomes::new(), Vec::new());
    for TopicPartitions { topic: name, partitions } in asked {
        let topic = image.topic(Alter, &name).ok();
        for partition in partitions {
            match topic.filter(|topic| topic.partition(partition).is_some()) {
                Some(topic) => {
                    known.push(TopicIdPartition { topic_id: topic.topic_id, partition });
                }
                None => {
                    let outcome = refused(ErrorCode::UnknownTopicOrPartition, "no such partition");
                    unknown.insert((name.as_str().into(), partition), outcome);
                }
            }
        }
    }
    (unknown, known)
}

fn same_for_all(asked: Option<Vec<TopicPartitions>>, outcome: &Outcome) -> Outcomes {
    let topics = asked.into_iter().flatten();
    topics
        .flat_map(|asked| {
            let name: Arc<str> = asked.topic.as_str().into();
            asked.partitions.into_iter().map(move |p| ((name.clone(), p), outcome.clone()))
        })
        .collect()
}

fn respond(code: ErrorCode, outcomes: Outcomes) -> ElectLeadersResponse {
    let mut results: Vec<ElectionResult> = Vec::new();
    for ((topic, partition_id), (error_code, error_message)) in outcomes {
        let result = PartitionElectionResult { partition_id, error_code, error_message };
        match results.last_mut().filter(|last| *last.topic == *topic) {
            Some(last) => last.partition_result.push(result),
            None => {
                let topic = topic.into();
                results.push(ElectionResult { topic, partition_result: vec![result] });
            }
        }
    }
    ElectLeadersResponse {
        error_code: code.code(),
        replica_election_results: results,
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use super::super::refusal::DONE;
    use super::*;
    use crate::metadata::test_support::image_with_topic;

    #[test]
    fn partitions_are_grouped_by_topic_and_unknown_ones_are_said() {
        let image = MetadataView::for_test(image_with_topic("t", 2));
        let asked = |topic: &'static str, partitions: &[i32]| TopicPartitions {
            topic: topic.into(),
            partitions: partitions.to_vec(),
        };
        let (mut outcomes, known) = look_up(&image, vec![asked("t", &[1, 7]), asked("u", &[0])]);
        assert_eq!(known.iter().map(|id| id.partition).collect::<Vec<_>>(), [1]);
        outcomes.insert(("t".into(), 1), DONE);
        let response = respond(ErrorCode::None, outcomes);
        let shown: Vec<_> = (response.replica_election_results.iter())
            .flat_map(|topic| {
                topic.partition_result.iter().map(|p| (&*topic.topic, p.partition_id, p.error_code))
            })
            .collect();
        assert_eq!(shown, [("t", 1, 0), ("t", 7, 3), ("u", 0, 3)]);
        assert_eq!(response.replica_election_results.len(), 2);
    }
}
