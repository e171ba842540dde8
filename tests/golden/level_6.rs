//! Tests that this build opens `level-6/data` with its bucket and its link, and restores both of
//! its backups. The expected values are those that `level-6/writer` wrote.

use std::fs;
use std::net::TcpListener;
use std::ops::Range;

use kontiki_control::metadata::FORMAT_LEVEL_MIN;

use crate::files_under;
use crate::harness::eventually;
use crate::level_5::{assert_config, records, rows};
use crate::node::GoldenNode;
use crate::release::Release::New;

const LEVEL: &str = "level-6";
/// The source cluster's address, as stored in the golden directory's link.
const SOURCE: &str = "127.0.0.1:31606";
const SOURCE_GUARD: &str = "127.0.0.1:31605";

/// Waits for exclusive use of the fixed address `source`. The returned listener on `guard` is the
/// lock, so concurrent test runs take turns.
pub(crate) async fn reserve(source: &str, guard: &str) -> TcpListener {
    eventually("the address of the link's source is free", || async {
        let guard = TcpListener::bind(guard).map_err(|it| it.to_string())?;
        TcpListener::bind(source).map(|_| guard).map_err(|it| it.to_string())
    })
    .await
}

pub(crate) async fn start_source(
    level: &str,
    address: &str,
    configure: fn(GoldenNode) -> GoldenNode,
) -> GoldenNode {
    let mut source = configure(GoldenNode::empty(2));
    fs::rename(source.copy(level, "source"), source.path("data")).expect("renamed");
    source.set("listeners", address);
    source.start().await;
    source
}

/// Gives the node a copy of the golden bucket, and returns its URL.
pub(crate) fn attach_bucket(node: &mut GoldenNode, level: &str) -> String {
    let url = format!("file://{}", node.copy(level, "bucket").display());
    node.set("remote.storage.url", &url);
    node.set("remote.log.manager.task.interval.ms", "50");
    url
}

pub(crate) fn produce_command(node: &GoldenNode, topic: &str, offset: u32) -> String {
    let file = node.path("record");
    fs::write(&file, format!("{topic}-{offset}\n")).expect("written");
    format!("produce {topic} --key k{offset} --file {}", file.display())
}

pub(crate) fn assert_records(address: &str, topic: &str, offsets: Range<u32>) {
    let expected: Vec<_> = offsets.map(|it| format!("{it} k{it} {topic}-{it}")).collect();
    assert_eq!(records(address, topic, "offset key value"), expected);
}

fn assert_contents(address: &str) {
    assert_records(address, "archive", 0..5);
    assert_records(address, "events", 2..25);
    assert_records(address, "orders", 0..10);
    assert_records(address, "paused", 0..5);
    assert_records(address, "promoted", 0..7);
    assert_config(address, "topic config events", "max.message.bytes 2020020");
    let group = New.json(address, "group describe auditors");
    assert_eq!(rows(&group["offsets"], "topic partition offset"), ["orders 0 7"]);
}

async fn wait_for_tiers(address: &str, expected: [&str; 2]) {
    eventually("the bucket and the disk hold the expected offsets", || async {
        let tiers = New.json(address, "tier describe");
        let now = rows(&tiers["partitions"], "topic tiered_end_offset local_start_offset");
        if now == expected { Ok(()) } else { Err(tiers.to_string()) }
    })
    .await;
}

async fn assert_tiering_continues(address: &str) {
    wait_for_tiers(address, ["archive 5 5", "events 20 20"]).await;
    New.run(address, "topic config --yes events --set local.retention.ms=0");
    wait_for_tiers(address, ["archive 5 5", "events 25 25"]).await;
    assert_records(address, "events", 2..25);
    New.run(address, "tier check --read");
}

fn assert_link_state(golden: &GoldenNode) {
    let address = &golden.address;
    let mirrors = rows(&New.json(address, "mirror list"), "link topic state");
    assert_eq!(mirrors, ["old orders ACTIVE", "old paused PAUSED", "old promoted STOPPED"]);
    let refusal = New.refusal(address, &produce_command(golden, "orders", 10));
    assert!(refusal.contains("POLICY_VIOLATION"), "{refusal}");
    New.run(address, &produce_command(golden, "promoted", 7));
    assert_records(address, "promoted", 0..8);
}

async fn assert_link_continues(address: &str) {
    let mut source = start_source(LEVEL, SOURCE, |node| node).await;
    New.run(SOURCE, &produce_command(&source, "orders", 10));
    New.run(address, "link resume old --topic paused");
    for (topic, end) in [("orders", 11), ("paused", 8)] {
        eventually("the mirror catches up", || async {
            let now = records(address, topic, "offset");
            if now.contains(&(end - 1).to_string()) { Ok(()) } else { Err(format!("{now:?}")) }
        })
        .await;
        assert_records(address, topic, 0..end);
    }
    New.run(address, "link verify old");
    New.run(address, "link promote old --producers-stopped");
    New.run(address, "link delete old");
    source.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_level_6_directory_opens_whole() {
    let _guard = reserve(SOURCE, SOURCE_GUARD).await;
    let mut golden = GoldenNode::of(LEVEL);
    let local: Vec<_> =
        files_under(&golden.path("data")).iter().flat_map(|it| fs::read(it).unwrap()).collect();
    let local = String::from_utf8_lossy(&local);
    assert!(local.contains("events-20") && !local.contains("events-19"));
    attach_bucket(&mut golden, LEVEL);
    golden.start().await;
    let address = &golden.address.clone();

    // The source is still down, so all of this comes from the directory and the bucket.
    assert_eq!(New.json(address, "cluster upgrade status")["level"], FORMAT_LEVEL_MIN);
    assert_contents(address);
    assert_link_state(&golden);

    assert_tiering_continues(address).await;
    assert_link_continues(address).await;
    golden.stop().await;
    golden.assert_fsck_is_clean();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_level_6_backup_restores_without_the_bucket() {
    let mut node = GoldenNode::empty(1);
    let backup = node.copy(LEVEL, "backup");
    node.start().await;
    let restore = format!("restore {} --config remote.storage.enable=false", backup.display());
    New.run(&node.address, &restore);
    assert_contents(&node.address);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_level_6_bucket_restores_its_cluster() {
    let mut node = GoldenNode::empty(1);
    let url = attach_bucket(&mut node, LEVEL);
    node.start().await;
    New.run(&node.address, &format!("restore {url}"));
    assert_contents(&node.address);
    New.run(&node.address, "tier check --read");
    node.stop().await;
}
