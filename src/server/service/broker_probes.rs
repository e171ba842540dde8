//! Probes whether this broker can reach the other live brokers, as replication requires, and whether they have
//! disk space for writes.
//!
//! A heartbeat does not prove reachability: a broker with a wrong address or login still reaches its controller.
//! Nor does a client's connection, which may use another network and listener.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{join, join_all, join3};
use serde::{Deserialize, Serialize};

use super::conditions::{DEMOTED, Observation, kinds};
use super::envelope::ClientCall;
use super::{AclOperation, BrokerService, RequestContext, Service};
use crate::broker::FullDirectory;
use crate::controller::Refusal;
use crate::controller::envelope::Access;
use crate::metadata::reasons::ProbeFailure;
use crate::net::{self, Peers, ProbeOutcome};
use crate::protocol::envelope::{Message, Schema};
use crate::protocol::native::{Kind, WhoAmI, WhoAmIReply};
use crate::types::gather::Gather;
use crate::types::{HostPort, NodeId};

const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// The payload of the large probe. It exceeds a jumbo frame, so that the probe sends full-size packets and detects
/// MTU problems.
static PADDING: [u8; 16 << 10] = [0; 16 << 10];

#[derive(Debug, Serialize, Deserialize)]
pub struct ProbeBrokers;

impl Message for ProbeBrokers {
    const SCHEMA: Schema = Schema { name: "ProbeBrokers", number: 7, version: 1, level: 6 };
}

/// The result of probing the brokers: one message for each broker that did not answer or is out of disk space.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct BrokerProbes {
    /// The brokers that certainly cannot be replicated from, or that refuse writes for lack of disk space, each
    /// with the reason.
    pub failed: BTreeMap<NodeId, ProbeFailure>,
    /// The brokers whose probe was inconclusive, each with the reason. They may work, and only be slow or
    /// unreachable from the prober.
    pub silent: BTreeMap<NodeId, String>,
}

impl BrokerProbes {
    /// Merges several probe results. For the same broker, a later message replaces an earlier one, and `failed`
    /// takes precedence over `silent`.
    pub fn merged(parts: impl IntoIterator<Item = Self>) -> Self {
        let mut all = Self::default();
        for part in parts {
            all.failed.extend(part.failed);
            all.silent.extend(part.silent);
        }
        all.silent.retain(|id, _| !all.failed.contains_key(id));
        all
    }

