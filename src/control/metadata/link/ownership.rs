//! Which ACLs, users, quotas and group configs a link may change.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use super::{Intent, Link, level_7_schema};
use crate::codec;
use crate::metadata::MetadataImage;
use crate::metadata::envelope::Row;
use crate::metadata::security::{
    AclBinding, AclPermission, PatternType, QuotaEntity, QuotaValues, ResourceType,
    ScramCredential, ScramMechanism,
};
use crate::protocol::envelope::{Message, Schema};
use crate::types::ConfigResource;
use crate::types::gather::Gather;

const EVERY_USER: &str = "User:*";

/// The topics of a link that were cut over and that clients use in this cluster, and the principals that an ACL allows
/// to access them.
#[derive(Debug, Default)]
pub struct Moved {
    topics: BTreeSet<String>,
    principals: BTreeSet<String>,
}

impl Moved {
    pub fn of(image: &MetadataImage, link: &Link) -> Self {
        let is_in_use = |name: &&String| {
            image.topic(name).is_some()
                && image.mirror_topic(name).is_none_or(|it| it.intent == Intent::Stop)
        };
        let mut moved = Self::default();
        moved.topics.extend(link.released.iter().filter(is_in_use).cloned());
        for acl in image.acls().keys().take_while(|_| !link.released.is_empty()) {
            if acl.permission == AclPermission::Allow && moved.is_covered_by(&acl) {
                moved.principals.insert(acl.principal);
            }
        }
        moved
    }

    pub fn is_empty(&self) -> bool {
        self.topics.is_empty()
    }

    fn is_covered_by(&self, acl: &AclBinding) -> bool {
        let is_wildcard =
            acl.pattern_type == PatternType::Literal && acl.resource_name == AclBinding::WILDCARD;
        let from = if is_wildcard { String::new() } else { acl.resource_name.clone() };
        acl.resource_type == ResourceType::Topic
            && self.topics.range(from..).next().is_some_and(|it| acl.applies_to(it))
    }

    /// Returns true if this cluster now manages `acl`, so that the cluster link must leave it alone. That holds if it
    /// covers a topic that was cut over to this cluster, or if it is on a non-topic resource and for a principal that
    /// may access such a topic.
    pub fn owns(&self, acl: &AclBinding) -> bool {
        match acl.resource_type {
            ResourceType::Topic => self.is_covered_by(acl),
            _ if acl.principal == EVERY_USER => !self.is_empty(),
            _ => self.principals.contains(&acl.principal) || self.principals.contains(EVERY_USER),
        }
    }

    /// Returns true if the cluster link may copy this ACL from the source. It may not copy one that this cluster
    /// manages since topics were cut over, except for a new ALLOW on a resource other than a topic: the principal may
    /// have other applications that have not moved yet.
    pub fn admits(&self, acl: &AclBinding, was_copied: bool) -> bool {
        let is_new_right = !was_copied && acl.permission == AclPermission::Allow;
        !self.owns(acl) || (is_new_right && acl.resource_type != ResourceType::Topic)
    }
}

/// A SCRAM user, a client quota or the configs of a group, which a cluster link copies in addition to topics, offsets
/// and ACLs.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Setting {
    User(String),
    Quota(QuotaEntity),
    GroupConfigs(String),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SettingValue {
    Credentials(BTreeMap<ScramMechanism, ScramCredential>),
    Quotas(QuotaValues),
    Configs(BTreeMap<String, String>),
}

impl Setting {
    pub fn value_in(&self, image: &MetadataImage) -> Option<SettingValue> {
        match self {
            Self::User(name) => image.scram_users().get(name).map(SettingValue::Credentials),
            Self::Quota(entity) => image.quotas().get(entity).map(SettingValue::Quotas),
            Self::GroupConfigs(name) => {
                let configs = image.configs.get(&ConfigResource::Group(name.as_str().into()))?;
                (!configs.is_empty())
                    .then(|| SettingValue::Configs(configs.clone().into_iter().gather()))
            }
        }
    }

    /// Returns true if cluster link `link` may overwrite this user, quota or group config, because its local value is
    /// the one that the link wrote last. A missing value qualifies too, unless it was removed locally and some topics
    /// have been cut over (`moved` is not empty).
    pub fn is_owned_by(&self, link: &str, image: &MetadataImage, moved: &Moved) -> bool {
        let present = self.value_in(image).as_ref().map(LinkedSetting::of);
        (present.is_none() && moved.is_empty())
            || image.rows().get(&(link.to_owned(), self.clone())) == present
    }
}

impl fmt::Display for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::User(name) | Self::GroupConfigs(name) => f.write_str(name),
            Self::Quota(entity) => {
                let parts = entity
                    .parts()
                    .map(|(kind, name)| format!("{kind}={}", name.unwrap_or("<default>")));
                f.write_str(&Vec::from_iter(parts).join(" "))
            }
        }
    }
}

/// The SHA-256 of the value that a cluster link last wrote to a SCRAM user, a quota or a group's configs. A different
/// current value means that the setting was changed locally.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkedSetting(Vec<u8>);

impl LinkedSetting {
    pub fn of(value: &impl Serialize) -> Self {
        Self(ring::digest::digest(&ring::digest::SHA256, &codec::encode(value)).as_ref().to_vec())
    }
}

impl Message for LinkedSetting {
    const SCHEMA: Schema = level_7_schema("LinkedSetting", 32);
}

impl Row for LinkedSetting {
    type Key = (String, Setting);

    fn describe(_: &MetadataImage, _: &Self::Key, _: Option<&Self>) -> Option<String> {
        None
    }
}
