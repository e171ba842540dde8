//! UnregisterBroker: a broker that will not come back is forgotten.

use super::admin_call::AdminCall;
use super::dispatch::Reply;
use super::refusal::outcome;
use crate::controller::ControllerRequest;
use crate::protocol::kafka::{UnregisterBrokerRequest, UnregisterBrokerResponse};
use crate::types::NodeId;

/// The request has no timeout of its own.
const TIMEOUT_MS: i32 = 30_000;

pub(super) async fn handle(
    call: AdminCall,
    request: UnregisterBrokerRequest,
) -> Reply<UnregisterBrokerResponse> {
    let unregister = ControllerRequest::UnregisterBroker { node_id: NodeId(request.broker_id) };
    let (error_code, error_message) = outcome(call.submit(unregister, TIMEOUT_MS).await);
    UnregisterBrokerResponse { error_code, error_message, ..Default::default() }.into()
}
