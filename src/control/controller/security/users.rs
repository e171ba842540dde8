//! Altering SCRAM credentials, and applying the initial users of a node's settings.

use std::collections::BTreeMap;

use super::{Outcome, Refusal, UserChange, UserSeed, check_length, each, refuse, repeated};
use crate::metadata::roles::{RoleMember, restricting_roles};
use crate::metadata::security::{
    CredentialOrigin, ScramCredential, ScramMechanism, SecurityRecord,
};
use crate::metadata::{MetadataImage, MetadataRecord};
use crate::protocol::ErrorCode::{DuplicateResource, ResourceNotFound, UnacceptableCredential};

const SALT_SIZE_MAX: usize = 1024;

pub(super) fn alter(image: &MetadataImage, changes: &[UserChange]) -> Outcome {
    let (users, twice) = (image.scram_users(), repeated(changes.iter().map(|it| &it.name)));
    each(changes, |UserChange { name, credentials, exists }| {
        check_user_name(name)?;
        if twice.contains(name) || !repeated(credentials.iter().map(|it| it.0)).is_empty() {
            return refuse(DuplicateResource, "the request alters a credential of the user twice");
        }
        let current = users.get(name).unwrap_or_default();
        match (exists, current.is_empty()) {
            (Some(true), true) => return refuse(ResourceNotFound, "the user does not exist"),
            (Some(false), false) => return refuse(DuplicateResource, "the user already exists"),
            _ => {}
        }
        let mut records = Vec::new();
        for (mechanism, credential) in credentials.iter().cloned() {
            match &credential {
                Some(credential) => check_credential(mechanism, credential)?,
                None if current.contains_key(&mechanism) => {}
                None => {
                    let message = format!("the {mechanism} credential of the user does not exist");
                    return refuse(ResourceNotFound, message);
                }
            }
            records.push(SecurityRecord::Scram { user: name.clone(), mechanism, credential });
        }
        if deletes_user(image, name, &records) {
            let (owner, tokens) = (format!("User:{name}"), image.delegation_tokens());
            let owned =
                tokens.iter().filter(|(_, token)| token.owner == owner || token.requester == owner);
            records.extend(owned.map(|(token_id, _)| SecurityRecord::RemoveToken { token_id }));
        }
        Ok(records)
    })
}

/// Whether `records` remove the last credential of the user `name`.
fn deletes_user<'a>(
    image: &MetadataImage,
    name: &str,
    records: impl IntoIterator<Item = &'a SecurityRecord>,
) -> bool {
    let mut removed = 0;
    for record in records {
        match record {
            SecurityRecord::Scram { user, credential: Some(_), .. } if user == name => {
                return false;
            }
            SecurityRecord::Scram { user, .. } if user == name => removed += 1,
            _ => {}
        }
    }
    let present =
        ScramMechanism::VARIANTS.iter().filter(|it| image.scram_credential(name, **it).is_some());
    removed > 0 && removed == present.count()
}

/// The records that take the users whom `records` delete out of their roles, so that a later user of the same name
/// does not inherit them.
pub(super) fn leave_roles(
    image: &MetadataImage,
    records: &[MetadataRecord],
) -> Vec<MetadataRecord> {
    let mut by_user = BTreeMap::<_, Vec<_>>::new();
    for record in records {
        if let MetadataRecord::Security(record @ SecurityRecord::Scram { user, .. }) = record {
            by_user.entry(user.as_str()).or_default().push(record);
        }
    }
    by_user.retain(|name, own| deletes_user(image, name, own.iter().copied()));
    if by_user.is_empty() {
        return Vec::new();
    }
    let is_deleted =
        |member: &str| member.strip_prefix("User:").is_some_and(|it| by_user.contains_key(it));
    // The name may still log in by a certificate or a token, and must not gain rights by the deletion.
    let (members, restricting) =
        (image.rows::<RoleMember>(), restricting_roles(image.acls().keys()));
    let left =
        members.keys().filter(|(role, member)| is_deleted(member) && !restricting.contains(role));
    left.map(|key| MetadataRecord::remove_row::<RoleMember>(&key)).collect()
}

/// Applies the initial SCRAM users from a node's settings. Each user has a `generation` number, which is raised to
/// reset its password. Each generation is applied only once in the life of a cluster, so a restart never undoes a later
/// change.
pub(super) fn seed(image: &MetadataImage, seeds: &[UserSeed]) -> Outcome {
    each(seeds, |seed| {
        seed.check()?;
        if seed.is_applied(image) {
            return Ok(Vec::new());
        }
        let UserSeed { name, credentials, generation } = seed;
        let mut records =
            vec![SecurityRecord::Seeded { user: name.clone(), generation: *generation }];
        if *generation > 0 || image.scram_users().get(name).is_none() {
            // A reset also removes the other mechanism's credential, which has the old password.
            records.extend(ScramMechanism::VARIANTS.iter().map(|&mechanism| {
                let credential =
                    credentials.iter().find(|it| it.0 == mechanism).map(|it| it.1.clone());
                SecurityRecord::Scram { user: name.clone(), mechanism, credential }
            }));
        }
        Ok(records)
    })
}

/// The change of a [`CredentialOrigin`] that goes with `record`. With `only_removes`, a new credential gets none.
pub(super) fn origin(
    image: &MetadataImage,
    record: &SecurityRecord,
    only_removes: bool,
) -> Option<MetadataRecord> {
    let SecurityRecord::Scram { user, mechanism, credential } = record else { return None };
    let key = (user.clone(), *mechanism);
    if credential.is_none() {
        let present = image.rows::<CredentialOrigin>().get(&key);
        return present.map(|_| MetadataRecord::remove_row::<CredentialOrigin>(&key));
    }
    let is_new = !only_removes && image.scram_credential(user, *mechanism).is_none();
    is_new.then(|| MetadataRecord::put_row(&key, &CredentialOrigin(image.index)))
}

impl UserSeed {
    pub fn is_applied(&self, image: &MetadataImage) -> bool {
        image.seeded_users().get(&self.name).is_some_and(|applied| applied >= self.generation)
    }

    pub fn check(&self) -> Result<(), Refusal> {
        check_length(UnacceptableCredential, "user name", &self.name)?;
        self.credentials.iter().try_for_each(|(mechanism, it)| check_credential(*mechanism, it))
    }
}

fn check_credential(
    mechanism: ScramMechanism,
    credential: &ScramCredential,
) -> Result<(), Refusal> {
    let ScramCredential { salt, stored_key, server_key, iterations } = credential;
    let (min, max) = ScramCredential::ITERATIONS.into_inner();
    let problem = if *iterations < min {
        format!("Too few iterations: the minimum is {min}")
    } else if *iterations > max {
        format!("Too many iterations: the maximum is {max}")
    } else if !(1..=SALT_SIZE_MAX).contains(&salt.expose().len()) {
        format!("the salt must have 1 to {SALT_SIZE_MAX} bytes")
    } else if [stored_key, server_key].iter().any(|it| it.expose().len() != mechanism.key_size()) {
        format!("the keys of {mechanism} must have {} bytes", mechanism.key_size())
    } else {
        return Ok(());
    };
    refuse(UnacceptableCredential, problem)
}

pub fn check_user_name(name: &str) -> Result<(), Refusal> {
    check_length(UnacceptableCredential, "user name", name)
}
