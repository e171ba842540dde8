//! Tests that this build opens `level-8/data` with its deleted topics, its teams, its link and its bucket, and restores
//! both of its backups. The expected values are those that `level-8/writer` wrote.

use std::net::TcpListener;

use kontiki::client::{Client, Error};

use crate::level_5::{assert_config, read_as, records, rows, secure, with_authorizer};
use crate::level_6::{assert_records, attach_bucket, produce_command, reserve, start_source};
use crate::level_7::{wait_for, with_registry};
use crate::node::GoldenNode;
use crate::release::Release::New;
use crate::seed;

const LEVEL: &str = "level-8";
/// The source cluster's address, as stored in the golden directory's link.
const SOURCE: &str = "127.0.0.1:31610";
const SOURCE_GUARD: &str = "127.0.0.1:31609";

/// Starts a node on the golden directory, and returns it with the lock on the address of its link's source.
async fn start(configure: fn(GoldenNode) -> GoldenNode) -> (GoldenNode, TcpListener) {
    let guard = reserve(SOURCE, SOURCE_GUARD).await;
    let mut golden = configure(with_authorizer(GoldenNode::of(LEVEL)));
    attach_bucket(&mut golden, LEVEL);
    golden.start().await;
    (golden, guard)
}

fn listed(address: &str, line: &str, fields: &str) -> Vec<String> {
    rows(&New.json(address, line), fields)
}

fn offsets(address: &str) -> Vec<String> {
    rows(&New.json(address, "group describe auditors")["offsets"], "topic offset")
}

/// Asserts that `topic` has the three records that were written to it as `former`.
fn assert_undeleted(address: &str, topic: &str, former: &str) {
    assert_eq!(records(address, topic, "value"), [0, 1, 2].map(|it| format!("{former}-{it}")));
}

/// Asserts what the data directory and both backups have.
async fn assert_contents(address: &str) {
    for (topic, end) in
        [("orders", 3), ("pay.in", 3), ("early", 1), ("events", 10), ("majority", 6)]
    {
        assert_records(address, topic, 0..end);
    }
    assert_undeleted(address, "returned", "renamed");
    assert_eq!(offsets(address), ["pay.in 3", "returned 2"]);
    assert_eq!(
        records(address, "payments --isolation-level read_committed", "value"),
        ["committed"]
    );
    assert_config(address, "topic config pay.in", "max.message.bytes 2222222");
    assert_config(address, "topic config majority", "log.sync.replicas majority");

    wait_for(address, "schema list", "customers-value").await;
    let guids = ["dd85b75e-b4ed-7cfe-e785-9af12ff6ff6b", "92843eee-0d8b-d302-c8fa-7a43d25175e3"];
    for (version, guid) in (1..).zip(guids) {
        assert_eq!(
            New.json(address, &format!("schema get customers-value:{version}"))["guid"],
            guid
        );
    }
    assert_teams(address);
}

