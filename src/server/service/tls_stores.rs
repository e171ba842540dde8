//! Checks a change of a listener's key store or trust store, on the broker that has the files.
//!
//! Invariant: callers have already authorized AlterConfigs, and a password that only repeats the current one
//! is never forwarded to the controller.

use super::Service;
use crate::controller::{ConfigChange, ConfigOperation};
use crate::metadata::config::InvalidConfig;
use crate::types::ConfigResource;
use crate::types::settings::is_listener_store;

fn store_operations(change: &ConfigChange) -> impl Iterator<Item = &(String, ConfigOperation)> {
    change.operations.iter().filter(|(key, _)| is_listener_store(key))
}

impl Service {
    /// Removes from `change` the operations that set a store password to its current value, for listeners
    /// whose stores it changes. Scripts written for Kafka send the password along with the store.
    pub(super) fn drop_restated_passwords(&self, change: &mut ConfigChange) {
        for tls in self.policy.tls.iter() {
            if store_operations(change).any(|(key, _)| tls.owns(key)) {
                change.operations.retain(|(key, operation)| {
                    !matches!(operation, ConfigOperation::Set(value) if tls.has_password(key, value))
                });
            }
        }
    }

    /// Checks that the key and trust stores can be loaded with the settings that `change` would produce.
    /// Blocks on file I/O.
    pub(super) fn check_stores(&self, change: &ConfigChange) -> Result<(), InvalidConfig> {
        let ConfigResource::Broker(id) = change.resource else { return Ok(()) };
        let (image, is_local) = (self.node.image(), id == self.node.quorum_status().node_id);
        let is_running = image.broker(id).is_some_and(|broker| !broker.fenced);
        let mut after = image.dynamic_settings(id);
        for (key, operation) in store_operations(change) {
            let is_deletion = matches!(operation, ConfigOperation::Delete);
            if !is_local && (is_running || !is_deletion) {
                return Err(InvalidConfig(format!(
                    "{key}: only broker {id} can check its stores; it must be running and receive the request"
                )));
            }
            if let ConfigOperation::Set(value) = operation {
                if !self.policy.tls.iter().any(|tls| tls.owns(key)) {
                    let message = format!("{key}: broker {id} has no SSL listener of that name");
                    return Err(InvalidConfig(message));
                }
                after.insert(key.clone(), value.clone());
            } else if is_deletion {
                after.remove(key);
            }
        }
        (self.policy.tls.iter())
            .filter(|tls| is_local && store_operations(change).any(|(key, _)| tls.owns(key)))
            .try_for_each(|tls| tls.check_rotation(&after).map_err(InvalidConfig))
    }
}
