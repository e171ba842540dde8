//! Narrows the ACLs of a link's source to what the link mirrors, so that no copy opens or closes a resource of this
//! cluster's own.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use super::Plan;
use crate::metadata::InternalTopic;
use crate::metadata::link::LinkOptions;
use crate::metadata::security::{
    AclBinding, AclOperation, AclPermission, PatternType, ResourceType,
};

/// The prefix of all the names that a broad ACL covers. An ACL is broad if it is on a prefix or on `*`. `None` for any
/// other.
pub(super) fn prefix_of(acl: &AclBinding) -> Option<&str> {
    match acl.pattern_type {
        PatternType::Prefixed => Some(&acl.resource_name),
        PatternType::Literal => (acl.resource_name == AclBinding::WILDCARD).then_some(""),
    }
}

fn starting_with<'a>(
    names: &'a BTreeSet<String>,
    prefix: &'a str,
) -> impl Iterator<Item = &'a String> {
    let later = names.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
    later.take_while(move |it| it.starts_with(prefix))
}

/// Whether one of `patterns` selects every name with `prefix`, and none of `excluded` leaves one out.
fn selects_all(patterns: &[String], excluded: &[String], prefix: &str) -> bool {
    let covers = |it: &String| it.strip_suffix('*').is_some_and(|it| prefix.starts_with(it));
    patterns.iter().any(covers) && !excluded.iter().any(|it| covers(it) || it.starts_with(prefix))
}

/// The resources for which a link copies ACLs.
pub(super) struct AclScope<'a> {
    options: &'a LinkOptions,
    topics: BTreeSet<String>,
    groups: BTreeSet<String>,
    transactional_ids: BTreeSet<String>,
    /// The topics of this cluster that have nothing to do with the link.
    own_topics: BTreeSet<String>,
    /// The ACLs with which this cluster lets somebody use groups or transactional ids, and the source does not.
    own_uses: Vec<AclBinding>,
    broad_copies: BTreeSet<AclBinding>,
    /// The groups and transactional ids of the source that `own_uses` cover.
    pub(super) taken: BTreeSet<String>,
}

/// Whether two ACLs cover a common resource.
pub(super) fn overlap(a: &AclBinding, b: &AclBinding) -> bool {
    let covers =
        |a: &AclBinding, b: &AclBinding| a.applies_to(prefix_of(b).unwrap_or(&b.resource_name));
    a.resource_type == b.resource_type && (covers(a, b) || covers(b, a))
}

/// Whether `acl` lets a client join groups, or use transactional ids.
fn is_use(acl: &AclBinding) -> bool {
    let is_use = matches!(
        (acl.resource_type, acl.operation),
        (ResourceType::Group, AclOperation::Read | AclOperation::All)
            | (ResourceType::TransactionalId, AclOperation::Write | AclOperation::All)
    );
    is_use && acl.permission == AclPermission::Allow
}

