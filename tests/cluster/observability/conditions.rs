//! Tests that health conditions appear in every command and route that reports health. The conditions of tiered
//! storage, links and TLS are tested with those features.

use std::future::ready;
use std::net::TcpStream;

use serde_json::{Value, json};

use crate::harness::{Cluster, eventually, kontiki};
use crate::operations::{attempt, command, wait_for};

/// Returns the condition with this code from the JSON of a cluster status or an explanation, or null.
pub(crate) fn condition<'a>(view: &'a Value, code: &str) -> &'a Value {
    let mut all = view["conditions"].as_array().into_iter().flatten();
    all.find(|it| it["code"] == code).unwrap_or(&Value::Null)
}

fn produce(cluster: &Cluster, line: &str) -> Result<(), String> {
    let file = cluster.directory().join("record");
    std::fs::write(&file, line).expect("written");
    let arguments = ["produce", "t", "--raw", "--bootstrap", &cluster.bootstrap()[0], "-f"];
    let output = kontiki().args(arguments).arg(file).output().expect("it runs");
    output
        .status
        .success()
        .then_some(())
        .ok_or_else(|| String::from_utf8_lossy(&output.stderr).into_owned())
}

async fn served(cluster: &Cluster, id: i32, path: &str, text: &str, is_there: bool) {
    eventually(text, || {
        ready(
            cluster
                .get(id, path)
                .and_then(|it| (it.body.contains(text) == is_there).then_some(()).ok_or(it.body)),
        )
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_limit_that_refuses_is_shown_everywhere_and_its_remedy_needs_no_restart() {
    const SERIES: &str = r#"kontiki_conditions{code="limit-reached",severity="error",nodes="3"} 1"#;
    let mut cluster = Cluster::start_with(&[("max.broker.producer.ids", "1")]).await;
    command(&cluster, "topic create t --assign 0=3");
    produce(&cluster, "first").unwrap();
    let refusal = produce(&cluster, "second").unwrap_err();
    let (code, status) = attempt(&cluster, "cluster status");
    let limit = condition(&status, "limit-reached");
    assert_eq!(
        (code, &limit["nodes"], &limit["blocks_stop"]),
        (10, &json!([3]), &json!(false)),
        "{status}"
    );
    assert!(status["problems"].as_array().unwrap().contains(&limit["message"]), "{status}");
    served(&cluster, 1, "/v1/health", "max.broker.producer.ids=1", true).await;
    let (code, report) = attempt(&cluster, "doctor --only cluster");
    assert!(code == 10 && report.to_string().contains("limit-reached"), "{report}");
    served(&cluster, 3, "/metrics", SERIES, true).await;

    let remedy = refusal.split("`kontiki ").nth(1).and_then(|it| it.split_once('=')).unwrap().0;
    command(&cluster, &format!("{remedy}=1"));
    wait_for(&cluster, "cluster status", |it| it["healthy"] == true).await;
    served(&cluster, 3, "/metrics", SERIES, false).await;
    let node = cluster.node(3);
    eventually("one line for each change", || {
        let log = node.log();
        let lines = ["raised", "cleared"]
            .map(|it| log.matches(&format!(r#"condition {it} code="limit-reached""#)).count());
        ready(if lines == [1, 1] { Ok(()) } else { Err(log) })
    })
    .await;
    produce(&cluster, "third").unwrap();
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_schema_registry_and_the_other_limits_are_warnings() {
    let mut cluster = Cluster::prepare(&[("max.partitions", "1")], |_| Vec::new()).await;
    let closed = format!("http://127.0.0.1:{}", cluster.spare_port(0));
    cluster.node(2).set("schema.registry.url", &closed);
    cluster.ids().into_iter().for_each(|id| cluster.launch(id));
    cluster.ready().await;
    command(&cluster, "topic create t --assign 0=1");
    produce(&cluster, "\0\0\0\0\u{1}framed").unwrap();
    served(&cluster, 2, "/v1/topics/t/records?from=earliest&decode=true", "value_error", true)
        .await;
    command(&cluster, "broker config --set max.connections=1");
    let mut held = Vec::new();
    let health = eventually("a connection is refused", || {
        held.push(TcpStream::connect(("127.0.0.1", cluster.client_port(3))).unwrap());
        ready(cluster.get(1, "/v1/health").and_then(|it| {
            let is_told =
                it.body.contains("node 3 refused clients in the last minute: max.connections=1");
            (is_told && it.json()["healthy"] == true).then(|| it.json()).ok_or(it.body)
        }))
    })
    .await;
    assert_eq!(condition(&health, "schema-registry-down")["nodes"], json!([2]), "{health}");
    assert_eq!(
        condition(&health, "limit-near")["message"],
        "the cluster uses all of max.partitions=1"
    );
    cluster.finish();
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn a_metadata_disk_that_hangs_is_named() {
    let shim = crate::shim::Shim::build();
    let mut cluster = shim.launch(&[]).await;
    cluster.ready().await;
    shim.set("sync-ms", 600_000);
    assert_ne!(attempt(&cluster, "topic create t --timeout 2").0, 0);
    served(&cluster, 1, "/v1/health", "metadata-disk-stalled", true).await;
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn only_the_controller_may_stop_while_its_metadata_disk_hangs() {
    let shim = crate::shim::Shim::build();
    let mut cluster = Cluster::prepare(&[], |_| Vec::new()).await;
    cluster.node(1).preload = Some(shim.library());
    for id in [1, 2, 3] {
        cluster.launch(id);
    }
    cluster.ready().await;
    if cluster.controller().await != 1 {
        command(&cluster, "quorum transfer 1");
    }
    // The followers' disks are enough to commit, so the controller keeps its role.
    command(&cluster, "topic create before");
    shim.set("sync-ms", 600_000);
    command(&cluster, "topic create after");
    served(&cluster, 2, "/v1/health", "metadata-disk-stalled", true).await;
    served(&cluster, 2, "/safe-to-stop", "repair or stop node 1 first", true).await;
    command(&cluster, "broker safe-to-stop 1 --wait");
}
