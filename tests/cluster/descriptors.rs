//! A live node without free file descriptors (reliability.md D16). Behind `long-tests`: a leader that lacks one for its own
//! segment refuses writes until there is one, or, after some seconds, another leader.

use std::net::TcpStream;

use kontiki::client::NewTopic;
use rustix::process::Resource;

use super::harness::eventually;
use super::limits::assert_all_online;
use super::workload::{Load, TOPIC, under_load};

/// A crowd takes the last descriptors while segments end and partitions are made. What needs none goes on; what needs one
/// is refused, and goes on when there are some.
#[tokio::test(flavor = "multi_thread")]
async fn without_free_descriptors_a_node_goes_on_and_loses_nothing() {
    let (mut cluster, load) = under_load(3).await;
    let client = cluster.client().await;
    let rolling = NewTopic::new("rolling").partitions(3).replication_factor(3);
    let rolling = rolling.config("segment.ms", "100");
    client.admin().create_topic(rolling).await.expect("created");
    let rolling = Load::start(&cluster, "rolling").await;
    let victim = cluster.leader(TOPIC, 0).await;
    let address = ("127.0.0.1", cluster.client_port(victim));

    let node = cluster.node(victim);
    node.set_limit(Resource::Nofile, Some(node.open_files() + 5));
    let crowd: Vec<TcpStream> = (0..50).flat_map(|_| TcpStream::connect(address)).collect();
    eventually("nobody else gets in", || async {
        let log = std::fs::read_to_string(cluster.directory().join(format!("node-{victim}.log")));
        let log = log.expect("readable");
        if log.contains("Too many open files") { Ok(()) } else { Err("not yet".to_owned()) }
    })
    .await;
    // By a client that is in already.
    let late = NewTopic::new("late").partitions(6).replication_factor(3);
    client.admin().create_topic(late).await.expect("created");
    load.progress().await;

    drop(crowd);
    cluster.node(victim).set_limit(Resource::Nofile, None);
    let late = Load::start(&cluster, "late").await;
    cluster.in_sync().await;
    assert_all_online(&cluster);
    for load in [load, rolling, late] {
        load.progress().await;
        load.check(&cluster).await;
    }
    cluster.finish();
}
