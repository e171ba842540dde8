//! Compares a `kontiki apply` file with the cluster and plans the changes, without making any.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde::Serialize;

use super::export::{is_managed_config, replication_factor, stored_acls};
use super::file::{At, User};
use super::manifest::{Manifest, at};
use super::steps::Step;
use super::{Options, Target, subjects};
use crate::cli::error::Failure;
use crate::cli::output::count;
use crate::cli::password;
use crate::cli::schema::remote::Remote;
use crate::client::{NewTopic, StartAt};
use crate::cluster::acls::sample_name;
use crate::controller::{ConfigOperation, QuotaChange};
use crate::metadata::security::{
    AclBinding, AclFilter, QuotaEntity, QuotaKey, QuotaValues, SecretBytes,
};
use crate::protocol::native::TopicView;
use crate::security::acl::AclIndex;
use crate::service::user_edit::NewPassword;
use crate::service::wording::sentence;
use crate::types::ConfigResource;
use crate::types::units::with_unit;

/// The kind of a planned change. Changes are applied in the order of these variants.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Action {
    Create,
    Change,
    Delete,
}

#[derive(Serialize)]
pub(super) struct Change {
    pub(super) action: Action,
    pub(super) subject: String,
    pub(super) details: Vec<String>,
    /// The line of the file that causes this change, if any.
    pub(super) line: Option<u64>,
    #[serde(skip)]
    pub(super) step: Step,
}

#[derive(Default, Serialize)]
pub(super) struct Plan {
    pub(super) changes: Vec<Change>,
    /// Why the file cannot be applied.
    pub(super) problems: Vec<String>,
    pub(super) warnings: Vec<String>,
    pub(super) applied: bool,
}

struct Planner<'a> {
    target: &'a Target,
    options: Options,
    plan: Plan,
}

pub(super) async fn plan(
    target: &Target,
    manifest: &Manifest,
    options: Options,
) -> Result<Plan, Failure> {
    let mut planner = Planner { target, options, plan: Plan::default() };
    if let Some(topics) = &manifest.topics {
        Box::pin(planner.topics(topics)).await?;
    }
    if let Some(wanted) = &manifest.subjects {
        let part =
            Box::pin(subjects::plan::plan(&Remote::new(&target.admin), wanted, options.prune))
                .await?;
        planner.plan.changes.extend(part.changes);
        planner.plan.problems.extend(part.problems);
        planner.plan.warnings.extend(part.warnings);
    }
    if let Some(users) = &manifest.users {
        Box::pin(planner.users(users, &manifest.path)).await?;
    }
    if let Some(quotas) = &manifest.quotas {
        Box::pin(planner.quotas(quotas)).await?;
    }
    // Last, because they can take rights from this command.
    if let Some(acls) = &manifest.acls {
        Box::pin(planner.acls(acls)).await?;
    }
    planner.plan.changes.sort_by_key(|it| match (it.action, &it.step) {
        // A level is set before the versions that it judges.
        (Action::Change, Step::Registry(_)) => (Action::Create, false),
        // The caller may be among the deleted users.
        (action, step) => (action, matches!(step, Step::DeleteUser(_))),
    });
    Ok(planner.plan)
}

fn password_of(user: &User, file: &Path) -> Result<SecretBytes, String> {
    match (&user.password_env, &user.password_file) {
        (Some(name), _) => {
            let text = std::env::var(name)
                .map_err(|_| format!("the variable {name} is not set, or is no text"))?;
            password::only_line(&text).map_err(|error| format!("the variable {name}: {error}"))
        }
        (_, Some(path)) => {
            let path = file.parent().unwrap_or(file).join(path);
            password::from_file(&path).map_err(|error| format!("{}: {error}", path.display()))
        }
        _ => Err("it needs password_env or password_file".to_owned()),
    }
}