    pub fn into_observations(self) -> impl Iterator<Item = Observation> {
        let failed = self.failed.into_iter().map(|(id, failure)| {
            let kind = match failure {
                ProbeFailure::OutOfSpace { .. } => &kinds::DISK_FULL,
                ProbeFailure::NoConnection(_) => &kinds::PROBE_FAILED,
            };
            Observation::new(kind, failure.to_string()).on(id)
        });
        let silent = self.silent.into_iter();
        failed
            .chain(silent.map(|(id, text)| Observation::new(&kinds::PROBE_UNANSWERED, text).on(id)))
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
    /// Probes the connectivity and the disk space of the live brokers. Does not authorize the caller.
    pub async fn probe_brokers(&self) -> BrokerProbes {
        let (space, connections) = join(self.probe_space(), self.probe_connections()).await;
        BrokerProbes::merged([space, connections])
    }

    pub(super) async fn probe_space(&self) -> BrokerProbes {
        let Some(reader) = &self.policy.space else { return BrokerProbes::default() };
        let (image, mut ids, mut asked) = (self.node.image(), Vec::new(), Vec::new());
        for broker in image.brokers.values().filter(|it| !it.fenced) {
            ids.push(broker.registration.node_id);
            asked.push(reader.full_directories(broker));
        }
        let answers = ids.into_iter().zip(join_all(asked).await);
        let demotions = image.demotions();
        let suffix = |id| if demotions.contains_key(&id) { DEMOTED } else { "" };
        let failed =
            answers.filter_map(|(id, full)| Some((id, out_of_space(id, &full?, suffix(id))?)));
        BrokerProbes { failed: failed.gather(), ..BrokerProbes::default() }
    }

    /// Probes the connection to each other live broker. This broker is skipped, because it may have no route to
    /// its own advertised address.
    async fn probe_connections(&self) -> BrokerProbes {
        let (Some(peers), Some(monitor)) = (&self.policy.broker_peers, &self.policy.monitor) else {
            return BrokerProbes::default();
        };
        let (own, image) = (self.node.quorum_status().node_id, self.node.image());
        let mut probes = Vec::new();
        for broker in image.brokers.values() {
            let other = &broker.registration;
            if !broker.fenced && other.node_id != own {
                probes.push(probe(
                    [peers, &monitor.peers],
                    Box::pin(peers.probe(&other.endpoints.peer, PROBE_TIMEOUT)),
                    own,
                    other.node_id,
                    &other.endpoints.peer,
                ));
            }
        }
        BrokerProbes::merged(join_all(probes).await)
    }
}

fn out_of_space(node_id: NodeId, full: &[FullDirectory], suffix: &str) -> Option<ProbeFailure> {
    let min_free = full.iter().map(|it| it.min_free_bytes).max()?;
    let paths = full.iter().map(|it| format!("{} ({} bytes free)", it.path, it.free_bytes));
    let detail = format!(
        "it refuses writes to {} that would leave less than \
         log.dirs.min.free ({min_free}); add space, or delete topics or old segments{suffix}",
        Vec::from_iter(paths).join(", ")
    );
    Some(ProbeFailure::OutOfSpace { node_id, detail })
}

/// Probes broker `other` with a small call, a large padded call and a new connection. The padded call uses the separate
/// connection `aside`, because if its packets were dropped they would block all later calls on `main`. `fresh` opens a
/// new connection, as the broker would after a restart.
async fn probe(
    [main, aside]: [&Peers; 2],
    fresh: impl Future<Output = ProbeOutcome>,
    own: NodeId,
    other: NodeId,
    address: &HostPort,
) -> BrokerProbes {
    let (kind, padding) = (Kind::WhoAmI, Bytes::from_static(&PADDING));
    let small = main.call::<_, WhoAmIReply>(address, kind, &WhoAmI, Bytes::new(), PROBE_TIMEOUT);
    let padded = aside.call::<_, WhoAmIReply>(address, kind, &WhoAmI, padding, PROBE_TIMEOUT);
    let (small, padded, fresh) = join3(small, padded, fresh).await;
    let mut found = BrokerProbes::default();
    let cause = match small {
        Ok((reply, _)) if reply.node_id == other => {
            found.silent.extend(padded.err().map(|error| {
                let text = format!(
                    "broker {other} answers small requests of broker {own}, but not a large one on a second \
                     connection: {error}; check the MTU and the firewall between them"
                );
                (other, text)
            }));
            let cause = match fresh {
                ProbeOutcome::Alive(_) => return found,
                ProbeOutcome::Refused => "connection refused".to_owned(),
                ProbeOutcome::Unknown(cause) => cause,
            };
            let text = format!(
                "broker {other} answers broker {own} only on connections that are already open: {cause}; \
                 check its firewall and credentials before you restart a node"
            );
            found.silent.insert(other, text);
            return found;
        }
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
    found.failed.insert(other, ProbeFailure::NoConnection(text));
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;
    use crate::net::{BoxFuture, Dialect, Limits, Line};
    use crate::protocol::native::Frame;
    use crate::types::Uuid;

    /// A fake network path to broker 2. A connection breaks at the first frame whose payload exceeds the given
    /// size.
    #[derive(Debug)]
    struct Path(usize);

    impl Dialect for Path {
        fn open<'a>(&'a self, _: &'a HostPort) -> BoxFuture<'a, Result<Line, net::Error>> {
            let (requests, mut received) = tokio::sync::mpsc::channel::<Frame>(1);
            let ((answer, replies), size_max) = (tokio::sync::mpsc::channel(1), self.0);
            tokio::spawn(async move {
                while let Some(frame) =
                    received.recv().await.filter(|it| it.payload.len() <= size_max)
                {
                    let reply = WhoAmIReply { node_id: NodeId(2), incarnation: Uuid([1; 16]) };
                    answer.send(Frame::new(frame.kind, frame.request_id, &reply)).await.unwrap();
                }
            });
            Box::pin(async move { Ok((requests, replies)) })
        }
    }

    #[tokio::test]
    async fn a_path_that_drops_large_frames_is_found_without_sending_one_on_the_main_connection() {
        let over =
            |size_max| Peers::in_dialect(std::sync::Arc::new(Path(size_max)), Limits::DEFAULT);
        let address = "127.0.0.1:1".parse().unwrap();
        let reply = || WhoAmIReply { node_id: NodeId(2), incarnation: Uuid([1; 16]) };
        let open = async || ProbeOutcome::Alive(reply());
        let sound =
            probe([&over(0), &over(usize::MAX)], open(), NodeId(1), NodeId(2), &address).await;
        assert_eq!(sound.into_observations().count(), 0);
        let found = probe([&over(0), &over(9000)], open(), NodeId(1), NodeId(2), &address).await;
        assert!(found.silent[&NodeId(2)].contains("check the MTU"), "{found:?}");
    }

    #[tokio::test]
    async fn a_port_that_takes_no_new_connection_is_found() {
        let peers = Peers::in_dialect(std::sync::Arc::new(Path(usize::MAX)), Limits::DEFAULT);
        let (address, closed) = ("127.0.0.1:1".parse().unwrap(), async { ProbeOutcome::Refused });
        let found = probe([&peers, &peers], closed, NodeId(1), NodeId(2), &address).await;
        assert!(found.silent[&NodeId(2)].contains("already open"), "{found:?}");
    }

    #[test]
    fn the_call_and_its_reply_match_their_golden_bytes() {
        Golden::new("broker-probes")
            .with::<ProbeBrokers>("ProbeBrokers")
            .with::<BrokerProbes>("BrokerProbes")
            .check();
    }
}
