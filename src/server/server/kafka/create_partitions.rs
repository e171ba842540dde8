//! CreatePartitions.

use super::dispatch::{Call, Reply};
use super::refusal::{each, filled_in, outcome, refuse_repeats, results_of};
use crate::controller::{ControllerRequest, MorePartitions};
use crate::protocol::kafka::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreatePartitionsTopicResult,
};
use crate::types::NodeId;

pub(super) async fn handle(
    call: Call,
    request: CreatePartitionsRequest,
) -> Reply<CreatePartitionsResponse> {
    let CreatePartitionsRequest { topics: mut asked, timeout_ms, validate_only } = request;
    let unique = refuse_repeats(&mut asked, |topic| topic.name.as_str());
    let topics = asked.iter().zip(&unique).filter(|(_, unique)| unique.is_ok());
    let topics = topics.map(|(topic, _)| MorePartitions {
        name: topic.name.to_string(),
        count: topic.count,
        assignments: topic.assignments.as_ref().map(|all| {
            let replicas = |ids: &[i32]| ids.iter().copied().map(NodeId).collect();
            all.iter().map(|assignment| replicas(&assignment.broker_ids)).collect()
        }),
    });
    let topics: Vec<_> = topics.collect();
    let count = topics.len();
    let create = ControllerRequest::CreatePartitions { topics, validate_only };
    let results = results_of!(call.submit(create, timeout_ms).await, CreatePartitions);
    let results = filled_in(unique, each(results, count));
    let results = asked.into_iter().zip(results).map(|(topic, result)| {
        let (error_code, error_message) = outcome(result);
        CreatePartitionsTopicResult { name: topic.name, error_code, error_message }
    });
    CreatePartitionsResponse { results: results.collect(), ..Default::default() }.into()
}
