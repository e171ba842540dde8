//! Writes a golden data directory with the old release. `make upgrade-test` skips this; see `tests/golden/README.md`.
//!
//! A node takes its first snapshot after 20,000 metadata entries and keeps half of them. To get a small directory, node 1
//! writes those entries, and node 2 joins from the snapshot and takes over the cluster.

use std::fs;
use std::path::{Path, PathBuf};

use kontiki::client::{Client, Error};
use kontiki_protocol::protocol::kafka::UnregisterBrokerRequest;
use kontiki_protocol::types::NodeId;

use crate::harness::{Node, eventually, kafka};
use crate::release::Release::Old;
use crate::seed;
use crate::upgrade::change_metadata;

/// Returns a fixed address for node `id`. The golden data directory (a checked-in test fixture) stores these addresses,
/// so no other test may use them.
fn address(id: i32, port: u16) -> String {
    format!("127.57.76.{id}:{port}")
}

async fn start(id: i32, directory: &Path, log: &Path) -> (Node, Client) {
    let settings = [
        ("node.id", id.to_string()),
        ("data.dir", directory.display().to_string()),
        ("controller.quorum.voters", format!("1@{}", address(1, 17_762))),
        ("listeners", address(id, 17_761)),
        ("peer.listener", address(id, 17_762)),
        ("admin.listener", address(id, 17_763)),
        ("offsets.topic.num.partitions", "1".to_owned()),
        ("transaction.state.log.num.partitions", "1".to_owned()),
    ];
    let mut node = Node::new(settings.map(|(key, value)| (key.to_owned(), value)).into(), log);
    node.set_program(&Old.program());
    node.start();
    succeed(id, "cluster status").await;
    (node, Client::connect(&[address(id, 17_761)]).await.expect("the node serves"))
}

async fn succeed(id: i32, line: &str) {
    eventually(line, || async {
        let output = Old.output(&address(id, 17_761), line);
        if output.status.success() { Ok(()) } else { Err(format!("{output:?}")) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn write_golden_data() -> Result<(), Error> {
    let out = PathBuf::from(std::env::var_os("KONTIKI_GOLDEN_DATA").expect("a new directory"));
    let scratch = tempfile::tempdir().expect("a directory");
    let log = scratch.path().join("log");
    let (mut first, client) = start(1, &scratch.path().join("first"), &log).await;
    seed::create_topics(&client).await?;
    change_metadata(&client, seed::TRANSACTIONAL, 20_020).await?;

    let (mut second, client) = start(2, &out, &log).await;
    succeed(2, "quorum add 2").await;
    for topic in [seed::COMPACTED, seed::TRANSACTIONAL] {
        client.admin().reassign(topic, vec![(0, Some(vec![NodeId(2)]))]).await?;
        eventually("the partition has moved", || async {
            let view = client.admin().describe_topic(topic).await.expect("described");
            if view.partitions[0].replicas == [NodeId(2)] {
                Ok(())
            } else {
                Err(format!("{view:?}"))
            }
        })
        .await;
    }
    succeed(2, "quorum transfer 2").await;
    succeed(2, "quorum remove 1").await;
    first.stop().await;
    let unregister = UnregisterBrokerRequest { broker_id: 1 };
    assert_eq!(kafka::call(&address(2, 17_761), 0, &unregister).error_code, 0);

    seed::write(&client).await?;
    seed::check(&client).await?;
    assert!(second.stop().await.status.success());
    assert!(out.join("meta/snapshots/metadata.snapshot").exists());
    // 16 MiB of spare space, which a node allocates again.
    fs::remove_file(out.join("meta/reserve")).expect("removed");
    Ok(())
}
