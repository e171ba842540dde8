//! The routes under `/v1/users`.

use hyper::StatusCode;
use kontiki_schemas::registry::escape;
use schemars::JsonSchema;
use serde::Deserialize;

use super::call::Call;
use super::input::{Body, Change, DryRun, Filtered, Query, contains};
use super::output::{Created, Json, Reply, listing};
use super::problem::Problem;
use crate::metadata::security::{ScramMechanism, SecretBytes};
use crate::service::review::{Concern, Review, names};
use crate::service::user_edit::{NewPassword, UserEdit, UserView};

/// Kafka's lower bound for SCRAM iterations. Both bounds are checked before a password is hashed.
const ITERATIONS_MIN: u32 = 4096;
const ITERATIONS_MAX: u32 = 16384;

#[derive(Clone, Copy, Deserialize, JsonSchema)]
enum Mechanism {
    #[serde(rename = "SCRAM-SHA-256")]
    Sha256,
    #[serde(rename = "SCRAM-SHA-512")]
    Sha512,
}

impl From<Mechanism> for ScramMechanism {
    fn from(mechanism: Mechanism) -> Self {
        match mechanism {
            Mechanism::Sha256 => Self::Sha256,
            Mechanism::Sha512 => Self::Sha512,
        }
    }
}

listing!(UserList { users: UserView });

#[derive(Deserialize, JsonSchema)]
pub(super) struct Filter {
    /// Lists only the users whose name contains this text.
    name: Option<String>,
}

pub(super) async fn list(
    call: Call,
    (Query(filter), Query(page)): Filtered<Filter>,
) -> Reply<UserList> {
    let mut users = call.cluster.list_users(&call.context).await?;
    users.retain(|user| contains(&user.name, filter.name.as_ref()));
    Ok(UserList::page(users, &page))
}

pub(super) async fn describe(call: Call, (): ()) -> Reply<UserView> {
    Ok(Json(call.cluster.describe_user(&call.context, &call.name).await?))
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Password {
    #[schemars(length(min = 1), extend("format" = "password"))]
    password: String,
    /// The SCRAM mechanism to set the password for. Default: both for a new user, and otherwise those that the user already has.
    mechanism: Option<Mechanism>,
    /// The number of password hashing iterations. Default: the user's current count, or 4096.
    #[schemars(range(min = ITERATIONS_MIN, max = ITERATIONS_MAX))]
    iterations: Option<u32>,
}

impl Password {
    fn checked(self, call: &Call) -> Result<NewPassword, Problem> {
        if !call.takes_passwords {
            let detail = "passwords are not accepted over plain HTTP beyond loopback; \
                use admin.listener=https://HOST:PORT, or set admin.plaintext.login=true";
            return Err(Problem::new(StatusCode::FORBIDDEN, detail));
        }
        if self.password.is_empty() {
            return Err(Problem::bad_request("the password is empty"));
        }
        if self.iterations.is_some_and(|it| !(ITERATIONS_MIN..=ITERATIONS_MAX).contains(&it)) {
            let detail = format!("`iterations` must be from {ITERATIONS_MIN} to {ITERATIONS_MAX}");
            return Err(Problem::bad_request(detail));
        }
        Ok(NewPassword {
            password: SecretBytes::new(self.password),
            mechanism: self.mechanism.map(Into::into),
            iterations: self.iterations,
        })
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct CreateUser {
    /// The user name, without the `User:` prefix.
    name: String,
    credential: Password,
}

pub(super) async fn create(
    call: Call,
    (Body(body), Query(DryRun { dry_run })): Change<CreateUser>,
) -> Result<Created<UserView>, Problem> {
    if let Some(mistake) = names::new_user(&body.name).mistake() {
        return Err(Problem::bad_request(mistake));
    }
    let password = body.credential.checked(&call)?;
    if dry_run {
        let edit = UserEdit::Create(&password);
        let view = call.node.check_user_edit(&call.context, &body.name, edit).await?;
        return Ok(Created { view, location: None });
    }
    let view = call.cluster.create_user(&call.context, &body.name, &password).await?;
    Ok(Created { view, location: Some(format!("/v1/users/{}", escape(&body.name))) })
}

pub(super) async fn set_password(
    call: Call,
    (Body(body), Query(DryRun { dry_run })): Change<Password>,
) -> Reply<UserView> {
    let password = body.checked(&call)?;
    if dry_run {
        let edit = UserEdit::SetPassword(&password);
        return Ok(Json(call.node.check_user_edit(&call.context, &call.name, edit).await?));
    }
    Ok(Json(call.cluster.set_password(&call.context, &call.name, &password).await?))
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct Deletion {
    /// Deletes only the credential for this SCRAM mechanism.
    mechanism: Option<Mechanism>,
    /// Leaves the name in its roles, for a user that is created again.
    #[serde(default)]
    keep_roles: bool,
    /// Allows callers to delete their own user.
    #[serde(default)]
    force: bool,
}

pub(super) async fn delete(
    call: Call,
    (Query(query), Query(DryRun { dry_run })): (Query<Deletion>, Query<DryRun>),
) -> Reply<UserView> {
    let (mechanism, names) = (query.mechanism.map(Into::into), [call.name.as_str()]);
    let review = Review::from_iter(
        Box::pin(call.cluster.review_user_deletion(
            &call.context,
            &names,
            mechanism,
            None,
            query.keep_roles,
        ))
        .await,
    );
    if let Some(risk) = review.first(&[Concern::Lockout]).filter(|_| !query.force) {
        return Err(Problem::new(
            StatusCode::CONFLICT,
            format!("{risk}; add ?force=true to confirm"),
        ));
    }
    let view = match dry_run {
        true => {
            call.node
                .check_user_edit(&call.context, &call.name, UserEdit::Delete(mechanism))
                .await?
        }
        false => {
            call.cluster.delete_user(&call.context, &call.name, mechanism, query.keep_roles).await?
        }
    };
    Ok(Json(UserView { warnings: [review.texts(), view.warnings].concat(), ..view }))
}
