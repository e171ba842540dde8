//! Checks of the names in ACLs, quotas and users, and of the topics and subjects that are deleted.

use std::collections::BTreeMap;

use super::Concern::{Dependency, InternalTopic, Malformed, Unmatched, Warning};
use super::Review;
use crate::controller::check_topic_name;
use crate::controller::roles::check_role_name;
use crate::link::source::is_fence;
use crate::metadata::config::schemas::{SubjectStrategy, VALIDATION_CONFIGS};
use crate::metadata::roles::{GROUP, ROLE, is_shared};
use crate::metadata::security::{
    AclBinding, AclOperation, PatternType, QuotaEntity, QuotaName, ResourceType,
};
use crate::security::acl::{ANY_PRINCIPAL, Host, operations_of};
use crate::service::wording::sentence;

/// Reviews an ACL that is added, for the ways in which it would not match what it seems to.
pub fn new_acl(acl: &AclBinding) -> Review {
    let AclBinding { resource_type: kind, resource_name: name, principal, host, .. } = acl;
    let mut review = Review::default();
    let mut add = |concern, problem: Option<String>| {
        review.add(concern, problem.map(|it| format!("{}: {it}", sentence(acl))));
    };
    if acl.operation != AclOperation::All {
        add(Malformed, foreign_operation(*kind, acl.operation));
    }
    let (concern, problem) = match name {
        _ if acl.pattern_type == PatternType::Literal && name == AclBinding::WILDCARD => (Warning, None),
        _ if name.is_empty() => (Malformed, Some("the resource name is empty".to_owned())),
        _ if name.ends_with('*') => (
            Malformed,
            Some("* is a wildcard only as a whole literal name; use a prefix without *, as with --topic-prefix or the pattern type Prefixed".to_owned()),
        ),
        _ if *kind == ResourceType::Topic => (
            Unmatched,
            check_topic_name(name).err().map(|it| format!("{}; name one topic in each --topic or ACL", it.message)),
        ),
        _ => (Unmatched, invisible(name.strip_prefix("User:").unwrap_or(name))),
    };
    add(concern, problem);
    match principal.strip_prefix(ROLE) {
        Some(role) => add(Malformed, check_role_name(role).err().map(|it| it.message)),
        None if principal == ANY_PRINCIPAL => {}
        None => add(Malformed, principal_mistake(principal)),
    }
    if Host::parse(host).is_none() {
        let problem = "the host must be an IP address or a CIDR range; names are not resolved";
        add(Unmatched, Some(problem.to_owned()));
    }
    let users = user_list(principal.strip_prefix(GROUP).unwrap_or(principal));
    review.add(Warning, users.into_iter().chain(resource_list(*kind, name)));
    review
}

/// Reviews an ACL that is removed. A fence cannot be told from the same ACL added by hand.
pub fn removed_acl(acl: &AclBinding) -> Review {
    let mut review = Review::default();
    if is_fence(acl) && acl.pattern_type == PatternType::Literal {
        let effect = "may be the fence of a cluster link; without it, this cluster acknowledges writes that the promoted cluster never gets";
        review.add(Dependency, [format!("{} {effect}", sentence(acl))]);
    }
    review
}

/// The reason why `operation` is never checked on resources of this type, if it is not.
pub fn foreign_operation(kind: ResourceType, operation: AclOperation) -> Option<String> {
    let known = operations_of(kind);
    (!known.contains(&operation)).then(|| {
        let known = Vec::from_iter(known.iter().map(|it| format!("{it:?}"))).join(", ");
        format!(
            "{operation:?} is not an operation of resource type {kind:?}; expected one of {known}"
        )
    })
}

