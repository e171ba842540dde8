//! Tests the ACL index against a brute-force model, and under concurrent changes.

use std::collections::BTreeSet;
use std::sync::Arc;

use proptest::prelude::*;
use proptest::sample::{Index, select};
use tokio::sync::watch;

use super::*;
use crate::metadata::roles::RoleMember;
use crate::metadata::security::AclOperation::{self, *};
use crate::metadata::security::AclPermission::{Allow, Deny};
use crate::metadata::security::PatternType::{Literal, Prefixed};
use crate::metadata::security::ResourceType::{Group, Topic};
use crate::metadata::security::{AclBinding, SecurityRecord};
use crate::metadata::test_support::{apply, empty_image};
use crate::metadata::{MetadataImage, MetadataRecord};

const NAMES: &[&str] = &["*", "a", "ab", "abc", "b", "é"];
const OPERATIONS: &[AclOperation] =
    &[Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs];
const CLIENTS: &[&str] = &["10.0.0.1", "::ffff:10.0.0.1", "10.0.1.255", "::1", "fe80::a"];

/// Each host, with the positions of the [`CLIENTS`] that it matches.
const HOSTS: &[(&str, &[usize])] = &[
    ("*", &[0, 1, 2, 3, 4]),
    ("10.0.0.1", &[0, 1]),
    ("10.0.0.2", &[]),
    ("10.0.1.255", &[2]),
    ("::ffff:a00:1", &[0, 1]),
    ("10.0.0.77/24", &[0, 1]),
    ("10.0.1.0/24", &[2]),
    ("::ffff:10.0.0.0/112", &[0, 1, 2]),
    ("0.0.0.0/0", &[0, 1, 2]),
    ("::/0", &[3, 4]),
    ("::1", &[3]),
    ("0:0:0:0:0:0:0:1", &[3]),
    ("FE80::/10", &[4]),
    ("fe80:0:0:0:0:0:0:a%2", &[4]),
    ("localhost", &[]),
];

prop_compose! {
    fn any_acl()(
        resource_type in select(vec![Topic, Topic, Topic, Group]),
        name in select(NAMES),
        pattern_type in select(vec![Literal, Prefixed]),
        principal in select(vec!["User:a", "User:a", "User:*", "User:root", "Group:a"]),
        host in prop_oneof![Just(HOSTS[0]), select(HOSTS)],
        operation in prop_oneof![1 => Just(All), 3 => select(OPERATIONS)],
        permission in select(vec![Allow, Allow, Deny]),
    ) -> AclBinding {
        let [resource_name, principal, host] = [name, principal, host.0].map(str::to_owned);
        AclBinding { resource_type, resource_name, pattern_type, principal, host, operation, permission }
    }
}

fn model(
    acls: &BTreeSet<AclBinding>,
    open: bool,
    access: Access<'_>,
    client: usize,
    name: &str,
) -> bool {
    let of_resource = acls.iter().filter(|acl| {
        acl.resource_type == access.resource_type
            && match acl.pattern_type {
                Literal => acl.resource_name == name || acl.resource_name == "*",
                Prefixed => name.starts_with(&acl.resource_name),
            }
    });
    let has = |permission, operations: &[AclOperation]| {
        of_resource.clone().any(|acl| {
            acl.permission == permission
                && (acl.operation == All || operations.contains(&acl.operation))
                && (acl.principal == access.principal || acl.principal == "User:*")
                && HOSTS
                    .iter()
                    .any(|(host, clients)| *host == acl.host && clients.contains(&client))
        })
    };
    let granting: &[_] = match access.operation {
        Describe => &[Describe, Read, Write, Delete, Alter],
        DescribeConfigs => &[DescribeConfigs, AlterConfigs],
        other => &[other],
    };
    access.principal == "User:root"
        || (open && of_resource.clone().count() == 0)
        || (has(Allow, granting) && !has(Deny, &[access.operation]))
}

fn commit(images: &watch::Sender<Arc<MetadataImage>>, records: Vec<SecurityRecord>) {
    let mut image = MetadataImage::clone(&images.borrow());
    apply(&mut image, records.into_iter().map(MetadataRecord::Security).collect());
    images.send_replace(Arc::new(image));
}

