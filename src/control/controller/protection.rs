//! Adds and removes protections, and refuses the changes that would delete records of a protected topic.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::envelope::{Access, Request};
use super::request::refuse;
use super::{DecisionContext, Refusal, check_topic_name};
use crate::metadata::config::retention::{RetentionRules, is_retention_key};
use crate::metadata::protection::{Protection, Scope};
use crate::metadata::security::AclOperation;
use crate::metadata::{MetadataImage, MetadataRecord};
use crate::protocol::ErrorCode;
use crate::protocol::envelope::{Message, Schema};
use crate::types::{ConfigResource, NodeId};

const PROTECTIONS_MAX: usize = 10_000;

/// A request to add or remove one protection.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ChangeProtection {
    pub scope: Scope,
    pub is_protected: bool,
    pub dry_run: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProtectionChanged {
    /// False if the protection to add exists already.
    pub is_change: bool,
    /// The number of existing topics that the scope covers.
    pub topic_count: usize,
    /// The other protections that cover all of the scope.
    pub others: Vec<Scope>,
}

impl Message for ChangeProtection {
    const SCHEMA: Schema = Schema { name: "ChangeProtection", number: 130, version: 1, level: 8 };
}

impl Request for ChangeProtection {
    type Reply = ProtectionChanged;

    fn access(&self) -> Access {
        Access::Cluster(AclOperation::Alter)
    }

    fn is_change(&self) -> bool {
        !self.dry_run
    }

    fn summary(&self) -> String {
        let verb = if self.is_protected { "protect" } else { "unprotect" };
        format!("{verb} {:.300}", self.scope.to_string())
    }

    fn decide(
        &self,
        image: &MetadataImage,
        _: &DecisionContext<'_>,
        _: &str,
    ) -> Result<(Vec<MetadataRecord>, ProtectionChanged), Refusal> {
        let (scope, rows) = (&self.scope, image.rows::<Protection>());
        check_scope(scope)?;
        let name = scope.name();
        let mut others = image.protections_of(name);
        others.retain(|it| it != scope && matches!(it, Scope::Prefix(_)));
        let topic_count = image.topics_in(scope).count();
        let record = match (self.is_protected, rows.get(scope).is_some()) {
            (true, true) => None,
            (true, false) if topic_count == 0 && matches!(scope, Scope::Topic(_)) => {
                let message =
                    format!("there is no topic {name}; a prefix also protects later topics");
                return refuse(ErrorCode::ResourceNotFound, message);
            }
            (true, false) if rows.len() >= PROTECTIONS_MAX => {
                let message =
                    format!("a cluster has at most {PROTECTIONS_MAX} protections; use prefixes");
                return refuse(ErrorCode::PolicyViolation, message);
            }
            (true, false) => Some(MetadataRecord::put_row(scope, &Protection)),
            (false, true) => Some(MetadataRecord::remove_row::<Protection>(scope)),
            (false, false) => {
                let message = match &others[..] {
                    [] => format!(
                        "{scope} is not protected; `kontiki topic protections` lists what is"
                    ),
                    others => {
                        format!("{scope} has no protection of its own, but {}", lifting(others))
                    }
                };
                return refuse(ErrorCode::ResourceNotFound, message);
            }
        };
        let reply = ProtectionChanged { is_change: record.is_some(), topic_count, others };
        Ok((Vec::from_iter(record), reply))
    }
}

/// Refuses a name or prefix that no topic can have.
pub fn check_scope(scope: &Scope) -> Result<(), Refusal> {
    check_scope_of("protection", scope)
}

/// As [`check_scope`]. The message calls the rule `noun`.
pub(super) fn check_scope_of(noun: &str, scope: &Scope) -> Result<(), Refusal> {
    let name = scope.name();
    let problem = match scope {
        _ if name.ends_with('*') => "give a prefix, without `*`",
        Scope::Topic(_) => return check_topic_name(name),
        Scope::Prefix(_) if name == "." || name == ".." || check_topic_name(name).is_ok() => {
            return Ok(());
        }
        Scope::Prefix(_) => "a prefix has 1 to 249 ASCII alphanumerics, '.', '_' and '-'",
    };
    let shown: String = name.chars().take(300).collect();
    refuse(ErrorCode::InvalidTopicException, format!("invalid {noun} {shown:?}: {problem}"))
}

/// Names the protections `scopes`, and the commands that remove them.
fn lifting(scopes: &[Scope]) -> String {
    let names = scopes.iter().map(|scope| match scope {
        Scope::Topic(_) => "its name".to_owned(),
        Scope::Prefix(prefix) => format!("the prefix {prefix:?}"),
    });
    let commands = scopes.iter().map(|it| format!("`{}`", it.lifting_command()));
    let [names, commands] =
        [Vec::from_iter(names), Vec::from_iter(commands)].map(|it| it.join(" and "));
    format!("it is protected by {names}; to lift that, run {commands}")
}