impl<'a> AclScope<'a> {
    /// `acls` and `groups` are the source's, and `copies` the ACLs that the link has added here. In a preview, local
    /// topics that the link would take over count as its mirrors.
    pub(super) fn of(
        plan: &Plan<'a>,
        acls: &BTreeSet<AclBinding>,
        groups: &[String],
        copies: &BTreeSet<AclBinding>,
        is_preview: bool,
    ) -> Self {
        let (link, options) = (plan.link, &plan.link.options);
        let is_mirror = |name: &str| {
            plan.here.mirror_topic(name).is_some_and(|it| it.link.as_deref() == Some(plan.name))
        };
        let is_of_link = |name: &str| {
            is_mirror(name)
                || link.released.contains(name)
                || link.pending.contains_key(name)
                || (is_preview && link.wants(name) && plan.source.topics.contains_key(name))
        };
        let local = plan.here.live_topics().map(|it| it.name.to_string());
        let own_topics = BTreeSet::from_iter(
            local.filter(|it| !is_of_link(it) && InternalTopic::of_name(it).is_none()),
        );
        let named = |kind: ResourceType| {
            let literal =
                acls.iter().filter(move |it| it.resource_type == kind && prefix_of(it).is_none());
            literal.map(|it| &it.resource_name)
        };
        let topics = plan.source.topics.keys().chain(named(ResourceType::Topic));
        let topics = topics
            .filter(|it| (options.has_topic(it) || is_mirror(it)) && !own_topics.contains(*it));
        let groups =
            groups.iter().chain(named(ResourceType::Group)).filter(|it| options.has_group(it));
        let mut of_source = BTreeMap::<_, Vec<_>>::new();
        acls.iter()
            .filter(|it| is_use(it))
            .for_each(|it| of_source.entry(&it.principal).or_default().push(it));
        let own_uses = Vec::from_iter(plan.here.acls().keys().filter(|own| {
            let theirs = of_source.get(&own.principal).into_iter().flatten();
            is_use(own)
                && prefix_of(own) != Some("")
                && !copies.contains(own)
                && !theirs.into_iter().any(|it| overlap(it, own))
        }));
        let mut taken = BTreeSet::new();
        let mut untaken = |kind, names: Vec<&String>| {
            let is_own = |name: &String| {
                let covers = |it: &AclBinding| it.resource_type == kind && it.applies_to(name);
                // A name that the link had first stays in step with the source, above all for a later Deny.
                own_uses.iter().any(covers) && !copies.iter().any(covers)
            };
            let (own, others): (BTreeSet<_>, _) = names.into_iter().cloned().partition(is_own);
            taken.extend(own);
            others
        };
        Self {
            options,
            topics: topics.cloned().collect(),
            groups: untaken(ResourceType::Group, groups.collect()),
            transactional_ids: untaken(
                ResourceType::TransactionalId,
                named(ResourceType::TransactionalId).collect(),
            ),
            own_topics,
            own_uses,
            broad_copies: copies.iter().filter(|it| prefix_of(it).is_some()).cloned().collect(),
            taken,
        }
    }

    /// Whether a broad ACL is copied as it is. The link's patterns must ask for all that it covers.
    pub(super) fn keeps_broad(&self, acl: &AclBinding) -> bool {
        let LinkOptions { topics, excluded_topics, groups, added, .. } = self.options;
        let has_topics = |prefix: &str| {
            selects_all(topics, excluded_topics, prefix)
                && starting_with(&self.own_topics, prefix).next().is_none()
        };
        prefix_of(acl).is_some_and(|prefix| match acl.resource_type {
            ResourceType::Topic => has_topics(prefix),
            ResourceType::Group => selects_all(groups, &added.excluded_groups, prefix),
            _ => has_topics(""),
        }) && (self.broad_copies.contains(acl) || !self.own_uses.iter().any(|it| overlap(it, acl)))
    }

    /// The ACLs that stand for `acl` in this cluster. `None` for an ACL on the cluster, a user or a delegation token,
    /// which is never copied.
    pub(super) fn copies(&self, acl: &AclBinding) -> Option<Vec<AclBinding>> {
        let names = match acl.resource_type {
            ResourceType::Topic => &self.topics,
            ResourceType::Group => &self.groups,
            ResourceType::TransactionalId => &self.transactional_ids,
            ResourceType::Cluster | ResourceType::DelegationToken | ResourceType::User => {
                return None;
            }
        };
        let on = |name: &String| AclBinding {
            resource_name: name.clone(),
            pattern_type: PatternType::Literal,
            ..acl.clone()
        };
        Some(match prefix_of(acl) {
            None => Vec::from_iter(names.get(&acl.resource_name).map(on)),
            Some(_) if self.keeps_broad(acl) => vec![acl.clone()],
            // A group can be named `*`, and an ACL on it would cover all.
            Some(prefix) => starting_with(names, prefix)
                .filter(|it| *it != AclBinding::WILDCARD)
                .map(on)
                .collect(),
        })
    }
}
