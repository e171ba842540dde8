//! The network: late, lost and repeated messages, links that are cut one way or both.

use std::fmt;
use std::future::pending;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use kontiki_client::net::{BoxFuture, Error, Identity, ProbeOutcome, Reply};
use kontiki_protocol::protocol::native::{Frame, Kind, NodeHello, WhoAmIReply};
use kontiki_broker::quorum::transport::Router;
use kontiki_protocol::types::simulation::{random, with_world};
use kontiki_protocol::types::tasks::sleep;
use kontiki_protocol::types::{HostPort, NodeId};
use tokio::sync::oneshot;

use crate::cluster::Cluster;

pub(crate) fn address(node: NodeId) -> HostPort {
    let port = 9000 + u16::try_from(node.0).expect("a small number");
    HostPort { host: "node".to_owned(), port }
}

pub(crate) fn node_at(address: &HostPort) -> NodeId {
    NodeId(i32::from(address.port) - 9000)
}

pub(crate) fn hello(identity: &Identity) -> NodeHello {
    NodeHello {
        node_id: identity.node_id,
        directory_id: identity.directory_id,
        incarnation: identity.incarnation,
        broker_epoch: identity.broker_epoch(),
    }
}

/// One node's way into the network.
pub(crate) struct Wire {
    pub(crate) from: Arc<Identity>,
    pub(crate) cluster: Cluster,
}

impl fmt::Debug for Wire {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Wire({})", self.from.node_id)
    }
}

impl Cluster {
    /// A message is under way. False: it is lost.
    pub(crate) async fn travel(&self, from: NodeId, to: NodeId) -> bool {
        let (delay_us, lost) = random(|random| {
            let ordinary = random.below(self.plan.delay_us_max);
            let slow = if random.below(100) < 2 { random.below(300_000) } else { 0 };
            (ordinary + slow, random.below(1000) < self.loss_permille())
        });
        sleep(Duration::from_micros(100 + u64::try_from(delay_us).expect("a delay"))).await;
        !lost && !self.is_cut(from, to)
    }
}

impl Router for Wire {
    fn call(&self, to: HostPort, frame: Frame) -> BoxFuture<'static, Result<Reply, Error>> {
        let (cluster, identity, to_id) = (self.cluster.clone(), self.from.clone(), node_at(&to));
        Box::pin(async move {
            let from = identity.node_id;
            if !cluster.travel(from, to_id).await {
                // Its caller's deadline ends this.
                pending::<()>().await;
            }
            // What a socket would not do: the same message twice.
            let is_raft = matches!(frame.kind, Kind::RaftAppend | Kind::RaftVote);
            if is_raft && random(|random| random.below(1000)) < cluster.plan.repeated_permille {
                let (again, cluster, hello) = (frame.clone(), cluster.clone(), hello(&identity));
                with_world(|world| {
                    world.spawn_in(0, async move {
                        let after = random(|random| random.below(400));
                        sleep(Duration::from_millis(u64::try_from(after).expect("small"))).await;
                        drop(cluster.serve(to_id, hello, again));
                    })
                });
            }
            let served = cluster.serve(to_id, hello(&identity), frame);
            let Some(served) = served else {
                if cluster.is_silent(to_id) {
                    pending::<()>().await;
                }
                let source = io::ErrorKind::ConnectionRefused.into();
                return Err(Error::Connect { address: to, source });
            };
            let reply = served.await.map_err(|_| Error::Lost("it died".to_owned()))?;
            if !cluster.travel(to_id, from).await {
                pending::<()>().await;
            }
            reply.map_err(Error::Remote)
        })
    }

    fn probe(&self, address: HostPort) -> BoxFuture<'static, ProbeOutcome> {
        let (cluster, from, to) = (self.cluster.clone(), self.from.node_id, node_at(&address));
        Box::pin(async move {
            let unknown = || ProbeOutcome::Unknown("no answer".to_owned());
            if !cluster.travel(from, to).await {
                return unknown();
            }
            let found = match cluster.identity(to) {
                None if cluster.is_silent(to) => return unknown(),
                None => return ProbeOutcome::Refused,
                Some((identity, group)) => (identity, group),
            };
            // Whoever is paused does not answer.
            let (sender, answer) = oneshot::channel();
            with_world(|world| world.spawn_in(found.1, async move { _ = sender.send(()) }));
            if answer.await.is_err() || !cluster.travel(to, from).await {
                return unknown();
            }
            let (node_id, incarnation) = (to, found.0.incarnation);
            ProbeOutcome::Alive(WhoAmIReply { node_id, incarnation })
        })
    }
}
