//! Whether a broker can call the other live brokers, as replication must, and whether they have space for writes.
//!
//! A heartbeat does not show that: a broker with a wrong address or login still reaches its controller. Nor does a
//! client's connection, which may take another network and listener.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{join, join_all};
use serde::{Deserialize, Serialize};

use super::envelope::ClientCall;
use super::{AclOperation, BrokerService, RequestContext, Service};
use crate::broker::FullDirectory;
use crate::controller::Refusal;
use crate::controller::envelope::Access;
use crate::net::{self, Peers};
use crate::protocol::envelope::{Message, Schema};
use crate::protocol::native::{Kind, WhoAmI, WhoAmIReply};
use crate::types::{HostPort, NodeId};

const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Serialize, Deserialize)]
pub struct ProbeBrokers;

impl Message for ProbeBrokers {
    const SCHEMA: Schema = Schema { name: "ProbeBrokers", number: 7, version: 1, level: 6 };
}

/// One sentence for each broker that did not answer or is out of space.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct BrokerProbes {
    /// Replication from these cannot work, or they refuse writes.
    pub failed: BTreeMap<NodeId, String>,
    /// These may work, and only be slow or out of the caller's reach.
    pub silent: BTreeMap<NodeId, String>,
}

impl BrokerProbes {
    /// Later sentences replace earlier ones.
    pub fn merged(parts: impl IntoIterator<Item = Self>) -> Self {
        let mut all = Self::default();
        for part in parts {
            all.failed.extend(part.failed);
            all.silent.extend(part.silent);
        }
        all.silent.retain(|id, _| !all.failed.contains_key(id));
        all
    }
}

impl ClientCall for ProbeBrokers {
    type Reply = BrokerProbes;

    fn access(&self) -> Access {
        Access::Cluster(AclOperation::Describe)
    }

    async fn serve(
        self,
        service: &BrokerService,
        _: &RequestContext,
    ) -> Result<BrokerProbes, Refusal> {
        Ok(service.probe_brokers().await)
    }
}

impl Service {
    /// Checks no permission.
    pub async fn probe_brokers(&self) -> BrokerProbes {
        let (space, connections) = join(self.probe_space(), self.probe_connections()).await;
        BrokerProbes::merged([space, connections])
    }

    async fn probe_space(&self) -> BrokerProbes {
        let Some(reader) = &self.policy.space else { return BrokerProbes::default() };
        let (image, mut ids, mut asked) = (self.node.image(), Vec::new(), Vec::new());
        for broker in image.brokers.values().filter(|it| !it.fenced) {
            ids.push(broker.registration.node_id);
            asked.push(reader.full_directories(&image, broker));
        }
        let answers = ids.into_iter().zip(join_all(asked).await);
        let failed = answers.filter_map(|(id, full)| Some((id, out_of_space(id, &full?)?)));
        BrokerProbes { failed: failed.collect(), ..BrokerProbes::default() }
    }

    /// Leaves out this broker, which need not have a route to its own advertised address.
    async fn probe_connections(&self) -> BrokerProbes {
        let Some(peers) = &self.policy.broker_peers else { return BrokerProbes::default() };
        let (own, image) = (self.node.quorum_status().node_id, self.node.image());
        let mut probes = Vec::new();
        for broker in image.brokers.values() {
            let other = &broker.registration;
            if !broker.fenced && other.node_id != own {
                probes.push(probe(peers, own, other.node_id, &other.endpoints.peer));
            }
        }
        BrokerProbes::merged(join_all(probes).await)
    }
}

fn out_of_space(id: NodeId, full: &[FullDirectory]) -> Option<String> {
    let min_free = full.iter().map(|it| it.min_free_bytes).max()?;
    let paths = full.iter().map(|it| format!("{} ({} bytes free)", it.path, it.free_bytes));
    Some(format!(
        "broker {id} is out of disk space: it refuses writes to {} that would leave less than \
         log.dirs.min.free ({min_free}); add space, or delete topics or old segments",
        Vec::from_iter(paths).join(", ")
    ))
}

async fn probe(peers: &Peers, own: NodeId, other: NodeId, address: &HostPort) -> BrokerProbes {
    let asked =
        peers.call::<_, WhoAmIReply>(address, Kind::WhoAmI, &WhoAmI, Bytes::new(), PROBE_TIMEOUT);
    let mut found = BrokerProbes::default();
    let cause = match asked.await {
        Ok((reply, _)) if reply.node_id == other => return found,
        Ok((reply, _)) => format!("node {} answers there", reply.node_id),
        Err(net::Error::Refused { refused, .. }) => refused.to_string(),
        Err(net::Error::Connect { source, .. }) if source.kind() != ErrorKind::TimedOut => {
            source.to_string()
        }
        Err(error) => {
            let text = format!("broker {other} did not answer broker {own}: {error}");
            found.silent.insert(other, text);
            return found;
        }
    };
    let text = format!(
        "broker {own} cannot connect to broker {other} at {address}: {cause}; if both run, check that \
         advertised address and their inter-broker security settings"
    );
    found.failed.insert(other, text);
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;

    #[test]
    fn the_call_and_its_reply_match_their_golden_bytes() {
        Golden::new("broker-probes")
            .with::<ProbeBrokers>("ProbeBrokers")
            .with::<BrokerProbes>("BrokerProbes")
            .check();
    }
}
