//! Client quotas: the entities that have them, their keys and their values.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use crate::types::quota_value::QuotaValue;

/// One component of an entity.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum QuotaName {
    /// Applies to each user, client id or address that has no quota of its own.
    Default,
    Named(String),
}

impl QuotaName {
    /// `None` for the default, as in Kafka's protocol.
    pub fn name(&self) -> Option<&str> {
        match self {
            Self::Default => None,
            Self::Named(name) => Some(name),
        }
    }
}

/// A user, a client id, both, or an IP address alone.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct QuotaEntity {
    /// Without `User:`.
    pub user: Option<QuotaName>,
    pub client_id: Option<QuotaName>,
    pub ip: Option<QuotaName>,
}

impl QuotaEntity {
    /// From Kafka's pairs of entity type and name. The error describes an unknown or repeated type.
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
    /// The only key of an IP address.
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

    /// Kafka's name.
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
