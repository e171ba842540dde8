//! Reads configs, ACLs and quotas from a cluster, and writes them to another.

use std::collections::BTreeMap;

use super::manifest::{Configs, Quota, Settings, Topic};
use super::{Error, Part, Result, Selection, some_of};
use crate::client::{self, Admin};
use crate::controller::{ConfigOperation, QuotaChange};
use crate::metadata::config::{THROTTLED_REPLICAS, topic_def};
use crate::metadata::security::{AclFilter, QuotaEntity, QuotaValue};
use crate::protocol::ErrorCode;
use crate::protocol::native::ConfigView;
use crate::types::settings::is_listener_store;
use crate::types::{ConfigResource, NodeId};

/// The topic configs that delete records, with the values under which nothing is deleted but the log start can move.
pub(super) const KEEP_ALL: [(&str, &str); 3] =
    [("cleanup.policy", "delete"), ("retention.bytes", "-1"), ("retention.ms", "-1")];
/// ACLs or quotas in one request.
const BATCH_MAX: usize = 1000;

fn from_source(configs: &[ConfigView], source: &str) -> Configs {
    let set = configs.iter().filter(|config| config.source == source);
    set.filter_map(|config| Some((config.name.clone(), config.value.clone()?))).collect()
}

pub(super) fn to_operations(configs: &Configs) -> Vec<(String, ConfigOperation)> {
    configs.iter().map(|(key, value)| (key.clone(), ConfigOperation::Set(value.clone()))).collect()
}

/// A cluster without an authorizer, or at an old format level, has no ACLs or quotas.
fn is_unsupported(error: &client::Error) -> bool {
    matches!(error.code(), Some(ErrorCode::SecurityDisabled | ErrorCode::UnsupportedVersion))
}

fn or_none<T>(result: Result<Vec<T>, client::Error>) -> Result<Vec<T>> {
    match result {
        Err(error) if is_unsupported(&error) => Ok(Vec::new()),
        other => Ok(other?),
    }
}

pub(super) async fn read(
    admin: &Admin,
    selection: &Selection,
    warnings: &mut Vec<String>,
) -> Result<Settings> {
    let mut settings = Settings::default();
    if selection.has(Part::BrokerConfigs) {
        let configs = admin.describe_configs(ConfigResource::Cluster).await?;
        settings.cluster_configs = from_source(&configs, "cluster");
        for (id, broker) in &admin.refresh().await?.brokers {
            let described = match broker.fenced {
                true => None,
                false => match admin.describe_configs(ConfigResource::Broker(*id)).await {
                    Err(error) if error.is_unreachable() => None,
                    other => Some(other?),
                },
            };
            match described.map(|configs| from_source(&configs, "broker")) {
                None => warnings
                    .push(format!("broker {id} is down, so its own configs are not included")),
                Some(configs) if configs.is_empty() => {}
                Some(configs) => _ = settings.broker_configs.insert(id.0, configs),
            }
        }
    }
    if selection.has(Part::Acls) {
        settings.acls = or_none(admin.describe_acls(AclFilter::ANY).await)?;
        let users = or_none(admin.describe_users().await)?;
        settings.users = users.into_iter().map(|user| user.name).collect();
    }
    if selection.has(Part::Quotas) {
        for (entity, values) in or_none(admin.describe_quotas().await)? {
            settings.quotas.push(Quota {
                entity: entity
                    .parts()
                    .map(|(kind, name)| (kind.into(), name.map(Into::into)))
                    .collect(),
                values: values
                    .iter()
                    .map(|(key, value)| (key.name().into(), value.get()))
                    .collect(),
            });
        }
    }
    Ok(settings)
}

/// A topic's own configs and its effective retention; `None` if it no longer exists.
pub(super) async fn of_topic(admin: &Admin, name: &str) -> Result<Option<(Configs, Configs)>> {
    let all = match admin.describe_configs(ConfigResource::Topic(name.into())).await {
        Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => return Ok(None),
        other => other?,
    };
    let mut own = from_source(&all, "topic");
    // They name brokers, and belong to a reassignment.
    own.retain(|key, _| !THROTTLED_REPLICAS.contains(&key.as_str()));
    let retention = all.into_iter().filter(|it| KEEP_ALL.iter().any(|(key, _)| *key == it.name));
    Ok(Some((own, retention.filter_map(|it| Some((it.name, it.value?))).collect())))
}

pub(super) async fn of_group(admin: &Admin, name: &str) -> Result<Configs> {
    Ok(from_source(&admin.describe_configs(ConfigResource::Group(name.into())).await?, "group"))
}