proptest! {
    #[test]
    fn decisions_equal_a_brute_force_model(
        steps in prop::collection::vec(
            (prop::collection::vec(any_acl(), 0..25), prop::collection::vec(any::<Index>(), 0..15)),
            1..5,
        ),
        open: bool,
        client in 0..CLIENTS.len(),
    ) {
        let settings = AclSettings { super_users: ["User:root".to_owned()].into(), allow_if_no_acl: open, ..AclSettings::default() };
        let (images, receiver) = watch::channel(Arc::default());
        let (follower, mut acls) = (AclFollower::new(receiver), BTreeSet::new());
        // Any other name is covered by the same patterns as one of these.
        let names = NAMES.iter().chain(&[""]).flat_map(|it| [it.to_string(), format!("{it}z")]);
        let names: Vec<_> = names.collect();
        for (added, removed) in steps {
            let added = added.into_iter().filter(|acl| acls.insert(acl.clone()));
            let mut records: Vec<_> = added.map(SecurityRecord::Acl).collect();
            for index in removed.iter().take(acls.len()) {
                let acl = acls.iter().nth(index.index(acls.len())).unwrap().clone();
                acls.remove(&acl);
                records.push(SecurityRecord::RemoveAcl(acl));
            }
            commit(&images, records);
            let index = follower.read(AclIndex::clone);
            for principal in ["User:a", "User:b", "User:root"] {
                for &operation in OPERATIONS {
                    let address = Some(CLIENTS[client].parse().unwrap());
                    let access = Access { principal, address, operation, ..WRITE };
                    let mut any = false;
                    for name in &names {
                        let expected = model(&acls, open, access, client, name);
                        let decision = index.decide(&settings, access, name);
                        prop_assert_eq!(decision.is_allowed(), expected, "{:?} {}", access, name);
                        any |= expected;
                    }
                    prop_assert_eq!(index.allows_any(&settings, access), any, "{:?}", access);
                }
            }
        }
    }
}

/// The principals of ACLs in the test of roles. The first four can be members.
const HOLDERS: &[&str] =
    &["User:a", "Group:a", "Group:b", "Group:c", "User:*", "Role:a", "Role:b", "Role:c"];

proptest! {
    #[test]
    fn decisions_with_roles_equal_those_on_acls_expanded_to_the_user(
        steps in prop::collection::vec(
            (
                prop::collection::vec((any_acl(), select(HOLDERS)), 0..30),
                prop::collection::vec(any::<Index>(), 0..10),
                prop::collection::vec((select(&["a", "b", "c"][..]), select(&HOLDERS[..4])), 0..4),
            ),
            1..5,
        ),
        groups in prop::sample::subsequence(vec!["a", "b", "unknown"], 0..=3),
        open: bool,
    ) {
        let settings = AclSettings { allow_if_no_acl: open, ..AclSettings::default() };
        let mut image = empty_image();
        let (images, receiver) = watch::channel(Arc::new(image.clone()));
        let (follower, mut members) = (AclFollower::new(receiver), BTreeSet::new());
        let login = Groups::new(groups.iter().map(|it| it.to_string()).collect());
        for (added, removed, toggled) in steps {
            let added = added.into_iter().map(|(acl, it)| AclBinding { principal: it.to_owned(), ..acl });
            let present = Vec::from_iter(image.acls().keys());
            let removed = removed.iter().take(present.len()).map(|it| it.get(&present).clone());
            let acls = added.map(SecurityRecord::Acl).chain(removed.map(SecurityRecord::RemoveAcl));
            let mut records = Vec::from_iter(acls.map(MetadataRecord::Security));
            for pair @ (role, member) in toggled {
                let key = (role.to_owned(), member.to_owned());
                records.push(match members.insert(pair) || !members.remove(&pair) {
                    true => MetadataRecord::put_row(&key, &RoleMember),
                    false => MetadataRecord::remove_row::<RoleMember>(&key),
                });
            }
            apply(&mut image, records);
            images.send_replace(Arc::new(image.clone()));
            let is_caller = |it: &str| {
                it == "User:a" || it.strip_prefix("Group:").is_some_and(|it| groups.contains(&it))
            };
            let stored = image.acls();
            let expanded = stored.keys().map(|acl| {
                let role = acl.principal.strip_prefix("Role:");
                let is_own = is_caller(&acl.principal)
                    || members.iter().any(|it| role == Some(it.0) && is_caller(it.1));
                if is_own { AclBinding { principal: "User:a".to_owned(), ..acl } } else { acl }
            }).collect::<BTreeSet<_>>();
            for &operation in OPERATIONS {
                let plain = Access { operation, address: CLIENTS[0].parse().ok(), ..WRITE };
                let names = NAMES.iter().chain(&[""]).flat_map(|it| [it.to_string(), format!("{it}z")]);
                let expected = Vec::from_iter(names.clone().map(|it| model(&expanded, open, plain, 0, &it)));
                let found = follower.read_for("User:a", Some(&login), |index, inherited| {
                    let access = Access { inherited, ..plain };
                    let each = names.map(|it| index.decide(&settings, access, &it).is_allowed());
                    (Vec::from_iter(each), index.allows_any(&settings, access))
                });
                prop_assert_eq!(found, (expected.clone(), expected.contains(&true)), "{:?}", operation);
            }
        }
    }
}

