//! Reads configs, ACLs and quotas from a cluster, and writes them to another.

use super::brokers::{Described, describe};
use super::limits::RequestLimit;
use super::manifest::{Configs, Manifest, Quota, Settings};
use super::{Error, Part, Result, Selection, some_of};
use crate::client::{self, Admin};
use crate::controller::{ConfigOperation, QuotaChange};
use crate::metadata::config::{IO_THREADS, IO_THREADS_MAX, THROTTLED_REPLICAS};
use crate::metadata::security::{AclBinding, AclFilter, QuotaEntity, QuotaValue};
use crate::protocol::ErrorCode;
use crate::protocol::native::ConfigView;
use crate::types::settings::is_listener_store;
use crate::types::{ConfigResource, NodeId};

/// The topic configs that delete records, each with a value that deletes nothing but still lets the log
/// start offset be advanced.
pub(super) use crate::metadata::config::schemas::KEEP_ALL;

fn from_source<'a>(configs: impl IntoIterator<Item = &'a ConfigView>, source: &str) -> Configs {
    let set = configs.into_iter().filter(|config| config.source == source);
    set.filter_map(|config| Some((config.name.clone(), config.value.clone()?))).collect()
}

pub(super) fn to_operations(configs: &Configs) -> Vec<(String, ConfigOperation)> {
    configs.iter().map(|(key, value)| (key.clone(), ConfigOperation::Set(value.clone()))).collect()
}

pub(super) fn to_text(configs: &Configs) -> String {
    Vec::from_iter(configs.iter().map(|(key, value)| format!("{key}={value}"))).join(", ")
}

fn or_none<T>(result: Result<Vec<T>, client::Error>) -> Result<Vec<T>> {
    match result {
        Err(error) if error.lacks_security() => Ok(Vec::new()),
        other => Ok(other?),
    }
}

pub(super) async fn read(
    admin: &Admin,
    selection: &Selection,
    warnings: &mut Vec<String>,
) -> Result<Settings> {
    let protections = crate::protections::scopes(admin).await?;
    let limits = super::topic_limits::read(admin).await?;
    let mut settings = Settings { protections, limits, ..Settings::default() };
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
        settings.roles = crate::roles::roles(admin).await?;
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

/// Returns the configs set on the topic, and all its effective configs. `None` if the topic no longer exists.
pub(super) async fn of_topic(admin: &Admin, name: &str) -> Result<Option<(Configs, Described)>> {
    let all = match describe(admin, ConfigResource::Topic(name.into())).await {
        Err(Error::Cluster(error)) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {
            return Ok(None);
        }
        other => other?,
    };
    let mut own = from_source(all.values(), "topic");
    // They name brokers, and belong to a reassignment.
    own.retain(|key, _| !THROTTLED_REPLICAS.contains(&key.as_str()));
    Ok(Some((own, all)))
}

pub(super) async fn of_group(admin: &Admin, name: &str) -> Result<Configs> {
    Ok(from_source(&admin.describe_configs(ConfigResource::Group(name.into())).await?, "group"))
}

/// Validates the backup's broker configs, ACLs and quotas against the target cluster. Broker configs that the target
/// cannot accept are removed with a warning.
pub(super) async fn adapt(
    admin: &Admin,
    limit: RequestLimit,
    manifest: &mut Manifest,
    brokers: &[NodeId],
    warnings: &mut Vec<String>,
) -> Result<()> {
    let settings = &mut manifest.settings;
    let cluster = ConfigResource::Cluster;
    warnings.extend(keep_valid(admin, limit, cluster, &mut settings.cluster_configs).await?);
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
        warnings
            .extend(keep_valid(admin, limit, ConfigResource::Broker(NodeId(*id)), configs).await?);
    }
    if !settings.acls.is_empty() {
        let listed = admin.describe_acls(AclFilter::ANY).await;
        listed.map_err(|error| unsupported(error, Part::Acls))?;
    }
    warnings
        .extend(Box::pin(super::roles::adapt(admin, &mut settings.roles, &settings.acls)).await?);
    alter_quotas(admin, limit, &settings.quotas, true).await?;
    if !settings.users.is_empty() {
        warnings.push(format!(
            "a backup has no SCRAM credentials; create these users with `kontiki user create`: {}",
            some_of(&settings.users)
        ));
    }
    Ok(())
}

fn unsupported(error: client::Error, part: Part) -> Error {
    if !error.lacks_security() {
        return error.into();
    }
    let name = part.name();
    Error::Refused(format!(
        "the cluster cannot take the backup's {name}: {error}. To restore without them, pass --skip {name}"
    ))
}

type Operation = (String, ConfigOperation);

fn text_size((key, operation): &Operation) -> usize {
    key.len() + if let ConfigOperation::Set(value) = operation { value.len() } else { 0 }
}

/// Alters or only validates configs. The refusal of a value is returned as `Ok(Some(error))`: it is invalid, or it is a
/// default that would shorten the retention of a protected topic.
async fn try_alter(
    admin: &Admin,
    resource: &ConfigResource,
    operations: &[Operation],
    validate_only: bool,
) -> Result<Option<client::Error>> {
    match admin.alter_configs(resource.clone(), operations.to_vec(), validate_only).await {
        Err(error) if error.code() == Some(ErrorCode::InvalidConfig) => Ok(Some(error)),
        Err(error)
            if error.code() == Some(ErrorCode::PolicyViolation)
                && !matches!(resource, ConfigResource::Group(_)) =>
        {
            Ok(Some(error))
        }
        other => Ok(other.map(|()| None)?),
    }
}

