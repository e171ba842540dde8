//! Reads the effective configs of every broker of a cluster. Each broker is asked, because only it knows
//! its configuration file.

use std::collections::BTreeMap;

use super::{Result, concurrently};
use crate::client::Admin;
use crate::protocol::native::ConfigView;
use crate::types::{ConfigResource, NodeId};

/// The effective configs of one resource, such as a broker, by config name.
pub(super) type Described = BTreeMap<String, ConfigView>;

pub(super) async fn describe(admin: &Admin, resource: ConfigResource) -> Result<Described> {
    let configs = admin.describe_configs(resource).await?;
    Ok(configs.into_iter().map(|it| (it.name.clone(), it)).collect())
}

#[derive(Debug, Default)]
pub(super) struct Brokers {
    pub(super) live: BTreeMap<NodeId, Described>,
    /// Registered brokers that are fenced or do not answer.
    pub(super) down: Vec<NodeId>,
}

impl Brokers {
    pub(super) async fn read(admin: &Admin) -> Result<Self> {
        let view = admin.refresh().await?;
        let described = view.brokers.iter().map(|(id, broker)| async move {
            if broker.fenced {
                return Ok((*id, None));
            }
            match describe(admin, ConfigResource::Broker(*id)).await {
                Err(super::Error::Cluster(error)) if error.is_unreachable() => Ok((*id, None)),
                other => Ok((*id, Some(other?))),
            }
        });
        let mut brokers = Self::default();
        for (id, described) in concurrently(described).await? {
            match described {
                Some(described) => _ = brokers.live.insert(id, described),
                None => brokers.down.push(id),
            }
        }
        brokers.down.sort();
        Ok(brokers)
    }

    fn value(&self, id: NodeId, name: &str) -> Option<&str> {
        self.live.get(&id)?.get(name)?.value.as_deref()
    }

    pub(super) fn number(&self, id: NodeId, name: &str) -> Option<usize> {
        self.value(id, name)?.parse().ok()
    }

    pub(super) fn is_cleaner_off(&self, id: NodeId) -> bool {
        self.value(id, "log.cleaner.enable").is_some_and(|it| it.eq_ignore_ascii_case("false"))
    }

    /// The values of a numeric setting on the live brokers that have it.
    pub(super) fn numbers(&self, name: &str) -> impl Iterator<Item = usize> {
        self.live.values().filter_map(move |it| it.get(name)?.value.as_ref()?.parse().ok())
    }
}
