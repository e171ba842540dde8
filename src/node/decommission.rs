//! Stops a decommissioned node, which would otherwise answer clients from metadata that no longer changes.

use std::future::pending;
use std::io;

use tokio::task::JoinSet;

use super::{Error, Node};
use crate::types::BrokerEpoch;
use crate::types::log::info;
use crate::types::tasks::boxed;

impl Node {
    /// Completes once this node is decommissioned. The result is an error if the node was already
    /// decommissioned when it started.
    pub(super) async fn decommissioned(&self) -> Result<(), Error> {
        // Connections to other nodes belong to the control runtime.
        let Some(control) = &self.control else { return pending().await };
        let quorum = self.parts.quorum.clone();
        let mut task = JoinSet::new();
        task.spawn_on(boxed(async move { quorum.decommissioned().await }), control.handle());
        if !matches!(task.join_next().await, Some(Ok(()))) {
            return pending().await;
        }
        if self.identity.broker_epoch() == BrokerEpoch::NONE {
            return Err(refusal());
        }
        info!("this node is decommissioned; stopping");
        Ok(())
    }
}

pub(super) fn refusal() -> Error {
    io::Error::other("this node was decommissioned; to add it again, start it with empty data and log directories").into()
}
