//! DeleteShareGroupState: removes the state of share-partitions.

use super::dispatch::{Call, Reply};
use super::share_state::{changed, for_each_partition};
use crate::protocol::kafka::{
    DeleteShareGroupStateRequest, DeleteShareGroupStateResponse, ShareStateTopicResult,
};

pub(super) async fn handle(
    call: Call,
    request: DeleteShareGroupStateRequest,
) -> Reply<DeleteShareGroupStateResponse> {
    let (call, group) = (&call, &request.group_id);
    let results = for_each_partition!(request.topics, ShareStateTopicResult, |id, _asked| {
        let result = call.service().change_share_state(
            &call.context,
            "DeleteShareGroupState",
            (group, id),
            move |shard, key, turn| shard.delete_share_state(key, turn),
        );
        changed(id, result.await)
    });
    DeleteShareGroupStateResponse { results }.into()
}
