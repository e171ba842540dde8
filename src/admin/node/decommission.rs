//! Stops a decommissioned node, which would otherwise answer clients from metadata that no longer changes.

use std::future::pending;
use std::io;

use super::{Error, Node};
use crate::net::Identity;
use crate::quorum::Quorum;
use crate::types::BrokerEpoch;
use crate::types::log::info;

impl Node {
    /// Completes once this node is decommissioned; with an error if that happened before it was started.
    pub(super) async fn decommissioned(&self) -> Result<(), Error> {
        wait(&self.parts.quorum, &self.identity).await;
        if self.identity.broker_epoch() == BrokerEpoch::NONE {
            return Err(refusal());
        }
        info!("this node is decommissioned; stopping");
        Ok(())
    }
}

pub(super) async fn wait(quorum: &Quorum, identity: &Identity) {
    let (node_id, disk) = (identity.node_id, identity.directory_id.raft_node_id());
    if quorum.images().wait_for(|image| image.is_removed(node_id, disk)).await.is_err() {
        pending().await
    }
}

pub(super) fn refusal() -> Error {
    io::Error::other("this node was decommissioned; to add it again, start it with empty data and log directories").into()
}
