//! Changes to SCRAM users. Passwords are hashed here, so only the derived keys are sent.

use schemars::JsonSchema;
use serde::Serialize;

use super::review::names;
use crate::client::Error;
use crate::controller::{Refusal, UserChange};
use crate::metadata::security::{ScramCredential, ScramMechanism, ScramUser, SecretBytes};
use crate::protocol::ErrorCode::{DuplicateResource, ResourceNotFound};
use crate::security::sasl::scram::random_salt;

#[derive(Debug, Serialize, JsonSchema)]
pub struct UserView {
    pub name: String,
    /// The user's principal, as it is written in ACLs and `super.users`.
    pub principal: String,
    /// The user's SCRAM credentials. Empty after the user is deleted.
    pub credentials: Vec<CredentialView>,
    /// Warnings about the change. Present only in the response to one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct CredentialView {
    pub mechanism: &'static str,
    pub iterations: u32,
}

#[derive(Debug)]
pub struct NewPassword {
    pub password: SecretBytes,
    /// The mechanism to set the password for. If `None`, all mechanisms that the user already has,
    /// or both for a new user.
    pub mechanism: Option<ScramMechanism>,
    /// The SCRAM iteration count. If `None`, the current count is kept, or the default is used for
    /// a new credential.
    pub iterations: Option<u32>,
}

#[derive(Debug, Clone, Copy)]
pub enum UserEdit<'a> {
    Create(&'a NewPassword),
    SetPassword(&'a NewPassword),
    /// Deletes the user's credential for the given mechanism, or all credentials if `None`.
    Delete(Option<ScramMechanism>),
}

impl From<ScramUser> for UserView {
    fn from(ScramUser { name, iterations }: ScramUser) -> Self {
        let credentials = iterations.into_iter().map(|(mechanism, iterations)| CredentialView {
            mechanism: mechanism.name(),
            iterations,
        });
        Self {
            principal: format!("User:{name}"),
            name,
            credentials: credentials.collect(),
            warnings: Vec::new(),
        }
    }
}

impl UserView {
    /// Adds the warnings about `edit`, whose result this view shows. Those about a deletion need the brokers' settings,
    /// so `cluster` adds them.
    pub fn reviewed(mut self, edit: UserEdit<'_>) -> Self {
        match edit {
            UserEdit::Create(_) => self.warnings = names::new_user(&self.name).texts(),
            UserEdit::SetPassword(new) if new.mechanism.is_some() && self.credentials.len() > 1 => {
                let warning =
                    "the other mechanism keeps its password; omit the mechanism to change both";
                self.warnings.push(warning.to_owned());
            }
            UserEdit::SetPassword(_) | UserEdit::Delete(_) => {}
        }
        self
    }
}

/// Computes the change to send to the controller for `edit`, and the user as it will be after that
/// change.
pub fn plan_change(mut user: ScramUser, edit: UserEdit<'_>) -> (UserChange, ScramUser) {
    let (mechanism, new) = match edit {
        UserEdit::Create(new) | UserEdit::SetPassword(new) => (new.mechanism, Some(new)),
        UserEdit::Delete(mechanism) => (mechanism, None),
    };
    let exists = !user.iterations.is_empty();
    let mechanisms = match mechanism {
        Some(mechanism) => vec![mechanism],
        None if exists => user.iterations.keys().copied().collect(),
        None => ScramMechanism::VARIANTS.to_vec(),
    };
    let mut credentials = Vec::new();
    for mechanism in mechanisms {
        let current = user.iterations.remove(&mechanism);
        let credential = new.map(|new| {
            let count = new.iterations.or(current).unwrap_or(ScramCredential::DEFAULT_ITERATIONS);
            user.iterations.insert(mechanism, count);
            ScramCredential::from_password(mechanism, new.password.expose(), &random_salt(), count)
        });
        credentials.push((mechanism, credential));
    }
    (UserChange { name: user.name.clone(), credentials, exists: Some(exists) }, user)
}

pub fn not_found(name: &str) -> Error {
    let message = format!("user {name} does not exist; `kontiki user list` shows the SCRAM users");
    Refusal::new(ResourceNotFound, message).into()
}

pub fn already_exists(name: &str) -> Error {
    let message =
        format!("user {name} already exists; `kontiki user set-password` changes its password");
    Refusal::new(DuplicateResource, message).into()
}