/// Reviews the entity of a quota that is set.
pub fn quota_entity(entity: &QuotaEntity) -> Review {
    let mut review = Review::default();
    let [user, client_id] = [&entity.user, &entity.client_id].map(|it| it.as_ref()?.name());
    for (kind, field, name) in [("user", "user", user), ("client id", "client_id", client_id)] {
        let Some(name) = name else { continue };
        let default = format!(
            "the default {kind}: --default-{}, `defaults: [{field}]` in a file, or null over HTTP",
            field.replace('_', "-")
        );
        let (concern, problem) = match name {
            // Clients that set no id have the empty one.
            "" if field == "user" => {
                (Malformed, Some(format!("the user name is empty; for all, use {default}")))
            }
            "<default>" => {
                (Unmatched, Some(format!("this is taken as a name; for all, use {default}")))
            }
            _ if name.ends_with('*') => (
                Unmatched,
                Some(format!(
                    "{kind}s have no prefixes or wildcards; name each one, or use {default}"
                )),
            ),
            _ if field == "user" => (Malformed, name_mistake(name)),
            _ => (Unmatched, invisible(name)),
        };
        review.add(
            concern,
            problem.map(|it| format!("the quota of {kind} {name:?} limits nobody: {it}")),
        );
    }
    review.add(Warning, user.and_then(user_list).into_iter().chain(client_id.and_then(name_list)));
    let names = [&entity.user, &entity.client_id, &entity.ip];
    if names.into_iter().flatten().all(|it| *it == QuotaName::Default) {
        let effect = "this default limits every client that has no quota of its own";
        review.add(Warning, [effect.to_owned()]);
    }
    review
}

/// Reviews the name of a new SCRAM user.
pub fn new_user(name: &str) -> Review {
    let problem = match name {
        "ANONYMOUS" => Some(
            "ANONYMOUS is the user of clients that do not authenticate; choose another name"
                .to_owned(),
        ),
        _ => name_mistake(name),
    };
    let mut review = Review::default();
    review.add(Malformed, problem);
    review.add(Warning, user_list(name));
    review
}

/// Reviews the deletion of a topic for the cluster's own state in it.
pub fn deleted_topic(topic: &str) -> Review {
    let mut review = Review::default();
    let (concern, loss) = match topic {
        "__consumer_offsets" => (
            InternalTopic,
            "all groups and their committed offsets; consumers start again at auto.offset.reset",
        ),
        "__transaction_state" => (
            InternalTopic,
            "all transactional ids; open transactions block read_committed consumers until they are aborted by hand",
        ),
        "__share_group_state" => (InternalTopic, "the progress of all share groups"),
        _ => return review,
    };
    review.add(concern, [format!("deleting the internal topic {topic} loses {loss}")]);
    review
}

/// Reviews the deletion of a subject, or of one of its versions. `topics` gives each topic's own configs.
pub fn deleted_subject<'a>(
    subject: &str,
    topics: impl IntoIterator<Item = (&'a str, &'a BTreeMap<String, String>)>,
) -> Review {
    let [key_validation, key_strategy, value_validation, value_strategy] = VALIDATION_CONFIGS;
    let parts =
        [("key", key_validation, key_strategy), ("value", value_validation, value_strategy)];
    // A record's name has no hyphen.
    let is_record_name = |name: &str| !name.contains('-');
    let mut review = Review::default();
    for (topic, configs) in topics {
        let after_topic = subject.strip_prefix(topic).and_then(|it| it.strip_prefix('-'));
        let relies = parts.iter().any(|(part, validation, strategy)| {
            configs.get(*validation).is_some_and(|it| it == "true")
                && match configs.get(*strategy).and_then(|it| it.parse().ok()).unwrap_or_default() {
                    SubjectStrategy::Topic => after_topic == Some(part),
                    SubjectStrategy::Record => is_record_name(subject),
                    SubjectStrategy::TopicAndRecord => after_topic.is_some_and(is_record_name),
                }
        });
        review.add(Dependency, relies.then(|| {
            format!("topic {topic} validates schema ids, and will refuse records with a deleted schema of subject {subject}")
        }));
    }
    review
}

