//! DescribeGroups: who is in groups of the classic protocol, and who has what.

use super::dispatch::{Call, Reply};
use super::refusal::refused;
use super::view;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{DescribeGroupsRequest, DescribeGroupsResponse, DescribedGroup, Text};
use crate::service::Resource;

/// From here on, a group that is not there is an error; before, it is dead.
const NOT_FOUND_FROM: i16 = 6;

pub(super) async fn handle(
    call: Call,
    mut request: DescribeGroupsRequest,
) -> Reply<DescribeGroupsResponse> {
    view::name_once(&mut request.groups, |id| id.as_str());
    let describe =
        |id: Text| (id.clone(), call.service().describe_classic_group(&call.context, id));
    let asked: Vec<_> = request.groups.into_iter().map(describe).collect();
    let mut groups = Vec::with_capacity(asked.len());
    for (group_id, answer) in asked {
        let mut group = match answer.await {
            Ok(Ok(group)) => group,
            Ok(Err(refusal)) => not_found(call.version, group_id, refusal.message),
            Err(code) => DescribedGroup { group_id, error_code: code.code(), ..Default::default() },
        };
        if request.include_authorized_operations && group.error_code == 0 {
            group.authorized_operations = call
                .service()
                .view(&call.context)
                .authorized_operations(Resource::Group(&group.group_id));
        }
        groups.push(group);
    }
    DescribeGroupsResponse { groups, ..Default::default() }.into()
}

fn not_found(version: i16, group_id: Text, message: String) -> DescribedGroup {
    let mut group = DescribedGroup { group_state: "Dead".into(), group_id, ..Default::default() };
    if version >= NOT_FOUND_FROM {
        (group.error_code, group.error_message) = refused(ErrorCode::GroupIdNotFound, message);
    }
    group
}
