//! Tests replication over several parallel replica streams between two brokers.

use std::future::ready;

use kontiki::client::{ProducerConfig, Record};

use super::harness::{Cluster, eventually, kontiki};
use super::workload::{Load, TOPIC};

async fn await_stream(cluster: &mut Cluster, node: i32, fields: &str) {
    eventually(fields, || {
        ready(cluster.node(node).log().contains(fields).then_some(()).ok_or_else(String::new))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_number_of_streams_changes_under_load_and_through_a_kill() {
    let mut cluster = Cluster::start_with(&[("num.replica.fetchers", "2")]).await;
    cluster.create_topic(TOPIC, 12).await;
    let load = Load::start(&cluster, TOPIC).await;
    await_stream(&mut cluster, 1, "index=1 is_catch_up=false").await;
    for count in [99, 1] {
        let line = format!(
            "broker config --set num.replica.fetchers={count} --bootstrap {}",
            cluster.bootstrap().join(",")
        );
        let output = kontiki().args(line.split(' ')).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        await_stream(&mut cluster, 1, "index=7 is_catch_up=false").await;
        load.progress().await;
        cluster.kill(2);
        load.progress().await;
        cluster.restart(2).await;
        cluster.in_sync().await;
    }
    assert!(!cluster.node(1).log().contains("index=8 is_catch_up"));
    load.check(&cluster).await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_far_behind_catches_up_on_a_stream_of_its_own() {
    let mut cluster = Cluster::start().await;
    cluster.create_topic("large", 1).await;
    cluster.create_topic(TOPIC, 3).await;
    let load = Load::start(&cluster, TOPIC).await;
    cluster.kill(2);
    let producer = cluster.client().await.producer(ProducerConfig::default());
    for _ in 0..20 {
        producer.send(Record::to("large").value(vec![7; 400_000])).await.unwrap().await.unwrap();
    }
    cluster.restart(2).await;
    await_stream(&mut cluster, 2, "is_catch_up=true").await;
    cluster.in_sync().await;
    load.check(&cluster).await;
    cluster.finish();
}
