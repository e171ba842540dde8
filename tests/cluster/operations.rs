//! Tests drains, balancing, decommissioning and the other long-running operations on real nodes.

use std::fs;

use serde_json::{Value, json};

use super::harness::{Cluster, eventually};
use super::tools::run;
use super::workload::{TOPIC, under_load, write};

pub(super) fn attempt(cluster: &Cluster, line: &str) -> (i32, Value) {
    let bootstrap = cluster.bootstrap().join(",");
    run(&line.split(' ').chain(["--bootstrap", &bootstrap]).collect::<Vec<_>>())
}

pub(super) fn command(cluster: &Cluster, line: &str) -> Value {
    let (code, printed) = attempt(cluster, line);
    assert_eq!(code, 0, "{line}: {printed}");
    printed
}

pub(super) async fn wait_for(
    cluster: &Cluster,
    line: &str,
    is_reached: impl Fn(&Value) -> bool,
) -> Value {
    eventually(line, || async {
        let (_, printed) = attempt(cluster, line);
        if is_reached(&printed) { Ok(printed) } else { Err(printed.to_string()) }
    })
    .await
}

fn ids(list: &Value) -> Vec<i64> {
    let mut ids: Vec<_> =
        list.as_array().into_iter().flatten().filter_map(|it| it["id"].as_i64()).collect();
    ids.sort_unstable();
    ids
}

