//! CreateAcls: refused, as nothing would heed them.

use super::dispatch::{Call, Reply};
use super::refusal::outcome_of;
use crate::protocol::kafka::{AclCreationResult, CreateAclsRequest, CreateAclsResponse};
use crate::service::AclOperation::Alter;

pub(super) async fn handle(call: Call, request: CreateAclsRequest) -> Reply<CreateAclsResponse> {
    let refusal = call.service().refuse_acls(&call.context, Alter);
    let refuse = |_| {
        let (error_code, error_message) = outcome_of(&refusal);
        AclCreationResult { error_code, error_message }
    };
    let results = request.creations.iter().map(refuse).collect();
    CreateAclsResponse { results, ..Default::default() }.into()
}
