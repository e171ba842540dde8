//! Client quotas: listing, changes, and the quotas that apply to one client.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Serialize;

use super::{ClusterService, Result, refused};
use crate::controller::QuotaChange;
use crate::metadata::security::{QuotaEntity, QuotaKey, QuotaValue, QuotaValues};
use crate::protocol::ErrorCode;
use crate::security::quota::{Rules, Subject};
use crate::service::review::{Concern, Review, names, slip};
use crate::service::{AclOperation, RequestContext, Resource};
use crate::types::units::{with_unit, without_unit};

/// A quota value to set, with a warning if it is probably a mistake.
#[derive(Debug, Clone)]
pub struct NewQuota {
    pub key: QuotaKey,
    pub value: f64,
    warning: Option<String>,
}

impl NewQuota {
    /// Creates a quota from a number without validating it; the controller does that.
    pub fn new(key: QuotaKey, value: f64) -> Self {
        Self { key, value, warning: slip(key.name(), &value.to_string(), None) }
    }

    pub fn parse(key: QuotaKey, text: &str) -> Result<Self, String> {
        let value = without_unit(key.name(), text)?.parse().ok();
        let value = value.filter(|it: &f64| it.is_finite() && *it > 0.0);
        let value =
            value.ok_or("the value must be a number above 0; only byte rates take a unit")?;
        Ok(Self { key, value, warning: slip(key.name(), text, None) })
    }
}

/// Reviews setting the quotas `values` of `entity`.
pub fn review_quotas<'a>(
    entity: &QuotaEntity,
    values: impl IntoIterator<Item = &'a NewQuota>,
) -> Review {
    let mut review = names::quota_entity(entity);
    review.add(Concern::Warning, values.into_iter().filter_map(|it| it.warning.clone()));
    review
}

/// One quota of one entity.
#[derive(Debug, Serialize, JsonSchema)]
pub struct QuotaView {
    /// The quota entity, as a name for each Kafka entity type. A null name stands for the type's default.
    pub entity: BTreeMap<&'static str, Option<String>>,
    pub key: &'static str,
    pub value: f64,
    /// The value with a unit, such as `7d` or `1MB/s`. Present only if a unit expresses the value exactly.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub display: Option<String>,
}

impl QuotaView {
    fn new(entity: &QuotaEntity, key: QuotaKey, value: f64) -> Self {
        let entity = entity.parts().map(|(kind, name)| (kind, name.map(str::to_owned))).collect();
        Self { entity, key: key.name(), value, display: with_unit(key.name(), &value.to_string()) }
    }

    fn all(entity: &QuotaEntity, values: &QuotaValues) -> Vec<Self> {
        values.iter().map(|(key, value)| Self::new(entity, *key, value.get())).collect()
    }
}

/// The quotas that were set or deleted.
#[derive(Debug, Serialize, JsonSchema)]
pub struct QuotaUpdate {
    pub quotas: Vec<QuotaView>,
    pub dry_run: bool,
    /// Warnings about names and values in the request that are valid, but probably a mistake.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

impl ClusterService {
    /// The quotas of entities that have all components of `filter`.
    pub async fn list_quotas(
        &self,
        context: &RequestContext,
        filter: &QuotaEntity,
    ) -> Result<Vec<QuotaView>> {
        let mut all = self.stored_quotas(context).await?;
        all.retain(|entity, _| filter.parts().all(|part| entity.parts().any(|it| it == part)));
        Ok(all.iter().flat_map(|(entity, values)| QuotaView::all(entity, values)).collect())
    }

    /// The quotas that brokers apply to `subjects`: a user with a client id, or an IP address.
    pub async fn effective_quotas(
        &self,
        context: &RequestContext,
        subjects: &[Subject<'_>],
    ) -> Result<Vec<QuotaView>> {
        let mut rules = Rules::default();
        for (entity, values) in self.stored_quotas(context).await? {
            rules.set(&entity, &values);
        }
        let find = |key: &QuotaKey| subjects.iter().find_map(|subject| rules.find(*key, *subject));
        let found = QuotaKey::VARIANTS.iter().filter_map(find);
        Ok(found.map(|rule| QuotaView::new(&rule.entity, rule.key, rule.value)).collect())
    }

    /// Sets the given quotas of `entity` atomically: all values or none.
    pub async fn set_quotas(
        &self,
        context: &RequestContext,
        entity: QuotaEntity,
        values: &[NewQuota],
        dry_run: bool,
    ) -> Result<QuotaUpdate> {
        let quotas = values.iter().map(|it| QuotaView::new(&entity, it.key, it.value)).collect();
        let warnings = review_quotas(&entity, values).texts();
        let value = |quota: &QuotaView| Some(QuotaValue::new(quota.value));
        self.update_quotas(context, entity, QuotaUpdate { quotas, dry_run, warnings }, value).await
    }

    /// Deletes the quotas `keys` of `entity`, or all its quotas if `keys` is empty.
    pub async fn delete_quotas(
        &self,
        context: &RequestContext,
        entity: QuotaEntity,
        keys: &[QuotaKey],
        dry_run: bool,
    ) -> Result<QuotaUpdate> {
        let mut values = self.stored_quotas(context).await?.remove(&entity).unwrap_or_default();
        values.retain(|key, _| keys.is_empty() || keys.contains(key));
        if values.is_empty() {
            self.require_current(context).await?;
            let message = "this entity has no such quota; see `kontiki quota list`";
            return Err(refused(ErrorCode::ResourceNotFound, message));
        }
        let quotas = QuotaView::all(&entity, &values);
        let update = QuotaUpdate { quotas, dry_run, warnings: Vec::new() };
        self.update_quotas(context, entity, update, |_| None).await
    }

    async fn update_quotas(
        &self,
        context: &RequestContext,
        entity: QuotaEntity,
        update: QuotaUpdate,
        new_value: fn(&QuotaView) -> Option<QuotaValue>,
    ) -> Result<QuotaUpdate> {
        let admin = self.admin_for(context, AclOperation::AlterConfigs, Resource::Cluster).await?;
        let operations =
            update.quotas.iter().map(|it| (it.key.to_owned(), new_value(it))).collect();
        let changes = vec![QuotaChange { entity, operations }];
        for result in admin.alter_quotas(changes, update.dry_run).await? {
            result?;
        }
        Ok(update)
    }

    pub(super) async fn stored_quotas(
        &self,
        context: &RequestContext,
    ) -> Result<BTreeMap<QuotaEntity, QuotaValues>> {
        let admin =
            self.admin_for(context, AclOperation::DescribeConfigs, Resource::Cluster).await?;
        Ok(admin.describe_quotas().await?.into_iter().collect())
    }
}
