//! Heartbeat: a member is there, and hears whether it must join again.

use super::dispatch::{Call, Reply};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{HeartbeatRequest, HeartbeatResponse};

pub(super) async fn handle(call: Call, request: HeartbeatRequest) -> Reply<HeartbeatResponse> {
    let heard = call.service().group_heartbeat(&call.context, request);
    let code = heard.await.and_then(|result| result).err().map_or(ErrorCode::None, told);
    HeartbeatResponse { error_code: code.code(), ..Default::default() }.into()
}

/// A coordinator that loads begins all sessions anew, so nothing is lost with a heartbeat that it does not take; and some
/// clients end the session of a member that hears of the loading.
fn told(code: ErrorCode) -> ErrorCode {
    match code {
        ErrorCode::CoordinatorLoadInProgress => ErrorCode::None,
        code => code,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// aiokafka's and sarama's members give up when a heartbeat is answered with COORDINATOR_LOAD_IN_PROGRESS.
    #[test]
    fn a_member_does_not_hear_that_its_coordinator_loads() {
        assert_eq!(told(ErrorCode::CoordinatorLoadInProgress), ErrorCode::None);
        assert_eq!(told(ErrorCode::UnknownMemberId), ErrorCode::UnknownMemberId);
    }
}
