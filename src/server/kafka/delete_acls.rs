//! DeleteAcls: refused, as there are none.

use super::dispatch::{Call, Reply};
use super::refusal::outcome_of;
use crate::protocol::kafka::{DeleteAclsRequest, DeleteAclsResponse, DeleteAclsResult};
use crate::service::AclOperation::Alter;

pub(super) async fn handle(call: Call, request: DeleteAclsRequest) -> Reply<DeleteAclsResponse> {
    let refusal = call.service().refuse_acls(&call.context, Alter);
    let refuse = |_| {
        let (error_code, error_message) = outcome_of(&refusal);
        DeleteAclsResult { error_code, error_message, ..Default::default() }
    };
    let filter_results = request.filters.iter().map(refuse).collect();
    DeleteAclsResponse { filter_results, ..Default::default() }.into()
}