/// The mistake in the name of a user or a group, for which it would not match whom it seems to. It is the same in an
/// ACL, a quota, a role and a new user.
fn name_mistake(name: &str) -> Option<String> {
    let has_type = |text: &str| text.starts_with("User:") || is_shared(text);
    let problem = match name {
        "" => "the name is empty",
        _ if name.starts_with("User:") => {
            "`User:` is taken as part of the name; give the name without `User:`"
        }
        _ if has_type(name) => {
            "`Role:` or `Group:` is taken as part of the name; only an ACL can name a role, and only an ACL or a role a group"
        }
        _ if name.ends_with('*') => {
            "names have no prefixes or wildcards; name each one, or in an ACL '*' for every user"
        }
        _ if name.split([',', ';', ' ']).any(has_type) => {
            "this is a list, and is taken as one name; give each separately"
        }
        _ => return invisible(name),
    };
    Some(problem.to_owned())
}

/// The mistake in the principal of a user or a group.
pub fn principal_mistake(principal: &str) -> Option<String> {
    match principal.strip_prefix("User:").or(principal.strip_prefix(GROUP)) {
        Some(name) => name_mistake(name),
        None => Some("a principal begins with User:, Group: or Role:".to_owned()),
    }
}

/// The problem of a name with surrounding whitespace or invisible characters, such as those of a list saved on Windows.
fn invisible(name: &str) -> Option<String> {
    (name.trim() != name || name.contains(|c: char| c.is_control() || c == '\u{feff}'))
        .then(|| format!("{name:?} has outer spaces or control characters"))
}

/// A warning if the name of a resource looks like a comma-separated list.
pub fn resource_list(kind: ResourceType, name: &str) -> Option<String> {
    if kind == ResourceType::User { user_list(name) } else { name_list(name) }
}

fn name_list(name: &str) -> Option<String> {
    name.contains(',').then(|| {
        format!("{name:?} is taken as one name, not a list; give several names separately")
    })
}

/// A warning if a user name looks like a comma-separated list, and not like a distinguished name such as
/// `CN=alice,O=shop`.
pub fn user_list(user: &str) -> Option<String> {
    let name = user.strip_prefix("User:").unwrap_or(user);
    let is_distinguished = name
        .replace("\\,", "")
        .split(',')
        .all(|part| part.contains('=') && !part.starts_with("User:"));
    name_list(name).filter(|_| !is_distinguished)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::link::source::fence_of;

    #[test]
    fn every_resource_type_has_the_operation_all() {
        for resource_type in ResourceType::VARIANTS.iter().copied() {
            let acl = AclBinding { resource_type, operation: AclOperation::All, ..fence_of("t") };
            assert_eq!(new_acl(&acl), Review::default());
        }
    }

    #[test]
    fn only_internal_topics_have_a_deletion_warning() {
        for topic in crate::metadata::InternalTopic::ALL {
            let review = deleted_topic(topic.name());
            assert!(review.first(&[InternalTopic]).is_some_and(|it| it.contains(topic.name())));
        }
        assert_eq!(deleted_topic("__orders"), Review::default());
    }

    #[test]
    fn a_topic_relies_on_the_subjects_of_its_strategy() {
        for (strategy, used, unused) in [
            ("TopicName", "t-value", "t-key"),
            ("RecordName", "shop.Order", "t-value"),
            ("TopicRecordName", "t-shop.Order", "t-2-shop.Order"),
        ] {
            let strategy = format!("io.confluent.kafka.serializers.subject.{strategy}Strategy");
            let [.., validation, strategy_key] = VALIDATION_CONFIGS.map(str::to_owned);
            let configs =
                BTreeMap::from([(validation, "true".to_owned()), (strategy_key, strategy)]);
            assert!(deleted_subject(used, [("t", &configs)]).needs_confirmation(), "{used}");
            assert_eq!(deleted_subject(unused, [("t", &configs)]), Review::default());
        }
    }
}