/// Removes from `configs` those that the target rejects as invalid for `resource`, and returns a warning for each.
pub(super) async fn keep_valid(
    admin: &Admin,
    limit: RequestLimit,
    resource: ConfigResource,
    configs: &mut Configs,
) -> Result<Vec<String>> {
    let (operations, threads) = without_threads(configs);
    let mut invalid = Vec::new();
    for operations in limit.split(&operations, text_size) {
        // Some values are valid only together.
        if try_alter(admin, &resource, operations, true).await?.is_none() {
            continue;
        }
        for one in operations.chunks(1) {
            let error = try_alter(admin, &resource, one, true).await?;
            invalid.extend(error.map(|error| (one[0].0.as_str(), error)));
        }
    }
    if let Some(wanted) = threads {
        let error = first_thread_step(admin, &resource, wanted).await?.err();
        invalid.extend(error.map(|error| (IO_THREADS, error)));
    }
    let mut warnings = Vec::new();
    for (key, error) in invalid {
        configs.remove(key);
        warnings.push(match &resource {
            ConfigResource::Group(name) => {
                format!("the config {key} of group {name:?} is not restored: {error}")
            }
            _ => format!("the broker config {key} is not restored: {error}"),
        });
    }
    Ok(warnings)
}

/// Splits `configs` into the operations for all other keys, and the value of `num.io.threads`. That value is set in
/// steps, because one change may at most halve or double it.
fn without_threads(configs: &Configs) -> (Vec<Operation>, Option<usize>) {
    let threads = configs.get(IO_THREADS).and_then(|it| it.parse().ok()).filter(|it| *it > 0);
    let mut operations = to_operations(configs);
    operations.retain(|(key, _)| threads.is_none() || key != IO_THREADS);
    (operations, threads)
}

fn set_threads(count: usize) -> Vec<Operation> {
    vec![(IO_THREADS.to_owned(), ConfigOperation::Set(count.to_string()))]
}

/// Finds a `num.io.threads` value that the target accepts as the first step towards `wanted`. If there is none, the
/// inner error is the target's rejection of `wanted`.
async fn first_thread_step(
    admin: &Admin,
    resource: &ConfigResource,
    wanted: usize,
) -> Result<Result<usize, client::Error>> {
    let Some(error) = try_alter(admin, resource, &set_threads(wanted), true).await? else {
        return Ok(Ok(wanted));
    };
    for count in (0..=IO_THREADS_MAX.ilog2()).map(|power| 1 << power) {
        if try_alter(admin, resource, &set_threads(count), true).await?.is_none() {
            return Ok(Ok(count));
        }
    }
    Ok(Err(error))
}

pub(super) async fn write_configs(
    admin: &Admin,
    limit: RequestLimit,
    resource: ConfigResource,
    configs: &Configs,
) -> Result<()> {
    let (operations, threads) = without_threads(configs);
    for operations in limit.split(&operations, text_size) {
        admin.alter_configs(resource.clone(), operations.to_vec(), false).await?;
    }
    let Some(wanted) = threads else { return Ok(()) };
    let mut count = first_thread_step(admin, &resource, wanted).await??;
    loop {
        admin.alter_configs(resource.clone(), set_threads(count), false).await?;
        if count == wanted {
            return Ok(());
        }
        count = wanted.clamp(count / 2, count * 2);
    }
}

pub(super) async fn write_broker_configs(
    admin: &Admin,
    limit: RequestLimit,
    settings: &Settings,
) -> Result<()> {
    write_configs(admin, limit, ConfigResource::Cluster, &settings.cluster_configs).await?;
    for (id, configs) in &settings.broker_configs {
        write_configs(admin, limit, ConfigResource::Broker(NodeId(*id)), configs).await?;
    }
    Ok(())
}

/// Restores quotas, roles and ACLs. This is the last step, because quotas would slow the restore, and ACLs could
/// revoke its permissions.
pub(super) async fn write_quotas_and_acls(
    admin: &Admin,
    limit: RequestLimit,
    settings: &Settings,
) -> Result<()> {
    alter_quotas(admin, limit, &settings.quotas, false).await?;
    super::roles::write(admin, &settings.roles).await?;
    let text_size = |it: &AclBinding| it.resource_name.len() + it.principal.len() + it.host.len();
    for acls in limit.split(&settings.acls, text_size) {
        for result in admin.create_acls(acls.to_vec()).await? {
            result.map_err(client::Error::from)?;
        }
    }
    Ok(())
}

async fn alter_quotas(
    admin: &Admin,
    limit: RequestLimit,
    quotas: &[Quota],
    validate_only: bool,
) -> Result<()> {
    // Each value takes its key again in bytes, at most.
    let text_size = |quota: &Quota| {
        let names = quota.entity.values().flatten().map(String::len);
        names.chain(quota.values.keys().map(|key| 2 * key.len())).sum::<usize>()
    };
    for quotas in limit.split(quotas, text_size) {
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
