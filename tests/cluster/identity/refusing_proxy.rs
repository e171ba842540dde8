//! Tests a live node behind a proxy that keeps its established connections and refuses new ones.

use tokio::net::{TcpListener, TcpStream};

use super::*;
use crate::harness::Node;
use crate::tools::run;

pub(crate) async fn forward(listener: TcpListener, port: u16) {
    while let Ok((mut inbound, _)) = listener.accept().await {
        tokio::spawn(async move {
            let mut outbound = TcpStream::connect(("127.0.0.1", port)).await?;
            inbound.set_nodelay(true)?;
            outbound.set_nodelay(true)?;
            tokio::io::copy_bidirectional(&mut inbound, &mut outbound).await
        });
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn heartbeats_outrank_a_refused_probe() {
    let mut cluster = Cluster::prepare(&[], |_| Vec::new()).await;
    let address = |port: u16| format!("127.0.0.1:{port}");
    let (front, back) = (address(cluster.peer_port(3)), cluster.spare_port(0));
    let proxy = tokio::spawn(forward(TcpListener::bind(&front).await.expect("reserved"), back));
    cluster.node(3).set("peer.listener", &address(back));
    cluster.node(3).set("advertised.peer.listener", &front);
    start_nodes(&mut cluster, &[1, 2, 3]).await;
    create_on(&cluster, TOPIC, 3).await;
    let ledger = Load::start(&cluster, TOPIC).await.check(&cluster).await;
    // Both other nodes connect through the proxy, and the second node 3 can reach the controller.
    for id in [2, 1] {
        eventually("the controller moves", || async {
            let bootstrap = cluster.bootstrap().join(",");
            let (_, said) =
                run(&["quorum", "transfer", &id.to_string(), "--bootstrap", &bootstrap]);
            if said["leader_id"] == id { Ok(()) } else { Err(said.to_string()) }
        })
        .await;
    }
    proxy.abort();
    assert!(proxy.await.is_err());

    let peers = voters(&cluster);
    let settings = [
        ("node.id", "3".to_owned()),
        ("data.dir", cluster.directory().join("second").display().to_string()),
        ("controller.quorum.voters", peers.clone()),
        ("peer.listener", address(cluster.spare_port(1))),
        ("listeners", address(0)),
        ("admin.listener", address(cluster.spare_port(2))),
    ];
    let settings = settings.map(|(key, value)| (key.to_owned(), value)).into();
    let mut second = Node::new(settings, &cluster.directory().join("second.log"));
    second.start();
    let exit = second.exit().await;
    assert!(!exit.status.success() && exit.log.contains("still sends heartbeats"), "{}", exit.log);
    assert_eq!(voters(&cluster), peers);
    ledger.check(&cluster).await;
    cluster.finish();
}
