//! `kontiki export`: prints a cluster's topics, subjects, ACLs, users and quotas as a file for
//! `kontiki apply`.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;

use super::file::{Acl, At, Configs, File, Quota, Topic, User};
use super::subjects;
use crate::cli::connect::Connect;
use crate::cli::error::Failure;
use crate::cli::output::{count, warn};
use crate::cli::schema::remote::Remote;
use crate::cli::session::Session;
use crate::client::{Admin, Error};
use crate::metadata::InternalTopic;
use crate::metadata::config::schemas::SCHEMAS_TOPIC;
use crate::metadata::config::topic_def;
use crate::metadata::security::{
    AclBinding, AclFilter, AclOperation, AclPermission, PatternType, QuotaEntity, QuotaName,
    QuotaValues,
};
use crate::protocol::native::{ConfigView, TopicView};
use crate::service::inventory::TopicSummary;
use crate::service::review::configs::{RETENTION_CONFIGS, shown, topic_key};
use crate::types::ConfigResource;
use crate::types::units::with_unit;

/// Print topics, subjects, ACLs, users and quotas as a YAML file for `kontiki apply`
#[derive(Debug, Args)]
#[command(
    after_help = "Example:\n  kontiki export > cluster.yaml\n\nPasswords are never exported."
)]
pub(in crate::cli) struct ExportArgs {
    #[command(flatten)]
    connect: Connect,
}

/// Returns true if `apply` and `export` manage this topic config. The lists of throttled replicas
/// belong to reassignments.
pub(super) fn is_managed_config(key: &str) -> bool {
    !key.ends_with(".throttled.replicas")
}

/// Warnings about what the file does not say: defaults that decide which records stay, and uneven replication factors.
fn omissions(topics: &[&TopicView], defaults: &[ConfigView]) -> Vec<String> {
    let inherited = defaults.iter().filter_map(|default| {
        let name = topic_key(&ConfigResource::Cluster, &default.name).filter(|it| RETENTION_CONFIGS.contains(it))?;
        let value = default.value.as_deref().filter(|it| topic_def(name).is_some_and(|def| def.default != *it))?;
        let heirs = topics.iter().filter(|it| !it.configs.contains_key(name)).count();
        (heirs > 0).then(|| format!(
            "the file lacks this cluster's default {name}={0} of {1}; in another cluster, first run: kontiki broker config --set {2}={0}",
            shown(name, value), count(heirs, "topic"), default.name
        ))
    });
    let uneven = topics.iter().map(|it| TopicSummary::from(*it)).filter_map(|it| {
        let highest = it.max_replication_factor?;
        Some(format!(
            "topic {} has replication factor {}; the file says {highest}",
            it.name,
            it.factor_text()
        ))
    });
    inherited.chain(uneven).collect()
}

pub(super) async fn stored_acls(admin: &Admin) -> Result<BTreeSet<AclBinding>, Error> {
    match admin.describe_acls(AclFilter::ANY).await {
        Err(error) if error.lacks_security() => Ok(BTreeSet::new()),
        acls => acls.map(BTreeSet::from_iter),
    }
}

fn section<T>(entries: impl Iterator<Item = T>) -> Option<Vec<At<T>>> {
    Some(entries.map(At::from).collect())
}

fn configs<'a>(pairs: impl Iterator<Item = (&'a str, String)>) -> Configs {
    pairs
        .map(|(key, value)| (key.to_owned(), with_unit(key, &value).unwrap_or(value).into()))
        .collect()
}

fn topic(topic: &TopicView) -> Topic {
    let summary = TopicSummary::from(topic);
    let factor = summary.max_replication_factor.unwrap_or(summary.replication_factor);
    Topic {
        name: topic.name.clone(),
        partitions: u32::try_from(topic.partitions.len()).ok().map(At::from),
        replication_factor: u16::try_from(factor).ok().map(At::from),
        configs: configs(
            topic
                .configs
                .iter()
                .filter(|it| is_managed_config(it.0))
                .map(|(key, value)| (key.as_str(), value.clone())),
        ),
    }
}

