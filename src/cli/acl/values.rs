//! Reads the users, operations and resources that are typed in ACL commands.

use crate::metadata::security::{AclBinding, AclOperation, PatternType, ResourceType};

/// Parses a user name or principal: both `alice` and `User:alice` yield `User:alice`.
pub(super) fn principal(text: &str) -> Result<String, String> {
    let name = match text.split_once(':') {
        Some(("User", name)) => name,
        Some((kind, _)) if ["user", "group"].contains(&kind.to_lowercase().as_str()) => {
            return Err(
                "expected NAME or User:NAME; for a group or role, use --principal".to_owned()
            );
        }
        _ => text,
    };
    if name.trim().is_empty() {
        return Err("the user name is empty".to_owned());
    }
    Ok(format!("User:{name}"))
}

/// Parses a principal that names its type.
pub(super) fn typed_principal(text: &str) -> Result<String, String> {
    match text.split_once(':') {
        Some(("User" | "Group" | "Role", name)) if !name.trim().is_empty() => Ok(text.to_owned()),
        _ => Err("expected User:NAME, Group:NAME or Role:NAME".to_owned()),
    }
}

pub(super) fn operation(text: &str) -> Result<AclOperation, String> {
    AclOperation::from_name(text.trim())
        .ok_or_else(|| format!("expected one of {}", list(AclOperation::VARIANTS)))
}

/// Parses an ACL resource, written as `TYPE:NAME` or `cluster`.
pub(super) fn resource(text: &str) -> Result<(ResourceType, String), String> {
    let (kind, name) = text.split_once(':').unwrap_or((text, ""));
    match (ResourceType::from_name(kind), name) {
        (Some(kind @ ResourceType::Cluster), "" | AclBinding::CLUSTER_NAME) => {
            Ok((kind, AclBinding::CLUSTER_NAME.to_owned()))
        }
        (None | Some(ResourceType::Cluster), _) | (_, "") => Err(
            "expected cluster, topic:NAME, group:NAME, transactional-id:NAME, delegation-token:ID or user:NAME"
                .to_owned(),
        ),
        (Some(kind @ ResourceType::User), name) => Ok((kind, principal(name)?)),
        (Some(kind), name) => Ok((kind, name.to_owned())),
    }
}

/// The flag that selects a resource pattern.
pub(super) fn flag(kind: ResourceType, pattern: PatternType) -> String {
    let name = match kind {
        ResourceType::User => "token-owner".to_owned(),
        _ => kind.name().to_lowercase().replace('_', "-"),
    };
    let is_prefix = pattern == PatternType::Prefixed && kind != ResourceType::Cluster;
    format!("--{name}{}", if is_prefix { "-prefix" } else { "" })
}

fn list(operations: &[AclOperation]) -> String {
    operations.iter().map(|it| format!("{it:?}")).collect::<Vec<_>>().join(", ")
}
