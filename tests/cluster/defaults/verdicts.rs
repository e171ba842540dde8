//! Tests that the status and `safe-to-stop` tell the truth about a quorum or a port that is partly broken.

use std::fs;

use tokio::net::TcpListener;
use tokio::task::JoinHandle;

use crate::harness::{Cluster, Ports, eventually};
use crate::identity::refusing_proxy::forward;
use crate::link::site::{Broker, becomes};
use crate::listeners::deployment::{Deployment, Listener};

/// Stops a proxy from accepting connections. Those that it has stay open.
async fn close(proxy: JoinHandle<()>) {
    proxy.abort();
    assert!(proxy.await.is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_controller_is_not_safe_to_stop_while_the_other_voters_are_split() {
    let (mut nodes, ports, voters) = (Deployment::new(None), Ports::reserve(), [1, 2, 3]);
    let front = nodes.address(3, Listener::Controller);
    let proxy = tokio::spawn(forward(TcpListener::bind(&front).await.unwrap(), ports.port(0)));
    let third = nodes.configure(3, "controller", &voters);
    third.set("listeners", &format!("CONTROLLER://127.0.0.1:{}", ports.port(0)));
    third.set("advertised.listeners", &format!("CONTROLLER://{front}"));
    third.start();
    for (id, roles) in [(1, "controller"), (2, "controller"), (4, "broker")] {
        nodes.configure(id, roles, &voters).start();
    }
    nodes.ready(&[1, 2, 3, 4]).await;
    nodes.run(4, "quorum transfer 1").await;
    nodes.run(4, "broker safe-to-stop 1").await;
    close(proxy).await;
    assert!(nodes.command(4, "broker safe-to-stop 1").is_err());
    nodes.view(4, "/v1/health", |it| it.to_string().contains("voters-split")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_node_is_safe_to_stop_beside_one_that_takes_no_new_connection() {
    let mut cluster = Cluster::prepare(&[], |_| Vec::new()).await;
    let (front, back) = (format!("127.0.0.1:{}", cluster.peer_port(3)), cluster.spare_port(0));
    let proxy = tokio::spawn(forward(TcpListener::bind(&front).await.unwrap(), back));
    cluster.node(3).set("peer.listener", &format!("127.0.0.1:{back}"));
    cluster.node(3).set("advertised.peer.listener", &front);
    cluster.ids().into_iter().for_each(|id| cluster.launch(id));
    cluster.ready().await;
    let node = Broker::of(&cluster, 1);
    let succeeds = |line| node.command(line).output().unwrap().status.success();
    for line in ["quorum transfer 1", "broker safe-to-stop 2"] {
        becomes(line, true, async || succeeds(line)).await;
    }
    close(proxy).await;
    assert!(!succeeds("broker safe-to-stop 2"));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_status_names_wiped_voters_and_their_remedy() {
    let mut cluster = Cluster::start().await;
    cluster.ids().into_iter().for_each(|id| cluster.kill(id));
    for id in [2, 3] {
        fs::remove_dir_all(cluster.directory().join(format!("node-{id}"))).unwrap();
    }
    cluster.ids().into_iter().for_each(|id| cluster.launch(id));
    let node = Broker::of(&cluster, 1);
    eventually("the status has the remedy", || async {
        let output = node.command("cluster status --timeout 5").output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        (!output.status.success() && text.contains("quorum recover")).then_some(()).ok_or(text)
    })
    .await;
}
