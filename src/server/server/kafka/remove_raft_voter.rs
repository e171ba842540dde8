//! RemoveRaftVoter: a voter becomes an observer of the metadata log.

use std::time::Duration;

use super::admin_call::AdminCall;
use super::dispatch::Reply;
use super::refusal::outcome;
use crate::protocol::kafka::{RemoveRaftVoterRequest, RemoveRaftVoterResponse};
use crate::service::VoterKey;
use crate::types::NodeId;

/// The timeout for removing a voter. The request carries none, and clients wait 30 seconds for the
/// response.
const TIMEOUT: Duration = Duration::from_secs(20);

pub(super) async fn handle(
    call: AdminCall,
    request: RemoveRaftVoterRequest,
) -> Reply<RemoveRaftVoterResponse> {
    let key = VoterKey {
        cluster_id: request.cluster_id.as_deref(),
        node_id: NodeId(request.voter_id),
        directory_id: request.voter_directory_id,
    };
    let (error_code, error_message) =
        outcome(call.service().remove_voter(&call.context, key, TIMEOUT).await);
    RemoveRaftVoterResponse { error_code, error_message, ..Default::default() }.into()
}
