//! Tests of security requests, from the controller's decision to the applied records.

use super::*;
use crate::controller::test_support::World;
use crate::controller::{ControllerCall, ControllerRequest, DecisionRequest};
use crate::metadata::MetadataDelta;
use crate::metadata::security::ScramMechanism::{Sha256, Sha512};
use crate::metadata::security::*;

const OK: ErrorCode = ErrorCode::None;

fn world() -> World {
    World::new(1)
}

fn ask(
    world: &mut World,
    user: &str,
    request: SecurityRequest,
) -> Result<SecurityReply, ErrorCode> {
    let call = ControllerCall::new(format!("User:{user}"), ControllerRequest::Security(request));
    match world.run(DecisionRequest::Call(call)).map_err(|refusal| refusal.code)? {
        ControllerReply::Security { reply, .. } => Ok(reply),
        other => panic!("{other:?}"),
    }
}

fn codes(world: &mut World, request: SecurityRequest) -> Vec<ErrorCode> {
    let Ok(SecurityReply::Altered(results)) = ask(world, "admin", request) else { panic!() };
    results.into_iter().map(|result| result.err().map_or(OK, |it| it.code)).collect()
}

fn acl(name: &str, pattern_type: PatternType) -> AclBinding {
    AclBinding {
        resource_type: ResourceType::Topic,
        resource_name: name.to_owned(),
        pattern_type,
        principal: "User:alice".to_owned(),
        host: "*".to_owned(),
        operation: AclOperation::Read,
        permission: AclPermission::Allow,
    }
}

fn credential(mechanism: ScramMechanism, salt: &str) -> ScramCredential {
    ScramCredential::from_salted_password(mechanism, b"salted", salt.as_bytes(), 4096)
}

fn set(name: &str, credential: Option<ScramCredential>) -> UserChange {
    UserChange { name: name.to_owned(), credentials: vec![(Sha256, credential)], exists: None }
}

#[test]
fn acls_are_validated_one_by_one_and_stored_once() {
    let (mut world, good) = (world(), acl("orders", PatternType::Literal));
    let acls = vec![
        good.clone(),
        good.clone(),
        acl("", PatternType::Prefixed),
        acl(&"x".repeat(TEXT_SIZE_MAX + 1), PatternType::Literal),
        AclBinding { principal: "alice".to_owned(), ..good.clone() },
        AclBinding { host: "10.0.0.0/33".to_owned(), ..good.clone() },
        AclBinding { resource_type: ResourceType::Cluster, ..good.clone() },
    ];
    let found = codes(&mut world, SecurityRequest::CreateAcls(acls));
    assert_eq!(found, [&[OK; 2][..], &[ErrorCode::InvalidRequest; 5]].concat());
    let stored = world.image.acls();
    assert_eq!(stored.changes_since(&Table::default()).as_slice(), [(good.clone(), Some(()))]);

    codes(&mut world, SecurityRequest::CreateAcls(vec![good.clone()]));
    codes(&mut world, SecurityRequest::AlterUsers(vec![set("a", Some(credential(Sha256, "s")))]));
    assert!(world.image.acls().is_same(&stored));
    ask(&mut world, "admin", SecurityRequest::DeleteAcls(vec![good.clone().into()])).unwrap();
    assert!(world.image.acls().is_empty() && !world.image.acls().is_same(&stored));
    assert_eq!(world.image.acls().changes_since(&stored).as_slice(), [(good, None)]);
}

#[test]
fn each_pattern_filter_deletes_what_it_selects() {
    use PatternType::{Literal, Prefixed};
    let stored =
        [("*", Literal), ("o", Literal), ("o", Prefixed), ("or", Literal), ("or", Prefixed)];
    let stored = stored.map(|(name, pattern)| acl(name, pattern));
    for (pattern_type, name, selected) in [
        (PatternFilter::Match, Some("or"), &[0, 2, 3, 4][..]),
        (PatternFilter::Match, Some("*"), &[0]),
        (PatternFilter::Match, None, &[0, 1, 2, 3, 4]),
        (PatternFilter::Any, Some("or"), &[3, 4]),
        (PatternFilter::Literal, Some("or"), &[3]),
        (PatternFilter::Prefixed, None, &[2, 4]),
    ] {
        let mut world = world();
        codes(&mut world, SecurityRequest::CreateAcls(stored.to_vec()));
        let filter =
            AclFilter { pattern_type, resource_name: name.map(Into::into), ..AclFilter::ANY };
        let of_all = AclFilter { operation: Some(AclOperation::All), ..filter.clone() };
        let request = SecurityRequest::DeleteAcls(vec![filter.clone(), of_all, filter]);
        let deleted: Vec<_> = selected.iter().map(|it| stored[*it].clone()).collect();
        let expected = vec![Ok(deleted.clone()), Ok(Vec::new()), Ok(deleted)];
        assert_eq!(ask(&mut world, "admin", request), Ok(SecurityReply::DeletedAcls(expected)));
        assert_eq!(world.image.acls().len(), stored.len() - selected.len());
    }
}

