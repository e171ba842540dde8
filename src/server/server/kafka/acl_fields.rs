//! Converts the ACL bindings and filters in Kafka requests, with their numeric codes, to typed
//! values.

use crate::controller::Refusal;
use crate::metadata::security::{
    AclBinding, AclFilter, AclOperation, AclPermission, PatternFilter, PatternType, ResourceType,
};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{AclCreation, DescribeAclsRequest};

/// The code that, in an ACL filter, matches every value of its field.
const ANY: i8 = 1;

pub(super) fn binding(acl: &AclCreation) -> Result<AclBinding, Refusal> {
    Ok(AclBinding {
        resource_type: required("resource type", acl.resource_type, ResourceType::from_code)?,
        resource_name: acl.resource_name.to_string(),
        pattern_type: required("pattern type", acl.resource_pattern_type, PatternType::from_code)?,
        principal: acl.principal.to_string(),
        host: acl.host.to_string(),
        operation: required("operation", acl.operation, AclOperation::from_code)?,
        permission: required("permission type", acl.permission_type, AclPermission::from_code)?,
    })
}

pub(super) fn filter(it: &DescribeAclsRequest) -> Result<AclFilter, Refusal> {
    Ok(AclFilter {
        resource_type: optional("resource type", it.resource_type_filter, ResourceType::from_code)?,
        resource_name: it.resource_name_filter.as_deref().map(str::to_owned),
        pattern_type: required("pattern type", it.pattern_type_filter, PatternFilter::from_code)?,
        principal: it.principal_filter.as_deref().map(str::to_owned),
        host: it.host_filter.as_deref().map(str::to_owned),
        operation: optional("operation", it.operation, AclOperation::from_code)?,
        permission: optional("permission type", it.permission_type, AclPermission::from_code)?,
    })
}

fn required<T>(field: &str, code: i8, read: fn(i8) -> Option<T>) -> Result<T, Refusal> {
    read(code)
        .ok_or_else(|| Refusal::new(ErrorCode::InvalidRequest, format!("invalid {field} {code}")))
}

fn optional<T>(field: &str, code: i8, read: fn(i8) -> Option<T>) -> Result<Option<T>, Refusal> {
    (code != ANY).then(|| required(field, code, read)).transpose()
}