/// Validates the settings against the target, and removes those that belong to the old brokers.
pub(super) async fn adapt(
    admin: &Admin,
    settings: &mut Settings,
    brokers: &[NodeId],
    warnings: &mut Vec<String>,
) -> Result<()> {
    keep_valid(admin, ConfigResource::Cluster, &mut settings.cluster_configs, warnings).await?;
    for (id, configs) in &mut settings.broker_configs {
        let is_live = brokers.contains(&NodeId(*id));
        let left_out = configs.extract_if(.., |key, _| !is_live || is_listener_store(key));
        let left_out: Vec<_> = left_out.map(|(key, _)| key).collect();
        if !left_out.is_empty() {
            let reason =
                if is_live { "they name the old host's TLS stores" } else { "it is not live" };
            let keys = some_of(&left_out);
            warnings
                .push(format!("configs of broker {id} are not restored, because {reason}: {keys}"));
        }
        keep_valid(admin, ConfigResource::Broker(NodeId(*id)), configs, warnings).await?;
    }
    if !settings.acls.is_empty() {
        let listed = admin.describe_acls(AclFilter::ANY).await;
        listed.map_err(|error| unsupported(error, Part::Acls))?;
    }
    alter_quotas(admin, &settings.quotas, true).await?;
    if !settings.users.is_empty() {
        warnings.push(format!(
            "a backup has no SCRAM credentials; create these users with `kontiki user create`: {}",
            some_of(&settings.users)
        ));
    }
    Ok(())
}

fn unsupported(error: client::Error, part: Part) -> Error {
    if !is_unsupported(&error) {
        return error.into();
    }
    let name = part.name();
    Error::Refused(format!(
        "the cluster cannot take the backup's {name}: {error}. To restore without them, pass --skip {name}"
    ))
}

async fn keep_valid(
    admin: &Admin,
    resource: ConfigResource,
    configs: &mut Configs,
    warnings: &mut Vec<String>,
) -> Result<()> {
    let check =
        async |operations| match admin.alter_configs(resource.clone(), operations, true).await {
            Err(error) if error.code() == Some(ErrorCode::InvalidConfig) => Ok(Some(error)),
            other => other.map(|()| None),
        };
    // Some values are valid only together.
    if configs.is_empty() || check(to_operations(configs)).await?.is_none() {
        return Ok(());
    }
    for (key, operation) in to_operations(configs) {
        if let Some(error) = check(vec![(key.clone(), operation)]).await? {
            warnings.push(format!("the broker config {key} is not restored: {error}"));
            configs.remove(&key);
        }
    }
    Ok(())
}

pub(super) async fn write_configs(
    admin: &Admin,
    resource: ConfigResource,
    configs: &Configs,
) -> Result<()> {
    if !configs.is_empty() {
        admin.alter_configs(resource, to_operations(configs), false).await?;
    }
    Ok(())
}

pub(super) async fn write_broker_configs(admin: &Admin, settings: &Settings) -> Result<()> {
    write_configs(admin, ConfigResource::Cluster, &settings.cluster_configs).await?;
    for (id, configs) in &settings.broker_configs {
        write_configs(admin, ConfigResource::Broker(NodeId(*id)), configs).await?;
    }
    Ok(())
}

/// Comes last: quotas would slow the restore, and ACLs may take its permissions away.
pub(super) async fn write_quotas_and_acls(admin: &Admin, settings: &Settings) -> Result<()> {
    alter_quotas(admin, &settings.quotas, false).await?;
    for acls in settings.acls.chunks(BATCH_MAX) {
        for result in admin.create_acls(acls.to_vec()).await? {
            result.map_err(client::Error::from)?;
        }
    }
    Ok(())
}

async fn alter_quotas(admin: &Admin, quotas: &[Quota], validate_only: bool) -> Result<()> {
    for quotas in quotas.chunks(BATCH_MAX) {
        let mut changes = Vec::new();
        for Quota { entity, values } in quotas {
            let parts = entity.iter().map(|(kind, name)| (kind.as_str(), name.as_deref()));
            let values = values.iter().map(|(key, it)| (key.clone(), Some(QuotaValue::new(*it))));
            let entity = QuotaEntity::from_parts(parts).map_err(Error::Damaged)?;
            changes.push(QuotaChange { entity, operations: values.collect() });
        }
        let results = admin.alter_quotas(changes, validate_only).await;
        for result in results.map_err(|error| unsupported(error, Part::Quotas))? {
            result.map_err(client::Error::from)?;
        }
    }
    Ok(())
}

/// The cluster's defaults for the configs of [`KEEP_ALL`], by their topic-level names.
pub(super) async fn retention_defaults(admin: &Admin) -> Result<Configs> {
    let all = admin.describe_configs(ConfigResource::Cluster).await?;
    let all: BTreeMap<_, _> = all.into_iter().map(|it| (it.name, it.value)).collect();
    let default = |key: &str| all.get(topic_def(key)?.cluster_name?)?.clone();
    Ok(KEEP_ALL.iter().filter_map(|(key, _)| Some(((*key).to_owned(), default(key)?))).collect())
}

/// The inherited retention configs of a topic that would differ under `defaults`. A restore sets them on the topic.
pub(super) fn pinned(topic: &Topic, defaults: &Configs) -> Configs {
    let mut pinned = topic.retention.clone();
    pinned.retain(|key, value| {
        !topic.configs.contains_key(key) && defaults.get(key) != Some(&*value)
    });
    pinned
}
