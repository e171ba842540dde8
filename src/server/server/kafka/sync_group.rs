//! SyncGroup: a member asks for its assignment, and waits until the leader of the group has made it.

use super::dispatch::{Call, Parked, Reply};
use super::join_group::unsaved;
use crate::coordinator::group::Late;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{SyncGroupRequest, SyncGroupResponse};
use crate::server::memory::Share;
use crate::service::GroupAnswer;

/// From this version on, a request must name the protocol of its group (KIP-559).
const PROTOCOL_FROM: i16 = 5;

pub(super) fn handle(call: Call, request: SyncGroupRequest) -> Parked<SyncGroupResponse> {
    Parked::new(|share| synced(call, request, share))
}

async fn synced(call: Call, request: SyncGroupRequest, share: Share) -> Reply<SyncGroupResponse> {
    let names_protocol = request.protocol_type.is_some() && request.protocol_name.is_some();
    if call.version >= PROTOCOL_FROM && !names_protocol {
        let error_code = ErrorCode::InconsistentGroupProtocol.code();
        return SyncGroupResponse { error_code, ..Default::default() }.into();
    }
    let code = match sync(call, request, share).await {
        Ok(Late::Synced(response)) => return response.into(),
        Ok(Late::Joined(_)) => ErrorCode::UnknownServerError,
        Err(code) => told(code),
    };
    SyncGroupResponse { error_code: code.code(), ..Default::default() }.into()
}

/// The request is kept until its turn comes, and its share with it.
fn sync(call: Call, request: SyncGroupRequest, share: Share) -> GroupAnswer<Late> {
    call.service().sync_group(&call.context, request, share)
}

/// Not every client knows here that a coordinator may be loading. All know it of JoinGroup, which they go back to.
fn told(code: ErrorCode) -> ErrorCode {
    match code {
        ErrorCode::CoordinatorLoadInProgress => ErrorCode::RebalanceInProgress,
        code => unsaved(code),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Java's consumer throws COORDINATOR_LOAD_IN_PROGRESS out of `poll` when it comes here.
    #[test]
    fn a_member_joins_again_while_its_coordinator_loads() {
        assert_eq!(told(ErrorCode::CoordinatorLoadInProgress), ErrorCode::RebalanceInProgress);
        assert_eq!(told(ErrorCode::InvalidCommitOffsetSize), ErrorCode::UnknownServerError);
        assert_eq!(told(ErrorCode::NotCoordinator), ErrorCode::NotCoordinator);
    }
}