/// Refuses an action on `topic` unless its protections, `scopes`, are none. `action` is followed by the topic in the
/// message, as in "delete records of".
pub fn check_unprotected(scopes: &[Scope], action: &str, topic: &str) -> Result<(), Refusal> {
    if scopes.is_empty() {
        return Ok(());
    }
    refuse(
        ErrorCode::PolicyViolation,
        format!("cannot {action} topic {topic}: {}", lifting(scopes)),
    )
}

/// Refuses an action that deletes records of `topic`, if the topic is protected.
pub fn check(image: &MetadataImage, action: &str, topic: &str) -> Result<(), Refusal> {
    check_unprotected(&image.protections_of(topic), action, topic)
}

pub(super) fn check_deletion(image: &MetadataImage, name: &str) -> Result<(), Refusal> {
    check(image, "delete", name)
}

/// The resource of the config changes `records`, if one of them decides how long records are kept.
pub(super) fn resource_changed_in(records: &[MetadataRecord]) -> Option<&ConfigResource> {
    records.iter().find_map(|record| match record {
        MetadataRecord::Config { resource, key, .. }
            if is_retention_key(key) || key == crate::metadata::tier::ENABLE =>
        {
            Some(resource)
        }
        _ => None,
    })
}

/// The metadata as it would be after `records`.
pub(super) fn with_records(
    image: &MetadataImage,
    records: &[MetadataRecord],
) -> Result<MetadataImage, Refusal> {
    let mut after = image.clone();
    after
        .replay_records(image.index, records)
        .or_else(|error| refuse(ErrorCode::UnknownServerError, error.to_string()))?;
    Ok(after)
}

/// Refuses the config changes `records` of one resource if they let a protected topic lose records that it keeps now.
pub(super) fn check_configs(
    image: &MetadataImage,
    records: &[MetadataRecord],
) -> Result<(), Refusal> {
    let rows = image.rows::<Protection>();
    let changed = resource_changed_in(records);
    let Some(resource) = changed.filter(|_| !rows.is_empty()) else { return Ok(()) };
    let scopes = match resource {
        ConfigResource::Topic(name) if image.protections_of(name).is_empty() => return Ok(()),
        ConfigResource::Topic(name) => vec![Scope::Topic(name.to_string())],
        _ => Vec::from_iter(rows.keys()),
    };
    let after = with_records(image, records)?;
    let live = BTreeSet::from_iter(scopes.iter().flat_map(|it| image.topics_in(it)));
    // A default also applies to deleted topics, which are protected by their former names.
    let deleted = if matches!(resource, ConfigResource::Topic(_)) {
        Vec::new()
    } else {
        image.deleted_topics()
    };
    let deleted = deleted.iter().filter(|(_, row)| image.is_protected(row));
    let deleted = deleted.map(|(topic, row)| (&*topic.name, row.name.as_str()));
    let topics = Vec::from_iter(live.into_iter().map(|it| (it, it)).chain(deleted));
    check_kept([image, &after], &topics)?;
    let of_old_brokers = super::bridge_8::unfolded([image, &after]);
    of_old_brokers.iter().try_for_each(|views| check_kept(views.each_ref(), &topics))
}

