//! ConsumerGroupDescribe: who is in groups of the consumer protocol, what each member has, and what it should have.

use super::dispatch::{Call, Reply};
use super::refusal::outcome_of;
use super::view;
use crate::protocol::kafka::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, DescribedConsumerGroup, Text,
};
use crate::service::Resource;

pub(super) async fn handle(
    call: Call,
    mut request: ConsumerGroupDescribeRequest,
) -> Reply<ConsumerGroupDescribeResponse> {
    view::name_once(&mut request.group_ids, |id| id.as_str());
    let describe =
        |id: Text| (id.clone(), call.service().describe_consumer_group(&call.context, id));
    let asked: Vec<_> = request.group_ids.into_iter().map(describe).collect();
    let mut groups = Vec::with_capacity(asked.len());
    for (group_id, answer) in asked {
        let mut group = answer.await.unwrap_or_else(|refusal| {
            let (error_code, error_message) = outcome_of(&refusal);
            DescribedConsumerGroup { error_code, error_message, group_id, ..Default::default() }
        });
        if request.include_authorized_operations && group.error_code == 0 {
            group.authorized_operations = call
                .service()
                .view(&call.context)
                .authorized_operations(Resource::Group(&group.group_id));
        }
        groups.push(group);
    }
    ConsumerGroupDescribeResponse { groups, ..Default::default() }.into()
}
