//! UnregisterController: a stopped controller that does not vote leaves the quorum.

use std::time::Duration;

use super::admin_call::AdminCall;
use super::dispatch::Reply;
use super::refusal::outcome;
use crate::protocol::kafka::{UnregisterControllerRequest, UnregisterControllerResponse};
use crate::types::NodeId;

/// The timeout for unregistering a controller. The request carries none, and clients wait 30
/// seconds for the response.
const TIMEOUT: Duration = Duration::from_secs(20);

pub(super) async fn handle(
    call: AdminCall,
    request: UnregisterControllerRequest,
) -> Reply<UnregisterControllerResponse> {
    let node_id = NodeId(request.controller_id);
    let (error_code, error_message) =
        outcome(call.service().unregister_controller(&call.context, node_id, TIMEOUT).await);
    UnregisterControllerResponse { error_code, error_message, ..Default::default() }.into()
}
