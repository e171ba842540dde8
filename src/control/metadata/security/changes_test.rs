//! Tests which changes outdate a decision about access.

use super::*;
use crate::codec::testing::Golden;
use crate::metadata::MetadataRecord;
use crate::metadata::logins::LoginKey;
use crate::metadata::security::{
    AclBinding, AclOperation, AclPermission, DelegationToken, PatternType, ResourceType,
    ScramCredential, ScramMechanism, SecretBytes, SecurityRecord,
};
use crate::metadata::test_support::{apply, empty_image};

fn acl(principal: &str) -> AclBinding {
    AclBinding {
        resource_type: ResourceType::Topic,
        resource_name: "t".to_owned(),
        pattern_type: PatternType::Literal,
        principal: principal.to_owned(),
        host: "*".to_owned(),
        operation: AclOperation::Read,
        permission: AclPermission::Allow,
    }
}

fn grant(principal: &str) -> MetadataRecord {
    MetadataRecord::Security(SecurityRecord::Acl(acl(principal)))
}

fn decided_in(image: &MetadataImage, principal: &str) -> Authorization {
    Authorization { batch_index: image.batch_index, principals: vec![principal.to_owned()] }
}

/// Each kind of access of `User:ann`: the record that gives it, and the one that takes it away.
fn kinds() -> [[MetadataRecord; 2]; 5] {
    let member = ("r".to_owned(), "User:ann".to_owned());
    let login = LoginKey { user: "ann".to_owned(), expires_ms: 1, digest: vec![0; 32] };
    let secret = || SecretBytes::new("s".to_owned());
    let credential = ScramCredential {
        salt: secret(),
        stored_key: secret(),
        server_key: secret(),
        iterations: 4096,
    };
    let scram = |credential| SecurityRecord::Scram {
        user: "ann".to_owned(),
        mechanism: ScramMechanism::Sha256,
        credential,
    };
    let token = DelegationToken {
        token_id: "id".to_owned(),
        owner: "User:ann".to_owned(),
        requester: "User:bob".to_owned(),
        renewers: Vec::new(),
        issue_ms: 0,
        expiry_ms: 1,
        max_ms: 1,
    };
    [
        [grant("User:ann"), MetadataRecord::Security(SecurityRecord::RemoveAcl(acl("User:ann")))],
        [
            MetadataRecord::put_row(&member, &RoleMember),
            MetadataRecord::remove_row::<RoleMember>(&member),
        ],
        [scram(Some(credential)), scram(None)].map(MetadataRecord::Security),
        [SecurityRecord::Token(token), SecurityRecord::RemoveToken { token_id: "id".to_owned() }]
            .map(MetadataRecord::Security),
        [
            MetadataRecord::put_row(&login, &ConsoleLogin { groups: Vec::new() }),
            MetadataRecord::remove_row::<ConsoleLogin>(&login),
        ],
    ]
}

#[test]
fn every_revocation_outdates_the_decisions_about_its_principal_and_no_other() {
    for [giving, taking] in kinds() {
        let mut image = empty_image();
        apply(&mut image, vec![giving]);
        let [ann, bob] = ["User:ann", "User:bob"].map(|it| decided_in(&image, it));
        assert_eq!(image.require_current(&ann), Ok(()));
        apply(&mut image, vec![taking.clone()]);
        assert_eq!(
            image.require_current(&ann),
            Err(RefusalReason::OutdatedAccess.into()),
            "{taking:?}"
        );
        assert_eq!(image.require_current(&bob), Ok(()), "{taking:?}");
        assert_eq!(image.require_current(&decided_in(&image, "User:ann")), Ok(()));
    }
}

#[test]
fn any_new_acl_outdates_a_decision_that_found_none() {
    let mut image = empty_image();
    let open = decided_in(&image, Authorization::ANY_ACL);
    apply(&mut image, vec![grant("User:other")]);
    assert!(image.require_current(&open).is_err());
}

#[test]
fn what_a_snapshot_or_the_limit_forgets_counts_as_changed() {
    let mut image = empty_image();
    let old = decided_in(&image, "User:ann");
    apply(&mut image, vec![grant("User:other")]);
    assert_eq!(image.require_current(&old), Ok(()));
    let loaded = MetadataImage::from_snapshot(&image.to_snapshot()).unwrap();
    apply(&mut image, (0..PRINCIPALS_MAX).map(|it| grant(&format!("User:{it}"))).collect());
    assert!(image.access_changes.latest.is_empty());
    for image in [loaded, image] {
        assert!(image.require_current(&old).is_err());
        assert_eq!(image.require_current(&decided_in(&image, "User:ann")), Ok(()));
    }
}

#[test]
fn an_authorization_matches_its_golden_bytes() {
    Golden::new("authorization").with::<Authorization>("Authorization").check();
}
