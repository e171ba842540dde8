//! Listing, creating, changing and deleting SCRAM users.

use super::{ClusterService, Result};
use crate::metadata::security::{ScramMechanism, ScramUser};
use crate::protocol::ErrorCode::DuplicateResource;
use crate::service::AclOperation::{Alter, Describe};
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
    /// its connections. Its ACLs, roles, quotas and delegation tokens remain.
    pub async fn delete_user(
        &self,
        context: &RequestContext,
        name: &str,
        mechanism: Option<ScramMechanism>,
    ) -> Result<UserView> {
        let deleted = self.edit_user(context, name, UserEdit::Delete(mechanism)).await;
        self.confirmed(context, deleted).await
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
        let admin = self.admin_for(context, Alter, Resource::Cluster).await?;
        let (change, user) = plan_change(user, edit);
        match admin.alter_users(vec![change]).await?.into_iter().find_map(|result| result.err()) {
            None => Ok(UserView::from(user).reviewed(edit)),
            Some(refusal) if refusal.code == DuplicateResource => Err(already_exists(&user.name)),
            Some(refusal) => Err(refusal.into()),
        }
    }
}
