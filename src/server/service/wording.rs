//! Formats ACLs and the states of operations as text, for messages and the metadata history.

use crate::metadata::operations::OperationState;
use crate::metadata::security::{AclBinding, PatternType, ResourceType};

/// Describes the resource pattern of an ACL, as in `topic prefix "orders-"`.
pub fn pattern(acl: &AclBinding) -> String {
    let (kind, name) =
        (acl.resource_type.name().to_lowercase().replace('_', " "), &acl.resource_name);
    match acl.pattern_type {
        _ if acl.resource_type == ResourceType::Cluster => "the cluster".to_owned(),
        PatternType::Literal if name == AclBinding::WILDCARD => format!("every {kind}"),
        PatternType::Literal => format!("{kind} {name:?}"),
        PatternType::Prefixed => format!("{kind} prefix {name:?}"),
    }
}

/// Describes an ACL in one line, as in `Allow User:alice Read on topic "orders" from 10.0.0.0/8`.
pub fn sentence(acl: &AclBinding) -> String {
    let AclBinding { permission, principal, operation, host, .. } = acl;
    let from = if host == AclBinding::WILDCARD { String::new() } else { format!(" from {host}") };
    format!("{permission:?} {principal} {operation:?} on {}{from}", pattern(acl))
}

pub fn state_name(state: &OperationState) -> &'static str {
    match state {
        OperationState::Running => "running",
        OperationState::Done => "done",
        OperationState::Cancelled => "cancelled",
        OperationState::Failed { .. } => "failed",
    }
}
