//! ListPartitionReassignments: partitions that replicas are being added to or removed from.

use std::collections::BTreeSet;

use super::admin_call::AdminCall;
use super::dispatch::Reply;
use super::refusal::outcome_of;
use super::view;
use crate::metadata::TopicImage;
use crate::protocol::kafka::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use crate::service::AclOperation::Describe;
use crate::types::gather::Gather;

pub(super) async fn handle(
    call: AdminCall,
    request: ListPartitionReassignmentsRequest,
) -> Reply<ListPartitionReassignmentsResponse> {
    let image = match call.service().cluster_wide_view(&call.context, Describe) {
        Ok(image) => image,
        Err(refusal) => {
            let mut response = ListPartitionReassignmentsResponse::default();
            (response.error_code, response.error_message) = outcome_of(&refusal);
            return response.into();
        }
    };
    let topics = match request.topics {
        None => image.topics().filter_map(|topic| ongoing(topic, |_| true)).collect(),
        Some(mut asked) => {
            view::merge_topics(&mut asked, |it| (it.name.as_str(), &mut it.partition_indexes));
            let ongoing = asked.iter().filter_map(|asked| {
                let topic = image.topic(Describe, &asked.name).ok()?;
                let numbers: BTreeSet<i32> = asked.partition_indexes.iter().copied().gather();
                ongoing(topic, |partition| numbers.contains(&partition))
            });
            ongoing.collect()
        }
    };
    ListPartitionReassignmentsResponse { topics, ..Default::default() }.into()
}

fn ongoing(topic: &TopicImage, asked: impl Fn(i32) -> bool) -> Option<OngoingTopicReassignment> {
    let moving = (0..).zip(&topic.partitions).filter(|(index, partition)| {
        partition.is_moving() && asked(*index)
    });
    let partitions: Vec<_> = moving
        .map(|(partition_index, partition)| OngoingPartitionReassignment {
            partition_index,
            replicas: view::ids(&partition.replicas),
            adding_replicas: view::ids(&partition.adding),
            removing_replicas: view::ids(&partition.removing),
        })
        .collect();
    let name = topic.name.clone().into();
    (!partitions.is_empty()).then_some(OngoingTopicReassignment { name, partitions })
}
