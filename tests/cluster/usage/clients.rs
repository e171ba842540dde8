//! `kontiki client` and `/v1/clients`.

use std::io::{Read, Write};

use kontiki::client::{ProducerConfig, Record};
use kontiki_protocol::protocol::kafka::{
    FetchRequest, MetadataRequest, OffsetCommitRequest, encode_request,
};
use serde_json::json;

use super::{item, metric, prints, send, start, text};
use crate::acls::{self, User};
use crate::harness::kafka::{Connection, api_versions, read_frame, sized};
use crate::operations::{command, wait_for};

#[tokio::test(flavor = "multi_thread")]
async fn clients_are_listed_with_their_traffic_and_a_silent_broker_is_named() {
    let mut cluster = start(&[]).await;
    command(&cluster, "topic create t --assign 0=1,2 --assign 1=2,1");
    command(&cluster, "topic create idle");
    let client = cluster.client().await;
    for partition in [0, 1, 0, 1, 0] {
        send(&client.producer(ProducerConfig::default()), Record::to("t").partition(partition))
            .await;
    }
    assert_eq!(text(&cluster, "consume t --until-end").0, 0);
    let listed = command(&cluster, "client list --topic t --sort new-producers");
    let own = &listed["clients"][0];
    // A batch with one such record has 69 bytes.
    let totals = ["bytes_in", "bytes_out", "new_producers"].map(|it| own[it]["total"].clone());
    assert_eq!(totals, [345, 345, 5], "{listed}");
    assert_eq!(
        [&own["software"], &own["acks"], &own["topics"][0]["name"]],
        [&json!("kontiki"), &json!([-1]), &json!("t")]
    );
    assert!(
        own["bytes_in"]["per_second"].as_f64() > Some(0.0) && listed["unknown"].is_null(),
        "{listed}"
    );
    assert_eq!(command(&cluster, "client list --topic idle")["clients"], json!([]));
    assert_eq!(
        cluster.get(3, "/v1/clients?topic=t").unwrap().json()["clients"][0]["bytes_in"]["total"],
        345
    );
    assert_eq!(
        metric(&cluster, r#"kontiki_user_produced_bytes_total{principal="User:ANONYMOUS"}"#).await,
        207.0
    );

    // Fetch 3 is older than any served version, and the client id would colour a terminal.
    let mut old = Connection::to(&cluster.bootstrap()[0]);
    let id = || Some("\x1b[31mold-7".into());
    old.stream
        .write_all(&sized(&encode_request(3, 1, id(), &api_versions()).unwrap().bytes))
        .unwrap();
    read_frame(&mut old.stream);
    old.stream
        .write_all(&sized(&encode_request(3, 2, id(), &FetchRequest::default()).unwrap().bytes))
        .unwrap();
    assert_eq!(old.stream.read(&mut [0]).unwrap(), 0);
    let shown = prints(
        &cluster,
        "client list --sort errors",
        &["old-* 127.0.0.1 tests 1 0", "Fetch v3: UNSUPPORTED_VERSION"],
    )
    .await;
    assert!(!shown.contains('\x1b'), "{shown}");

    let mut lost = Connection::to(&cluster.bootstrap()[1]);
    let topics = Some(vec![kontiki_protocol::protocol::kafka::MetadataRequestTopic {
        name: Some("absent".into()),
        ..Default::default()
    }]);
    lost.call(
        9,
        &MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() },
    );
    lost.call(8, &OffsetCommitRequest { group_id: "g".into(), ..Default::default() });
    let parts =
        ["software unknown", "1 open", "Metadata v9: UNKNOWN_TOPIC_OR_PARTITION", "groups g"];
    prints(&cluster, "client describe test", &parts).await;
    for (line, code) in [
        ("client describe nobody", 1),
        ("client list --topic absent", 1),
        ("client list --sort age", 2),
    ] {
        assert_eq!(text(&cluster, line).0, code, "{line}");
    }

    cluster.kill(2);
    prints(&cluster, "topic delete idle --dry-run", &["may have further users", "broker 2"]).await;
    let partial = wait_for(&cluster, "client list --topic t", |it| {
        it["unknown"].to_string().contains("broker 2")
    })
    .await;
    assert_eq!(item(&partial["clients"], "software", "kontiki")["bytes_in"]["total"], 207);
    cluster.finish();
}

#[tokio::test]
async fn a_limit_names_its_largest_user() {
    let cluster = start(&[("max.broker.producer.ids", "4")]).await;
    command(&cluster, "topic create t --assign 0=1");
    let client = cluster.client().await;
    for _ in 0..4 {
        send(&client.producer(ProducerConfig::default()), Record::to("t")).await;
    }
    let cause =
        r#"User:ANONYMOUS with client id "kontiki" at 127.0.0.1 has made the most producers"#;
    prints(&cluster, "cluster status", &["limit-near", cause]).await;
    cluster.finish();
}

#[tokio::test]
async fn users_are_named_to_those_who_may_know_and_before_they_lose_access() {
    let cluster = acls::start_with("false", |_, _| ()).await;
    let [admin, alice, bob] = ["admin", "alice", "bob"].map(|name| User::new(&cluster, name, 1));
    for line in [
        "topic create open",
        "topic create secret",
        "acl add --user alice --producer --consumer --topic open --topic secret --group secret",
        "acl add --user bob --operation describe --topic open",
    ] {
        admin.run(line, 0, "");
    }
    for line in ["produce open", "produce secret", "consume open --group secret --count 1"] {
        alice.run(line, 0, "");
    }
    bob.run("client list", 1, "CLUSTER_AUTHORIZATION_FAILED");
    admin.run("acl add --user bob --operation describe --cluster", 0, "");
    assert!(
        !bob.run("client describe alice --output json", 0, r#""name":"open""#).contains("secret")
    );
    assert!(!bob.run("group list --lag --output json", 0, "").contains("age_ms"));
    admin.run("client describe alice --output json", 0, r#""groups":["secret"]"#);

    for (change, deed) in [
        ("acl remove --user alice --operation write --topic open", "User:alice writes topic open"),
        ("acl remove --user alice --group secret", "User:alice is in group secret"),
        (
            "acl add --user alice --deny --operation read --topic-prefix op",
            "User:alice reads topic open",
        ),
    ] {
        admin.run(
            &format!("{change} --dry-run"),
            0,
            &format!("recent clients lose access: {deed}\n"),
        );
    }
    assert!(
        !admin
            .run("acl remove --user alice --operation read --topic secret --dry-run 2>&1", 0, "")
            .contains("lose access")
    );
    admin.run("user create alice --password-stdin", 0, "");
    admin.run(
        "user delete alice --dry-run",
        0,
        "alice is in use: it is in group secret, reads topic open, writes topic open, writes",
    );

    admin.run("user delete alice --mechanism SCRAM-SHA-256", 0, "deleted the");
    admin.run("user delete alice --mechanism SCRAM-SHA-256 --dry-run", 1, "has no SCRAM-SHA-256");

    let wrong = std::fs::read_to_string(&bob.config).unwrap().replace("=secret", "=wrong");
    std::fs::write(&bob.config, wrong).unwrap();
    bob.run("topic list", 1, "");
    crate::harness::eventually("the failed login", || async {
        let listed = admin.run("client list --sort errors", 0, "");
        let is_listed = listed.lines().any(|it| {
            it.starts_with("(no login)") && it.contains("login: SASL_AUTHENTICATION_FAILED")
        });
        is_listed.then_some(()).ok_or(listed)
    })
    .await;
    cluster.finish();
}