fn assert_teams(address: &str) {
    let roles = [
        r#"analysts ["User:ann","User:ben"] 5"#,
        r#"pay ["Group:team-pay","User:alice","User:bob"] 3"#,
    ];
    assert_eq!(listed(address, "role list", "name members acl_count"), roles);
    assert_eq!(listed(address, "quota list", "key value"), ["producer_byte_rate 7654321.0"]);
    let limits = New.json(address, "topic limits");
    assert_eq!(rows(&limits, "scope"), [r#"{"prefix":"logs."}"#, r#"{"prefix":"pay."}"#]);
    assert_eq!(limits[0]["limits"]["max_retention_ms"], 2_592_000_000_i64);
    assert_eq!(limits[1]["limits"]["min_replication_factor"], 1);
    for (line, reason) in [
        ("topic create pay.out --partitions 3", "over its limit of 3"),
        ("topic delete --yes pay.in", "protected by the prefix"),
        ("topic delete --yes payments", "protected by its name"),
    ] {
        let refusal = New.refusal(address, line);
        assert!(refusal.contains(reason), "{refusal}");
    }
}

/// Undeletes a topic whose name is taken, a tiered one, and one with an open transaction.
async fn assert_deleted_topics_return(address: &str) -> Result<(), Error> {
    assert_eq!(listed(address, "topic list --deleted", "name"), ["early", "archive", "refunds"]);
    New.run(address, "topic undelete early --as first");
    New.run(address, "topic undelete archive refunds");
    assert_undeleted(address, "first", "early");
    assert_records(address, "archive", 0..5);
    assert_eq!(offsets(address), ["first 1", "pay.in 3", "returned 2"]);

    // Consumers get past the open transaction only if the coordinator still knows it and aborts it.
    let all =
        |topic| records(address, &format!("{topic} --isolation-level read_uncommitted"), "value");
    assert_eq!(all("refunds"), ["open"]);
    assert_eq!(all("payments"), ["committed", "aborted", "open"]);
    let client = &Client::connect(&[address]).await?;
    let mut producer = client.transactional("cashier", seed::TRANSACTION_TIMEOUT).await?;
    for topic in ["payments", "refunds"] {
        seed::send(&mut producer, topic, "new").await?;
    }
    producer.commit().await?;
    seed::wait_for_committed(client, "payments", &["committed", "new"]).await;
    seed::wait_for_committed(client, "refunds", &["new"]).await;
    Ok(())
}

async fn assert_link_continues(address: &str) {
    let mut source = start_source(LEVEL, SOURCE, with_authorizer).await;
    New.run(SOURCE, &produce_command(&source, "orders", 3));
    wait_for(address, "consume orders --until-end", "orders-3").await;
    // A link changes only the roles that it knows as its own copies.
    New.run(SOURCE, "role add-member analysts User:cat");
    wait_for(address, "role describe analysts", "User:cat").await;
    source.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_level_8_directory_opens_whole() -> Result<(), Error> {
    let (mut golden, _guard) = start(with_registry).await;
    let address = &golden.address.clone();
    assert_eq!(New.json(address, "cluster upgrade status")["level"], 8);
    assert_contents(address).await;
    let history = New.run(address, "metadata log --contains 2222222");
    assert!(history.contains("1111111"), "the replaced value is missing: {history}");

    golden.stop().await;
    golden.start().await;
    assert_contents(address).await;
    assert_deleted_topics_return(address).await?;
    New.run(address, &produce_command(&golden, "majority", 6));
    assert_records(address, "majority", 0..7);
    assert_link_continues(address).await;
    golden.stop().await;
    golden.assert_fsck_is_clean();
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn link_commands_act_on_notes_before_and_after_the_finalization() {
    let (mut golden, _guard) = start(|it| it).await;
    let address = &golden.address.clone();
    let mut source = start_source(LEVEL, SOURCE, with_authorizer).await;
    for level in [8, 9] {
        assert_eq!(New.json(address, "cluster upgrade status")["level"], level);
        New.run(address, &format!("link alter old --source {SOURCE} --exclude-group g{level}"));
        New.run(address, "link failover old --topic orders");
        New.run(address, "topic delete orders --yes");
        // Only the reason of a note tells the command that this topic is selected and has no mirror.
        New.run(address, "mirror resync orders --link old");
        wait_for(address, "consume orders --until-end", "orders-2").await;
        let link = New.json(address, "link describe old");
        assert_eq!(link["configs"]["role.sync.enable"], "true", "{link}");
        assert_eq!(link["exclude_groups"][0], format!("g{level}"), "{link}");
        New.run(address, "cluster upgrade finalize");
    }
    source.stop().await;
    golden.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_level_8_users_have_the_rights_of_their_role() {
    let (mut golden, _guard) = start(secure).await;
    for user in ["alice", "bob"] {
        let read = |topic| read_as(&golden, user, &format!("{user}-secret"), 512, topic);
        assert_eq!(read("pay.in"), "pay.in-0\n");
        assert!(read("payments").contains("TOPIC_AUTHORIZATION_FAILED"));
    }
    golden.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_level_8_backup_restores_its_teams() {
    let mut node = with_registry(with_authorizer(GoldenNode::empty(1)));
    let backup = node.copy(LEVEL, "backup");
    node.start().await;
    let restore = format!("restore {} --config remote.storage.enable=false", backup.display());
    New.run(&node.address, &restore);
    assert_contents(&node.address).await;
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_level_8_bucket_restores_its_cluster() {
    let mut node = with_registry(with_authorizer(GoldenNode::empty(1)));
    let url = attach_bucket(&mut node, LEVEL);
    node.start().await;
    New.run(&node.address, &format!("restore {url}"));
    assert_contents(&node.address).await;
    node.stop().await;
}
