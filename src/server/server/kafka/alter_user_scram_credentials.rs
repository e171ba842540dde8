//! AlterUserScramCredentials: one change and one result per user. The salted password is not forwarded or stored.

use std::collections::BTreeMap;

use super::dispatch::{Call, Reply};
use super::refusal::{each, filled_in, outcome};
use crate::controller::{Refusal, UserChange};
use crate::metadata::security::{ScramCredential, ScramMechanism};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, AlteredScramUser,
    ScramUpsertion,
};
use crate::service::AclOperation::Alter;

pub(super) async fn handle(
    call: Call,
    request: AlterUserScramCredentialsRequest,
) -> Reply<AlterUserScramCredentialsResponse> {
    let mut by_user = BTreeMap::<&str, Vec<_>>::new();
    for deletion in &request.deletions {
        by_user.entry(deletion.name.as_str()).or_default().push((deletion.mechanism, None));
    }
    for upsertion in &request.upsertions {
        let asked = (upsertion.mechanism, Some(upsertion));
        by_user.entry(upsertion.name.as_str()).or_default().push(asked);
    }
    let results = each(alter(&call, &by_user).await, by_user.len());
    let results = by_user.into_keys().zip(results).map(|(user, result)| {
        let (error_code, error_message) = outcome(result);
        AlteredScramUser { user: user.to_owned().into(), error_code, error_message }
    });
    AlterUserScramCredentialsResponse { results: results.collect(), ..Default::default() }.into()
}

/// One requested change: the code of a SCRAM mechanism and its new credential, or `None` to delete the
/// credential.
type Asked<'a> = (i8, Option<&'a ScramUpsertion>);

async fn alter(
    call: &Call,
    by_user: &BTreeMap<&str, Vec<Asked<'_>>>,
) -> Result<Vec<Result<(), Refusal>>, Refusal> {
    // Keys are derived only for a caller that may store them.
    call.service().cluster_wide_view(&call.context, Alter)?;
    let checked: Vec<_> = by_user.iter().map(|(name, asked)| change(name, asked)).collect();
    let changes = checked.iter().flatten().cloned().collect();
    let results = call.service().alter_users(&call.context, changes).await?;
    Ok(filled_in(checked, results).collect())
}

fn change(name: &str, asked: &[Asked<'_>]) -> Result<UserChange, Refusal> {
    let [(mechanism, upsertion)] = *asked else {
        let message = "a user may appear only once in a request; send one request per mechanism";
        return Err(Refusal::new(ErrorCode::DuplicateResource, message));
    };
    let mechanism = ScramMechanism::from_code(mechanism).ok_or_else(|| {
        let message = format!("unknown SCRAM mechanism {mechanism}");
        Refusal::new(ErrorCode::UnsupportedSaslMechanism, message)
    })?;
    if upsertion.is_some_and(|it| it.salted_password.is_empty()) {
        return Err(Refusal::new(
            ErrorCode::UnacceptableCredential,
            "the salted password is empty",
        ));
    }
    let credential = upsertion.map(|it| {
        let iterations = u32::try_from(it.iterations).unwrap_or(0);
        ScramCredential::from_salted_password(mechanism, &it.salted_password, &it.salt, iterations)
    });
    Ok(UserChange {
        name: name.to_owned(),
        credentials: vec![(mechanism, credential)],
        exists: None,
    })
}
