//! Tests that Kontiki's own consumers get the records of partitions that are added while they run.

use std::fs::File;

use kontiki::client::{ProducerConfig, Record};

use crate::harness::{Cluster, DEADLINE, eventually, kontiki};

#[tokio::test(flavor = "multi_thread")]
async fn consume_and_group_members_follow_a_topic_that_grows() {
    let settings =
        [("offsets.topic.num.partitions", "1"), ("group.initial.rebalance.delay.ms", "0")];
    let cluster = Cluster::start_with(&settings).await;
    cluster.create_topic("t", 1).await;
    let client = cluster.client().await;
    let producer = client.producer(ProducerConfig::default());
    let write = async |partition, value: &'static str| {
        let sent = producer.send(Record::to("t").partition(partition).value(value)).await;
        sent.unwrap().await.unwrap();
    };
    let path = cluster.directory().join("consumed");
    let mut command = kontiki();
    command.args(["consume", "t", "--count", "2", "--bootstrap", &cluster.bootstrap().join(",")]);
    let mut consume = command.stdout(File::create(&path).unwrap()).spawn().unwrap();
    let has_printed = |expected: &str| {
        let printed = std::fs::read_to_string(&path).unwrap();
        std::future::ready(if printed == expected { Ok(()) } else { Err(printed) })
    };
    write(0, "old").await;
    eventually("the command reads the topic", || has_printed("old\n")).await;
    let mut member = client.member("g", "t", DEADLINE).await.unwrap();
    assert!(member.heartbeat().await.unwrap());

    client.admin().create_partitions("t", 2, false).await.unwrap();
    write(1, "new").await;
    eventually("the command reads the added partition", || has_printed("old\nnew\n")).await;
    assert!(consume.wait().unwrap().success());
    assert!(!member.heartbeat().await.unwrap());
    member.join().await.unwrap();
    assert_eq!(member.partitions(), [0, 1]);
    assert!(member.heartbeat().await.unwrap());
}
