//! The client against the brokers of `scripted_test`: one is cut off, all are away for a while, or a buffer is full.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::scripted_test::{TOPIC, brokers};
use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn records_without_a_key_reach_all_partitions() {
    let (world, client) = brokers(1, 0).await;
    world.lock().partitions = 3;
    let producer = client.producer(ProducerConfig::default());
    let mut partitions = BTreeSet::new();
    for _ in 0..3 {
        let sent = producer.send(Record::to(TOPIC).value("x")).await.expect("queued");
        partitions.insert(sent.await.expect("written").partition);
    }
    assert_eq!(partitions, BTreeSet::from([0, 1, 2]));
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_lingers_while_somebody_waits_for_room() {
    let (_world, client) = brokers(1, 0).await;
    let linger = Duration::from_secs(3600);
    let producer =
        client.producer(ProducerConfig { buffer_bytes: 100, linger, ..ProducerConfig::default() });
    // There is room for one of them.
    let send = async || producer.send(Record::to(TOPIC).value("x".repeat(30))).await;
    let first = send().await.expect("queued");
    let second = tokio::time::timeout(Duration::from_secs(60), send()).await;
    second.expect("there is room").expect("queued");
    first.await.expect("written");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_producer_waits_for_its_id_as_long_as_for_anything() {
    let (world, mut client) = brokers(1, 0).await;
    // Each question is asked once of each broker.
    Arc::get_mut(&mut client.cluster).expect("nobody else's").deadline = Duration::ZERO;
    world.lock().unidentified = 10;
    let producer = client.producer(ProducerConfig::default());
    let sent = producer.send(Record::to(TOPIC).value("x")).await.expect("queued");
    sent.await.expect("written");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_is_cut_off_does_not_hide_the_controller() {
    let (world, client) = brokers(1, 0).await;
    let admin = client.admin();
    world.lock().changes = 1;
    for (cut_off, other) in [(1, 1), (2, 0)] {
        world.lock().cut_off = Some((cut_off, 0));
        let started = Instant::now();
        admin.check_quorum().await.expect("the other one is in touch");
        let took = started.elapsed();
        assert!(took < Duration::from_secs(10), "{took:?}");
        let in_touch = world.lock().addresses[other].clone();
        assert_eq!(client.cluster.candidates()[0], in_touch, "it is asked next");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_that_one_node_has_not_heard_of_exists() {
    let (world, client) = brokers(1, 0).await;
    world.lock().changes = 1;
    for unaware in 1..=2 {
        (world.lock().unaware, world.lock().cut_off) = (Some(unaware), Some((unaware, 0)));
        client.admin().describe_topic(TOPIC).await.expect("the other one has it");
        let ends = client.offsets(TOPIC, OffsetQuery::Latest).await;
        assert_eq!(ends.expect("the other one has it").len(), 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_node_in_touch_with_the_controller_says_whether_a_topic_exists() {
    let (world, client) = brokers(1, 0).await;
    world.lock().changes = 1;
    // Node 1 has not heard that it was deleted.
    (world.lock().unaware, world.lock().cut_off) = (Some(2), Some((1, 0)));
    let found = client.cluster.find_elsewhere(TOPIC).await;
    assert!(matches!(found, Err(Error::UnknownTopic { .. })), "{found:?}");
    // The controller hears the question, and its answer is lost: it is asked again.
    world.lock().changes = 0;
    let found = client.cluster.find_elsewhere(TOPIC).await;
    assert!(matches!(found, Err(Error::UnknownTopic { .. })), "{found:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_is_not_read_back_from_a_broker_that_gets_no_metadata() {
    let (world, client) = brokers(1, 0).await;
    world.lock().changes = 1;
    // Node 1 has forwarded the topic's deletion, and has given up waiting for it.
    (world.lock().unaware, world.lock().cut_off) = (Some(2), Some((1, 0)));
    let stale = world.lock().addresses[0].clone();
    let deadline = Instant::now() + Duration::from_secs(60);
    for (seconds, is_shown) in [(0, true), (5, false)] {
        client.cluster.follow_answer(&stale, Duration::from_secs(seconds), deadline).await;
        assert_eq!(client.admin().describe_topic(TOPIC).await.is_ok(), is_shown);
    }
}
