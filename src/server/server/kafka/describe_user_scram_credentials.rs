//! DescribeUserScramCredentials: the mechanisms and iteration counts of users.

use std::collections::BTreeMap;

use super::dispatch::{Call, Reply};
use super::refusal::{DONE, Outcome, outcome_of, refused};
use crate::metadata::security::ScramUser;
use crate::protocol::ErrorCode::{DuplicateResource, ResourceNotFound};
use crate::protocol::kafka::{
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
    DescribedScramCredential, DescribedScramUser,
};

pub(super) async fn handle(
    call: Call,
    request: DescribeUserScramCredentialsRequest,
) -> Reply<DescribeUserScramCredentialsResponse> {
    let mut mentions = BTreeMap::<&str, usize>::new();
    for user in request.users.iter().flatten() {
        *mentions.entry(user.name.as_str()).or_default() += 1;
    }
    let (outcome, results) = match call.service().describe_users(&call.context) {
        Ok(users) if mentions.is_empty() => (DONE, users.iter().map(described).collect()),
        Ok(users) => (DONE, mentions.into_iter().map(|it| find(&users, it)).collect()),
        Err(refusal) => {
            let results =
                mentions.into_keys().map(|name| failed(name, (refusal.code.code(), None)));
            (outcome_of(&refusal), results.collect())
        }
    };
    let (error_code, error_message) = outcome;
    DescribeUserScramCredentialsResponse {
        error_code,
        error_message,
        results,
        ..Default::default()
    }
    .into()
}

fn find(sorted: &[ScramUser], (name, mentions): (&str, usize)) -> DescribedScramUser {
    match sorted.binary_search_by(|user| user.name.as_str().cmp(name)) {
        _ if mentions > 1 => failed(name, refused(DuplicateResource, "the user is named twice")),
        Ok(position) => described(&sorted[position]),
        Err(_) => failed(name, refused(ResourceNotFound, "the user does not exist")),
    }
}

fn described(user: &ScramUser) -> DescribedScramUser {
    let credentials = user.iterations.iter().map(|(mechanism, count)| DescribedScramCredential {
        mechanism: mechanism.code(),
        iterations: i32::try_from(*count).unwrap_or(i32::MAX),
    });
    DescribedScramUser {
        user: user.name.clone().into(),
        credential_infos: credentials.collect(),
        ..Default::default()
    }
}

fn failed(name: &str, (error_code, error_message): Outcome) -> DescribedScramUser {
    let user = name.to_owned().into();
    DescribedScramUser { user, error_code, error_message, credential_infos: Vec::new() }
}
