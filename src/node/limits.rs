//! Keeps the connection limits of the client listeners in step with the broker's dynamic settings.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::task::spawn_blocking;
use tracing::warn;

use crate::broker::Broker;
use crate::config::{Config, Topology};
use crate::net::Admission;

#[derive(Debug)]
pub(super) struct LimitsFollower {
    pub(super) config: Config,
    pub(super) topology: Topology,
    /// The client connections that the open-file limit allows.
    pub(super) descriptors: usize,
    pub(super) admission: Arc<Admission>,
}

impl LimitsFollower {
    /// Returns when the current limits are in force. A task applies later changes until the broker stops.
    pub(super) async fn start(self: Arc<Self>, broker: &Broker) {
        let mut settings = broker.live_settings();
        let current = settings.borrow_and_update().clone();
        // The static limits hold if the dynamic ones are invalid on this node.
        self.apply(&BTreeMap::new()).await;
        self.apply(&current).await;
        tokio::spawn(async move {
            while settings.changed().await.is_ok() {
                let current = settings.borrow_and_update().clone();
                self.apply(&current).await;
            }
        });
    }

    async fn apply(&self, dynamic: &BTreeMap<String, String>) {
        match self.config.connection_limits(&self.topology, dynamic) {
            Ok(mut limits) => {
                limits.descriptors = Some(self.descriptors);
                let admission = self.admission.clone();
                // Fails only when the runtime stops.
                let _ = spawn_blocking(move || admission.set_limits(limits)).await;
            }
            Err(error) => warn!(error, "invalid connection limits; keeping the previous ones"),
        }
    }
}
