//! SCRAM users. Passwords are hashed here, so only the derived keys are sent.

use schemars::JsonSchema;
use serde::Serialize;

use super::{ClusterService, Error, Result, refused};
use crate::controller::UserChange;
use crate::metadata::security::{ScramCredential, ScramMechanism, ScramUser, SecretBytes};
use crate::protocol::ErrorCode::{DuplicateResource, ResourceNotFound};
use crate::security::sasl::scram::random_salt;
use crate::service::AclOperation::{Alter, Describe};
use crate::service::{RequestContext, Resource};

#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct UserView {
    pub(crate) name: String,
    /// The name in ACLs and `super.users`.
    pub(crate) principal: String,
    /// Empty after a deletion.
    pub(crate) credentials: Vec<CredentialView>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct CredentialView {
    pub(crate) mechanism: &'static str,
    pub(crate) iterations: u32,
}

#[derive(Debug)]
pub(crate) struct NewPassword {
    pub(crate) password: SecretBytes,
    /// `None`: the mechanisms that the user has, or both for a new user.
    pub(crate) mechanism: Option<ScramMechanism>,
    /// `None` keeps the current count.
    pub(crate) iterations: Option<u32>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum UserEdit<'a> {
    Create(&'a NewPassword),
    SetPassword(&'a NewPassword),
    /// One credential, or all.
    Delete(Option<ScramMechanism>),
}

impl From<ScramUser> for UserView {
    fn from(ScramUser { name, iterations }: ScramUser) -> Self {
        let credentials = iterations.into_iter().map(|(mechanism, iterations)| CredentialView {
            mechanism: mechanism.name(),
            iterations,
        });
        Self { principal: format!("User:{name}"), name, credentials: credentials.collect() }
    }
}

pub(crate) fn check_new_name(text: &str) -> Result<(), &'static str> {
    if text.starts_with("User:") {
        Err("give the name without `User:`")
    } else if text == "*" {
        Err("in ACLs, * stands for every user; choose another name")
    } else if text == "ANONYMOUS" {
        Err("ANONYMOUS is the user of clients that do not authenticate; choose another name")
    } else if text.is_empty() || text.trim() != text || text.contains(char::is_control) {
        Err("a name must not be empty, have spaces around it, or contain control characters")
    } else {
        Ok(())
    }
}

impl ClusterService {
    pub(crate) async fn list_users(&self, context: &RequestContext) -> Result<Vec<UserView>> {
        Ok(self.users(context).await?.into_iter().map(UserView::from).collect())
    }

    pub(crate) async fn describe_user(
        &self,
        context: &RequestContext,
        name: &str,
    ) -> Result<UserView> {
        Ok(self.user(context, name).await?.into())
    }

    pub(crate) async fn create_user(
        &self,
        context: &RequestContext,
        name: &str,
        new: &NewPassword,
    ) -> Result<UserView> {
        let user = ScramUser { name: name.to_owned(), iterations: Default::default() };
        self.change_user(context, user, UserEdit::Create(new)).await
    }

    pub(crate) async fn set_password(
        &self,
        context: &RequestContext,
        name: &str,
        new: &NewPassword,
    ) -> Result<UserView> {
        let user = self.user(context, name).await?;
        self.change_user(context, user, UserEdit::SetPassword(new)).await
    }

    /// Deletes one credential of a user, or all. ACLs, quotas and tokens stay.
    pub(crate) async fn delete_user(
        &self,
        context: &RequestContext,
        name: &str,
        mechanism: Option<ScramMechanism>,
    ) -> Result<UserView> {
        let user = self.user(context, name).await?;
        self.change_user(context, user, UserEdit::Delete(mechanism)).await
    }

    async fn users(&self, context: &RequestContext) -> Result<Vec<ScramUser>> {
        self.admin_for(context, Describe, Resource::Cluster).await?.describe_users().await
    }

    async fn user(&self, context: &RequestContext, name: &str) -> Result<ScramUser> {
        let found = self.users(context).await?.into_iter().find(|user| user.name == name);
        found.ok_or_else(|| not_found(name))
    }

    /// Returns the user after the change.
    async fn change_user(
        &self,
        context: &RequestContext,
        user: ScramUser,
        edit: UserEdit<'_>,
    ) -> Result<UserView> {
        let admin = self.admin_for(context, Alter, Resource::Cluster).await?;
        let (change, user) = plan_change(user, edit);
        match admin.alter_users(vec![change]).await?.into_iter().find_map(|result| result.err()) {
            None => Ok(user.into()),
            Some(refusal) if refusal.code == DuplicateResource => Err(already_exists(&user.name)),
            Some(refusal) => Err(refusal.into()),
        }
    }
}

/// The request for the controller, and the user after it.
pub(in crate::service) fn plan_change(
    mut user: ScramUser,
    edit: UserEdit<'_>,
) -> (UserChange, ScramUser) {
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

pub(in crate::service) fn not_found(name: &str) -> Error {
    let message = format!("user {name} does not exist; `kontiki user list` shows the SCRAM users");
    refused(ResourceNotFound, message)
}

pub(in crate::service) fn already_exists(name: &str) -> Error {
    let message =
        format!("user {name} already exists; `kontiki user set-password` changes its password");
    refused(DuplicateResource, message)
}
