//! Dynamic topic defaults that are set for one broker.
//!
//! Invariant: a default that deletes records has one value on all brokers, the one that keeps most.

use super::static_defaults::{CLEANUP_POLICY, RETENTION_KEYS, safety};
use super::{InvalidConfig, cluster_def, list_items};
use crate::metadata::MetadataImage;
use crate::types::probes::regressed;
use crate::types::{ConfigResource, NodeId};

/// The value of the retention default `name` that keeps whatever one of `values` keeps.
pub(super) fn keeping_most<'a>(name: &str, values: &[&'a str]) -> Option<&'a str> {
    if name != CLEANUP_POLICY {
        return values.iter().copied().max_by_key(|it| safety(it));
    }
    let all_have = |policy| values.iter().all(|it| list_items(it).any(|item| item == policy));
    Some(match (all_have("compact"), all_have("delete")) {
        (true, true) => "compact,delete",
        (true, false) => "compact",
        (false, true) => "delete",
        (false, false) => "",
    })
}

impl MetadataImage {
    fn dynamic(&self, resource: &ConfigResource, name: &str) -> Option<&str> {
        self.configs.get(resource)?.get(name).map(String::as_str)
    }

    /// The value of the retention default `name` for a broker that has none of its own.
    fn common_default(&self, name: &str) -> Option<&str> {
        let set =
            self.dynamic(&ConfigResource::Cluster, name).or_else(|| self.agreed_default(name));
        set.or_else(|| Some(cluster_def(name)?.default))
    }

    /// The value that the dynamic configs of single brokers give the topic default `name` on broker `node_id`. `None`
    /// if the value of the whole cluster applies there.
    pub(super) fn broker_default(&self, name: &str, node_id: NodeId) -> Option<&str> {
        let own = |node_id| self.dynamic(&ConfigResource::Broker(node_id), name);
        if !RETENTION_KEYS.contains(&name) || regressed!(ObeyOwnRetention) {
            return own(node_id);
        }
        self.brokers.keys().find_map(|it| own(*it))?;
        let common = self.common_default(name)?;
        let values = Vec::from_iter(self.brokers.keys().map(|it| own(*it).unwrap_or(common)));
        keeping_most(name, &values).filter(|it| Some(*it) != keeping_most(name, &[common]))
    }

    /// Refuses the value that broker `node_id` has for `name`, if the values of other brokers overrule it.
    pub(crate) fn check_in_force(&self, name: &str, node_id: NodeId) -> Result<(), InvalidConfig> {
        let own = self.dynamic(&ConfigResource::Broker(node_id), name);
        let in_force = self.broker_default(name, node_id).or_else(|| self.common_default(name));
        match own.zip(in_force).filter(|_| RETENTION_KEYS.contains(&name)) {
            Some((own, in_force))
                if keeping_most(name, &[own]) != keeping_most(name, &[in_force]) =>
            {
                Err(InvalidConfig(format!(
                    "{name}={own} cannot be set for one broker, because all replicas keep the same records, and \
                     other brokers keep more; set it for the cluster with `kontiki broker config --set {name}={own}`"
                )))
            }
            _ => Ok(()),
        }
    }
}