/// Refuses if one of `topics`, each with the name that protects it, keeps less in `after` than in `image`.
fn check_kept([image, after]: [&MetadataImage; 2], topics: &[(&str, &str)]) -> Result<(), Refusal> {
    for &(topic, name) in topics {
        let [old, new] = [image, after].map(|it| it.configured_settings(topic, NodeId::NONE));
        let action = match RetentionRules::of(&old).loosened_key(&RetentionRules::of(&new)) {
            _ if old.tier.is_enabled && !new.tier.is_enabled => "turn off tiering of".to_owned(),
            Some("cleanup.policy") => "change cleanup.policy of".to_owned(),
            Some(key) => format!("lower {key} of"),
            None => continue,
        };
        let action = if topic == name { action } else { format!("{action} deleted") };
        check(image, &action, name)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;
    use crate::controller::test_support::World;
    use crate::controller::{ConfigChange, ConfigOperation, ControllerReply, ControllerRequest};

    fn world() -> World {
        let mut world = World::new(2);
        for (id, name) in (1..).zip(["prod.a", "prod.b", "other"]) {
            world.create(name, id, &[&[1]]);
        }
        world
    }

    fn protect(world: &mut World, scope: Scope) {
        let request = ChangeProtection { scope, is_protected: true, dry_run: false };
        world.call(request.to_request()).unwrap();
    }

    /// Sets `key=value`, or removes `key`.
    fn alter(world: &mut World, resource: &ConfigResource, text: &str) -> Result<(), Refusal> {
        let operation = match text.split_once('=') {
            Some((key, value)) => (key.to_owned(), ConfigOperation::Set(value.to_owned())),
            None => (text.to_owned(), ConfigOperation::Delete),
        };
        let change = ConfigChange { resource: resource.clone(), operations: vec![operation] };
        let request =
            ControllerRequest::AlterConfigs { changes: vec![change], validate_only: false };
        match world.call(request)? {
            ControllerReply::AlterConfigs { mut results, .. } => results.remove(0),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn only_changes_that_let_a_protected_topic_lose_records_are_refused() {
        let mut world = world();
        let [a, b, other] =
            ["prod.a", "prod.b", "other"].map(|it| ConfigResource::Topic(it.into()));
        let (all, two) = (ConfigResource::Cluster, ConfigResource::Broker(NodeId(2)));
        alter(&mut world, &b, "cleanup.policy=compact").unwrap();
        protect(&mut world, Scope::Prefix("prod.".to_owned()));
        for (resource, change, refused_key) in [
            (&other, "retention.ms=1", None),
            (&a, "retention.ms=1", Some("retention.ms")),
            (&a, "retention.bytes=1000000", Some("retention.bytes")),
            (&a, "cleanup.policy=compact,delete", Some("cleanup.policy")),
            (&all, "log.retention.ms=1", Some("retention.ms")),
            (&two, "log.cleaner.delete.retention.ms=100000000", None),
            (&two, "log.cleaner.delete.retention.ms", Some("delete.retention.ms")),
            (&all, "log.cleanup.policy=compact", Some("cleanup.policy")),
            (&a, "retention.ms=604800000", None),
            (&a, "retention.ms", None),
            (&all, "log.retention.ms=-1", None),
            (&all, "log.retention.ms", Some("retention.ms")),
            (&a, "retention.ms=-1", None),
            // The one topic overrides it now, and the other is only compacted.
            (&all, "log.retention.ms=1", None),
            (&a, "retention.ms", Some("retention.ms")),
            (&a, "segment.ms=1000", None),
            (&b, "delete.retention.ms=1", Some("delete.retention.ms")),
            (&b, "min.compaction.lag.ms=9", None),
            (&b, "min.compaction.lag.ms=8", Some("min.compaction.lag.ms")),
            (&b, "cleanup.policy", Some("cleanup.policy")),
        ] {
            let before = world.image.configs.clone();
            let refusal = alter(&mut world, resource, change).err();
            assert_eq!(refusal.is_some(), refused_key.is_some(), "{change}: {refusal:?}");
            if let Some((Refusal { code, message, .. }, key)) = refusal.zip(refused_key) {
                assert_eq!((code, &world.image.configs), (ErrorCode::PolicyViolation, &before));
                assert!(message.contains(&format!(" {key} of topic prod.")), "{message}");
                assert!(message.contains("`kontiki topic unprotect --prefix prod.`"), "{message}");
            }
        }
    }

    #[test]
    fn at_level_8_a_longer_default_of_one_broker_excuses_no_shorter_one_of_the_others() {
        for (level, is_refused) in [(8, true), (9, false)] {
            let mut world = world();
            world.image.features.insert(crate::metadata::FORMAT_FEATURE.to_owned(), level);
            protect(&mut world, Scope::Prefix("prod.".to_owned()));
            alter(&mut world, &ConfigResource::Broker(NodeId(2)), "log.retention.ms=-1").unwrap();
            assert_eq!(
                alter(&mut world, &ConfigResource::Cluster, "log.retention.ms=1").is_err(),
                is_refused
            );
        }
    }

    #[test]
    fn a_name_protects_only_itself_and_a_refusal_names_every_protection() {
        let mut world = world();
        protect(&mut world, Scope::Topic("prod.a".to_owned()));
        assert_eq!(check_deletion(&world.image, "prod.ab"), Ok(()));
        protect(&mut world, Scope::Prefix("p".to_owned()));
        assert_eq!(
            check_deletion(&world.image, "prod.a").unwrap_err().message,
            "cannot delete topic prod.a: it is protected by its name and the prefix \"p\"; to lift that, run \
             `kontiki topic unprotect prod.a` and `kontiki topic unprotect --prefix p`"
        );
    }

    #[test]
    fn the_types_match_their_golden_bytes() {
        Golden::new("protection")
            .with::<Scope>("Scope")
            .with::<Protection>("Protection")
            .with::<ChangeProtection>("ChangeProtection")
            .with::<ProtectionChanged>("ProtectionChanged")
            .check();
    }
}
