//! The last resorts: what an operator does when what is left is not enough.

use std::time::Duration;

use kontiki::client::{Client, NewTopic, Producer, ProducerConfig, Record};
use serde_json::{Value, json};

use super::harness::{Cluster, eventually};
use super::operations::{command, wait_for};
use super::tools::run;

const TOPIC: &str = "recovered";

async fn write(producer: &Producer, value: &'static str) {
    let sent = producer.send(Record::to(TOPIC).value(value)).await.expect("taken");
    sent.await.expect("acknowledged");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partition_without_a_complete_replica_is_recovered_by_what_is_left() {
    let mut cluster = Cluster::start().await;
    let admin = Client::connect(&cluster.bootstrap()).await.expect("connects").admin();
    let new = NewTopic::new(TOPIC).partitions(1).replication_factor(2);
    admin.create_topic(new).await.expect("creates");
    let client = cluster.client().await;
    let producer = client.producer(ProducerConfig::default());
    write(&producer, "on both").await;
    let leader = cluster.leader(TOPIC, 0).await;
    let replicas = admin.describe_topic(TOPIC).await.expect("there").partitions[0].replicas.clone();
    let other = replicas.iter().map(|node| node.0).find(|id| *id != leader).expect("two");
    let third = cluster.ids().into_iter().find(|id| ![leader, other].contains(id)).expect("three");

    // The follower misses what is written while it is away, and then it is all there is.
    cluster.kill(other);
    write(&producer, "on one").await;
    cluster.kill(leader);
    cluster.restart(other).await;
    let bootstrap = format!("127.0.0.1:{}", cluster.client_port(third));
    let recover = |more: &[&str]| {
        let arguments = ["partition", "recover", TOPIC, "0", "--bootstrap", &bootstrap];
        run(&[&arguments[..], more].concat())
    };
    let leaderless = || async {
        match admin.explain(TOPIC, 0).await {
            Ok(Some(explanation)) if explanation.replicas.iter().all(|it| !it.is_leader) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    };
    eventually("nobody leads", leaderless).await;
    eventually("the replica that is left can be asked", || async {
        let (code, said) = recover(&["--dry-run"]);
        if code == 0 { Ok(()) } else { Err(said.to_string()) }
    })
    .await;
    leaderless().await.expect("a dry run changes nothing");
    let (code, said) = recover(&[]);
    assert_eq!((code, &said["leader"]), (0, &json!(other)), "{said}");
    assert_eq!(said["absent"], json!([leader]), "{said}");
    assert!(said["losses"][0].as_str().expect("text").contains("had everything"), "{said}");
    assert_eq!(cluster.other_leader(TOPIC, 0, &[leader]).await, other);
    let (code, said) = recover(&[]);
    assert_eq!(code, 1, "it is led: {said}");

    // The first one is told that what it wrote is gone.
    write(&client.producer(ProducerConfig::default()), "after").await;

    // Who comes back gives up what the new leader does not have, and the two are equal.
    cluster.restart(leader).await;
    cluster.in_sync().await;
    let (code, said) = run(&["partition", "compare", TOPIC, "--bootstrap", &bootstrap]);
    assert_eq!((code, &said[0]["equal"]), (0, &json!(true)), "{said}");
    cluster.finish();
}

/// The ids in the output of `txn list` whose `field` has this value.
fn ids_with(listed: &Value, field: &str, value: &Value) -> Vec<String> {
    let found = listed.as_array().into_iter().flatten().filter(|it| it[field] == *value);
    let mut ids: Vec<_> = found.filter_map(|it| it["id"].as_str().map(str::to_owned)).collect();
    ids.sort();
    ids
}

#[tokio::test(flavor = "multi_thread")]
async fn transactions_whose_markers_were_lost_are_listed_and_aborted() {
    let mut cluster = Cluster::start_with(&[("transaction.state.log.num.partitions", "3")]).await;
    command(&cluster, "topic create t --assign 0=1,2");
    let client = cluster.client().await;
    let begin = async |id: &'static str| {
        let mut open = client.transactional(id, Duration::from_secs(600)).await.unwrap();
        open.send("t", 0, &[(None, Some(id.as_bytes()))]).await.unwrap();
        open
    };
    let lost = [begin("expired").await, begin("known").await];
    let mut live = begin("live").await;
    cluster.in_sync().await;
    cluster.kill(2);
    for mut transaction in lost {
        transaction.abort().await.unwrap();
    }
    let aborted = json!("CompleteAbort");
    wait_for(&cluster, "txn list", |it| ids_with(it, "state", &aborted).len() == 2).await;
    cluster.kill(1);
    cluster.restart(2).await;
    let unseen = "may hang unseen, because a partition has no leader";
    wait_for(&cluster, "txn abort known", |it| it["error"].to_string().contains(unseen)).await;
    wait_for(&cluster, "partition recover t 0", |it| it["leader"] == 2).await;
    cluster.restart(1).await;
    cluster.in_sync().await;

    let hanging = |listed: &Value| ids_with(listed, "hanging_partitions", &json!(["t-0"]));
    wait_for(&cluster, "txn list", |it| hanging(it) == ["expired", "known"]).await;
    let warning = "1 partition with a hanging transaction: t-0";
    wait_for(&cluster, "cluster status", |it| it["warnings"].to_string().contains(warning)).await;
    let abort = command(&cluster, "txn abort known");
    assert_eq!((&abort["aborted"], &abort["hanging_partitions"]), (&json!(true), &json!(["t-0"])));
    assert_eq!(command(&cluster, "txn abort known")["aborted"], false);
    live.commit().await.unwrap();

    let id = format!("producer:{}", command(&cluster, "txn describe expired")["producer_id"]);
    for node in cluster.ids() {
        cluster.stop(node).await;
        cluster.node(node).set("transactional.id.expiration.ms", "1");
        cluster.restart(node).await;
        cluster.in_sync().await;
    }
    wait_for(&cluster, "txn list", |it| hanging(it) == [id.as_str()]).await;
    assert_eq!(command(&cluster, &format!("txn describe {id}"))["state"], "Hanging");
    let committed = || {
        let page = cluster.get(3, "/v1/topics/t/records?from=earliest&read_committed=true");
        let records = page.unwrap().json()["records"].take();
        records.as_array().unwrap().iter().map(|it| it["offset"].clone()).collect::<Value>()
    };
    assert_eq!(committed(), json!([]));
    let abort = command(&cluster, &format!("txn abort {id}"));
    assert_eq!(abort["aborted"], true);
    assert!(abort["warnings"].to_string().contains("t-0 may have been committed"), "{abort}");
    assert_eq!(committed(), json!([2]));
    cluster.finish();
}
