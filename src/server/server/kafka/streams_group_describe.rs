//! StreamsGroupDescribe: the topology, members and tasks of streams groups.

use futures_util::future::join_all;

use super::dispatch::{Call, Reply};
use super::refusal::outcome_of;
use super::view;
use crate::protocol::kafka::{
    DescribedStreamsGroup, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse, Text,
};
use crate::service::Resource;

/// The `topology_description_status` which says that no topology description is stored.
const NOT_STORED: i8 = 1;

pub(super) async fn handle(
    call: Call,
    mut request: StreamsGroupDescribeRequest,
) -> Reply<StreamsGroupDescribeResponse> {
    view::name_once(&mut request.group_ids, |id| id.as_str());
    let groups = request.group_ids.iter().map(|id| describe(&call, &request, id.clone()));
    StreamsGroupDescribeResponse { groups: join_all(groups).await, ..Default::default() }.into()
}

async fn describe(
    call: &Call,
    request: &StreamsGroupDescribeRequest,
    group_id: Text,
) -> DescribedStreamsGroup {
    let service = call.service();
    let mut group = match service.describe_streams_group(&call.context, group_id.clone()).await {
        Ok(group) => group,
        Err(refusal) => {
            let (error_code, error_message) = outcome_of(&refusal);
            return DescribedStreamsGroup {
                error_code,
                error_message,
                group_id,
                ..Default::default()
            };
        }
    };
    if request.include_authorized_operations {
        group.authorized_operations =
            service.view(&call.context).authorized_operations(Resource::Group(&group_id));
    }
    if request.include_topology_description {
        group.topology_description_status = NOT_STORED;
    }
    group
}
