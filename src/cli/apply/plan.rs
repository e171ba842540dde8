//! Compares a `kontiki apply` file with the cluster and plans the changes, without making any.

use std::collections::{BTreeMap, BTreeSet};

use serde::ser::SerializeMap;
use serde::{Serialize, Serializer};

use super::export::{is_managed_config, stored_acls};
use super::file::{At, Line};
use super::manifest::{Manifest, WantedTopic, at};
use super::steps::{Refusals, Step};
use super::{Options, Target, subjects};
use crate::cli::error::Failure;
use crate::cli::schema::remote::Remote;
use crate::cluster::quotas::{NewQuota, review_quotas};
use crate::cluster::review::ConfigPlan;
use crate::controller::roles::RoleChange;
use crate::controller::{ConfigOperation, QuotaChange};
use crate::metadata::config::MIN_ISR;
use crate::metadata::roles::Roles;
use crate::metadata::security::{AclBinding, QuotaEntity, QuotaKey, QuotaValue};
use crate::protocol::native::TopicView;
use crate::service::inventory::TopicSummary;
use crate::service::review::prefix::PrefixFacts;
use crate::service::review::{Concern, Finding, Review, names};
use crate::service::wording::sentence;
use crate::types::ConfigResource;
use crate::types::units::with_unit;

/// ACLs, each with the line that asks for it.
pub(super) type Acls = BTreeMap<AclBinding, Line>;

/// The kind of a planned change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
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
    #[serde(flatten, serialize_with = "place")]
    pub(super) line: Option<Line>,
    #[serde(skip)]
    pub(super) step: Step,
}

impl Change {
    /// A message about this change, with its line and subject.
    pub(super) fn problem(&self, message: &str) -> String {
        let problem = format!("{}: {message}", self.subject);
        self.line.map(|line| at(line, &problem)).unwrap_or(problem)
    }

    /// Changes are made in the order of their stages.
    fn stage(&self) -> u8 {
        match (self.action, &self.step) {
            (_, Step::Limit { eases: true, .. }) => 0,
            // They would refuse changes of topics that the same file makes.
            (_, Step::Protect { .. } | Step::Limit { .. }) => 3,
            // The caller may be among the removed members and the deleted users.
            (_, Step::Role(_, RoleChange::RemoveMembers(_) | RoleChange::Delete)) => 5,
            (_, Step::DeleteUser(..)) => 6,
            // A level is set before the versions that it judges.
            (Action::Create, _) | (Action::Change, Step::Registry(_)) => 1,
            (Action::Change, _) => 2,
            (Action::Delete, _) => 4,
        }
    }
}

/// Writes the field `line`, and `file` if there are several.
fn place<S: Serializer>(line: &Option<Line>, to: S) -> Result<S::Ok, S::Error> {
    let mut fields = to.serialize_map(None)?;
    fields.serialize_entry("line", &line.map(|it| it.number))?;
    if let Some(file) = line.and_then(|it| it.file) {
        fields.serialize_entry("file", &file.to_string_lossy())?;
    }
    fields.end()
}

#[derive(Default, Serialize)]
pub(super) struct Plan {
    pub(super) changes: Vec<Change>,
    /// Why the file cannot be applied.
    pub(super) problems: Vec<String>,
    pub(super) warnings: Vec<String>,
    pub(super) applied: bool,
    /// True if the cluster differs from the file in a way that `apply` leaves as it is.
    #[serde(skip)]
    pub(super) differs: bool,
    #[serde(skip)]
    pub(super) needs_confirmation: bool,
}

impl Plan {
    pub(super) fn describe(&self, refusals: Refusals) -> Vec<String> {
        refusals.into_iter().map(|(index, it)| self.changes[index].problem(&it.message)).collect()
    }
}

/// The concerns for which `--prune` leaves a user, an ACL or a subject alone.
pub(super) const KEPT: [Concern; 2] = [Concern::Lockout, Concern::Dependency];

pub(super) struct Planner<'a> {
    pub(super) target: &'a Target,
    pub(super) options: &'a Options,
    facts: Option<PrefixFacts>,
    pub(super) plan: Plan,
}

