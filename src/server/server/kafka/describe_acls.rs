//! DescribeAcls: the bindings that match a filter, grouped by resource pattern.

use std::collections::BTreeMap;

use super::acl_fields::filter;
use super::admin_call::AdminCall;
use super::dispatch::Reply;
use super::refusal::{DONE, outcome_of};
use crate::metadata::security::AclFilter;
use crate::protocol::kafka::{
    DescribeAclsRequest, DescribeAclsResponse, DescribedAcl, DescribedAcls,
};

pub(super) async fn handle(
    call: AdminCall,
    request: DescribeAclsRequest,
) -> Reply<DescribeAclsResponse> {
    let found = match filter(&request) {
        Ok(filter) => call.service().describe_acls(&call.context, &filter),
        // A denial takes precedence.
        Err(invalid) => {
            call.service().describe_acls(&call.context, &AclFilter::ANY).and(Err(invalid))
        }
    };
    let (error_code, error_message) = found.as_ref().err().map_or(DONE, outcome_of);
    let mut patterns = BTreeMap::<_, Vec<_>>::new();
    for acl in found.into_iter().flatten() {
        let pattern = (acl.resource_type.code(), acl.resource_name, acl.pattern_type.code());
        patterns.entry(pattern).or_default().push(DescribedAcl {
            principal: acl.principal.into(),
            host: acl.host.into(),
            operation: acl.operation.code(),
            permission_type: acl.permission.code(),
        });
    }
    let resources = patterns.into_iter().map(|((resource_type, name, pattern_type), acls)| {
        DescribedAcls { resource_type, resource_name: name.into(), pattern_type, acls }
    });
    let resources = resources.collect();
    DescribeAclsResponse { error_code, error_message, resources, ..Default::default() }.into()
}
