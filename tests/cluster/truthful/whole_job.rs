//! Tests that lists are complete or fail, that refused commands change nothing, and that internal
//! topics are protected.

use kontiki_protocol::protocol::kafka::{
    AddOffsetsToTxnRequest, FindCoordinatorRequest, InitProducerIdRequest, MetadataRequest,
    MetadataRequestTopic, SaslAuthenticateRequest, SaslHandshakeRequest,
};

use super::{BOB, get_as_bob, parsed};
use crate::acls::{self, User};
use crate::harness::kafka::{self, Connection};
use crate::harness::{Cluster, eventually, request_with};

/// Opens transaction `tx`, whose only partition is in `__consumer_offsets`.
async fn open_transaction(cluster: &Cluster) {
    let connect = |id: i32| {
        let mut kafka = Connection::to(&format!("127.0.0.1:{}", cluster.client_port(id)));
        kafka.call(1, &SaslHandshakeRequest { mechanism: "PLAIN".into() });
        kafka.call(1, &SaslAuthenticateRequest { auth_bytes: "\0admin\0secret".into() });
        kafka
    };
    let accepted = |code: i16| if code == 0 { Ok(()) } else { Err(code.to_string()) };
    eventually("the transaction is open", || async {
        let find = FindCoordinatorRequest { key: "tx".into(), key_type: 1, ..Default::default() };
        let found = connect(1).call(1, &find);
        accepted(found.error_code)?;
        let mut coordinator = connect(found.node_id);
        let init = InitProducerIdRequest {
            transactional_id: Some("tx".into()),
            transaction_timeout_ms: 600_000,
            ..Default::default()
        };
        let producer = coordinator.call(1, &init);
        accepted(producer.error_code)?;
        let add = AddOffsetsToTxnRequest {
            transactional_id: "tx".into(),
            producer_id: producer.producer_id,
            producer_epoch: producer.producer_epoch,
            group_id: "g".into(),
        };
        accepted(coordinator.call(1, &add).error_code)
    })
    .await;
}

#[tokio::test]
async fn hidden_topics_hide_neither_an_open_transaction_nor_a_missing_coordinator() {
    let cluster = acls::start_with("false", |_, node| {
        node.set("transaction.state.log.num.partitions", "1");
        // Otherwise the controller gives them their replicas back after the moves.
        node.set("offsets.topic.replication.factor", "1");
        node.set("transaction.state.log.replication.factor", "1");
        node.set("transaction.state.log.min.isr", "1");
    })
    .await;
    let [admin, bob] = ["admin", "bob"].map(|name| User::new(&cluster, name, 1));
    admin.run("acl add --user bob --operation all --group g --transactional-id tx", 0, "added");
    admin.run("topic create t --partitions 1", 0, "");
    admin.run("group reset-offsets g --topic t --to earliest", 0, "");
    open_transaction(&cluster).await;
    let send = |method: &str, path: &str| {
        request_with(cluster.admin_port(1), method, path, BOB, None).expect("answered")
    };

    let described = parsed(&bob.run("txn describe tx --output json", 0, "leaves out 1 partition"));
    assert!(described["open_ms"].is_i64(), "{described}");
    assert_eq!(parsed(&get_as_bob(&cluster, "/v1/transactions/tx"))["omitted_partitions"], 1);
    assert_eq!(send("POST", "/v1/transactions/tx/abort?dry_run=true").json()["open"], true);
    bob.run("txn list", 0, "Ongoing");

    for topic in ["__consumer_offsets", "__transaction_state"] {
        admin.run(&format!("partition move {topic} 0 --to 3"), 0, "");
    }
    admin.run("partition status --wait", 0, "");
    admin.run("broker drain 3 --force", 0, "");
    for (noun, route) in [("group", "/v1/groups"), ("txn", "/v1/transactions")] {
        let response = send("GET", route);
        assert_eq!(response.status, 503, "{response:?}");
        bob.run(&format!("{noun} list --timeout 3"), 1, "has 1 partition without a leader");
    }
    cluster.finish();
}