/// Starts an operation and waits until it is done. Retries the command, which is refused while a broker is
/// briefly fenced.
pub(super) async fn operate(cluster: &Cluster, line: &str) {
    let plan = wait_for(cluster, line, |it| it["operation_id"].is_u64()).await;
    wait_for(cluster, &format!("operation status {}", plan["operation_id"]), |it| {
        it["state"] == "done"
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drain_or_stop_that_would_end_writes_is_refused() {
    let mut cluster = Cluster::start().await;
    cluster.create_topic(TOPIC, 3).await;
    cluster.in_sync().await;
    wait_for(&cluster, "broker drain 3", |it| it["id"] == 3).await;
    let (code, refusal) = attempt(&cluster, "broker drain 2");
    assert!(code == 1 && refusal.to_string().contains("stop writes to 3 partitions"), "{refusal}");
    let (code, check) = attempt(&cluster, "broker safe-to-stop 2");
    assert_eq!((code, &check["safe"]), (10, &json!(false)));
    let status = |id, path| cluster.get(id, path).unwrap().status;
    assert_eq!([status(2, "/safe-to-stop"), status(3, "/readyz?in_sync=true")], [503, 503]);
    command(&cluster, "broker safe-to-stop 3 --wait");

    command(&cluster, "broker drain 2 --force");
    wait_for(&cluster, "cluster status", |it| {
        it.to_string().contains("acks=all writes are refused")
    })
    .await;
    command(&cluster, "broker undrain 2");
    assert_eq!(cluster.http(1, "DELETE", "/v1/brokers/3/drain", None).unwrap().status, 200);
    for path in ["/readyz?in_sync=true", "/safe-to-stop"] {
        eventually(path, || async {
            cluster.get(3, path).and_then(|it| if it.status == 200 { Ok(()) } else { Err(it.body) })
        })
        .await;
    }
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_is_balanced_and_loses_its_controller_node_under_load() {
    let (mut cluster, load) = under_load(8).await;
    cluster.grow().await;
    command(&cluster, "cluster balance --continuous on --interval 1s");
    wait_for(&cluster, "operation status", |it| {
        it["state"] == "done" && it["principal"] == "balancer"
    })
    .await;
    command(&cluster, "cluster balance --continuous off");
    let is_even =
        |it: &Value| it.as_array().is_some_and(|all| all.iter().all(|it| it["replicas"] == 6));
    wait_for(&cluster, "broker list", is_even).await;

    // The active controller dies after the start, and its successor must finish the operation.
    let killed = cluster.controller().await;
    let leaving = killed % 3 + 1;
    let plan = wait_for(&cluster, &format!("broker decommission {leaving}"), |it| {
        it["operation_id"].is_u64()
    })
    .await;
    cluster.kill(killed);
    cluster.restart(killed).await;
    wait_for(&cluster, &format!("operation status {}", plan["operation_id"]), |it| {
        it["state"] == "done"
    })
    .await;
    assert!(cluster.node(leaving).exit().await.status.success());
    let staying: Vec<_> = (1..=4).filter(|id| *id != i64::from(leaving)).collect();
    let quorum = wait_for(&cluster, "quorum status", |it| ids(&it["learners"]).is_empty()).await;
    assert_eq!(
        (ids(&quorum["voters"]), ids(&command(&cluster, "broker list"))),
        (staying.clone(), staying)
    );
    load.progress().await;

    cluster.launch(leaving);
    assert_eq!(cluster.node(leaving).exit().await.status.code(), Some(1));
    assert!(cluster.node(leaving).log().contains("this node was decommissioned"));
    load.check(&cluster).await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_voter_is_decommissioned_and_stays_out() {
    let mut cluster = Cluster::start().await;
    cluster.create_topic(TOPIC, 2).await;
    let refusal = attempt(&cluster, "broker decommission 2").1.to_string();
    assert!(refusal.contains("would remain active"), "{refusal}");
    cluster.grow().await;
    cluster.kill(2);
    operate(&cluster, "broker decommission 2").await;
    wait_for(&cluster, "cluster status", |it| it["healthy"] == true).await;
    cluster.launch(2);
    assert_eq!(cluster.node(2).exit().await.status.code(), Some(1));
    wait_for(&cluster, "quorum status", |it| {
        ids(&it["voters"]) == [1, 3, 4] && ids(&it["learners"]).is_empty()
    })
    .await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_was_paused_during_its_decommission_ends() {
    for is_controller in [true, false] {
        let mut cluster = Cluster::start().await;
        cluster.grow().await;
        let controller = cluster.controller().await;
        let paused = if is_controller { controller } else { controller % 3 + 1 };
        cluster.pause(paused);
        operate(&cluster, &format!("broker decommission {paused}")).await;
        wait_for(&cluster, "quorum status", |it| {
            ids(&it["voters"]).len() == 3 && ids(&it["learners"]).is_empty()
        })
        .await;
        if !is_controller {
            // The only controller that it knows cannot refuse its registration.
            cluster.kill(controller);
        }
        cluster.resume(paused);
        assert!(cluster.node(paused).exit().await.status.success());
        assert!(cluster.node(paused).log().contains("this node is decommissioned"));
        cluster.finish();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_decommission_does_not_shrink_the_quorum_until_its_silent_learner_is_fenced() {
    let mut cluster = Cluster::start_with(&[("broker.session.timeout.ms", "10000")]).await;
    let learner = cluster.grow().await;
    wait_for(&cluster, "quorum status", |it| ids(&it["learners"]) == [i64::from(learner)]).await;
    wait_for(&cluster, "cluster status", |it| it["healthy"] == true).await;
    let staying = cluster.controller().await;
    let leaving = staying % 3 + 1;
    // The operation waits for the only copy of this topic, until the learner is silent.
    command(&cluster, &format!("topic create only --assign 0={leaving}"));
    cluster.kill(leaving);
    let line = format!("broker decommission {leaving}");
    wait_for(&cluster, &line, |it| it["operation_id"].is_u64()).await;
    command(&cluster, "topic delete --yes only");
    let kept = wait_for(&cluster, "topic list --deleted", |it| it[0]["name"] == "only").await;
    let id = kept[0]["topic_id"].as_str().unwrap();
    let remedy = format!("`kontiki topic purge --id {id}`");
    wait_for(&cluster, "operation list", |it| it.to_string().contains(&remedy)).await;
    cluster.pause(learner);
    let deleted = cluster
        .http(staying, "DELETE", &format!("/v1/deleted-topics/{id}?force=true"), None)
        .unwrap();
    assert!(deleted.status < 300, "{}", deleted.body);
    let metadata = eventually("the quorum shrinks", || async {
        let metadata = cluster.get(staying, "/v1/metadata")?.json();
        let has_shrunk = metadata["voters"].as_array().is_some_and(|it| it.len() == 2);
        if has_shrunk { Ok(metadata) } else { Err(metadata["voters"].to_string()) }
    })
    .await;
    let broker = metadata["brokers"].as_array().unwrap().iter().find(|it| it["id"] == learner);
    assert_eq!(broker.unwrap()["state"], "fenced", "{broker:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn replicas_follow_a_replication_factor_a_kafka_plan_and_a_log_directory() {
    let mut cluster = Cluster::start().await;
    let dirs = ["a", "b"].map(|name| cluster.directory().join(name).display().to_string());
    let new = cluster.grow_with(&[("log.dirs", &dirs.join(","))]).await;
    command(&cluster, "topic create t --assign 0=1");
    let client = cluster.client().await;
    eventually("a record is written", || write(&client, "t", 100_000)).await;
    operate(&cluster, "topic alter t --replication-factor 3").await;
    wait_for(&cluster, "topic describe t", |it| {
        it[0]["partitions"][0]["isr"].as_array().is_some_and(|it| it.len() == 3)
    })
    .await;
    operate(&cluster, "topic alter t --replication-factor 1").await;

    let file = cluster.directory().join("plan.json");
    let entry =
        json!({ "topic": "t", "partition": 0, "replicas": [new, 2], "log_dirs": [dirs[1], "any"] });
    fs::write(&file, format!("\u{feff}{}\r\n", json!({ "version": 1, "partitions": [entry] })))
        .unwrap();
    operate(&cluster, &format!("partition reassign {}", file.display())).await;
    let holds = |dir: usize| {
        move |it: &Value| {
            it["directories"][dir]["bytes"].as_u64() > Some(100_000) && it["moves"] == json!([])
        }
    };
    wait_for(&cluster, "broker log-dirs 4", holds(1)).await;
    let moved =
        command(&cluster, &format!("broker move-logs 4 --from {} --to {}/", dirs[1], dirs[0]));
    assert_eq!(moved["moves"][0]["topic"], "t");
    wait_for(&cluster, "broker log-dirs 4", holds(0)).await;
    command(&cluster, "partition compare t");
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn no_plan_relies_on_an_unfenced_broker_that_does_not_answer() {
    let mut cluster = Cluster::start().await;
    let nowhere = format!("127.0.0.2:{}", cluster.client_port(4));
    cluster.grow_with(&[("advertised.listeners", &nowhere)]).await;
    command(&cluster, "topic create t --assign 0=4,1");
    let is_refused = |it: &Value| it.to_string().contains("broker 4 does not answer");
    wait_for(&cluster, "topic alter t --replication-factor 1", is_refused).await;
    assert_eq!(command(&cluster, "operation list"), json!([]));
    cluster.finish();
}
