//! JoinGroup: a member asks to take part, and waits for the others.

use super::dispatch::{Call, Parked, Reply};
use crate::coordinator::group::Late;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{JoinGroupRequest, JoinGroupResponse, Text};
use crate::server::memory::Share;
use crate::service::GroupAnswer;

pub(super) fn handle(call: Call, request: JoinGroupRequest) -> Parked<JoinGroupResponse> {
    Parked::new(|share| joined(call, request, share))
}

async fn joined(call: Call, request: JoinGroupRequest, share: Share) -> Reply<JoinGroupResponse> {
    let member_id = request.member_id.detached();
    let (group, service) = (request.group_id.detached(), call.front.service().clone());
    let code = match join(call, request, share).await {
        Ok(Late::Joined(response)) => {
            let code = ErrorCode::from_code(response.error_code);
            service.policy.note_failed_join(&group, "group.max.size", code);
            return response.into();
        }
        Ok(Late::Synced(_)) => ErrorCode::UnknownServerError,
        Err(code) => unsaved(code),
    };
    let protocol_name = Some(Text::default());
    let error_code = code.code();
    JoinGroupResponse { error_code, member_id, protocol_name, ..Default::default() }.into()
}

/// The request is kept until its turn comes, and its share with it.
fn join(call: Call, request: JoinGroupRequest, share: Share) -> GroupAnswer<Late> {
    call.service().join_group(&call.context, call.version, request, share)
}

/// A code that is about offsets says nothing to a member.
pub(super) fn unsaved(code: ErrorCode) -> ErrorCode {
    match code {
        ErrorCode::InvalidCommitOffsetSize => ErrorCode::UnknownServerError,
        code => code,
    }
}
