//! Reads and checks the users, operations and resources that are typed in ACL commands.

use crate::controller::check_topic_name;
use crate::metadata::security::{AclBinding, AclOperation, PatternType, ResourceType};
use crate::security::acl::operations_of;

/// Parses a user name or principal: both `alice` and `User:alice` yield `User:alice`.
pub(super) fn principal(text: &str) -> Result<String, String> {
    let name = match text.split_once(':') {
        Some(("User", name)) => name,
        Some((kind, _)) if ["user", "group"].contains(&kind.to_lowercase().as_str()) => {
            return Err("expected NAME or User:NAME; there are no other principal types".to_owned());
        }
        _ => text,
    };
    if name.trim().is_empty() {
        return Err("the user name is empty".to_owned());
    }
    Ok(format!("User:{name}"))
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

pub(super) fn check_operation(kind: ResourceType, operation: AclOperation) -> Result<(), String> {
    let known = operations_of(kind);
    if known.contains(&operation) {
        return Ok(());
    }
    Err(format!(
        "{operation:?} is not an operation of resource type {kind:?}; expected one of {}",
        list(known)
    ))
}

/// Rejects a resource name or prefix that would not match as intended, such as `orders*` or an empty
/// name.
pub(super) fn check_pattern(
    kind: ResourceType,
    pattern: PatternType,
    name: &str,
) -> Result<(), String> {
    let given = flag(kind, pattern);
    if pattern == PatternType::Literal && name == AclBinding::WILDCARD {
        Ok(())
    } else if name.is_empty() {
        Err(format!("{given} is empty"))
    } else if name.ends_with('*') {
        let [all, some] = [PatternType::Literal, PatternType::Prefixed].map(|it| flag(kind, it));
        Err(format!(
            "{given} {name:?}: * is not a wildcard here; use {some} without *, or {all} '*' for all"
        ))
    } else if kind == ResourceType::Topic {
        check_topic_name(name).map_err(|refusal| format!("{given}: {}", refusal.message))
    } else {
        check_visible(&given, name)
    }
}

/// Rejects a name with surrounding whitespace or invisible characters, such as those of a list saved on
/// Windows.
pub(super) fn check_visible(flag: &str, name: &str) -> Result<(), String> {
    let bare = name.strip_prefix("User:").unwrap_or(name);
    if bare.trim() == bare && !bare.contains(|c: char| c.is_control() || c == '\u{feff}') {
        return Ok(());
    }
    Err(format!("{flag} {bare:?}: the name has outer spaces or control characters"))
}

fn list(operations: &[AclOperation]) -> String {
    operations.iter().map(|it| format!("{it:?}")).collect::<Vec<_>>().join(", ")
}
