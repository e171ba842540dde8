//! Tests `kontiki quota`, and quotas across the nodes of a cluster.

use kontiki::client::{ProducerConfig, Record};
use serde_json::{Value, json};

use crate::harness::{Cluster, kontiki};

/// Runs a command, and returns its JSON output if it succeeds and its stderr otherwise.
fn run(cluster: &Cluster, line: &str) -> Result<Value, String> {
    let mut command = kontiki();
    command.args(line.split(' ')).args(["--output", "json"]);
    let output =
        command.env("KONTIKI_BOOTSTRAP", cluster.bootstrap().join(",")).output().expect("it runs");
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).into_owned());
    }
    Ok(serde_json::from_slice(&output.stdout).expect("JSON"))
}

#[tokio::test]
async fn quota_commands_set_explain_and_delete() {
    let cluster = Cluster::start().await;
    let quota = |line: &str| run(&cluster, &format!("quota {line}"));
    quota("set --default-client-id producer_byte_rate=1,consumer_byte_rate=2").unwrap();
    quota("set --user alice --client-id app producer_byte_rate=3").unwrap();
    quota("set --user alice consumer_byte_rate=4 --dry-run").unwrap();
    let own = json!({"entity": {"user": "alice", "client-id": "app"}, "key": "producer_byte_rate", "value": 3.0});
    let default = json!({"entity": {"client-id": null}, "key": "consumer_byte_rate", "value": 2.0});
    assert_eq!(quota("explain --user alice --client-id app"), Ok(json!([own, default])));
    assert_eq!(quota("list --user alice"), Ok(json!([own])));
    for (line, error) in [
        ("set producer_byte_rate=1", "name an entity"),
        ("set --user a producer_byte_rate=1h", "such as 50MB"),
        ("set --user a request_percentage=1MB", "only byte rates"),
        ("set --user a bytes=1", "must be one of"),
        ("set --default-ip producer_byte_rate=1", "connection_creation_rate"),
        ("delete --user alice", "no such quota"),
    ] {
        let said = quota(line).unwrap_err();
        assert!(said.contains(error), "{line}: {said}");
    }
    quota("delete --user alice --client-id app").unwrap();
    quota("delete --default-client-id producer_byte_rate").unwrap();
    assert_eq!(quota("list"), Ok(json!([default])));
}

#[tokio::test]
async fn the_mutation_quota_is_shared_by_all_nodes_and_replication_is_not_throttled() {
    let mut cluster = Cluster::start().await;
    run(&cluster, "quota set --default-user controller_mutation_rate=0.0001 consumer_byte_rate=1")
        .unwrap();
    cluster.stop(3).await;
    cluster.restart(3).await;
    cluster.ready().await;
    let create = |node, name: &str| {
        let body = json!({"name": name});
        cluster.http(node, "POST", "/v1/topics", Some(&body)).unwrap().status
    };
    // A new active controller starts with full buckets, so one creation is allowed for each term.
    let term = || cluster.get(1, "/v1/quorum").unwrap().json()["term"].as_u64().unwrap();
    let first_term = term();
    cluster.create_topic("first", 1).await;
    let statuses = [1, 2, 3].map(|node| create(node, &format!("through-{node}")));
    let refused = run(&cluster, "topic create native");
    if term() == first_term {
        assert_eq!(statuses, [429; 3]);
        assert!(refused.unwrap_err().contains("controller_mutation_rate=0.0001 exceeded"));
    }
    let producer = cluster.client().await.producer(ProducerConfig::default());
    for _ in 0..3 {
        producer.send(Record::to("first").value(vec![0; 100_000])).await.unwrap().await.unwrap();
    }
    run(&cluster, "quota delete --default-user").unwrap();
    assert_eq!(create(3, "lifted"), 201);
    cluster.in_sync().await;
}
