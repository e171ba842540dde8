//! ReadShareGroupStateSummary: the start offsets of share-partitions, and how many later offsets are complete.

use super::dispatch::{Call, Reply};
use super::refusal::outcome_of;
use super::share_state::for_each_partition;
use crate::coordinator::group::share::Progress;
use crate::protocol::kafka::{
    ReadShareGroupStateSummaryRequest, ReadShareGroupStateSummaryResponse, ShareSummary,
    ShareSummaryTopic,
};

pub(super) async fn handle(
    call: Call,
    request: ReadShareGroupStateSummaryRequest,
) -> Reply<ReadShareGroupStateSummaryResponse> {
    let results = for_each_partition!(request.topics, ShareSummaryTopic, |id, asked| {
        let mut row =
            ShareSummary { partition: id.partition, start_offset: -1, ..Default::default() };
        match call.service().read_share_state(&call.context, (&request.group_id, id), -1).await {
            Ok(Some(stored)) => {
                (row.state_epoch, row.leader_epoch) = (stored.state_epoch, stored.leader_epoch);
                row.start_offset = stored.start_offset;
                row.delivery_complete_count =
                    Progress::of(&stored).completed.try_into().unwrap_or(i32::MAX);
            }
            Ok(None) => {}
            Err(refusal) => (row.error_code, row.error_message) = outcome_of(&refusal),
        }
        row
    });
    ReadShareGroupStateSummaryResponse { results }.into()
}