impl Planner<'_> {
    fn add(
        &mut self,
        action: Action,
        subject: String,
        line: Option<u64>,
        details: Vec<String>,
        step: Step,
    ) {
        self.plan.changes.push(Change { action, subject, details, line, step });
    }

    fn loses(&mut self, loss: String) {
        self.plan
            .problems
            .extend((!self.options.accept_loss).then(|| format!("{loss}; pass --accept-loss")));
    }

    async fn topics(&mut self, wanted: &BTreeMap<String, At<NewTopic>>) -> Result<(), Failure> {
        let Target { admin, service, context } = self.target;
        let mut present = admin.describe_cluster().await?.topics;
        for (name, At { line, value: topic }) in wanted {
            if let Some(old) = present.remove(name) {
                Box::pin(self.topic(*line, topic, &old)).await;
                continue;
            }
            let sizes = [
                topic.partitions.map(|it| format!("partitions: {it}")),
                topic.replication_factor.map(|it| format!("replication_factor: {it}")),
            ];
            let configs = topic.configs.iter().map(|(key, value)| {
                format!("{key}: {}", with_unit(key, value).as_ref().unwrap_or(value))
            });
            let details = sizes.into_iter().flatten().chain(configs).collect();
            self.add(
                Action::Create,
                format!("topic {name}"),
                Some(*line),
                details,
                Step::CreateTopic(topic.clone()),
            );
        }
        // Those of the cluster itself, a registry and other tools start with an underscore.
        present.retain(|name, _| self.options.prune && !name.starts_with('_'));
        if !present.is_empty() {
            for mirror in service.list_links(context).await?.iter().flat_map(|it| &it.mirrors) {
                present.remove(&*mirror.topic);
            }
        }
        for name in present.into_keys() {
            let places = admin.find_places(&name, &[], StartAt::Latest).await?;
            let records =
                places.values().map(|it| usize::try_from(it.end - it.start).unwrap_or(0)).sum();
            // An empty topic can get records before it is deleted.
            let loss = format!(
                "this deletes up to {}, and any written meanwhile",
                count(records, "record")
            );
            self.loses(format!("topic {name}: {loss}"));
            self.add(
                Action::Delete,
                format!("topic {name}"),
                None,
                vec![loss],
                Step::DeleteTopic(name),
            );
        }
        Ok(())
    }

    async fn topic(&mut self, line: u64, topic: &NewTopic, old: &TopicView) {
        let (name, subject) = (&topic.name, format!("topic {}", topic.name));
        let partitions = i32::try_from(old.partitions.len()).unwrap_or(i32::MAX);
        match topic.partitions {
            Some(new) if new > partitions => {
                let detail =
                    format!("partitions: {partitions} -> {new}; keys may go to other partitions");
                self.add(
                    Action::Change,
                    subject.clone(),
                    Some(line),
                    vec![detail],
                    Step::AddPartitions(name.clone(), new),
                );
            }
            Some(new) if new < partitions => self.plan.problems.push(at(
                line,
                format!("{subject} has {partitions} partitions, and cannot shrink to {new}"),
            )),
            _ => {}
        }
        let factor = replication_factor(old);
        if let Some(new) = topic.replication_factor.filter(|it| it.unsigned_abs() != factor) {
            self.plan.problems.push(at(line, format!("{subject} has replication factor {factor}, not {new}; change it with `kontiki topic alter`")));
        }
        let changed =
            topic.configs.iter().filter(|(key, value)| old.configs.get(key) != Some(value));
        let mut operations = Vec::from_iter(
            changed.map(|(key, value)| (key.clone(), ConfigOperation::Set(value.clone()))),
        );
        for key in old
            .configs
            .keys()
            .filter(|key| is_managed_config(key) && topic.configs.iter().all(|it| it.0 != **key))
        {
            match self.options.prune {
                true => operations.push((key.clone(), ConfigOperation::Delete)),
                false => self.plan.warnings.push(format!(
                    "{subject} keeps {key}, which the file lacks; --prune resets it"
                )),
            }
        }
        if operations.is_empty() {
            return;
        }
        let resource = ConfigResource::Topic(name.as_str().into());
        let planned =
            self.target.service.plan_configs(&self.target.context, &resource, &operations).await;
        planned
            .iter()
            .filter(|it| it.loss.is_some())
            .for_each(|it| self.loses(at(line, format!("{subject}: {it}"))));
        let details =
            planned
                .iter()
                .map(|it| {
                    if it.unchanged { format!("{it}, no longer inherited") } else { it.to_string() }
                })
                .collect();
        self.add(
            Action::Change,
            subject,
            Some(line),
            details,
            Step::Configure(resource, operations),
        );
    }

    async fn users(
        &mut self,
        wanted: &BTreeMap<String, At<User>>,
        file: &Path,
    ) -> Result<(), Failure> {
        let mut present = BTreeSet::from_iter(
            self.target.admin.describe_users().await?.into_iter().map(|it| it.name),
        );
        for (name, At { line, value: user }) in wanted {
            let (exists, subject) = (present.remove(name), format!("user {name}"));
            if exists
                && !(self.options.update_passwords
                    && (user.password_env.is_some() || user.password_file.is_some()))
            {
                continue;
            }
            match password_of(user, file).map(|password| NewPassword {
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
        present.retain(|_| self.options.prune);
        for name in present {
            self.add(
                Action::Delete,
                format!("user {name}"),
                None,
                Vec::new(),
                Step::DeleteUser(name),
            );
        }
        Ok(())
    }

    async fn quotas(
        &mut self,
        wanted: &BTreeMap<QuotaEntity, At<QuotaValues>>,
    ) -> Result<(), Failure> {
        let present = BTreeMap::from_iter(self.target.admin.describe_quotas().await?);
        for entity in BTreeSet::from_iter(wanted.keys().chain(present.keys())) {
            let (old, new) = (present.get(entity), wanted.get(entity));
            let (mut operations, mut details) = (Vec::new(), Vec::new());
            for key in QuotaKey::VARIANTS {
                let [old, new] = [old, new.map(|it| &it.value)].map(|it| it?.get(key).copied());
                if old != new && (new.is_some() || self.options.prune) {
                    operations.push((key.name().to_owned(), new));
                    let [old, new] = [old, new]
                        .map(|it| it.map_or("none".to_owned(), |it| it.get().to_string()));
                    details.push(format!("{}: {old} -> {new}", key.name()));
                }
            }
            let names = Vec::from_iter(
                entity
                    .parts()
                    .map(|(kind, name)| format!("{kind}={}", name.unwrap_or("<default>"))),
            );
            let action = match (old, new) {
                _ if operations.is_empty() => continue,
                (None, _) => Action::Create,
                (_, None) => Action::Delete,
                _ => Action::Change,
            };
            self.add(
                action,
                format!("quota {}", names.join(" ")),
                new.map(|it| it.line),
                details,
                Step::Quota(QuotaChange { entity: entity.clone(), operations }),
            );
        }
        Ok(())
    }

    async fn acls(&mut self, wanted: &BTreeMap<AclBinding, u64>) -> Result<(), Failure> {
        let Target { admin, service, context } = self.target;
        let mut present = stored_acls(admin).await?;
        let new = Vec::from_iter(wanted.iter().filter(|it| !present.remove(it.0)));
        if !new.is_empty() {
            let checked = service
                .add_acls(context, new.iter().map(|it| it.0.clone()).collect(), true)
                .await?;
            self.plan.warnings.extend(checked.warnings);
        }
        for (acl, line) in new {
            self.add(
                Action::Create,
                format!("ACL {}", sentence(acl)),
                Some(*line),
                Vec::new(),
                Step::AddAcl(acl.clone()),
            );
        }
        if self.options.prune && !present.is_empty() {
            let removal = service
                .plan_acl_removal(
                    context,
                    &Vec::from_iter(present.iter().cloned().map(AclFilter::from)),
                )
                .await?;
            let kept = AclIndex::from_iter(wanted.keys().cloned());
            if removal.opens_resources
                && let Some(acl) =
                    present.iter().find(|it| !kept.protects(it.resource_type, &sample_name(it)))
            {
                self.plan.problems.push(format!("without the ACL {}, allow.everyone.if.no.acl.found opens its resource to every client; remove it with `kontiki acl remove`", sentence(acl)));
            }
            for acl in present {
                self.add(
                    Action::Delete,
                    format!("ACL {}", sentence(&acl)),
                    None,
                    Vec::new(),
                    Step::RemoveAcl(acl),
                );
            }
        }
        Ok(())
    }
}
