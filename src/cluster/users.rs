//! Listing, creating, changing and deleting SCRAM users.

use std::collections::{BTreeMap, BTreeSet};

use super::{ClusterService, Result};
use crate::controller::SecurityRequest;
use crate::controller::roles::{ChangeRole, RoleChange};
use crate::metadata::roles::Roles;
use crate::metadata::security::{ScramCredential, ScramMechanism, ScramUser, SecretBytes};
use crate::protocol::ErrorCode::{DuplicateResource, UnknownServerError};
use crate::service::AclOperation::{Alter, Describe};
use crate::service::key_comparison::{CompareKeys, Compared};
use crate::service::user_edit::{
    NewPassword, UserEdit, UserView, already_exists, not_found, plan_change,
};
use crate::service::{RequestContext, Resource};

impl ClusterService {
    pub async fn list_users(&self, context: &RequestContext) -> Result<Vec<UserView>> {
        Ok(self.users(context).await?.into_iter().map(UserView::from).collect())
    }

    pub async fn describe_user(&self, context: &RequestContext, name: &str) -> Result<UserView> {
        Ok(self.user(context, name).await?.into())
    }

    pub async fn create_user(
        &self,
        context: &RequestContext,
        name: &str,
        new: &NewPassword,
    ) -> Result<UserView> {
        let user = ScramUser { name: name.to_owned(), iterations: Default::default() };
        self.change_user(context, user, UserEdit::Create(new)).await
    }

    pub async fn set_password(
        &self,
        context: &RequestContext,
        name: &str,
        new: &NewPassword,
    ) -> Result<UserView> {
        let user = self.edit_user(context, name, UserEdit::SetPassword(new)).await?;
        self.confirm_revocation(context).await.map(|()| user)
    }

    /// Deletes a user's credential for `mechanism`, or all its credentials if that is `None`. Brokers close
    /// its connections. With its last credential go its delegation tokens and, unless `keeps_roles`, its places in
    /// roles. Its ACLs and quotas remain.
    pub async fn delete_user(
        &self,
        context: &RequestContext,
        name: &str,
        mechanism: Option<ScramMechanism>,
        keeps_roles: bool,
    ) -> Result<UserView> {
        let mut roles = if keeps_roles { self.roles(context).await? } else { Roles::new() };
        roles.retain(|_, members| members.contains(&format!("User:{name}")));
        let kept = Vec::from_iter(roles.into_keys());
        let deleted = self.delete_user_from(context, name, mechanism, &kept).await;
        self.confirmed(context, deleted).await
    }

    /// As [`ClusterService::delete_user`], but `name` stays a member of exactly the roles `kept`. The caller must end
    /// with [`ClusterService::confirm_revocation`].
    pub async fn delete_user_from(
        &self,
        context: &RequestContext,
        name: &str,
        mechanism: Option<ScramMechanism>,
        kept: &[String],
    ) -> Result<UserView> {
        let user = self.edit_user(context, name, UserEdit::Delete(mechanism)).await?;
        for (done, role) in kept.iter().enumerate() {
            let change = RoleChange::AddMembers([user.principal.clone()].into());
            let request = ChangeRole { name: role.clone(), change, dry_run: false };
            self.submit_role(context, &request).await.map_err(|error| {
                let (code, roles) =
                    (error.code().unwrap_or(UnknownServerError), kept[done..].join(", "));
                super::refused(
                    code,
                    format!("user {name} was deleted, but has left these roles: {roles}; {error}"),
                )
            })?;
        }
        Ok(user)
    }

    /// Returns those of the stored users in `passwords` that have a credential with another password.
    pub async fn with_other_passwords(
        &self,
        context: &RequestContext,
        passwords: &BTreeMap<&str, &SecretBytes>,
    ) -> Result<BTreeSet<String>> {
        let mut keys = Vec::new();
        for name in passwords.keys() {
            keys.extend(
                ScramMechanism::VARIANTS
                    .iter()
                    .map(|it| ((*name).to_owned(), *it, SecretBytes::new(""))),
            );
        }
        // The first answer tells the salts.
        let salts = self.source.call(context, CompareKeys { keys: keys.clone() }).await?;
        for ((name, mechanism, key), found) in keys.iter_mut().zip(salts) {
            if let Some(Compared { salt, iterations, .. }) = found {
                let password = passwords[name.as_str()].expose();
                *key =
                    ScramCredential::from_password(*mechanism, password, salt.expose(), iterations)
                        .stored_key;
            }
        }
        let compared = self.source.call(context, CompareKeys { keys: keys.clone() }).await?;
        let differing = keys
            .into_iter()
            .zip(compared)
            .filter(|(_, found)| found.as_ref().is_some_and(|it| !it.is_equal));
        Ok(differing.map(|((name, ..), _)| name).collect())
    }

    /// Changes an existing user. The caller must end with [`ClusterService::confirm_revocation`].
    pub async fn edit_user(
        &self,
        context: &RequestContext,
        name: &str,
        edit: UserEdit<'_>,
    ) -> Result<UserView> {
        let user = self.user(context, name).await?;
        if matches!(edit, UserEdit::SetPassword(_)) {
            self.connect_for_confirmation().await?;
        }
        self.change_user(context, user, edit).await
    }

    /// The dry run of [`ClusterService::delete_user`].
    pub async fn check_user_deletion(
        &self,
        context: &RequestContext,
        name: &str,
        mechanism: Option<ScramMechanism>,
    ) -> Result<UserView> {
        let user = self.user(context, name).await?;
        self.check_access(context, Alter, Resource::Cluster).await?;
        if let Some(absent) = mechanism.filter(|it| !user.iterations.contains_key(it)) {
            let message = format!("user {name:?} has no {absent} credential");
            return Err(super::refused(crate::protocol::ErrorCode::ResourceNotFound, message));
        }
        Ok(UserView::from(plan_change(user, UserEdit::Delete(mechanism)).1))
    }

    async fn users(&self, context: &RequestContext) -> Result<Vec<ScramUser>> {
        self.admin_for(context, Describe, Resource::Cluster).await?.describe_users().await
    }

    async fn user(&self, context: &RequestContext, name: &str) -> Result<ScramUser> {
        let found = self.users(context).await?.into_iter().find(|user| user.name == name);
        found.ok_or_else(|| not_found(name))
    }

    /// Applies `edit` to the user's SCRAM credentials, and returns the user after the change.
    async fn change_user(
        &self,
        context: &RequestContext,
        user: ScramUser,
        edit: UserEdit<'_>,
    ) -> Result<UserView> {
        self.policy.authorize(context, Alter, Resource::Cluster)?;
        let (change, user) = plan_change(user, edit);
        let results =
            self.source.change_access(context, SecurityRequest::AlterUsers(vec![change])).await?;
        match results.into_iter().find_map(|result| result.err()) {
            None => Ok(UserView::from(user).reviewed(edit)),
            Some(refusal) if refusal.code == DuplicateResource => Err(already_exists(&user.name)),
            Some(refusal) => Err(refusal.into()),
        }
    }
}
