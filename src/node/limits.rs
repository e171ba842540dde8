//! Keeps the connection limits of the client listeners in step with the broker's dynamic settings.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::task::spawn_blocking;

use crate::broker::Broker;
use crate::config::ConnectionSettings;
use crate::net::Admission;
use crate::types::log::warn;
use crate::types::tasks::boxed;

#[derive(Debug)]
pub(super) struct LimitsFollower {
    pub(super) settings: ConnectionSettings,
    /// The number of client connections that the process's open-file limit allows.
    pub(super) descriptors: usize,
    pub(super) admission: Arc<Admission>,
}

impl LimitsFollower {
    /// Applies the current connection limits, and spawns a task that applies later changes
    /// until the broker stops.
    pub(super) async fn start(self: Arc<Self>, broker: &Broker) {
        let mut settings = broker.live_settings();
        let current = settings.borrow_and_update().clone();
        // The static limits hold if the dynamic ones are invalid on this node.
        self.apply(&BTreeMap::new()).await;
        self.apply(&current).await;
        tokio::spawn(boxed(async move {
            while settings.changed().await.is_ok() {
                let current = settings.borrow_and_update().clone();
                self.apply(&current).await;
            }
        }));
    }

    async fn apply(&self, dynamic: &BTreeMap<String, String>) {
        match self.settings.limits(dynamic) {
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::types::time;

    #[tokio::test]
    async fn a_dynamic_creation_rate_delays_connections_until_it_is_deleted() {
        const RATE: &str = "max.connection.creation.rate";
        for key in [RATE.to_owned(), format!("listener.name.plaintext.{RATE}")] {
            let config = Config::load(None, &[("node.id".to_owned(), "1".to_owned())]).unwrap();
            let settings = config.listeners.connections;
            let follower = LimitsFollower { settings, descriptors: 10, admission: Arc::default() };
            let now = time::now();
            let admit = || follower.admission.admit(&"PLAINTEXT".into(), [127, 0, 0, 1].into());
            let waits_ms = || [(); 4].map(|()| admit().unwrap().charge(now).as_millis());
            follower.apply(&[(key, "2".to_owned())].into()).await;
            assert_eq!(waits_ms(), [0, 0, 500, 1000]);
            follower.apply(&BTreeMap::new()).await;
            assert_eq!(waits_ms(), [0; 4]);
        }
    }
}
