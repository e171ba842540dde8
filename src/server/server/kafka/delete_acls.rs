//! DeleteAcls: removes the bindings that match each filter, and returns them.

use super::acl_fields::filter;
use super::admin_call::AdminCall;
use super::dispatch::Reply;
use super::refusal::{DONE, each, filled_in, outcome_of};
use crate::metadata::security::AclBinding;
use crate::protocol::kafka::{DeleteAclsRequest, DeleteAclsResponse, DeleteAclsResult, DeletedAcl};

pub(super) async fn handle(call: AdminCall, request: DeleteAclsRequest) -> Reply<DeleteAclsResponse> {
    let checked: Vec<_> = request.filters.iter().map(filter).collect();
    let valid = checked.iter().flatten().cloned().collect();
    let results = call.service().delete_acls(&call.context, valid).await;
    let results = results.map(|results| filled_in(checked, results).collect());
    let results = each(results, request.filters.len()).into_iter().map(|result| {
        let (error_code, error_message) = result.as_ref().err().map_or(DONE, outcome_of);
        let matching_acls = result.into_iter().flatten().map(deleted).collect();
        DeleteAclsResult { error_code, error_message, matching_acls }
    });
    DeleteAclsResponse { filter_results: results.collect(), ..Default::default() }.into()
}

fn deleted(acl: AclBinding) -> DeletedAcl {
    DeletedAcl {
        resource_type: acl.resource_type.code(),
        resource_name: acl.resource_name.into(),
        pattern_type: acl.pattern_type.code(),
        principal: acl.principal.into(),
        host: acl.host.into(),
        operation: acl.operation.code(),
        permission_type: acl.permission.code(),
        ..Default::default()
    }
}
