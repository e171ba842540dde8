//! Tests that this build reads all of `level-5/data` and restores `level-5/backup`. The expected values are those
//! that `level-5/writer` wrote.

use std::fs;

use kontiki::client::{Client, Error};
use kontiki_control::metadata::FORMAT_LEVEL_MIN;
use kontiki_protocol::protocol::kafka::{
    ShareFetchRequest, ShareGroupHeartbeatRequest, SharePartitionAcknowledgements, ShareTopic,
    StreamsGroupDescribeRequest,
};
use serde_json::{Value, json};

use crate::harness::{eventually, kontiki};
use crate::node::GoldenNode;
use crate::release::Release::New;
use crate::{kafka, seed};

const LEVEL: &str = "level-5";
const JOURNALED: &str = "in-the-segment\nonly-in-the-journal-1\nonly-in-the-journal-2\n";

/// Enables ACLs, and adds a SASL listener at the node's spare address.
pub(crate) fn secure(mut node: GoldenNode) -> GoldenNode {
    let listeners = format!("PLAINTEXT://{},SASL_PLAINTEXT://{}", node.address, node.spare_address);
    node.set("listeners", &listeners);
    node.set("sasl.enabled.mechanisms", "SCRAM-SHA-256,SCRAM-SHA-512");
    with_authorizer(node)
}

/// Enables ACLs. Clients of the plaintext listener are super users.
pub(crate) fn with_authorizer(mut node: GoldenNode) -> GoldenNode {
    node.set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    node.set("super.users", "User:ANONYMOUS");
    node
}

/// Formats each element of a JSON list as one line with the values of the space-separated `fields`.
pub(crate) fn rows(list: &Value, fields: &str) -> Vec<String> {
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let row = |it: &Value| fields.split(' ').map(|name| text(&it[name])).collect::<Vec<_>>();
    list.as_array().expect("a list").iter().map(|it| row(it).join(" ")).collect()
}

fn consume(address: &str, what: &str) -> String {
    New.run(address, &format!("consume {what} --until-end"))
}

pub(crate) fn records(address: &str, what: &str, fields: &str) -> Vec<String> {
    let lines = consume(address, &format!("{what} --output json"));
    rows(
        &lines.lines().map(|line| serde_json::from_str::<Value>(line).expect("JSON")).collect(),
        fields,
    )
}

pub(crate) fn assert_config(address: &str, command: &str, expected: &str) {
    let configs = rows(&New.json(address, command), "name value");
    assert!(configs.iter().any(|it| it == expected), "{expected} is not in {configs:?}");
}

fn assert_topics(address: &str) {
    let header = r#"[{"name":"source","value":"web"}]"#;
    assert_eq!(
        records(address, "orders -p 0", "offset key value timestamp_ms headers"),
        [format!("1 k1 b 1798326881607 {header}"), format!("2 k2 c 1798326881607 {header}")]
    );
    assert_eq!(consume(address, "orders -p 1"), "d\ne\n");
    assert_config(address, "topic config orders", "max.message.bytes 2020020");

    let mut settings = records(address, "settings", "offset key value");
    settings.retain(|it| !it.ends_with("filler"));
    assert_eq!(settings, ["2 a 1", "3 b 2"]);
    assert_config(address, "topic config settings", "cleanup.policy compact");

    assert_eq!(
        consume(address, "payments --isolation-level read_uncommitted"),
        "committed\naborted\nopen\n"
    );
    assert_eq!(consume(address, "payments --isolation-level read_committed"), "committed\n");
}

fn assert_acls_and_quotas(address: &str) {
    let fields = "principal permission operation resource_type pattern_type resource_name host";
    let mut acls = rows(&New.json(address, "acl list"), fields);
    acls.sort();
    let expected = [
        "User:alice Allow Describe Topic Literal orders *",
        "User:alice Allow Read Topic Literal orders *",
        "User:bob Allow Read Topic Prefixed pay *",
        "User:bob Deny Write Topic Literal payments 10.8.0.0/16",
    ];
    assert_eq!(acls, expected);
    let expected = [
        r#"{"ip":null} connection_creation_rate 5000.0"#,
        r#"{"user":"alice"} producer_byte_rate 1048576.0"#,
        r#"{"client-id":"billing","user":"bob"} consumer_byte_rate 2097152.0"#,
    ];
    assert_eq!(rows(&New.json(address, "quota list"), "entity key value"), expected);
}