const WRITE: Access<'static> = Access {
    principal: "User:a",
    inherited: &[],
    address: None,
    operation: Write,
    resource_type: Topic,
};

fn allow(name: &str) -> AclBinding {
    AclBinding {
        resource_type: Topic,
        resource_name: name.to_owned(),
        pattern_type: Literal,
        principal: "User:a".to_owned(),
        host: "*".to_owned(),
        operation: Write,
        permission: Allow,
    }
}

#[test]
fn each_host_is_found_among_the_others_of_its_pattern() {
    let acls = HOSTS.iter().map(|(host, _)| AclBinding { host: host.to_string(), ..allow("t") });
    let index = AclIndex::from_iter(acls);
    for (position, client) in CLIENTS.iter().enumerate() {
        let found = index.matching(Access { address: client.parse().ok(), ..WRITE }, "t");
        let expected = HOSTS.iter().filter(|it| it.1.contains(&position)).map(|it| it.0);
        assert_eq!(BTreeSet::from_iter(found.map(|it| it.host.as_str())), expected.collect());
    }
}

#[test]
fn a_reader_never_sees_an_allow_without_the_deny_before_it() {
    let (images, receiver) = watch::channel(Arc::default());
    let (follower, settings) = (AclFollower::new(receiver), AclSettings::default());
    let allows = |name| follower.read(|index| index.decide(&settings, WRITE, name).is_allowed());
    let deny = AclBinding { permission: Deny, ..allow("secret") };
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            for _ in 0..1000 {
                commit(&images, vec![SecurityRecord::Acl(deny.clone())]);
                commit(&images, vec![SecurityRecord::Acl(allow("*"))]);
                assert!(allows("t"));
                commit(&images, [deny.clone(), allow("*")].map(SecurityRecord::RemoveAcl).into());
                assert!(!allows("t"));
            }
        });
        while !writer.is_finished() {
            assert!(!allows("secret"));
        }
    });
}

#[test]
fn a_change_does_not_rebuild_the_other_entries() {
    let (images, receiver) = watch::channel(Arc::default());
    let follower = AclFollower::new(receiver);
    commit(&images, (0..10_000).map(|n| SecurityRecord::Acl(allow(&format!("t{n}")))).collect());
    let before = follower.read(AclIndex::clone);
    let entry = |index: &AclIndex| std::ptr::from_ref(index.matching(WRITE, "t7").next().unwrap());
    for records in [Vec::new(), vec![SecurityRecord::RemoveAcl(allow("t8"))]] {
        commit(&images, records);
        assert_eq!(follower.read(entry), entry(&before));
    }
    assert!(before.protects(Topic, "t8") && !follower.read(|index| index.protects(Topic, "t8")));
}

#[test]
fn changes_to_a_large_table_all_reach_the_index() {
    let (images, receiver) = watch::channel(Arc::default());
    let (follower, mut present) = (AclFollower::new(receiver), [false; 3000]);
    for step in [1, 2999, 7, 501, 2, 1, 64, 3, 1000, 1] {
        let toggled = present.iter_mut().enumerate().step_by(step).map(|(n, is_present)| {
            *is_present ^= true;
            let acl = allow(&n.to_string());
            if *is_present { SecurityRecord::Acl(acl) } else { SecurityRecord::RemoveAcl(acl) }
        });
        commit(&images, toggled.collect());
        for (n, is_present) in present.iter().enumerate() {
            let found = follower.read(|index| index.matching(WRITE, &n.to_string()).count());
            assert_eq!(found, usize::from(*is_present), "{n}");
        }
    }
}
