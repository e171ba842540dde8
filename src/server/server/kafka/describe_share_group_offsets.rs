//! DescribeShareGroupOffsets: the start offsets and the lag of share groups.

use super::dispatch::{Call, Reply};
use super::refusal::outcome_of;
use super::view;
use crate::protocol::kafka::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, ShareOffsetsGroup,
};

pub(super) async fn handle(
    call: Call,
    mut request: DescribeShareGroupOffsetsRequest,
) -> Reply<DescribeShareGroupOffsetsResponse> {
    view::name_once(&mut request.groups, |group| group.group_id.as_str());
    let mut groups = Vec::with_capacity(request.groups.len());
    for asked in request.groups {
        let mut group =
            ShareOffsetsGroup { group_id: asked.group_id.clone(), ..Default::default() };
        match call.service().describe_share_offsets(&call.context, asked).await {
            Ok(topics) => group.topics = topics,
            Err(refusal) => (group.error_code, group.error_message) = outcome_of(&refusal),
        }
        groups.push(group);
    }
    DescribeShareGroupOffsetsResponse { groups, ..Default::default() }.into()
}
