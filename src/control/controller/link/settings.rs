//! The request with which a cluster link copies the users, quotas and group configs of its source cluster. A link
//! changes only values that it wrote itself.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::unknown_link;
use crate::controller::envelope::{Access, Request};
use crate::controller::request::invalid;
use crate::controller::{
    ConfigChange, ConfigOperation, ControllerReply, Decision, DecisionContext, QuotaChange,
    Refusal, SecurityReply, SecurityRequest, UserChange, configs, security,
};
use crate::metadata::link::{LinkedSetting, Moved, Setting, SettingValue, level_7_schema};
use crate::metadata::{MetadataImage, MetadataRecord};
use crate::protocol::envelope::{Message, Schema};
use crate::types::ConfigResource;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct SyncSettings {
    pub link: String,
    /// The settings to copy. A value is `None` if the source cluster no longer has the setting.
    pub changes: Vec<(Setting, Option<SettingValue>)>,
}

impl SyncSettings {
    pub const COUNT_MAX: usize = 100;
}

impl Message for SyncSettings {
    const SCHEMA: Schema = level_7_schema("SyncSettings", 31);
}

impl Request for SyncSettings {
    /// The settings that this cluster refused, each with the reason.
    type Reply = Vec<(Setting, Refusal)>;

    fn access(&self) -> Access {
        Access::NodesOnly
    }

    fn is_change(&self) -> bool {
        true
    }

    fn summary(&self) -> String {
        format!("copy users, quotas or group configs of link {}", self.link)
    }

    fn decide(
        &self,
        image: &MetadataImage,
        context: &DecisionContext<'_>,
        principal: &str,
    ) -> Result<(Vec<MetadataRecord>, Self::Reply), Refusal> {
        let link = image.link(&self.link).ok_or_else(|| unknown_link(&self.link))?;
        let (moved, mut records, mut refused) = (Moved::of(image, &link), Vec::new(), Vec::new());
        for (setting, wanted) in self.changes.iter().filter(|_| !link.is_cut_over) {
            let present = setting.value_in(image);
            if present != *wanted {
                if !setting.is_owned_by(&self.link, image, &moved)
                    || (wanted.is_none() && !moved.is_empty())
                {
                    continue;
                }
                let secure = |request| security::decide(image, context.now_ms, principal, &request);
                match change(image, setting, [present, wanted.clone()], secure).and_then(accepted) {
                    Ok(made) => records.extend(made),
                    Err(refusal) => {
                        refused.push((setting.clone(), refusal));
                        continue;
                    }
                }
            }
            let key = (self.link.clone(), setting.clone());
            records.push(match wanted {
                Some(value) => MetadataRecord::put_row(&key, &LinkedSetting::of(value)),
                None => MetadataRecord::remove_row::<LinkedSetting>(&key),
            });
        }
        Ok((records, refused))
    }
}

/// Decides the change of `setting` from `values[0]` to `values[1]` as if an operator had requested it.
fn change(
    image: &MetadataImage,
    setting: &Setting,
    values: [Option<SettingValue>; 2],
    secure: impl Fn(SecurityRequest) -> Result<Decision, Refusal>,
) -> Result<Decision, Refusal> {
    let (mut credentials, mut quotas, mut of_group) =
        (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
    for (value, stays) in values.into_iter().zip([false, true]) {
        match (setting, value) {
            (_, None) => {}
            (Setting::User(_), Some(SettingValue::Credentials(all))) => {
                credentials.extend(all.into_iter().map(|(key, it)| (key, stays.then_some(it))))
            }
            (Setting::Quota(_), Some(SettingValue::Quotas(all))) => quotas.extend(
                all.into_iter().map(|(key, it)| (key.name().to_owned(), stays.then_some(it))),
            ),
            (Setting::GroupConfigs(_), Some(SettingValue::Configs(all))) => {
                let operation =
                    |it| if stays { ConfigOperation::Set(it) } else { ConfigOperation::Delete };
                of_group.extend(all.into_iter().map(|(key, it)| (key, operation(it))));
            }
            _ => return invalid("the value is of another kind"),
        }
    }
    match setting.clone() {
        Setting::User(name) => secure(SecurityRequest::AlterUsers(vec![UserChange {
            name,
            credentials: Vec::from_iter(credentials),
            exists: None,
        }])),
        Setting::Quota(entity) => {
            let changes = vec![QuotaChange { entity, operations: Vec::from_iter(quotas) }];
            secure(SecurityRequest::AlterQuotas { changes, validate_only: false })
        }
        Setting::GroupConfigs(name) => {
            let (resource, operations) =
                (ConfigResource::Group(name.into()), Vec::from_iter(of_group));
            configs::alter(image, &[ConfigChange { resource, operations }], false)
        }
    }
}

/// Returns the metadata records that the controller decided to write, or the first refusal if it refused any part of
/// the request.
pub(in crate::controller) fn accepted(decision: Decision) -> Result<Vec<MetadataRecord>, Refusal> {
    if let ControllerReply::AlterConfigs { results, .. }
    | ControllerReply::Security { reply: SecurityReply::Altered(results), .. } = decision.reply?
    {
        results.into_iter().collect::<Result<(), _>>()?;
    }
    Ok(decision.records)
}
