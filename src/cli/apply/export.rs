//! `kontiki export`: prints a cluster's topics, subjects, ACLs, users and quotas as a file for
//! `kontiki apply`.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;

use super::file::{Acl, At, Configs, File, Quota, Topic, User};
use super::prefix::Prefix;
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
use crate::protocol::native::TopicView;
use crate::service::inventory::TopicSummary;
use crate::service::review::configs::{RETENTION_CONFIGS, shown, topic_key};
use crate::types::ConfigResource;
use crate::types::units::with_unit;

/// Print topics, subjects, roles, ACLs, users, quotas and limits as a YAML file for `kontiki apply`
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  kontiki export > cluster.yaml\n  kontiki export --prefix payments. > payments.yaml\n\nPasswords are never exported."
)]
pub(in crate::cli) struct ExportArgs {
    #[command(flatten)]
    connect: Connect,
    /// Print only what is under this prefix, such as payments., for `kontiki apply --prefix`
    #[arg(long, value_parser = Prefix::of_topics)]
    prefix: Option<Prefix>,
}

/// Returns true if `apply` and `export` manage this topic config. The lists of throttled replicas
/// belong to reassignments.
pub(super) fn is_managed_config(key: &str) -> bool {
    !key.ends_with(".throttled.replicas")
}

/// Warnings about what the file does not say: defaults that decide which records stay, and uneven replication factors.
/// `defaults` has the names that brokers give them.
fn omissions(topics: &[&TopicView], defaults: &[(String, String)]) -> Vec<String> {
    let inherited = defaults.iter().filter_map(|(key, value)| {
        let name = topic_key(&ConfigResource::Cluster, key).filter(|it| RETENTION_CONFIGS.contains(it))?;
        topic_def(name).filter(|def| def.default != value)?;
        let heirs = topics.iter().filter(|it| !it.configs.contains_key(name)).count();
        (heirs > 0).then(|| format!(
            "the file lacks this cluster's default {name}={0} of {1}; in another cluster, first run: kontiki broker config --set {2}={0}",
            shown(name, value), count(heirs, "topic"), key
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

/// Makes a request that needs a permission on the cluster. With a prefix, a caller who lacks it gets `None`.
/// `is_allowed` is what the caller's facts say, so that the request is not made, and its denial not audited.
async fn if_allowed<T>(
    prefix: &Prefix,
    is_allowed: Option<bool>,
    request: impl Future<Output = Result<T, Error>>,
) -> Result<Option<T>, Error> {
    if is_allowed == Some(false) {
        return Ok(None);
    }
    match Box::pin(request).await {
        Err(error) if prefix.is_set() && error.is_access_denied() => Ok(None),
        answer => answer.map(Some),
    }
}

/// The sections that need Describe on the cluster.
async fn cluster_sections(admin: &Admin, prefix: &Prefix) -> Result<File, Error> {
    let mut bindings = stored_acls(admin).await?;
    bindings.retain(|it| prefix.has_acl(it));
    let names = admin.describe_users().await?.into_iter().map(|it| it.name);
    Ok(File {
        roles: unless_empty(super::roles::export(admin, prefix).await?),
        acls: section(acls(bindings)),
        users: section(users(names.filter(|it| prefix.has_principal(it)).collect())),
        protections: unless_empty(super::protections::export(admin, prefix).await?),
        limits: unless_empty(super::limits::export(admin, prefix).await?),
        ..File::default()
    })
}

/// An empty section would keep older releases from reading the file.
fn unless_empty<T>(entries: Vec<T>) -> Option<Vec<T>> {
    Some(entries).filter(|it| !it.is_empty())
}

pub(in crate::cli) async fn run(ExportArgs { connect, prefix }: ExportArgs) -> Result<(), Failure> {
    let (client, prefix) = (connect.client().await?, prefix.as_ref().unwrap_or(Prefix::ALL));
    let (admin, session) = (client.admin(), Session::over(&client, connect.output));
    session.service.require_current(&session.context).await?;
    warn(prefix.ambiguity());
    let facts = prefix.facts(&admin).await?;
    let may_hide = match &facts {
        Some(facts) => !facts.describes_all,
        None => admin.may_hide_among(&[prefix.as_str()], &|it| prefix.has_name(it)).await?,
    };
    warn(may_hide.then_some("topics that this user may not describe are missing"));
    let mut topics = admin.describe_cluster().await?.topics;
    topics.retain(|name, _| InternalTopic::of_name(name).is_none() && prefix.has_name(name));
    warn((prefix.is_set() && topics.is_empty()).then(|| format!("no topic starts with {prefix}")));
    let (remote, mut subjects) = (Remote::new(&admin), Vec::new());
    if remote.is_on().await? {
        topics.remove(SCHEMAS_TOPIC);
        subjects = Box::pin(subjects::export::export(&remote, prefix)).await?;
    }
    // Fails for a topic whose configs are hidden.
    for it in topics.values().filter(|it| it.configs.is_empty()) {
        admin.describe_configs(ConfigResource::Topic(it.name.as_str().into())).await?;
    }
    let reads_configs = facts.as_ref().map(|it| it.describes_cluster_configs);
    let configs = admin.describe_configs(ConfigResource::Cluster);
    let defaults = match if_allowed(prefix, reads_configs, configs).await? {
        Some(all) => Vec::from_iter(all.into_iter().filter_map(|it| Some((it.name, it.value?)))),
        None => {
            Vec::from_iter(facts.iter().flat_map(|it| &it.defaults).filter_map(|(key, value)| {
                Some((topic_def(key)?.cluster_name?.to_owned(), value.clone()))
            }))
        }
    };
    let mut omissions = omissions(&Vec::from_iter(topics.values().map(|it| &**it)), &defaults);
    let reads_cluster = facts.as_ref().map(|it| it.describes_cluster);
    let rest = if_allowed(prefix, reads_cluster, cluster_sections(&admin, prefix)).await?;
    let quotas = if_allowed(prefix, reads_configs, admin.describe_quotas()).await?;
    let unread = [
        rest.is_none().then_some("roles, acls, users, protections, limits"),
        quotas.is_none().then_some("quotas"),
    ];
    let unread = Vec::from_iter(unread.into_iter().flatten()).join(", ");
    if !unread.is_empty() {
        omissions
            .push(format!("left out, because this user may not describe the cluster: {unread}"));
    }
    warn(&omissions);
    let comments = String::from_iter(omissions.iter().map(|it| format!("# {it}\n")));
    let quotas = quotas.map(|all| all.into_iter().filter(|it| prefix.has_quota(&it.0)));
    let file = File {
        topics: section(topics.values().map(|it| topic(it))),
        subjects: unless_empty(subjects),
        quotas: quotas.and_then(|it| section(BTreeMap::from_iter(it).into_iter().map(quota))),
        ..rest.unwrap_or_default()
    };
    let yaml = comments
        + &serde_saphyr::to_string(&file).map_err(|error| Failure::refused(error.to_string()))?;
    connect.output.print_file(&file, &yaml)
}