pub(super) async fn plan(
    target: &Target,
    manifest: &Manifest,
    options: &Options,
) -> Result<Plan, Failure> {
    let facts = options.prefix().facts(&target.admin).await?;
    let mut planner = Planner { target, options, facts, plan: Plan::default() };
    planner.check_rights(manifest)?;
    if let Some(topics) = &manifest.topics {
        Box::pin(planner.topics(topics)).await?;
    }
    if let Some(wanted) = &manifest.subjects {
        let topics = Box::pin(planner.topic_configs(manifest)).await?;
        let remote = Remote::new(&target.admin);
        let part = Box::pin(subjects::plan::plan(&remote, wanted, options, &topics)).await?;
        planner.plan.changes.extend(part.changes);
        planner.plan.problems.extend(part.problems);
        planner.plan.warnings.extend(part.warnings);
    }
    let unwanted_users = match &manifest.users {
        Some(users) => Box::pin(planner.users(users)).await?,
        None => BTreeSet::new(),
    };
    if let Some(quotas) = &manifest.quotas {
        Box::pin(planner.quotas(quotas)).await?;
    }
    if let Some(wanted) = &manifest.protections {
        Box::pin(super::protections::plan(target, wanted, options, &mut planner.plan)).await?;
    }
    if let Some(wanted) = &manifest.limits {
        Box::pin(super::limits::plan(target, wanted, options, &mut planner.plan)).await?;
    }
    // Last, because they can take rights from this command.
    match (&manifest.roles, &manifest.acls) {
        (Some(roles), acls) => Box::pin(planner.roles(roles, acls.as_ref())).await?,
        (None, Some(acls)) => _ = Box::pin(planner.acls(acls, &|_| true, None)).await?,
        (None, None) => {}
    }
    Box::pin(planner.prune_users(unwanted_users, manifest)).await?;
    planner.plan.changes.sort_by_key(Change::stage);
    Ok(planner.plan)
}