#[tokio::test]
async fn a_forbidden_command_changes_nothing_and_fails_its_dry_run() {
    let cluster = acls::start_with("false", |_, _| ()).await;
    let [admin, bob] = ["admin", "bob"].map(|name| User::new(&cluster, name, 1));
    admin.run("acl add --user bob --operation all --topic open", 0, "added");
    admin.run("acl add --user bob --operation read --group g", 0, "added");
    admin.run("acl add --user bob --operation describe --topic secret --cluster", 0, "added");
    for topic in ["open", "secret"] {
        admin.run(&format!("topic create {topic} --partitions 1"), 0, "");
        admin.run(&format!("produce {topic}"), 0, "");
        admin.run(&format!("group reset-offsets g --topic {topic} --to earliest"), 0, "");
    }
    for (line, needs) in [
        ("topic delete --yes open secret", r#"Delete on the topic "secret""#),
        ("group reset-offsets g --all-topics --to latest", r#"Read on the topic "secret""#),
        ("topic trim secret --to end", "Delete on the topic"),
        ("group delete g", "Delete on the group"),
        ("acl add --user x --operation read --topic t", "Alter on the cluster"),
        ("acl remove --user bob --operation read --group g", "Alter on the cluster"),
    ] {
        bob.run(&format!("{line} --dry-run"), 1, needs);
        bob.run(line, 1, "AUTHORIZATION_FAILED");
    }
    admin.run("group describe g", 0, "total lag: 2");
    // As in Kafka, Delete on the cluster covers every topic.
    admin.run("acl add --user bob --operation all --cluster", 0, "added");
    bob.run("topic delete --yes open secret", 0, "deleted secret");
    cluster.finish();
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_terminal_is_asked_before_an_internal_topic_loses_its_records() {
    const ROUTE: &str = "/v1/topics/__consumer_offsets";
    let cluster = Cluster::start_with(&[("offsets.topic.num.partitions", "1")]).await;
    cluster.create_topic("t", 1).await;
    let on_terminal = |line: &str, answer: &str, code: i32, asks: bool| {
        let bootstrap = cluster.bootstrap().join(",");
        let script = format!(
            "echo {answer} | script -qec '\"$PROGRAM\" {line} --bootstrap {bootstrap}' /dev/null"
        );
        let output = std::process::Command::new("sh")
            .args(["-c", &script])
            .env("SHELL", "/bin/sh")
            .env("PROGRAM", crate::harness::kontiki().get_program())
            .output()
            .expect("sh runs");
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        let seen = (output.status.code(), text.contains("Type yes"));
        assert_eq!(seen, (Some(code), asks), "{line}: {output:?}");
        text
    };
    on_terminal("group reset-offsets g --topic t --to earliest", "no", 0, false);
    let change = "topic config __consumer_offsets --set cleanup.policy=delete";
    let delete = "topic delete __consumer_offsets";
    for line in [change, delete] {
        assert!(on_terminal(line, "no", 1, true).contains("nothing was"));
        let dry_run = on_terminal(&format!("{line} --dry-run"), "no", 0, false);
        assert!(dry_run.contains("committed offsets"), "{dry_run}");
    }
    let body = serde_json::json!({ "configs": { "cleanup.policy": null }, "validate_only": true });
    let topic = cluster.http(1, "PATCH", ROUTE, Some(&body)).expect("answered").json();
    assert_eq!(topic["configs"]["cleanup.policy"]["value"], "compact");
    assert!(topic["warning"].is_string(), "{topic}");
    on_terminal(change, "yes", 0, true);
    on_terminal(&format!("{change} --yes"), "no", 0, false);
    on_terminal(&format!("{delete} --yes"), "no", 0, false);
    assert_eq!(cluster.http(1, "GET", ROUTE, None).expect("answered").status, 404);
    cluster.finish();
}

#[tokio::test]
async fn the_metadata_response_that_creates_a_topic_lists_its_partitions() {
    let settings = [("auto.create.topics.enable", "true"), ("num.partitions", "2")];
    let cluster = Cluster::start_with(&settings).await;
    let ask = |allow_auto_topic_creation: bool| {
        let topics =
            Some(vec![MetadataRequestTopic { name: Some("auto".into()), ..Default::default() }]);
        let request = MetadataRequest { topics, allow_auto_topic_creation, ..Default::default() };
        let topic = kafka::call(&cluster.bootstrap()[0], 4, &request).topics.remove(0);
        (topic.error_code, topic.partitions.len())
    };
    assert_eq!([false, true].map(ask), [(3, 0), (0, 2)]);
    cluster.finish();
}
