//! The `users` section of `kontiki apply`.

use std::collections::{BTreeMap, BTreeSet};

use super::Target;
use super::file::{At, User};
use super::manifest::{Manifest, at};
use super::plan::{Action, Change, KEPT, Planner};
use super::steps::Step;
use crate::cli::error::Failure;
use crate::cli::output::count;
use crate::cli::password;
use crate::cluster::review::Remains;
use crate::controller::roles::RoleChange;
use crate::metadata::security::SecretBytes;
use crate::service::review::names;
use crate::service::user_edit::NewPassword;

/// Takes out of `remains` what `changes` remove.
fn forget_removed(changes: &[Change], remains: &mut Remains) {
    let mut acls = BTreeSet::new();
    for change in changes {
        match &change.step {
            Step::RemoveAcl(acl) => _ = acls.insert(acl),
            Step::Role(name, RoleChange::Delete) => _ = remains.roles.remove(name),
            Step::Role(name, RoleChange::RemoveMembers(removed)) => {
                remains.roles.entry(name.clone()).or_default().retain(|it| !removed.contains(it));
            }
            Step::Quota(quota) if change.action == Action::Delete => {
                remains.quotas.retain(|it| *it != quota.entity);
            }
            _ => {}
        }
    }
    remains.acls.retain(|it| !acls.contains(it));
}

fn password_of(user: &User) -> Result<SecretBytes, String> {
    match (&user.password_env, &user.password_file) {
        (Some(name), _) => {
            let text = std::env::var(name)
                .map_err(|_| format!("the variable {name} is not set, or is no text"))?;
            password::only_line(&text).map_err(|error| format!("the variable {name}: {error}"))
        }
        (_, Some(path)) => {
            password::from_file(path).map_err(|error| format!("{}: {error}", path.display()))
        }
        _ => Err("it needs password_env or password_file".to_owned()),
    }
}

impl Planner<'_> {
    /// Returns those of the `present` users whose passwords are to be set.
    async fn outdated_passwords(
        &mut self,
        wanted: &BTreeMap<String, At<User>>,
        present: &BTreeSet<String>,
    ) -> Result<BTreeSet<String>, Failure> {
        let named = wanted.iter().filter(|(name, At { value, .. })| {
            present.contains(*name)
                && (value.password_env.is_some() || value.password_file.is_some())
        });
        if self.options.update_passwords || self.options.keep_passwords {
            return Ok(named
                .filter(|_| self.options.update_passwords)
                .map(|it| it.0.clone())
                .collect());
        }
        let (mut passwords, mut unset) = (BTreeMap::new(), 0);
        for (name, At { line, value: user }) in named {
            match password_of(user) {
                Ok(password) => _ = passwords.insert(name.as_str(), password),
                // An export names a variable for each user.
                Err(_)
                    if user
                        .password_env
                        .as_ref()
                        .is_some_and(|it| std::env::var_os(it).is_none()) =>
                {
                    unset += 1
                }
                Err(problem) => self
                    .plan
                    .problems
                    .push(at(*line, format!("user {name}: {problem}; or pass --keep-passwords"))),
            }
        }
        self.plan.warnings.extend((unset > 0).then(|| {
            format!(
                "{} not compared or set, for lack of the variable in password_env",
                count(unset, "password")
            )
        }));
        if passwords.is_empty() {
            return Ok(BTreeSet::new());
        }
        let Target { service, context, .. } = self.target;
        let passwords = passwords.iter().map(|(name, it)| (*name, it)).collect();
        match service.with_other_passwords(context, &passwords).await {
            Err(error) if !error.may_be_outage() => {
                let remedy = "pass --keep-passwords or --update-passwords";
                self.plan.problems.push(format!("cannot compare the passwords: {error}; {remedy}"));
                Ok(BTreeSet::new())
            }
            outdated => Ok(outdated?),
        }
    }

    /// Plans the new users and passwords, and returns the users to prune.
    pub(super) async fn users(
        &mut self,
        wanted: &BTreeMap<String, At<User>>,
    ) -> Result<BTreeSet<String>, Failure> {
        let mut present = BTreeSet::from_iter(
            self.target.admin.describe_users().await?.into_iter().map(|it| it.name),
        );
        let outdated = Box::pin(self.outdated_passwords(wanted, &present)).await?;
        for (name, At { line, value: user }) in wanted {
            let (exists, subject) = (present.remove(name), format!("user {name}"));
            if exists && !outdated.contains(name) {
                continue;
            }
            if !exists {
                self.note(Some(*line), Some(&subject), names::new_user(name));
            }
            match password_of(user).map(|password| NewPassword {
                password,
                mechanism: None,
                iterations: None,
            }) {
                Err(problem) => self.plan.problems.push(at(*line, format!("{subject}: {problem}"))),
                Ok(new) if exists => self.add(
                    Action::Change,
                    subject,
                    Some(*line),
                    vec!["password".to_owned()],
                    Step::SetPassword(name.clone(), new),
                ),
                Ok(new) => self.add(
                    Action::Create,
                    subject,
                    Some(*line),
                    Vec::new(),
                    Step::CreateUser(name.clone(), new),
                ),
            }
        }
        present.retain(|name| self.options.prunes_user(name));
        Ok(present)
    }

    /// Must follow all other planning, because its review names what the users leave behind.
    pub(super) async fn prune_users(
        &mut self,
        present: BTreeSet<String>,
        manifest: &Manifest,
    ) -> Result<(), Failure> {
        if present.is_empty() {
            return Ok(());
        }
        let (Target { service, context, .. }, names) =
            (self.target, Vec::from_iter(present.iter().map(String::as_str)));
        let login =
            self.options.login.as_ref().map(|(name, mechanism)| (name.as_str(), *mechanism));
        // Nothing outside the prefix changes.
        let mut outside = match self.options.prefix {
            Some(_) => service.roles(context).await?,
            None => Default::default(),
        };
        outside.retain(|role, _| !self.options.prefix().has_principal(role));
        let kept = |name: &str| {
            let outside = outside.iter().filter(|it| it.1.contains(&format!("User:{name}")));
            [manifest.roles_of(name), outside.map(|it| it.0.clone()).collect()].concat()
        };
        let changes = &self.plan.changes;
        let forget = |remains: &mut Remains| {
            forget_removed(changes, remains);
            remains.roles.retain(|role, _| !outside.contains_key(role));
            remains
                .roles
                .retain(|role, _| manifest.roles.as_ref().is_none_or(|it| !it.contains_key(role)));
        };
        let reviews =
            service.review_user_deletion_with(context, &names, None, login, &forget).await;
        for (name, review) in present.into_iter().zip(reviews) {
            if let Some(reason) = review.first(&KEPT) {
                self.plan.warnings.push(format!(
                    "--prune keeps user {name}: {reason}; to delete it, use `kontiki user delete`"
                ));
                continue;
            }
            self.note(None, None, review);
            self.add(
                Action::Delete,
                format!("user {name}"),
                None,
                Vec::new(),
                Step::DeleteUser(name.clone(), kept(&name)),
            );
        }
        Ok(())
    }
}
