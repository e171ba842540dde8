//! ReadShareGroupState: the stored state of share-partitions.

use super::dispatch::{Call, Reply};
use super::refusal::{outcome_of, refused};
use super::share_state::for_each_partition;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    ReadShareGroupStateRequest, ReadShareGroupStateResponse, ReadShareResult, ReadShareTopicResult,
};

pub(super) async fn handle(
    call: Call,
    request: ReadShareGroupStateRequest,
) -> Reply<ReadShareGroupStateResponse> {
    let results = for_each_partition!(request.topics, ReadShareTopicResult, |id, asked| {
        let mut row =
            ReadShareResult { partition: id.partition, start_offset: -1, ..Default::default() };
        let key = (&request.group_id, id);
        match call.service().read_share_state(&call.context, key, asked.leader_epoch).await {
            Ok(Some(stored)) => {
                (row.state_epoch, row.start_offset) = (stored.state_epoch, stored.start_offset);
                row.state_batches = stored.state_batches;
            }
            Ok(None) => {
                let message = "the share-partition is not initialized";
                (row.error_code, row.error_message) = refused(ErrorCode::InvalidRequest, message);
            }
            Err(refusal) => (row.error_code, row.error_message) = outcome_of(&refusal),
        }
        row
    });
    ReadShareGroupStateResponse { results }.into()
}