#[test]
fn oversized_changes_are_refused_whole() {
    let mut world = world();
    let acls: Vec<_> =
        (0..=RECORDS_MAX).map(|n| acl(&n.to_string(), PatternType::Literal)).collect();
    let refused = ask(&mut world, "admin", SecurityRequest::CreateAcls(acls.clone()));
    assert_eq!(refused, Err(ErrorCode::PolicyViolation));
    for part in acls.chunks(RECORDS_MAX) {
        codes(&mut world, SecurityRequest::CreateAcls(part.to_vec()));
    }
    let reply = ask(&mut world, "admin", SecurityRequest::DeleteAcls(vec![AclFilter::ANY]));
    assert!(matches!(reply, Ok(SecurityReply::DeletedAcls(results)) if results[0].is_err()));
    assert_eq!(world.image.acls().len(), acls.len());

    let more = [SecurityRecord::Acl(acl("more", PatternType::Literal))];
    assert!(world.image.would_outgrow(&more, 1000));
    assert!(!world.image.would_outgrow(&[SecurityRecord::RemoveAcl(acls[0].clone())], 1000));
}

#[test]
fn credentials_are_checked_per_user() {
    use ErrorCode::{DuplicateResource, ResourceNotFound, UnacceptableCredential};
    let (mut world, good) = (world(), credential(Sha256, "salt"));
    let with_iterations = |iterations| Some(ScramCredential { iterations, ..good.clone() });
    let half_valid = vec![(Sha256, Some(good.clone())), (Sha512, None)];
    let (changes, expected): (Vec<_>, Vec<_>) = [
        (set("alice", with_iterations(16384)), OK),
        (set("", with_iterations(4096)), UnacceptableCredential),
        (set("few", with_iterations(4095)), UnacceptableCredential),
        (set("many", with_iterations(16385)), UnacceptableCredential),
        (set("unsalted", Some(credential(Sha256, ""))), UnacceptableCredential),
        (set("long keys", Some(credential(Sha512, "salt"))), UnacceptableCredential),
        (set("twice", with_iterations(4096)), DuplicateResource),
        (set("twice", None), DuplicateResource),
        (UserChange { credentials: half_valid, ..set("half", None) }, ResourceNotFound),
        (UserChange { exists: Some(true), ..set("new", with_iterations(4096)) }, ResourceNotFound),
    ]
    .into_iter()
    .unzip();
    assert_eq!(codes(&mut world, SecurityRequest::AlterUsers(changes)), expected);
    assert_eq!(world.image.scram_users().keys().collect::<Vec<_>>(), ["alice"]);
    assert_eq!(world.image.scram_credential("alice", Sha256), with_iterations(16384));
}

#[test]
fn a_seed_applies_once_per_generation() {
    let mut world = world();
    let seed = |world: &mut World, name: &str, generation| {
        let credentials = vec![(Sha256, credential(Sha256, "seed"))];
        let seeds = vec![UserSeed { name: name.to_owned(), credentials, generation }];
        assert_eq!(codes(world, SecurityRequest::SeedUsers(seeds)), [OK]);
        world.image.scram_credential(name, Sha256)
    };
    for generation in [0, 1, 5] {
        assert_eq!(seed(&mut world, "admin", generation), Some(credential(Sha256, "seed")));
        for later in [Some(credential(Sha256, "changed")), None] {
            codes(&mut world, SecurityRequest::AlterUsers(vec![set("admin", later.clone())]));
            assert_eq!(seed(&mut world, "admin", generation), later);
            assert_eq!(seed(&mut world, "admin", 0), later);
        }
    }
    let credentials = vec![(Sha512, Some(credential(Sha512, "own")))];
    let existing = UserChange { credentials, ..set("bob", None) };
    codes(&mut world, SecurityRequest::AlterUsers(vec![existing]));
    assert_eq!(seed(&mut world, "bob", 0), None);
    assert!(seed(&mut world, "bob", 1).is_some());
    assert_eq!(world.image.scram_credential("bob", Sha512), None);
}

#[test]
fn quotas_are_validated_set_and_removed() {
    let mut world = world();
    let mut alter =
        |parts: &[(&str, Option<&str>)], key: &str, value: Option<f64>, validate_only| {
            let entity = QuotaEntity::from_parts(parts.iter().copied()).unwrap();
            let operations = vec![(key.to_owned(), value.map(QuotaValue::new))];
            let changes = vec![QuotaChange { entity, operations }];
            let code =
                codes(&mut world, SecurityRequest::AlterQuotas { changes, validate_only })[0];
            (code, world.image.quotas().len())
        };
    let (user, ip) = (("user", None), ("ip", Some("::1")));
    for (parts, key, value) in [
        (&[][..], "producer_byte_rate", 1.0),
        (&[user, ip], "connection_creation_rate", 1.0),
        (&[("ip", Some("300.1.1.1"))], "connection_creation_rate", 1.0),
        (&[ip], "connection_creation_rate", 3e9),
        (&[ip], "producer_byte_rate", 1.0),
        (&[user], "connection_creation_rate", 1.0),
        (&[user], "producer_byte_rate", 1.5),
        (&[user], "request_percentage", 0.0),
        (&[user], "request_percentage", f64::NAN),
        (&[user], "request_percentage", f64::INFINITY),
    ] {
        let found = alter(parts, key, Some(value), false);
        assert_eq!(found, (ErrorCode::InvalidRequest, 0), "{parts:?} {key} {value}");
    }
    assert_eq!(alter(&[user], "request_percentage", Some(0.5), true), (OK, 0));
    assert_eq!(alter(&[user], "request_percentage", Some(0.5), false), (OK, 1));
    assert_eq!(alter(&[user], "producer_byte_rate", None, false), (OK, 1));
    assert_eq!(alter(&[user], "request_percentage", None, false), (OK, 0));
}

