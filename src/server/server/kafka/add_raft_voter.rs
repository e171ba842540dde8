//! AddRaftVoter: an observer of the metadata log becomes a voter.

use super::admin_call::AdminCall;
use super::admin_timeout;
use super::dispatch::Reply;
use super::refusal::outcome;
use crate::protocol::kafka::{AddRaftVoterRequest, AddRaftVoterResponse};
use crate::service::VoterKey;
use crate::types::NodeId;

/// Handles AddRaftVoter. The response always waits for the voter change to commit, which also
/// satisfies `ack_when_committed=false`.
pub(super) async fn handle(
    call: AdminCall,
    request: AddRaftVoterRequest,
) -> Reply<AddRaftVoterResponse> {
    let key = VoterKey {
        cluster_id: request.cluster_id.as_deref(),
        node_id: NodeId(request.voter_id),
        directory_id: request.voter_directory_id,
    };
    let ports: Vec<_> = request.listeners.iter().map(|listener| listener.port).collect();
    let timeout = admin_timeout(request.timeout_ms);
    let added = call.service().add_voter(&call.context, key, &ports, timeout).await;
    let (error_code, error_message) = outcome(added);
    AddRaftVoterResponse { error_code, error_message, ..Default::default() }.into()
}
