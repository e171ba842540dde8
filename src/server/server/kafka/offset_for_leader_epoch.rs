//! OffsetForLeaderEpoch: where an epoch ends, for consumers that want to know whether their log was truncated.

use super::dispatch::{Call, Reply};
use crate::protocol::kafka::{
    EpochEndOffset, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
    OffsetForLeaderTopicResult,
};
use crate::types::LeaderEpoch;

pub(super) async fn handle(
    call: Call,
    request: OffsetForLeaderEpochRequest,
) -> Reply<OffsetForLeaderEpochResponse> {
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|asked| {
            let mut end = EpochEndOffset { partition: asked.partition, ..Default::default() };
            let answer = call.service().end_offset_for_epoch(
                &call.context,
                &topic.topic,
                asked.partition,
                LeaderEpoch(asked.leader_epoch),
                LeaderEpoch(asked.current_leader_epoch),
            );
            match answer {
                Ok(Some((epoch, offset))) => (end.leader_epoch, end.end_offset) = (epoch.0, offset),
                // Not known: -1, as the fields are already.
                Ok(None) => {}
                Err(code) => end.error_code = code.code(),
            }
            end
        });
        OffsetForLeaderTopicResult { partitions: partitions.collect(), topic: topic.topic }
    });
    OffsetForLeaderEpochResponse { topics: topics.collect(), ..Default::default() }.into()
}
