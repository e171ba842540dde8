//! What a node without a cluster is told by one that has formed.

use std::sync::Arc;

use super::*;
use crate::net::{BoxFuture, Identity, ProbeOutcome, Reply};
use crate::protocol::native::Frame;
use crate::store::state_machine::Fault;
use crate::transport::{Router, Transport};
use crate::{MetaDirectory, Quorum, QuorumConfig};
use crate::types::Uuid;

fn address(port: u16) -> HostPort {
    HostPort { host: "node".to_owned(), port }
}

/// Node 1 formed the cluster, and node 4, which came later, is its active controller.
#[derive(Debug)]
struct LedByFour;

impl Router for LedByFour {
    fn call(&self, to: HostPort, frame: Frame) -> BoxFuture<'static, Result<Reply, net::Error>> {
        let reply = match (to.port, frame.kind) {
            (1, Kind::Form) => {
                let (node_id, directory_id) = (NodeId(1), Uuid([1; 16]));
                let voters = vec![FormedVoter { node_id, directory_id, peer: to }];
                let cluster = Some(FormedCluster { cluster_id: Uuid([9; 16]), voters });
                // An introduction is answered with the caller's own profile, so with its release.
                let reply = Reply::new(&FormReply { node_id, directory_id, cluster });
                Ok(Reply { payload: frame.payload, ..reply })
            }
            (1, Kind::Join) => Ok(Reply::new(&JoinReply::NotLeader { leader: Some(address(4)) })),
            (4, _) => {
                let refused = Refused::DuplicateNodeId(NodeId(4));
                Err(net::Error::Refused { address: to, refused })
            }
            _ => Err(net::Error::Lost("nobody is there".to_owned())),
        };
        Box::pin(async { reply })
    }

    fn probe(&self, _: HostPort) -> BoxFuture<'static, ProbeOutcome> {
        Box::pin(async { ProbeOutcome::Unknown("nobody is asked".to_owned()) })
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_id_that_the_active_controller_has_is_refused_though_no_peer_is_listed_there() {
    let home = tempfile::tempdir().expect("a directory");
    let me = NodeId(4);
    let directory = MetaDirectory::open_or_format(home.path(), me).expect("a new directory");
    let identity = Arc::new(Identity::new(me, directory.directory_id(), None));
    let mut config = QuorumConfig::new(directory, address(5));
    config.fault = Fault::new(|_| {});
    let transport = Transport::Router(Arc::new(LedByFour));
    let quorum = Quorum::open(config, identity, transport).await.expect("opened");
    let seeds = [(NodeId(1), address(1))];
    let formed = tasks::timeout(Duration::from_secs(30), quorum.form_or_join(&seeds)).await;
    let error = formed.expect("it does not wait").expect_err("the id is taken").to_string();
    assert!(error.contains("another node, at node:4, has the id 4 too"), "{error}");
    quorum.halt().await;
}