#[test]
fn a_token_is_renewed_up_to_its_maximum_and_swept_after_its_expiry() {
    let mut world = world();
    let new = NewToken {
        owner: None,
        renewers: vec!["User:bob".to_owned()],
        max_lifetime_ms: 500,
        token_id: "id".to_owned(),
        period_ms: 100,
    };
    let of_group = NewToken { renewers: vec!["Group:ops".to_owned()], ..new.clone() };
    let refused = ask(&mut world, "alice", SecurityRequest::CreateToken(of_group));
    assert_eq!(refused, Err(ErrorCode::InvalidPrincipalType));
    ask(&mut world, "alice", SecurityRequest::CreateToken(new)).unwrap();
    let token = world.image.delegation_token("id").unwrap();
    assert_eq!((token.owner.as_str(), token.expiry_ms, token.max_ms), ("User:alice", 1100, 1500));

    let renew = || SecurityRequest::RenewToken { token_id: "id".to_owned(), period_ms: i64::MAX };
    let remove = || SecurityRequest::ExpireToken { token_id: "id".to_owned(), period_ms: -1 };
    for request in [renew(), remove()] {
        assert_eq!(ask(&mut world, "eve", request), Err(ErrorCode::DelegationTokenOwnerMismatch));
    }
    assert_eq!(ask(&mut world, "bob", renew()), Ok(SecurityReply::Expiry(1500)));
    let late = decide(&world.image, 1501, "User:bob", &renew());
    assert_eq!(late.unwrap_err().code, ErrorCode::DelegationTokenExpired);
    assert_eq!([1500, 1501].map(|now| tokens::remove_expired(&world.image, now).0.len()), [0, 1]);
    ask(&mut world, "alice", remove()).unwrap();
    assert_eq!(ask(&mut world, "bob", renew()), Err(ErrorCode::DelegationTokenNotFound));
}

#[test]
fn the_token_limit_counts_each_requesters_stored_tokens() {
    let new = |number: u32| NewToken {
        owner: Some("User:owner".to_owned()),
        renewers: Vec::new(),
        max_lifetime_ms: 500,
        token_id: number.to_string(),
        period_ms: 100,
    };
    let mut world = world();
    for number in 0..5000 {
        let (records, _) = tokens::create(&world.image, 1000, "User:alice", &new(number)).unwrap();
        let records = Vec::from_iter(records.into_iter().map(MetadataRecord::Security));
        world.image.replay_records(world.image.index, &records).unwrap();
    }
    world.image = MetadataImage::from_snapshot(&world.image.to_snapshot()).unwrap();
    let create = |world: &mut World, user: &str, number: u32| {
        ask(world, user, SecurityRequest::CreateToken(new(number))).err()
    };
    assert_eq!(create(&mut world, "alice", 5000), Some(ErrorCode::PolicyViolation));
    assert_eq!(create(&mut world, "bob", 5000), None);
    let renew = SecurityRequest::RenewToken { token_id: "0".to_owned(), period_ms: 200 };
    let remove = SecurityRequest::ExpireToken { token_id: "0".to_owned(), period_ms: -1 };
    for request in [renew, remove] {
        ask(&mut world, "owner", request).unwrap();
    }
    assert_eq!(create(&mut world, "alice", 5001), None);
    assert_eq!(create(&mut world, "alice", 5002), Some(ErrorCode::PolicyViolation));
}

#[test]
fn only_snapshots_carry_the_tables() {
    let mut world = world();
    let before = world.image.clone();
    codes(&mut world, SecurityRequest::CreateAcls(vec![acl("orders", PatternType::Literal)]));
    codes(&mut world, SecurityRequest::AlterUsers(vec![set("a", Some(credential(Sha256, "s")))]));
    let records = world.last_records();
    for text in [format!("{records:?}"), serde_json::to_string(records).unwrap()] {
        assert_eq!(text.matches("[hidden]").count(), 3, "{text}");
    }
    let (image, public) = (world.image.clone(), world.image.without_security());
    assert!(!image.acls().is_empty() && public.acls().is_empty() && image.configs.is_empty());
    assert_eq!(format!("{image:?}"), format!("{public:?}"));
    assert_eq!(codec::encode(&image), codec::encode(&public));
    assert_eq!(MetadataImage::from_snapshot(&image.to_snapshot()).as_ref(), Ok(&image));
    assert!(MetadataDelta::between(&before, &image).is_empty());
}
