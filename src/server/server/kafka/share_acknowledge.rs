//! ShareAcknowledge: accepts, releases, rejects or renews acquired records.

use super::dispatch::{Call, Reply};
use super::refusal::outcome_of;
use super::share_fetch::told;
use super::view::LeaderHints;
use crate::protocol::kafka::{
    ShareAcknowledgePartitionResponse, ShareAcknowledgeRequest, ShareAcknowledgeResponse,
    ShareAcknowledgeTopicResponse,
};
use crate::service::share_fetch::ShareRequest;

pub(super) async fn handle(
    call: Call,
    asked: ShareAcknowledgeRequest,
) -> Reply<ShareAcknowledgeResponse> {
    let ShareAcknowledgeRequest { group_id, member_id, share_session_epoch, is_renew_ack, topics } =
        asked;
    let request = ShareRequest {
        group_id,
        member_id,
        session_epoch: share_session_epoch,
        is_renewal: is_renew_ack,
        topics,
    };
    let mut response = ShareAcknowledgeResponse::default();
    let outcome = match call.service().share_acknowledge(&call.context, &request).await {
        Ok(outcome) => outcome,
        Err(refusal) => {
            (response.error_code, response.error_message) = outcome_of(&refusal);
            return response.into();
        }
    };
    let view = call.service().view(&call.context);
    let mut hints = LeaderHints::new(&view, call.service().may_be_outdated());
    for (id, row) in outcome.partitions {
        let error = row.acknowledge_error.as_ref();
        let (error_code, error_message) = told(error);
        let current_leader = error.map(|error| hints.hint(id, error)).unwrap_or_default();
        let row = ShareAcknowledgePartitionResponse {
            partition_index: id.partition,
            error_code,
            error_message,
            current_leader,
        };
        match response.responses.last_mut().filter(|last| last.topic_id == id.topic_id) {
            Some(last) => last.partitions.push(row),
            None => response.responses.push(ShareAcknowledgeTopicResponse {
                topic_id: id.topic_id,
                partitions: vec![row],
            }),
        }
    }
    (response.acquisition_lock_timeout_ms, response.node_endpoints) =
        (outcome.lock_ms, hints.endpoints);
    response.into()
}
