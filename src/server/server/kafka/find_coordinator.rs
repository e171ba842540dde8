//! FindCoordinator: which broker has a group or a transactional id.

use super::dispatch::{Call, Reply};
use super::refusal::{each, outcome_of};
use crate::controller::Refusal;
use crate::coordinator::InternalTopic;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    Coordinator, FindCoordinatorRequest, FindCoordinatorResponse, NodeEndpoint, Text,
};

/// From here on, a request names many keys.
const KEYS_FROM: i16 = 4;

/// What `key_type` says.
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
const SHARE: i8 = 2;

pub(super) async fn handle(
    call: Call,
    request: FindCoordinatorRequest,
) -> Reply<FindCoordinatorResponse> {
    let many = call.version >= KEYS_FROM;
    let keys = if many { request.coordinator_keys } else { vec![request.key] };
    let names: Vec<&str> = keys.iter().map(Text::as_str).collect();
    let found = each(find(&call, request.key_type, names).await, keys.len());
    let mut coordinators: Vec<_> = keys.into_iter().zip(found).map(|(k, it)| row(k, it)).collect();
    if many {
        return FindCoordinatorResponse { coordinators, ..Default::default() }.into();
    }
    let one = coordinators.pop().unwrap_or_default();
    let response = FindCoordinatorResponse {
        error_code: one.error_code,
        error_message: one.error_message,
        node_id: one.node_id,
        host: one.host,
        port: one.port,
        ..Default::default()
    };
    let is_unavailable = response.error_code == ErrorCode::CoordinatorNotAvailable.code();
    match is_unavailable && request.key_type == GROUP {
        true => Reply::NoCoordinator(response),
        false => response.into(),
    }
}

fn row(key: Text, found: Result<NodeEndpoint, Refusal>) -> Coordinator {
    match found {
        Ok(NodeEndpoint { node_id, host, port, .. }) => {
            Coordinator { key, node_id, host, port, ..Default::default() }
        }
        Err(refusal) => {
            let (error_code, error_message) = outcome_of(&refusal);
            Coordinator {
                key,
                node_id: -1,
                port: -1,
                error_code,
                error_message,
                ..Default::default()
            }
        }
    }
}

async fn find(
    call: &Call,
    key_type: i8,
    keys: Vec<&str>,
) -> Result<Vec<Result<NodeEndpoint, Refusal>>, Refusal> {
    let topic = match key_type {
        GROUP => InternalTopic::ConsumerOffsets,
        TRANSACTION => InternalTopic::TransactionState,
        SHARE => return call.service().find_share_coordinators(&call.context, keys).await,
        _ => {
            let message = format!("unknown coordinator type {key_type}");
            return Err(Refusal::new(ErrorCode::InvalidRequest, message));
        }
    };
    Ok(call.service().find_coordinators(&call.context, topic, keys).await)
}
