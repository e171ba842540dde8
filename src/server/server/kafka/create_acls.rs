//! CreateAcls: the valid bindings of a request take effect together.

use super::acl_fields::binding;
use super::admin_call::AdminCall;
use super::dispatch::Reply;
use super::refusal::{each, filled_in, outcome};
use crate::protocol::kafka::{AclCreationResult, CreateAclsRequest, CreateAclsResponse};

pub(super) async fn handle(call: AdminCall, request: CreateAclsRequest) -> Reply<CreateAclsResponse> {
    let checked: Vec<_> = request.creations.iter().map(binding).collect();
    let valid = checked.iter().flatten().cloned().collect();
    let results = call.service().create_acls(&call.context, valid).await;
    let results = results.map(|results| filled_in(checked, results).collect());
    let results = each(results, request.creations.len()).into_iter().map(|result| {
        let (error_code, error_message) = outcome(result);
        AclCreationResult { error_code, error_message }
    });
    CreateAclsResponse { results: results.collect(), ..Default::default() }.into()
}