fn assert_group_offsets(address: &str) {
    let offsets = |group: &str| {
        let described = New.json(address, &format!("group describe {group}"));
        rows(&described["offsets"], "topic partition offset")
    };
    assert_eq!(offsets("auditors"), ["orders 0 2", "orders 1 1"]);
    assert_eq!(offsets("counter"), ["words 0 3"]);
    assert_eq!(offsets("workers"), ["jobs 0 2"]);
    assert_config(address, "group config counter", "streams.num.standby.replicas 1");
    assert_config(address, "group config workers", "share.auto.offset.reset earliest");
}

/// Logs in to a [`secure`] node with SCRAM, and returns the first record of `topic`, or the error.
pub(crate) fn read_as(
    node: &GoldenNode,
    user: &str,
    password: &str,
    bits: u16,
    topic: &str,
) -> String {
    let file = node.path("client.properties");
    let properties = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-{bits}\n\
         sasl.username={user}\nsasl.password={password}\n"
    );
    fs::write(&file, properties).expect("written");
    let line = format!("consume {topic} -p 0 --count 1 --command-config {}", file.display());
    let output = New.output(&node.spare_address, &line);
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

fn assert_users_log_in(node: &GoldenNode) {
    let read = |user, password, bits, topic| read_as(node, user, password, bits, topic);
    assert_eq!(read("alice", "alice-secret", 256, "orders"), "b\n");
    assert_eq!(read("alice", "alice-secret", 512, "orders"), "b\n");
    assert_eq!(read("bob", "bob-secret", 512, "payments"), "committed\n");
    for (refusal, expected) in [
        (read("alice", "bob-secret", 512, "orders"), "invalid credentials"),
        (read("bob", "bob-secret", 256, "payments"), "invalid credentials"),
        (read("bob", "bob-secret", 512, "orders"), "TOPIC_AUTHORIZATION_FAILED"),
    ] {
        assert!(refusal.contains(expected), "{refusal}");
    }
}

fn assert_streams_topology(address: &str) {
    let request =
        StreamsGroupDescribeRequest { group_ids: vec!["counter".into()], ..Default::default() };
    let group = kafka::call(address, 0, &request).groups.remove(0);
    let subtopologies = group.topology.0.expect("a topology").subtopologies.unwrap_or_default();
    let topics = subtopologies.iter().flat_map(|it| {
        it.source_topics.iter().chain(it.state_changelog_topics.iter().map(|topic| &topic.name))
    });
    let topics: Vec<_> = topics.map(|name| name.as_str()).collect();
    assert_eq!(topics, ["words", "counter-counts-changelog"]);
}

