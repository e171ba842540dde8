//! Which of a source's topic configs and ACLs a link copies. Pure.

use std::collections::{BTreeMap, BTreeSet};

use super::source::{SourceAcls, SourceConfig, is_fence};
use crate::metadata::config::{topic_def, validate_topic};
use crate::metadata::link::LinkOptions;
use crate::metadata::security::{AclBinding, PatternType, ResourceType};
use crate::types::text::count;

/// These decide which records a topic keeps and takes, so a mirror must not get them from its own brokers' defaults.
const PINNED: [&str; 5] = [
    "cleanup.policy",
    "retention.ms",
    "retention.bytes",
    "delete.retention.ms",
    "max.message.bytes",
];
/// These are also copied from the source's broker settings.
const INHERITED: [&str; 4] = [
    "message.timestamp.type",
    "compression.type",
    "min.compaction.lag.ms",
    "max.compaction.lag.ms",
];

#[derive(Debug, Default, PartialEq, Eq)]
pub struct CopiedConfigs {
    pub configs: BTreeMap<String, String>,
    /// As `key=value`.
    pub left_out: Vec<String>,
}

pub fn configs(of_source: &[SourceConfig], options: &LinkOptions) -> CopiedConfigs {
    let mut copied = CopiedConfigs::default();
    for SourceConfig { key, value, is_own, is_built_in } in of_source {
        let is_inherited = !is_built_in && INHERITED.contains(&key.as_str());
        if !(*is_own || is_inherited || PINNED.contains(&key.as_str())) {
            continue;
        }
        let is_local = LinkOptions::is_local_config(key, options.follows_start);
        match validate_topic(key, value).ok().filter(|_| !is_local) {
            Some(value) => _ = copied.configs.insert(key.clone(), value),
            None if !is_own || topic_def(key).is_some_and(|it| it.default == value) => {}
            None => copied.left_out.push(format!("{key}={value:.100}")),
        }
    }
    copied
}

/// Ends the remark on ACLs such as those of `link promote --fence-source`.
pub const FENCES: &str =
    "denying all users to write, which would stop producers after the cut-over";

/// The ACLs to copy, and a sentence for each kind that is left out.
pub fn acls(of_source: SourceAcls, options: &LinkOptions) -> (BTreeSet<AclBinding>, Vec<String>) {
    let (mut copied, mut of_cluster, mut fences) = (BTreeSet::new(), 0, 0);
    for acl in of_source.known {
        let name = &acl.resource_name;
        let is_broad = acl.pattern_type == PatternType::Prefixed || name == AclBinding::WILDCARD;
        match acl.resource_type {
            ResourceType::Topic if !is_broad && !options.has_topic(name) => {}
            ResourceType::Group if !is_broad && !options.has_group(name) => {}
            ResourceType::Topic if is_fence(&acl) => fences += 1,
            ResourceType::Topic | ResourceType::Group | ResourceType::TransactionalId => {
                copied.insert(acl);
            }
            ResourceType::Cluster | ResourceType::DelegationToken | ResourceType::User => {
                of_cluster += 1;
            }
        }
    }
    let left_out = [
        (
            of_cluster,
            "on the cluster, its users or its tokens; add those that are needed with `kontiki acl`",
        ),
        (fences, FENCES),
        (of_source.unknown, "with a resource type or operation that Kafka does not have"),
    ];
    let left_out = left_out.into_iter().filter(|(number, _)| *number > 0);
    (
        copied,
        left_out
            .map(|(number, why)| format!("not copied: {} {why}", count(number, "ACL")))
            .collect(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::security::{AclOperation, AclPermission};

    #[test]
    fn configs_are_pinned_copied_or_listed() {
        let config = |text: &str, origin| {
            let (key, value) = text.split_once('=').unwrap();
            let (is_own, is_built_in) = (origin == "topic", origin == "default");
            SourceConfig { key: key.to_owned(), value: value.to_owned(), is_own, is_built_in }
        };
        let of_source = [
            config("retention.ms=604800000", "default"),
            config("segment.ms=5", "topic"),
            config("segment.bytes=2000000", "broker"),
            config("compression.type=lz4", "broker"),
            config("min.insync.replicas=3", "topic"),
            config("remote.storage.enable=true", "topic"),
            config("confluent.placement=x", "topic"),
        ];
        let copied = configs(&of_source, &LinkOptions::default());
        assert_eq!(
            Vec::from_iter(copied.configs.keys()),
            ["compression.type", "retention.ms", "segment.ms"]
        );
        let left_out =
            ["min.insync.replicas=3", "remote.storage.enable=true", "confluent.placement=x"];
        assert_eq!(copied.left_out, left_out);
        let own = LinkOptions { follows_start: false, ..LinkOptions::default() };
        assert!(!configs(&of_source, &own).configs.contains_key("retention.ms"));
    }

    #[test]
    fn fences_and_cluster_acls_are_named_and_not_copied() {
        let acl = |resource_type, name: &str, permission| AclBinding {
            resource_type,
            resource_name: name.to_owned(),
            pattern_type: PatternType::Literal,
            principal: "User:*".to_owned(),
            host: "*".to_owned(),
            operation: AclOperation::Write,
            permission,
        };
        let known = vec![
            acl(ResourceType::Topic, "a", AclPermission::Allow),
            acl(ResourceType::Topic, "*", AclPermission::Allow),
            acl(ResourceType::Topic, "b", AclPermission::Allow),
            acl(ResourceType::Topic, "a", AclPermission::Deny),
            acl(ResourceType::Cluster, AclBinding::CLUSTER_NAME, AclPermission::Allow),
        ];
        let options = LinkOptions { topics: vec!["a".to_owned()], ..LinkOptions::default() };
        let (copied, notes) = acls(SourceAcls { known: known.clone(), unknown: 0 }, &options);
        assert_eq!(copied, known[..2].iter().cloned().collect());
        assert_eq!(notes.len(), 2, "{notes:?}");
    }
}
