//! The routes under `/v1/quotas`.

use std::collections::BTreeMap;
use std::net::IpAddr;

use schemars::JsonSchema;
use serde::Deserialize;

use super::call::Call;
use super::input::{Body, Change, DryRun, Filtered, Query};
use super::output::{Json, Reply, listing};
use super::problem::Problem;
use crate::cluster::quotas::{NewQuota, QuotaUpdate, QuotaView};
use crate::metadata::security::{QuotaEntity, QuotaKey};
use crate::security::quota::Subject;
use crate::service::review::names;

/// A quota entity, given as query parameters.
#[derive(Deserialize, JsonSchema)]
pub(super) struct Entity {
    /// The user name, without the `User:` prefix.
    user: Option<String>,
    client_id: Option<String>,
    ip: Option<String>,
    /// The entity types for which the default entity is selected: `user`, `client-id` or `ip`.
    #[serde(default)]
    default: Vec<String>,
}

impl Entity {
    fn parse(&self) -> Result<QuotaEntity, Problem> {
        let named = [("user", &self.user), ("client-id", &self.client_id), ("ip", &self.ip)];
        let named =
            named.into_iter().filter_map(|(kind, name)| Some((kind, Some(name.as_deref()?))));
        let defaults = self.default.iter().map(|kind| (kind.as_str(), None));
        QuotaEntity::from_parts(named.chain(defaults)).map_err(Problem::bad_request)
    }
}

fn required(entity: QuotaEntity) -> Result<QuotaEntity, Problem> {
    Some(entity).filter(|entity| *entity != QuotaEntity::default()).ok_or_else(|| {
        Problem::bad_request("name a user, a client id or an IP address, or a default")
    })
}

fn key(name: &str) -> Result<QuotaKey, Problem> {
    QuotaKey::from_name(name).ok_or_else(|| {
        let names: Vec<_> = QuotaKey::VARIANTS.iter().map(|key| key.name()).collect();
        Problem::bad_request(format!(
            "unknown quota {name:?}; expected one of {}",
            names.join(", ")
        ))
    })
}

listing!(QuotaList { quotas: QuotaView });

pub(super) async fn list(
    call: Call,
    (Query(entity), Query(page)): Filtered<Entity>,
) -> Reply<QuotaList> {
    Ok(QuotaList::page(call.cluster.list_quotas(&call.context, &entity.parse()?).await?, &page))
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct SetQuotas {
    /// The quota entity, as a name for each entity type (`user`, `client-id` or `ip`). A null name selects the type's default.
    entity: BTreeMap<String, Option<String>>,
    /// The values to set, keyed by Kafka's quota name, such as `producer_byte_rate`.
    quotas: BTreeMap<String, QuotaAmount>,
}

/// A quota value: a number or, for a byte rate, a string such as `10MB`.
#[derive(Deserialize, JsonSchema)]
#[serde(untagged, expecting = "a quota must be a number, or a text such as \"10MB\"")]
enum QuotaAmount {
    Number(f64),
    Text(String),
}

pub(super) async fn set(
    call: Call,
    (Body(body), Query(DryRun { dry_run })): Change<SetQuotas>,
) -> Reply<QuotaUpdate> {
    let parts = body.entity.iter().map(|(kind, name)| (kind.as_str(), name.as_deref()));
    let entity = required(QuotaEntity::from_parts(parts).map_err(Problem::bad_request)?)?;
    if let Some(mistake) = names::quota_entity(&entity).mistake() {
        return Err(Problem::bad_request(mistake));
    }
    let values = body.quotas.iter().map(|(name, amount)| match amount {
        QuotaAmount::Number(value) => Ok(NewQuota::new(key(name)?, *value)),
        QuotaAmount::Text(text) => NewQuota::parse(key(name)?, text).map_err(Problem::bad_request),
    });
    let values = values.collect::<Result<Vec<_>, Problem>>()?;
    if values.is_empty() {
        return Err(Problem::bad_request("`quotas` is empty: there is nothing to set"));
    }
    Ok(Json(call.cluster.set_quotas(&call.context, entity, &values, dry_run).await?))
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct Keys {
    /// The names of the quotas to delete. Default: all quotas of the entity.
    #[serde(default)]
    key: Vec<String>,
}

pub(super) async fn delete(
    call: Call,
    (Query(entity), (Query(keys), Query(DryRun { dry_run }))): (
        Query<Entity>,
        (Query<Keys>, Query<DryRun>),
    ),
) -> Reply<QuotaUpdate> {
    let entity = required(entity.parse()?)?;
    let keys = keys.key.iter().map(|name| key(name)).collect::<Result<Vec<_>, _>>()?;
    Ok(Json(call.cluster.delete_quotas(&call.context, entity, &keys, dry_run).await?))
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct Client {
    /// The user name, without the `User:` prefix. Default: `ANONYMOUS`.
    user: Option<String>,
    /// The client id. Default: a client id that has no quota of its own.
    client_id: Option<String>,
    /// Also shows the quota that applies to this IP address.
    ip: Option<IpAddr>,
}

pub(super) async fn explain(
    call: Call,
    (Query(client), Query(page)): Filtered<Client>,
) -> Reply<QuotaList> {
    let user = client.user.as_deref().unwrap_or("ANONYMOUS");
    let client_id = client.client_id.as_deref().unwrap_or_default();
    let mut subjects = vec![Subject::Client { user, client_id }];
    subjects.extend(client.ip.map(Subject::Address));
    Ok(QuotaList::page(call.cluster.effective_quotas(&call.context, &subjects).await?, &page))
}