fn acls(all: BTreeSet<AclBinding>) -> impl Iterator<Item = Acl> {
    let (mut grouped, word) =
        (BTreeMap::<_, Vec<_>>::new(), |name: &str| At::from(name.to_lowercase()));
    for acl in all {
        let operation = word(acl.operation.name());
        grouped
            .entry(AclBinding { operation: AclOperation::All, ..acl })
            .or_default()
            .push(operation);
    }
    grouped.into_iter().map(move |(acl, operations)| Acl {
        principal: acl.principal,
        resource_type: word(acl.resource_type.name()),
        resource_name: Some(acl.resource_name),
        pattern_type: (acl.pattern_type != PatternType::Literal)
            .then(|| word(acl.pattern_type.name())),
        operations,
        permission: (acl.permission != AclPermission::Allow).then(|| word(acl.permission.name())),
        host: Some(acl.host).filter(|it| it != AclBinding::WILDCARD),
    })
}

/// Builds the exported user entries, each with a distinct environment variable for its password.
fn users(names: BTreeSet<String>) -> impl Iterator<Item = User> {
    let mut taken = BTreeSet::new();
    names.into_iter().map(move |name| {
        let mut variable = format!(
            "PASSWORD_{}",
            name.to_ascii_uppercase().replace(|it: char| !it.is_ascii_alphanumeric(), "_")
        );
        while !taken.insert(variable.clone()) {
            variable.push('_');
        }
        User { name, password_env: Some(variable), password_file: None }
    })
}

fn quota((entity, values): (QuotaEntity, QuotaValues)) -> Quota {
    let mut defaults = Vec::new();
    let [user, client_id, ip] =
        [("user", entity.user), ("client_id", entity.client_id), ("ip", entity.ip)].map(
            |(kind, name)| match name? {
                QuotaName::Named(name) => Some(name),
                QuotaName::Default => {
                    defaults.push(kind.to_owned().into());
                    None
                }
            },
        );
    Quota {
        user,
        client_id,
        ip,
        defaults,
        configs: configs(values.iter().map(|(key, value)| (key.name(), value.get().to_string()))),
    }
}

pub(in crate::cli) async fn run(ExportArgs { connect }: ExportArgs) -> Result<(), Failure> {
    let client = connect.client().await?;
    let (admin, session) = (client.admin(), Session::over(&client, connect.output));
    session.service.require_current(&session.context).await?;
    warn(
        admin
            .may_hide_topics()
            .await?
            .then_some("topics that this user may not describe are missing"),
    );
    let mut topics = admin.describe_cluster().await?.topics;
    topics.retain(|name, _| InternalTopic::of_name(name).is_none());
    let (remote, mut subjects) = (Remote::new(&admin), Vec::new());
    if remote.is_on().await? {
        topics.remove(SCHEMAS_TOPIC);
        subjects = Box::pin(subjects::export::export(&remote)).await?;
    }
    // Fails for a topic whose configs are hidden.
    for it in topics.values().filter(|it| it.configs.is_empty()) {
        admin.describe_configs(ConfigResource::Topic(it.name.as_str().into())).await?;
    }
    let defaults = admin.describe_configs(ConfigResource::Cluster).await?;
    let omissions = omissions(&Vec::from_iter(topics.values().map(|it| &**it)), &defaults);
    warn(&omissions);
    let comments = String::from_iter(omissions.iter().map(|it| format!("# {it}\n")));
    let file = File {
        schema: None,
        topics: section(topics.values().map(|it| topic(it))),
        // An empty section would keep older releases from reading the file.
        subjects: Some(subjects).filter(|it| !it.is_empty()),
        acls: section(acls(stored_acls(&admin).await?)),
        users: section(users(
            admin.describe_users().await?.into_iter().map(|it| it.name).collect(),
        )),
        quotas: section(BTreeMap::from_iter(admin.describe_quotas().await?).into_iter().map(quota)),
        protections: Some(super::protections::export(&admin).await?).filter(|it| !it.is_empty()),
    };
    let yaml = comments
        + &serde_saphyr::to_string(&file).map_err(|error| Failure::refused(error.to_string()))?;
    connect.output.print_file(&file, &yaml)
}
