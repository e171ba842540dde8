//! Reads the source cluster's SCRAM users, client quotas and group configs.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Layout, Result, Source, check, failed, needing};
use crate::metadata::link::{Setting, SettingValue, level_7_schema};
use crate::metadata::roles::Roles;
use crate::metadata::security::{
    QuotaEntity, QuotaKey, QuotaValue, QuotaValues, ScramCredential, ScramMechanism,
};
use crate::protocol::envelope::{Message, Schema};
use crate::protocol::kafka::{
    DescribeClientQuotasRequest, DescribeUserScramCredentialsRequest, ListConfigResourcesRequest,
    RESOURCE_GROUP,
};
use crate::types::gather::Gather;

/// SCRAM credentials by user name and mechanism.
pub type Credentials = BTreeMap<String, BTreeMap<ScramMechanism, ScramCredential>>;

/// Asks a Kontiki cluster for its SCRAM credentials. The cluster refuses unless its id is `cluster_id`.
#[derive(Debug, Serialize, Deserialize)]
pub struct ExportCredentials {
    pub cluster_id: String,
}

impl Message for ExportCredentials {
    const SCHEMA: Schema = level_7_schema("ExportCredentials", 46);
}

impl Source {
    pub async fn scram_users(&self, layout: &Layout) -> Result<Vec<String>> {
        // An empty list asks for all too. With null, Kafka 4.4 never answers a user who lacks the permission.
        let response = self
            .ask(&layout.asked, |_| DescribeUserScramCredentialsRequest { users: Some(Vec::new()) })
            .await?;
        check(response.error_code, || "list its SCRAM users".to_owned())?;
        Ok(response.results.iter().map(|it| it.user.to_string()).collect())
    }

    pub async fn credentials(&self, layout: &Layout) -> Result<BTreeMap<Setting, SettingValue>> {
        let call = ExportCredentials { cluster_id: layout.cluster_id.clone() };
        let answer = self.connector.credentials(&layout.asked, call).await;
        let answer = answer.map_err(|error| {
            failed(&layout.asked, format_args!("{error}; only Kontiki can pass credentials on"))
        })?;
        let users = answer.map_err(|it| needing("Alter on the source cluster", it))?;
        Ok(users
            .into_iter()
            .map(|(name, it)| (Setting::User(name), SettingValue::Credentials(it)))
            .gather())
    }

    pub async fn roles(&self, layout: &Layout) -> Result<Roles> {
        let answer = self.connector.roles(&layout.asked).await.map_err(|error| {
            failed(&layout.asked, format_args!("{error}; only Kontiki has roles"))
        })?;
        answer.map_err(|it| needing("Describe on the source cluster", it))
    }

    /// Reads the source's client quotas, omitting entity types and quota keys that Apache Kafka
    /// does not define.
    pub async fn quotas(&self, layout: &Layout) -> Result<BTreeMap<Setting, SettingValue>> {
        let response = self.ask(&layout.asked, |_| DescribeClientQuotasRequest::default()).await?;
        check(response.error_code, || "list its quotas".to_owned())
            .map_err(|it| needing("DescribeConfigs on the source cluster", it))?;
        let quotas = response.entries.iter().flatten().filter_map(|entry| {
            let parts =
                entry.entity.iter().map(|it| (it.entity_type.as_str(), it.entity_name.as_deref()));
            let values = entry
                .values
                .iter()
                .filter_map(|it| Some((QuotaKey::from_name(&it.key)?, QuotaValue::new(it.value))));
            let values = Some(QuotaValues::from_iter(values)).filter(|it| !it.is_empty())?;
            Some((
                Setting::Quota(QuotaEntity::from_parts(parts).ok()?),
                SettingValue::Quotas(values),
            ))
        });
        Ok(quotas.gather())
    }

    /// Reads the dynamic configs of the selected groups at the source. Listing them requires Kafka
    /// 4.1 or later.
    pub async fn group_configs(
        &self,
        layout: &Layout,
        is_selected: impl Fn(&str) -> bool,
    ) -> Result<BTreeMap<Setting, SettingValue>> {
        let listed = self
            .ask(&layout.asked, |_| ListConfigResourcesRequest {
                resource_types: vec![RESOURCE_GROUP],
            })
            .await?;
        check(listed.error_code, || "list its group configs".to_owned())
            .map_err(|it| needing("DescribeConfigs on the source cluster", it))?;
        let names = Vec::from_iter(
            listed
                .config_resources
                .iter()
                .filter(|it| it.resource_type == RESOURCE_GROUP && is_selected(&it.resource_name))
                .map(|it| it.resource_name.as_str()),
        );
        let mut found = BTreeMap::new();
        for (name, configs) in self.configs_of(&layout.asked, RESOURCE_GROUP, &names).await? {
            let configs = configs.map_err(|it| needing("DescribeConfigs on the groups", it))?;
            let own = configs
                .into_iter()
                .filter(|it| it.is_own)
                .map(|it| (it.key, it.value))
                .gather::<BTreeMap<_, _>>();
            found.extend(
                (!own.is_empty())
                    .then_some((Setting::GroupConfigs(name), SettingValue::Configs(own))),
            );
        }
        Ok(found)
    }
}
