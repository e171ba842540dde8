//! WriteShareGroupState: changes the delivery state of records.

use super::dispatch::{Call, Reply};
use super::share_state::{changed, for_each_partition};
use crate::protocol::kafka::{
    ShareStateTopicResult, WriteShareGroupStateRequest, WriteShareGroupStateResponse,
};

pub(super) async fn handle(
    call: Call,
    request: WriteShareGroupStateRequest,
) -> Reply<WriteShareGroupStateResponse> {
    let (call, group) = (&call, &request.group_id);
    let results = for_each_partition!(request.topics, ShareStateTopicResult, |id, asked| {
        let result = call.service().change_share_state(
            &call.context,
            "WriteShareGroupState",
            (group, id),
            move |shard, key, turn| shard.write_share_state(key, &asked, turn),
        );
        changed(id, result.await)
    });
    WriteShareGroupStateResponse { results }.into()
}
