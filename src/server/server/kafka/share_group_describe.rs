//! ShareGroupDescribe: the members of share groups and their assignments.

use futures_util::future::join_all;

use super::dispatch::{Call, Reply};
use super::refusal::outcome_of;
use super::view;
use crate::protocol::kafka::{
    DescribedShareGroup, ShareGroupDescribeRequest, ShareGroupDescribeResponse, Text,
};
use crate::service::Resource;

/// The number of groups that are described concurrently.
const CONCURRENT_GROUPS_MAX: usize = 256;

pub(super) async fn handle(
    call: Call,
    mut request: ShareGroupDescribeRequest,
) -> Reply<ShareGroupDescribeResponse> {
    view::name_once(&mut request.group_ids, |id| id.as_str());
    let mut groups = Vec::new();
    for ids in request.group_ids.chunks(CONCURRENT_GROUPS_MAX) {
        let asked: Vec<_> = ids
            .iter()
            .map(|id| describe(&call, id.clone(), request.include_authorized_operations))
            .collect();
        groups.extend(join_all(asked).await);
    }
    ShareGroupDescribeResponse { groups, ..Default::default() }.into()
}

async fn describe(call: &Call, group_id: Text, with_operations: bool) -> DescribedShareGroup {
    match call.service().describe_share_group(&call.context, group_id.clone()).await {
        Ok(group) if with_operations => {
            let view = call.service().view(&call.context);
            DescribedShareGroup {
                authorized_operations: view.authorized_operations(Resource::Group(&group_id)),
                ..group
            }
        }
        Ok(group) => group,
        Err(refusal) => {
            let (error_code, error_message) = outcome_of(&refusal);
            DescribedShareGroup { error_code, error_message, group_id, ..Default::default() }
        }
    }
}