impl Planner<'_> {
    pub(super) fn add(
        &mut self,
        action: Action,
        subject: String,
        line: Option<Line>,
        details: Vec<String>,
        step: Step,
    ) {
        self.plan.changes.push(Change { action, subject, details, line, step });
    }

    /// Fails for a section that the caller is known to be unable to read.
    fn check_rights(&mut self, manifest: &Manifest) -> Result<(), Failure> {
        let Some(facts) = &self.facts else { return Ok(()) };
        for (section, is_given, right, is_allowed) in [
            ("roles", manifest.roles.is_some(), "Describe", facts.describes_cluster),
            ("acls", manifest.acls.is_some(), "Describe", facts.describes_cluster),
            ("users", manifest.users.is_some(), "Describe", facts.describes_cluster),
            (
                "quotas",
                manifest.quotas.is_some(),
                "DescribeConfigs",
                facts.describes_cluster_configs,
            ),
        ] {
            if is_given && !is_allowed {
                return Err(Failure::refused(format!(
                    "cannot apply {manifest}: the section {section} needs {right} on the cluster, which this user lacks; move it to a file that an administrator applies"
                )));
            }
        }
        if self.options.prune && !facts.describes_all {
            let warning = "--prune skips the topics and subjects that this user may not describe";
            self.plan.warnings.push(warning.to_owned());
        }
        Ok(())
    }

    fn loses(&mut self, loss: String) {
        self.plan
            .problems
            .extend((!self.options.accept_loss).then(|| format!("{loss}; pass --accept-loss")));
    }

    /// Adds the findings about a change that the file's `line` asks for. `subject` names it, if the findings do not.
    pub(super) fn note(&mut self, line: Option<Line>, subject: Option<&str>, review: Review) {
        for Finding { concern, mut text } in review.findings {
            text.insert_str(0, &subject.map(|it| format!("{it}: ")).unwrap_or_default());
            let text = line.map(|line| at(line, &text)).unwrap_or(text);
            match concern {
                Concern::Exposure => {
                    self.plan.problems.push(format!("{text}; remove it with `kontiki acl remove`"))
                }
                Concern::Loss | Concern::InternalTopic if !self.options.accept_loss => {
                    self.loses(text)
                }
                Concern::Malformed | Concern::Unmatched if !self.options.yes => {
                    self.plan.problems.push(format!("{text}; pass --yes to apply it anyway"))
                }
                _ if self.plan.warnings.last() == Some(&text) => {}
                _ => {
                    self.plan.needs_confirmation |=
                        ![Concern::Warning, Concern::Restriction, Concern::Loss].contains(&concern);
                    self.plan.warnings.push(text);
                }
            }
        }
    }

    /// The own configs of each topic once the planned changes are made. Empty without `--prune`, which alone needs them.
    async fn topic_configs(
        &self,
        manifest: &Manifest,
    ) -> Result<BTreeMap<String, BTreeMap<String, String>>, Failure> {
        if !self.options.prune {
            return Ok(BTreeMap::new());
        }
        let present = self.target.admin.describe_cluster().await?.topics;
        let mut all =
            BTreeMap::from_iter(present.into_iter().map(|(name, it)| (name, it.configs.clone())));
        for change in &self.plan.changes {
            if let Step::DeleteTopic(name) = &change.step {
                all.remove(name);
            }
        }
        for (name, it) in manifest.topics.iter().flatten() {
            all.insert(name.clone(), it.value.topic.configs.iter().cloned().collect());
        }
        Ok(all)
    }

    async fn topics(&mut self, wanted: &BTreeMap<String, At<WantedTopic>>) -> Result<(), Failure> {
        let Target { admin, service, context } = self.target;
        let mut present = admin.describe_cluster().await?.topics;
        for (name, At { line, value: wanted }) in wanted {
            if let Some(old) = present.remove(name) {
                Box::pin(self.topic(*line, wanted, &old)).await?;
                continue;
            }
            let WantedTopic { topic, typed } = wanted;
            let mut factor = topic.replication_factor;
            if factor.is_none() && typed.iter().any(|it| it.0 == MIN_ISR) {
                // A refusal is reported when the plan is validated.
                factor =
                    admin.check_topic(topic.clone()).await.ok().map(|it| it.replication_factor);
            }
            let review = service.review_new_topic(context, name, typed, factor).await;
            self.note(Some(*line), Some(&format!("topic {name}")), review);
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
        present.retain(|name, _| self.options.prunes(name) && !name.starts_with('_'));
        if let Some(facts) = &self.facts {
            present.retain(|name, _| !facts.linked_topics.contains(name));
        } else if !present.is_empty() {
            for mirror in service.list_links(context).await?.iter().flat_map(|it| &it.mirrors) {
                present.remove(&*mirror.topic);
            }
        }
        let unwanted = Vec::from_iter(present.into_keys());
        let mut reviews = BTreeMap::new();
        if !unwanted.is_empty() {
            reviews.extend(
                service
                    .review_deletion(context, &unwanted)
                    .await
                    .into_iter()
                    .map(|it| (it.name, (it.records, it.review))),
            );
        }
        for name in unwanted {
            let (records, mut review) = reviews
                .remove(&name)
                .unwrap_or_else(|| ("its records".to_owned(), Review::default()));
            // An empty topic can get records before it is deleted.
            let loss = format!("this deletes {records}, and any written meanwhile");
            self.loses(format!("topic {name}: {loss}, unless --keep-prefix covers it"));
            // The loss is named above. What is left to confirm is the effect on clients.
            let losses = review.findings.iter_mut().filter(|it| it.concern == Concern::Loss);
            losses.for_each(|it| it.concern = Concern::Disruption);
            self.note(None, None, review);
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

    async fn topic(
        &mut self,
        line: Line,
        wanted: &WantedTopic,
        old: &TopicView,
    ) -> Result<(), Failure> {
        let WantedTopic { topic, typed } = wanted;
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
        if let Some(new) = topic.replication_factor.map(|it| usize::from(it.unsigned_abs())) {
            let factors = old.partitions.iter().map(|it| it.replicas.len() - it.removing.len());
            let (factor, matching) =
                (TopicSummary::from(old).factor_text(), factors.filter(|it| *it == new).count());
            let difference = at(
                line,
                format!(
                    "{subject} has replication factor {factor}, not {new}; change it with `kontiki topic alter`"
                ),
            );
            if matching == 0 {
                self.plan.problems.push(difference);
            } else if matching < old.partitions.len() {
                // Partitions differ while an operation changes the factor, which must not stop a deployment.
                self.plan.warnings.push(difference);
                self.plan.differs = true;
            }
        }
        let changed = topic
            .configs
            .iter()
            .zip(typed)
            .filter(|((key, value), _)| old.configs.get(key) != Some(value));
        let mut operations = Vec::from_iter(
            changed.map(|(_, (key, typed))| (key.clone(), ConfigOperation::Set(typed.clone()))),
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
            return Ok(());
        }
        let (Target { service, context, .. }, resource) =
            (self.target, ConfigResource::Topic(name.as_str().into()));
        let ConfigPlan { operations, changes: planned, review } =
            service.review_configs(context, &resource, &operations, true).await?;
        self.note(Some(line), Some(&subject), review);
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
        Ok(())
    }

    async fn quotas(
        &mut self,
        wanted: &BTreeMap<QuotaEntity, At<Vec<NewQuota>>>,
    ) -> Result<(), Failure> {
        let present = BTreeMap::from_iter(self.target.admin.describe_quotas().await?);
        for entity in BTreeSet::from_iter(wanted.keys().chain(present.keys())) {
            let (old, new) = (present.get(entity), wanted.get(entity));
            let prunes = match new {
                Some(_) => self.options.prune,
                None => match entity.user.as_ref().and_then(|it| it.name()) {
                    Some(user) => self.options.prunes_user(user),
                    None => self.options.prunes_entry(|it| it.has_quota(entity)),
                },
            };
            let (mut operations, mut details, mut set) = (Vec::new(), Vec::new(), Vec::new());
            for key in QuotaKey::VARIANTS {
                let given = new.and_then(|it| it.value.iter().rfind(|it| it.key == *key));
                let (old, new) = (
                    old.and_then(|it| it.get(key).copied()),
                    given.map(|it| QuotaValue::new(it.value)),
                );
                if old != new && (new.is_some() || prunes) {
                    set.extend(given);
                    operations.push((key.name().to_owned(), new));
                    let [old, new] = [old, new]
                        .map(|it| it.map_or("none".to_owned(), |it| it.get().to_string()));
                    details.push(format!("{}: {old} -> {new}", key.name()));
                }
            }
            let names = Vec::from_iter(entity.parts().map(|(kind, name)| match name {
                None => format!("{kind}=<default>"),
                Some(name @ "<default>") => format!("{kind}={name:?}"),
                Some(name) => format!("{kind}={name}"),
            }));
            if !set.is_empty() {
                self.note(new.map(|it| it.line), None, review_quotas(entity, set));
            }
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

    /// Plans the ACLs, and returns those that the cluster has afterwards. Only those that `is_managed` accepts are pruned.
    /// `roles` has the roles before and after the same plan has added members.
    pub(super) async fn acls(
        &mut self,
        wanted: &Acls,
        is_managed: &dyn Fn(&AclBinding) -> bool,
        roles: Option<[&Roles; 2]>,
    ) -> Result<BTreeSet<AclBinding>, Failure> {
        let Target { admin, service, context } = self.target;
        let present = stored_acls(admin).await?;
        let added = BTreeSet::from_iter(wanted.keys().filter(|it| !present.contains(it)).cloned());
        let unwanted = present.iter().filter(|it| !wanted.contains_key(it) && is_managed(it));
        let mut removed = BTreeSet::from_iter(
            unwanted.filter(|acl| self.options.prunes_entry(|it| it.has_acl(acl))).cloned(),
        );
        for (acl, line) in wanted.iter().filter(|it| present.contains(it.0)) {
            self.plan.warnings.extend(names::new_acl(acl).texts().iter().map(|it| at(*line, it)));
        }
        if added.is_empty() && removed.is_empty() {
            return Ok(present);
        }
        // Fails if a broker has no authorizer.
        service.list_acls(context, &[]).await?;
        let review = async |removed: &BTreeSet<AclBinding>| match roles {
            Some(roles) => {
                service.review_acls_with(context, &present, &added, removed, roles).await
            }
            None => service.review_acls(context, &present, &added, removed).await,
        };
        let mut reviews = Box::pin(review(&removed)).await;
        let count = removed.len();
        removed.retain(|acl| {
            let reason = reviews[acl].first(&KEPT);
            self.plan.warnings.extend(reason.map(|it| {
                format!("--prune keeps an ACL: {it}; to remove it, use `kontiki acl remove`")
            }));
            reason.is_none()
        });
        if removed.len() < count {
            reviews = Box::pin(review(&removed)).await;
        }
        for (acl, review) in reviews {
            let (subject, line) = (format!("ACL {}", sentence(&acl)), wanted.get(&acl).copied());
            self.note(line, None, review);
            match line {
                Some(_) => self.add(Action::Create, subject, line, Vec::new(), Step::AddAcl(acl)),
                None => self.add(Action::Delete, subject, line, Vec::new(), Step::RemoveAcl(acl)),
            }
        }
        Ok(&(&present - &removed) | &added)
    }
}
