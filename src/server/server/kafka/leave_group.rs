//! LeaveGroup: members go, or are sent away. Versions before 3 name one member.

use super::dispatch::{Call, Reply};
use crate::protocol::kafka::{LeaveGroupRequest, LeaveGroupResponse, LeavingMember, LeftMember};

/// From here on, a request names many members.
const MEMBERS_FROM: i16 = 3;

pub(super) async fn handle(call: Call, request: LeaveGroupRequest) -> Reply<LeaveGroupResponse> {
    let LeaveGroupRequest { group_id, member_id, members } = request;
    let is_single = call.version < MEMBERS_FROM;
    let members =
        if is_single { vec![LeavingMember { member_id, ..Default::default() }] } else { members };
    let left = call.service().leave_group(&call.context, group_id, members.clone()).await;
    let mut response = LeaveGroupResponse::default();
    match left {
        Err(code) => response.error_code = code.code(),
        Ok(results) if is_single => {
            let code = results.into_iter().find_map(Result::err);
            response.error_code = code.map_or(0, |code| code.code());
        }
        Ok(results) => {
            let rows = members.into_iter().zip(results).map(|(member, result)| LeftMember {
                member_id: member.member_id,
                group_instance_id: member.group_instance_id,
                error_code: result.err().map_or(0, |code| code.code()),
            });
            response.members = rows.collect();
        }
    }
    response.into()
}
