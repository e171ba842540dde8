//! InitializeShareGroupState: sets the start offsets of share-partitions.

use super::dispatch::{Call, Reply};
use super::share_state::{changed, for_each_partition};
use crate::protocol::kafka::{
    InitializeShareGroupStateRequest, InitializeShareGroupStateResponse, ShareStateTopicResult,
};

pub(super) async fn handle(
    call: Call,
    request: InitializeShareGroupStateRequest,
) -> Reply<InitializeShareGroupStateResponse> {
    let (call, group) = (&call, &request.group_id);
    let results = for_each_partition!(request.topics, ShareStateTopicResult, |id, asked| {
        let result = call.service().change_share_state(
            &call.context,
            "InitializeShareGroupState",
            (group, id),
            move |shard, key, turn| {
                shard.initialize_share_state(key, Some(asked.state_epoch), asked.start_offset, turn)
            },
        );
        changed(id, result.await)
    });
    InitializeShareGroupStateResponse { results }.into()
}
