//! Client quotas: the entities that have them, their keys and their values.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use crate::types::quota_value::QuotaValue;

/// The user, client id or IP address part of a quota entity: a specific name, or the default.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum QuotaName {
    /// Applies to each user, client id or address that has no quota of its own.
    Default,
    Named(String),
}

impl QuotaName {
    /// The name, or `None` for the default entity, as in Kafka's protocol.
    pub fn name(&self) -> Option<&str> {
        match self {
            Self::Default => None,
            Self::Named(name) => Some(name),
        }
    }
}

/// The entity that a client quota applies to: a user, a client id, both, or an IP address alone.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct QuotaEntity {
    /// The user name, without the `User:` prefix.
    pub user: Option<QuotaName>,
    pub client_id: Option<QuotaName>,
    pub ip: Option<QuotaName>,
}

impl QuotaEntity {
    /// Builds an entity from Kafka's pairs of entity type and name. Fails if a type is unknown or repeated.
    pub fn from_parts<'a>(
        parts: impl IntoIterator<Item = (&'a str, Option<&'a str>)>,
    ) -> Result<Self, String> {
        let mut entity = Self::default();
        for (kind, name) in parts {
            let component = match kind {
                "user" => &mut entity.user,
                "client-id" => &mut entity.client_id,
                "ip" => &mut entity.ip,
                _ => return Err("a quota entity type must be user, client-id or ip".to_owned()),
            };
            let name = name.map_or(QuotaName::Default, |name| QuotaName::Named(name.to_owned()));
            if component.replace(name).is_some() {
                return Err(format!("the quota entity has more than one {kind}"));
            }
        }
        Ok(entity)
    }

    /// The inverse of [`QuotaEntity::from_parts`].
    pub fn parts(&self) -> impl Iterator<Item = (&'static str, Option<&str>)> {
        [("user", &self.user), ("client-id", &self.client_id), ("ip", &self.ip)]
            .into_iter()
            .filter_map(|(kind, name)| Some((kind, name.as_ref()?.name())))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum QuotaKey {
    ProducerByteRate,
    ConsumerByteRate,
    RequestPercentage,
    ControllerMutationRate,
    /// The only quota that applies to an IP address.
    ConnectionCreationRate,
}

impl QuotaKey {
    pub const VARIANTS: &[Self] = &[
        Self::ProducerByteRate,
        Self::ConsumerByteRate,
        Self::RequestPercentage,
        Self::ControllerMutationRate,
        Self::ConnectionCreationRate,
    ];

    /// The name of this quota key in Kafka, such as `producer_byte_rate`.
    pub fn name(self) -> &'static str {
        match self {
            Self::ProducerByteRate => "producer_byte_rate",
            Self::ConsumerByteRate => "consumer_byte_rate",
            Self::RequestPercentage => "request_percentage",
            Self::ControllerMutationRate => "controller_mutation_rate",
            Self::ConnectionCreationRate => "connection_creation_rate",
        }
    }

    pub fn from_name(name: &str) -> Option<Self> {
        Self::VARIANTS.iter().copied().find(|it| it.name() == name)
    }
}

/// The quotas of one entity.
pub type QuotaValues = BTreeMap<QuotaKey, QuotaValue>;
