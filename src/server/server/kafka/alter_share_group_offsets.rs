//! AlterShareGroupOffsets: sets the start offsets of a share group without members.

use super::dispatch::{Call, Reply};
use super::refusal::{outcome, outcome_of};
use crate::protocol::kafka::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, AlteredShareOffset,
    AlteredShareOffsetsTopic,
};

pub(super) async fn handle(
    call: Call,
    request: AlterShareGroupOffsetsRequest,
) -> Reply<AlterShareGroupOffsetsResponse> {
    let mut offsets = Vec::new();
    for topic in &request.topics {
        offsets.extend(
            topic
                .partitions
                .iter()
                .map(|it| (topic.topic_name.clone(), it.partition_index, it.start_offset)),
        );
    }
    let mut response = AlterShareGroupOffsetsResponse::default();
    let mut results =
        match call.service().alter_share_offsets(&call.context, request.group_id, offsets).await {
            Ok(results) => results.into_iter(),
            Err(refusal) => {
                (response.error_code, response.error_message) = outcome_of(&refusal);
                return response.into();
            }
        };
    for asked in request.topics {
        let mut topic =
            AlteredShareOffsetsTopic { topic_name: asked.topic_name, ..Default::default() };
        for (partition, result) in asked.partitions.iter().zip(&mut results) {
            let (error_code, error_message) = outcome(result.map(|id| topic.topic_id = id));
            topic.partitions.push(AlteredShareOffset {
                partition_index: partition.partition_index,
                error_code,
                error_message,
            });
        }
        response.responses.push(topic);
    }
    response.into()
}
