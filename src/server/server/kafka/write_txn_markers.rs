//! WriteTxnMarkers: the end of a transaction in partitions that are led here. Our own coordinators have another way;
//! this is for whoever aborts a transaction that hangs.

use super::dispatch::{Call, Reply};
use super::view;
use crate::coordinator::transaction::EPOCH_BUMP_FROM;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    PartitionCode, TopicCodes, WritableTxnMarkerResult, WriteTxnMarkersRequest,
    WriteTxnMarkersResponse,
};
use crate::protocol::native::Marker;
use crate::service::AclOperation::Write;
use crate::types::TopicIdPartition;

pub(super) async fn handle(
    call: Call,
    request: WriteTxnMarkersRequest,
) -> Reply<WriteTxnMarkersResponse> {
    let image = call.service().marker_view(&call.context);
    let mut markers = Vec::new();
    let mut results = Vec::with_capacity(request.markers.len());
    for asked in request.markers {
        let topics = asked.topics.into_iter().map(|topic| {
            let found =
                image.as_ref().map_err(|code| *code).and_then(|it| it.topic(Write, &topic.name));
            let found = found.and_then(|it| match asked.producer_epoch {
                0.. => Ok(it),
                _ => Err(ErrorCode::InvalidProducerEpoch),
            });
            let partitions = topic.partition_indexes.into_iter().map(|partition_index| {
                if let Ok(topic) = &found {
                    markers.push(Marker {
                        partition: TopicIdPartition {
                            topic_id: topic.topic_id,
                            partition: partition_index,
                        },
                        producer_id: asked.producer_id,
                        producer_epoch: asked.producer_epoch,
                        commit: asked.transaction_result,
                        coordinator_epoch: asked.coordinator_epoch,
                        is_epoch_bumped: i16::from(asked.transaction_version) >= EPOCH_BUMP_FROM,
                    });
                }
                let error_code = found.as_ref().map_or_else(|code| code.code(), |_| 0);
                PartitionCode { partition_index, error_code }
            });
            let partitions = partitions.collect();
            TopicCodes { name: topic.name, partitions }
        });
        let topics = topics.collect();
        results.push(WritableTxnMarkerResult { producer_id: asked.producer_id, topics });
    }
    let mut codes = call.service().write_markers(&call.context, markers).await.into_iter();
    let topics = results.iter_mut().flat_map(|result| &mut result.topics);
    let partitions = topics.flat_map(|topic| &mut topic.partitions);
    for partition in partitions.filter(|partition| partition.error_code == 0) {
        let code = codes.next().unwrap_or(ErrorCode::UnknownServerError);
        partition.error_code = view::vanished(code, false).code();
    }
    WriteTxnMarkersResponse { markers: results }.into()
}
