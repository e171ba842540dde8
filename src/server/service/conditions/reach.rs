//! Observes whether this broker can reach the other live brokers, as replication requires.
//!
//! A heartbeat does not prove reachability: a broker with a wrong address or login still reaches its controller.
//! Nor does a client's connection, which may use another network and listener.

use std::io::ErrorKind;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{join_all, join3};

use super::{Monitor, Observation, kinds};
use crate::net::{self, Peers, ProbeOutcome};
use crate::protocol::native::{Kind, WhoAmI, WhoAmIReply};
use crate::types::{HostPort, NodeId};

const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// The payload of the large probe. It exceeds a jumbo frame, so that the probe sends full-size packets and detects
/// MTU problems.
static PADDING: [u8; 16 << 10] = [0; 16 << 10];

impl Monitor {
    /// On a dedicated controller that is not the active one, probes the other such voters. Nothing else is sent
    /// between them until they must elect a controller.
    pub(super) async fn probe_voters(&self) -> Vec<Observation> {
        let (own, status) = (self.node_id, self.quorum.status());
        let Some(leader) = status.leader_id.filter(|it| *it != own && self.broker_peers.is_none())
        else {
            return Vec::new();
        };
        let is_voter = status.voters.iter().any(|it| it.node_id == own);
        let mut probes = Vec::new();
        for voter in
            status.voters.iter().filter(|it| is_voter && ![own, leader].contains(&it.node_id))
        {
            probes.push(Box::pin(async move {
                let cause = match self.peers.probe(&voter.peer, PROBE_TIMEOUT / 2).await {
                    ProbeOutcome::Alive(_) => return None,
                    ProbeOutcome::Refused => "connection refused".to_owned(),
                    ProbeOutcome::Unknown(cause) => cause,
                };
                let cause = format!(
                    "voter {own} cannot connect to voter {} at {}: {cause}",
                    voter.node_id, voter.peer
                );
                Some(Observation {
                    nodes: vec![own, voter.node_id],
                    ..Observation::new(&kinds::VOTERS_SPLIT, cause)
                })
            }));
        }
        join_all(probes).await.into_iter().flatten().collect()
    }

    /// Probes the connection to each other live broker. This broker is skipped, because it may have no route to
    /// its own advertised address.
    pub(super) async fn probe_peers(&self) -> Vec<Observation> {
        let Some(peers) = &self.broker_peers else { return Vec::new() };
        let (own, image) = (self.node_id, self.quorum.image());
        let mut probes = Vec::new();
        for broker in image.brokers.values() {
            let other = &broker.registration;
            if !broker.fenced && other.node_id != own {
                probes.push(probe(
                    [peers, &self.peers],
                    Box::pin(peers.probe(&other.endpoints.peer, PROBE_TIMEOUT)),
                    own,
                    other.node_id,
                    &other.endpoints.peer,
                ));
            }
        }
        join_all(probes).await.into_iter().flatten().collect()
    }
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
) -> Option<Observation> {
    let (kind, padding) = (Kind::WhoAmI, Bytes::from_static(&PADDING));
    let small = main.call::<_, WhoAmIReply>(address, kind, &WhoAmI, Bytes::new(), PROBE_TIMEOUT);
    let padded = aside.call::<_, WhoAmIReply>(address, kind, &WhoAmI, padding, PROBE_TIMEOUT);
    let (small, padded, fresh) = join3(small, padded, fresh).await;
    let unanswered = |text| Observation::new(&kinds::PROBE_UNANSWERED, text).on(other);
    let cause = match small {
        Ok((reply, _)) if reply.node_id == other => {
            let cause = match fresh {
                ProbeOutcome::Alive(_) => {
                    let error = padded.err()?;
                    return Some(unanswered(format!(
                        "broker {other} answers small requests of broker {own}, but not a large one on a second \
                         connection: {error}; check the MTU and the firewall between them"
                    )));
                }
                ProbeOutcome::Refused => "connection refused".to_owned(),
                ProbeOutcome::Unknown(cause) => cause,
            };
            let mut found = unanswered(format!(
                "broker {other} answers broker {own} only on connections that are already open: {cause}; \
                 check its firewall and credentials before you restart a node"
            ));
            found.kind.blocks_stop = true;
            return Some(found);
        }
        Ok((reply, _)) => format!("node {} answers there", reply.node_id),
        Err(net::Error::Refused { refused, .. }) => refused.to_string(),
        Err(net::Error::Connect { source, .. }) if source.kind() != ErrorKind::TimedOut => {
            source.to_string()
        }
        Err(error) => {
            return Some(unanswered(format!(
                "broker {other} did not answer broker {own}: {error}"
            )));
        }
    };
    let text = format!(
        "broker {own} cannot connect to broker {other} at {address}: {cause}; if both run, check that \
         advertised address and their inter-broker security settings"
    );
    Some(Observation::new(&kinds::PROBE_FAILED, text).on(other))
}

#[cfg(test)]
mod tests {
    use super::*;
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
        assert_eq!(sound, None);
        let found = probe([&over(0), &over(9000)], open(), NodeId(1), NodeId(2), &address).await;
        assert_unanswered(found, "check the MTU");
    }

    #[tokio::test]
    async fn a_port_that_takes_no_new_connection_is_found() {
        let peers = Peers::in_dialect(std::sync::Arc::new(Path(usize::MAX)), Limits::DEFAULT);
        let (address, closed) = ("127.0.0.1:1".parse().unwrap(), async { ProbeOutcome::Refused });
        let found = probe([&peers, &peers], closed, NodeId(1), NodeId(2), &address).await;
        assert!(found.as_ref().is_some_and(|it| it.kind.blocks_stop));
        assert_unanswered(found, "already open");
    }

    #[track_caller]
    fn assert_unanswered(found: Option<Observation>, words: &str) {
        let found = found.expect("a fault is found");
        assert!(found.kind.is(&kinds::PROBE_UNANSWERED) && found.nodes == [NodeId(2)], "{found:?}");
        assert!(found.cause.contains(words), "{found:?}");
    }
}
