//! Tests that the CLI and the HTTP API return the same views, and that the CLI escapes text chosen
//! by clients.

use std::time::Duration;

use kontiki::client::{ProducerConfig, Record};
use serde_json::{Value, json};

use super::harness::{Cluster, eventually, kontiki};
use super::tools::run;

fn cli(cluster: &Cluster, arguments: &[&str]) -> (i32, Value) {
    run(&[arguments, &["--bootstrap", &cluster.bootstrap().join(",")]].concat())
}

/// Replaces each backlog by the cause of its loss, because its times differ from one request to the next.
fn without_times(mut view: Value) -> Value {
    for path in ["/backlog", "/offsets/0/backlog"] {
        if let Some(backlog) = view.pointer_mut(path) {
            *backlog = backlog["loss_cause"].clone();
        }
    }
    view
}

/// Waits until the command's result is as expected and `nodes` serve the same JSON at `path`.
async fn agree(
    cluster: &Cluster,
    command: &[&str],
    (nodes, path): (&[i32], &str),
    is_expected: impl Fn(i32, &Value) -> bool,
) -> Value {
    eventually(path, || async {
        let (code, printed) = cli(cluster, command);
        let printed = without_times(printed);
        for &id in nodes {
            let served = cluster.get(id, path)?;
            if !is_expected(code, &printed)
                || served.status != 200
                || without_times(served.json()) != printed
            {
                return Err(format!("exit code {code}, {printed}; node {id}: {served:?}"));
            }
        }
        Ok(printed)
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn health_and_lag_are_the_same_over_http_and_the_cli() {
    const GROUP: &str = "billing/é 1";
    const PATH: &str = "/v1/groups/billing%2F%C3%A9%201";
    let mut cluster = Cluster::start_with(&[("offsets.topic.num.partitions", "3")]).await;
    cluster.create_topic("orders", 1).await;
    let client = cluster.client().await;
    let producer = client.producer(ProducerConfig::default());
    for _ in 0..10 {
        let sent = producer.send(Record::to("orders").value("v")).await.expect("accepted");
        sent.await.expect("acknowledged");
    }
    let reset = cli(&cluster, &["group", "reset-offsets", GROUP, "--topic", "orders", "--to", "4"]);
    let first = json!([{ "topic": "orders", "partition": 0, "previous": null, "offset": 4 }]);
    assert_eq!((&reset.1["offsets"], &reset.1["topic"]), (&first, &json!("orders")), "{reset:?}");
    let shift = ["group", "reset-offsets", GROUP, "--all-topics", "--shift-by", "-3", "--dry-run"];
    let shifted = json!([{ "topic": "orders", "partition": 0, "previous": 4, "offset": 1 }]);
    assert_eq!(cli(&cluster, &shift).1["offsets"], shifted);
    assert_eq!(cli(&cluster, &["group", "list", "--lag"]).1[0]["lag"], 6);
    let _member = client.member(GROUP, "orders", Duration::from_secs(600)).await.expect("joined");

    let (status, describe) = (["cluster", "status"], ["group", "describe", GROUP]);
    let offsets = json!([{ "topic": "orders", "partition": 0, "offset": 4, "end": 10, "lag": 6, "backlog": "retention.ms" }]);
    let has_lag =
        |code, group: &Value| code == 0 && group["offsets"] == offsets && group["lag"] == 6;
    let group = agree(&cluster, &describe, (&[1, 2, 3], PATH), has_lag).await;
    assert_eq!(group["members"][0]["assigned"], json!(["orders-0"]));
    let health = agree(&cluster, &status, (&[1, 2, 3], "/v1/health"), |code, _| code == 0).await;
    assert_eq!((&health["healthy"], &health["partitions"]), (&json!(true), &json!(4)));
    eventually("an unknown group is 404", || async {
        let answer = cluster.get(1, "/v1/groups/typo")?;
        (answer.status == 404 && answer.json()["code"] == "GROUP_ID_NOT_FOUND")
            .then_some(())
            .ok_or(answer.body)
    })
    .await;

    cluster.kill(3);
    agree(&cluster, &status, (&[1, 2], "/v1/health"), |code, health| {
        code == 10 && health["problems"].to_string().contains("broker 3 is fenced")
    })
    .await;
    agree(&cluster, &describe, (&[1, 2], PATH), has_lag).await;

    cluster.kill(2);
    eventually("the last node reports the lost quorum", || async {
        let health = cluster.get(1, "/v1/health")?.json();
        let is_stale = health["problems"][0].to_string().contains("no active controller");
        (is_stale && health["healthy"] == false).then_some(()).ok_or(health.to_string())
    })
    .await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn control_characters_in_ids_do_not_reach_the_terminal() {
    const ID: &str = "g\x1b[31m\x07\u{9b}\nforged";
    const SHOWN: &str = r"g\u{1b}[31m\u{7}\u{9b}\nforged";
    let settings = [
        ("broker.rack", ID),
        ("offsets.topic.num.partitions", "1"),
        ("transaction.state.log.num.partitions", "1"),
    ];
    let mut cluster = Cluster::start_with(&settings).await;
    cluster.create_topic("t", 1).await;
    let client = cluster.client().await;
    client.admin().reset_group_offsets(ID, "t", &[(0, 0)].into()).await.expect("committed");
    let mut producer = client.transactional(ID, Duration::from_secs(60)).await.expect("created");
    producer.send("t", 0, &[(None, Some(b"open"))]).await.expect("written");
    assert_eq!(cli(&cluster, &["group", "list"]).1[0]["name"], ID);

    let is_harmless =
        |text: &str| !text.contains(['\x1b', '\x07', '\u{9b}']) && !text.contains("\nforged");
    for arguments in [
        &["broker", "list"][..],
        &["group", "list"],
        &["group", "describe", ID],
        &["group", "config", ID, "--set", "consumer.session.timeout.ms=50000"],
        &["group", "delete", ID],
        &["txn", "list"],
        &["txn", "abort", ID],
        &["topic", "create", ID],
    ] {
        for form in ["table", "json"] {
            let options = ["--output", form, "--bootstrap", &cluster.bootstrap().join(",")];
            let output = kontiki().args(arguments).args(options).output().expect("it runs");
            let text = String::from_utf8([output.stdout, output.stderr].concat()).expect("UTF-8");
            assert!(is_harmless(&text), "{arguments:?}: {text:?}");
            assert!(form == "json" || text.contains(SHOWN), "{arguments:?}: {text:?}");
        }
    }
    for id in cluster.ids() {
        let log = cluster.node(id).log();
        assert!(is_harmless(&log), "{log:?}");
    }
    cluster.finish();
}
