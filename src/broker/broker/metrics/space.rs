//! Lets any node ask a broker which of its log directories refuse client writes for lack of space.

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Metrics, Observed};
use crate::broker::Broker;
use crate::broker::envelope::calls::PeerCall;
use crate::controller::Refusal;
use crate::metadata::BrokerImage;
use crate::net::Peers;
use crate::protocol::envelope::{Message, Schema, Sealed};
use crate::protocol::native::Kind;
use crate::storage::LogDirs;
use crate::types::NodeId;
use crate::types::tasks::{spawn_blocking, timeout};

/// The timeout for listing a broker's full log directories. It bounds the delay that a frozen
/// broker or a hung disk adds.
const READ_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Serialize, Deserialize)]
pub(in crate::broker) struct ListFullDirectories;

impl Message for ListFullDirectories {
    const SCHEMA: Schema = Schema { name: "ListFullDirectories", number: 21, version: 1, level: 6 };
}

#[derive(Debug, Serialize, Deserialize)]
pub struct FullDirectory {
    pub path: String,
    pub free_bytes: u64,
    /// The effective `log.dirs.min.free`.
    pub min_free_bytes: u64,
}

impl PeerCall for ListFullDirectories {
    type Reply = Vec<FullDirectory>;

    async fn serve(self, broker: &Broker) -> Result<Self::Reply, Refusal> {
        Ok(full_directories(broker.logs.clone()).await.unwrap_or_default())
    }
}

async fn full_directories(logs: LogDirs) -> Option<Vec<FullDirectory>> {
    // Polls must not pile up threads on a hung disk.
    if logs.stall() > READ_TIMEOUT {
        return None;
    }
    let found = timeout(READ_TIMEOUT, spawn_blocking(move || logs.full())).await.ok()?.ok()?;
    let full = found.into_iter().map(|(path, shortage)| FullDirectory {
        path: path.display().to_string(),
        free_bytes: shortage.free,
        min_free_bytes: shortage.floor,
    });
    Some(full.collect())
}

/// Asks brokers for their full log directories. Uses the persistent connections between nodes, so that
/// a poll costs no handshake.
#[derive(Debug)]
pub struct SpaceReader {
    node_id: NodeId,
    /// This node's own logs, read directly because it may have no route to its advertised address. Weak, so
    /// that it does not keep them open.
    own: Weak<OnceLock<Observed>>,
    peers: Peers,
}

impl SpaceReader {
    pub fn new(node_id: NodeId, metrics: &Metrics, peers: Peers) -> Arc<Self> {
        Arc::new(Self { node_id, own: Arc::downgrade(&metrics.observed), peers })
    }

    /// Returns the full log directories of `broker`. `None` if the broker does not answer, or the format
    /// level is too low for the call.
    pub async fn full_directories(&self, broker: &BrokerImage) -> Option<Vec<FullDirectory>> {
        if broker.registration.node_id == self.node_id {
            let logs = self.own.upgrade()?.get()?.logs.clone();
            return full_directories(logs).await;
        }
        let (address, call) =
            (&broker.registration.endpoints.peer, Sealed::new(&ListFullDirectories));
        let asked = self.peers.call(address, Kind::Message, &call, Bytes::new(), READ_TIMEOUT);
        let (reply, _): (Result<Vec<FullDirectory>, Refusal>, _) = asked.await.ok()?;
        reply.ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;

    #[test]
    fn the_call_and_its_reply_match_their_golden_bytes() {
        Golden::new("full-directories")
            .with::<ListFullDirectories>("ListFullDirectories")
            .with::<FullDirectory>("FullDirectory")
            .check();
    }
}
