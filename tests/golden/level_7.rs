//! Tests that this build opens `level-7/data` with its schemas, its link and its bucket, and restores both of
//! its backups. The expected values are those that `level-7/writer` wrote.

use std::fs;

use kontiki_control::metadata::{FORMAT_LEVEL_MAX, FORMAT_LEVEL_MIN};

use crate::harness::eventually;
use crate::level_5::rows;
use crate::level_6::{assert_records, attach_bucket, produce_command, reserve, start_source};
use crate::node::GoldenNode;
use crate::release::Release::New;

const LEVEL: &str = "level-7";
/// The source cluster's address, as stored in the golden directory's link.
const SOURCE: &str = "127.0.0.1:31608";
const SOURCE_GUARD: &str = "127.0.0.1:31607";
/// The id of the permanently deleted schema, which is the highest id in the golden data.
const REMOVED_ID: u64 = 6;

pub(crate) fn with_registry(mut node: GoldenNode) -> GoldenNode {
    node.set("schema.registry.listeners", &format!("http://{}", node.spare_address));
    node
}

pub(crate) async fn wait_for(address: &str, line: &str, expected: &str) {
    eventually(line, || async {
        let output = New.output(address, line);
        let is_printed = String::from_utf8_lossy(&output.stdout).contains(expected);
        if is_printed { Ok(()) } else { Err(format!("{output:?}")) }
    })
    .await;
}

async fn assert_contents(address: &str) {
    wait_for(address, "schema list", "refunds-value").await;
    let versions = |subject: &str| {
        rows(&New.json(address, &format!("schema list {subject} --deleted")), "version id")
    };
    assert_eq!(versions("payments-value"), ["1 1", "2 3"]);
    assert_eq!(versions("clicks-value"), ["1 2"]);
    assert_eq!(versions("refunds-value"), ["1 4"]);
    assert_eq!(versions("hidden-value"), ["1 5"]);
    let subjects = New.run(address, "schema list");
    assert!(!subjects.contains("hidden") && !subjects.contains("removed"), "{subjects}");
    assert!(New.run(address, "schema get clicks-value").contains("string url = 1;"));
    let refund = New.json(address, "schema get refunds-value");
    assert_eq!(rows(&refund["references"], "name subject version"), ["Payment payments-value 2"]);
    assert!(New.run(address, "schema compatibility").contains("FORWARD"));
    assert!(New.run(address, "schema compatibility payments-value").contains("FULL"));

    let payments = New.run(address, "consume payments --decode --until-end");
    assert_eq!(payments, "{\"id\":1}\n{\"id\":2,\"note\":\"b\"}\n");
    assert_records(address, "events", 0..5);
    assert_records(address, "orders", 0..10);
    assert_records(address, "invoices", 0..5);
}

/// Asserts that produced schema ids are still validated, and that the deleted schema's id is not reused.
fn assert_registry_continues(node: &GoldenNode) {
    let refusal = New.refusal(&node.address, &produce_command(node, "payments", 2));
    assert!(refusal.contains("INVALID_RECORD"), "{refusal}");
    let file = node.path("new.json");
    fs::write(&file, r#"{"type": "boolean"}"#).expect("written");
    let new = New.json(&node.address, &format!("schema register new-value {}", file.display()));
    assert!(new["id"].as_u64() > Some(REMOVED_ID), "{new}");
}

async fn assert_link_continues(golden: &GoldenNode) {
    let address = &golden.address;
    let link = New.json(address, "link describe old").to_string();
    for setting in ["private*", r#""mirror.follow.deletions":"true""#] {
        assert!(link.contains(setting), "{link}");
    }
    let mut source = start_source(LEVEL, SOURCE, |node| node).await;
    // At the offset of a truncated record.
    New.run(SOURCE, &produce_command(&source, "invoices", 5));
    wait_for(address, "consume invoices --until-end", "invoices-5").await;
    assert_records(address, "invoices", 0..6);
    New.run(address, "link verify old");
    // A link changes only the quotas that it knows as its own copies.
    for (user, rate) in [("alice", "1111111"), ("bob", "2222222")] {
        New.run(SOURCE, &format!("quota set --user {user} producer_byte_rate={rate}"));
    }
    for rate in ["1111111", "2222222"] {
        wait_for(address, "quota list --output json", rate).await;
    }
    source.stop().await;
}

fn assert_truncated_records_are_kept(golden: &GoldenNode) {
    let logs = fs::read_dir(golden.path("data/logs")).expect("a directory");
    let mut paths = logs.map(|it| it.expect("an entry").path().display().to_string());
    let stray = paths.find(|it| it.ends_with("-stray")).expect("a stray directory");
    New.run(&golden.address, "topic create replayed --partitions 1");
    New.run(&golden.address, &format!("log replay {stray} --topic replayed"));
    assert_eq!(New.run(&golden.address, "consume replayed --until-end"), "drill-1\ndrill-2\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_stored_acls_of_a_role_are_named_before_they_take_effect() {
    let _guard = reserve(SOURCE, SOURCE_GUARD).await;
    let mut golden = GoldenNode::of(LEVEL);
    attach_bucket(&mut golden, LEVEL);
    golden.set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    golden.set("super.users", "User:ANONYMOUS");
    golden.start().await;
    let address = &golden.address.clone();
    New.run(address, "acl add --principal Role:r --principal Group:g --operation read --topic t");
    let refused = New.output(address, "role create r --member User:u");
    assert_eq!(refused.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&refused.stderr).contains("these stored ACLs take effect"));
    New.run(address, "role create r --member User:u --yes");
    New.run(address, "explain access u read topic:t");
    golden.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_level_7_directory_opens_whole_and_is_finalized() {
    let _guard = reserve(SOURCE, SOURCE_GUARD).await;
    let mut golden = with_registry(GoldenNode::of(LEVEL));
    attach_bucket(&mut golden, LEVEL);
    golden.start().await;
    let address = &golden.address.clone();

    assert_eq!(New.json(address, "cluster upgrade status")["level"], FORMAT_LEVEL_MIN);
    assert_contents(address).await;
    // Nothing has read that object since the start, so only the metadata can tell.
    wait_for(address, "tier describe damaged", "is corrupt").await;

    New.run(address, "cluster upgrade finalize");
    golden.stop().await;
    golden.start().await;
    assert_contents(address).await;

    // An ordinary topic and a tiered one, both written by the old release.
    New.run(address, "topic delete payments events --yes");
    golden.stop().await;
    golden.start().await;
    New.run(address, "topic undelete payments events");
    assert_eq!(New.json(address, "cluster upgrade status")["level"], FORMAT_LEVEL_MAX);
    assert_contents(address).await;
    assert_registry_continues(&golden);
    assert_truncated_records_are_kept(&golden);
    assert_link_continues(&golden).await;
    golden.stop().await;
    golden.assert_fsck_is_clean();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_level_7_backup_restores_its_schemas() {
    let mut node = with_registry(GoldenNode::empty(1));
    let backup = node.copy(LEVEL, "backup");
    node.start().await;
    let restore = format!("restore {} --config remote.storage.enable=false", backup.display());
    New.run(&node.address, &restore);
    assert_contents(&node.address).await;
    assert_registry_continues(&node);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_level_7_bucket_restores_its_cluster() {
    let mut node = with_registry(GoldenNode::empty(1));
    let url = attach_bucket(&mut node, LEVEL);
    node.start().await;
    New.run(&node.address, &format!("restore {url}"));
    assert_contents(&node.address).await;
    node.stop().await;
}