/// Joins the share group `workers` as a new member, and returns the offsets that it acquires, each with its
/// delivery count.
async fn acquire_jobs(address: &str) -> Vec<(i64, i16)> {
    let join = ShareGroupHeartbeatRequest {
        group_id: "workers".into(),
        member_id: "new".into(),
        subscribed_topic_names: Some(vec!["jobs".into()]),
        ..Default::default()
    };
    eventually("the share group delivers records", || async {
        let joined = kafka::call(address, 1, &join);
        let assigned = joined.assignment.0.as_ref().and_then(|it| it.topic_partitions.first());
        let topic_id = assigned.ok_or_else(|| format!("{joined:?}"))?.topic_id;
        let partitions = vec![SharePartitionAcknowledgements::default()];
        let request = ShareFetchRequest {
            group_id: Some(join.group_id.clone()),
            member_id: Some(join.member_id.clone()),
            max_wait_ms: 60_000,
            min_bytes: 1,
            max_records: 100,
            topics: vec![ShareTopic { topic_id, partitions }],
            ..Default::default()
        };
        let fetched = kafka::call(address, 1, &request);
        let partitions = fetched.responses.iter().flat_map(|it| &it.partitions);
        let acquired: Vec<_> = partitions
            .flat_map(|it| &it.acquired_records)
            .flat_map(|it| (it.first_offset..=it.last_offset).map(|at| (at, it.delivery_count)))
            .collect();
        if acquired.is_empty() { Err(format!("{fetched:?}")) } else { Ok(acquired) }
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_level_5_directory_opens_whole() -> Result<(), Error> {
    let mut golden = secure(GoldenNode::of(LEVEL));
    let segment = fs::read(golden.path("data/logs/journaled-0/00000000000000000000.log")).unwrap();
    assert!(!String::from_utf8_lossy(&segment).contains("only-in-the-journal"));
    golden.start().await;
    let address = &golden.address.clone();

    assert_eq!(New.json(address, "cluster upgrade status")["level"], FORMAT_LEVEL_MIN);
    assert_eq!(consume(address, "journaled"), JOURNALED);
    assert_topics(address);
    assert_acls_and_quotas(address);
    assert_users_log_in(&golden);
    assert_group_offsets(address);
    let groups = rows(&New.json(address, "group list"), "name type");
    assert_eq!(groups, ["auditors Classic", "counter Streams", "workers Share"]);
    assert_streams_topology(address);
    assert_eq!(acquire_jobs(address).await, [(2, 2), (5, 2)], "the released jobs come again");

    // Consumers get past the open transaction only if the coordinator still knows it and aborts it.
    let client = &Client::connect(&[address]).await?;
    let mut producer = client.transactional("cashier", seed::TRANSACTION_TIMEOUT).await?;
    seed::send(&mut producer, "payments", "new").await?;
    producer.commit().await?;
    seed::wait_for_committed(client, "payments", &["committed", "new"]).await;
    golden.stop().await;
    golden.assert_fsck_is_clean();
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_level_5_operation_ends_once_its_target_is_back() {
    let mut golden = secure(GoldenNode::of(LEVEL));
    golden.start().await;
    let address = &golden.address.clone();
    let operations =
        || rows(&New.json(address, "operation list"), "id kind state moves_done throttle");
    assert_eq!(operations(), ["1 reassignment running 0 1000000"]);

    let mut target = secure(GoldenNode::empty(1));
    target.set("controller.quorum.voters", &format!("2@{}", golden.peer_address));
    target.start().await;
    eventually("the operation is done", || async {
        let now = operations();
        if now == ["1 reassignment done 1 1000000"] { Ok(()) } else { Err(format!("{now:?}")) }
    })
    .await;
    let topics = New.json(address, "topic describe moving");
    assert_eq!(topics[0]["partitions"][0]["replicas"], json!([1]));
    assert_eq!(consume(address, "moving"), "cargo\n");
    target.stop().await;
    golden.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn fsck_replays_the_level_5_journal() {
    let mut golden = secure(GoldenNode::of(LEVEL));
    let repair = kontiki().args(["fsck", "--repair"]).arg(golden.path("data")).output().unwrap();
    assert!(repair.status.success(), "{repair:?}");
    assert!(!golden.path("data/logs/kontiki-journal").exists());
    golden.start().await;
    assert_eq!(consume(&golden.address, "journaled"), JOURNALED);
    golden.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_level_5_backup_restores_whole() {
    let mut node = secure(GoldenNode::empty(1));
    let backup = node.copy(LEVEL, "backup");
    node.start().await;
    let address = &node.address.clone();
    New.run(address, &format!("restore {}", backup.display()));

    assert_topics(address);
    assert_eq!(consume(address, "journaled"), "in-the-segment\n");
    assert_acls_and_quotas(address);
    assert_group_offsets(address);
    // A backup keeps only the start offset of a share group.
    assert_eq!(acquire_jobs(address).await, [(2, 1), (3, 1), (4, 1), (5, 1)]);
    node.stop().await;
}
