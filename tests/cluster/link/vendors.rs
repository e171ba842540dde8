//! Tests links whose source behaves like Redpanda, MSK, or an older Kafka cluster with high
//! latency.

use std::time::Duration;

use kontiki_protocol::protocol::kafka::Api;
use serde_json::json;

use super::scripted::Source;
use super::site::{Server, assert_names, log};

#[tokio::test(flavor = "multi_thread")]
async fn the_groups_of_an_older_source_are_read_side_by_side() {
    let source = Source::start(|it| {
        it.topic("t").write("a");
        it.delays.0 = Duration::from_millis(70);
        it.offsets.extend((0..400).map(|number| ((&*format!("g{number}").leak(), "t"), 1)));
    });
    let target = Server::start().await;
    assert_eq!(target.link("l", &source.address)["group_count"], 400);
    target.ok("link promote l --producers-stopped");
    assert_eq!(target.committed("g399", "t").await, Some(1));
    assert!(source.edit(|it| it.delayed_max) > 8);
    target.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gap_fails_a_late_mirror_only_if_the_source_compacts() {
    let source = Source::start(|it| {
        for name in ["plain", "turned"] {
            it.topic(name).write("a").configs = vec![("delete.retention.ms", "1")];
        }
    });
    let target = Server::start().await;
    target.link("l", &source.address);
    target.ok("link describe l --wait");
    target.ok("link pause l");
    source.edit(|it| {
        it.topic("plain").skip_to(2).write("b");
        it.topic("turned").skip_to(2).write("b").configs.push(("cleanup.policy", "compact"));
    });
    target.ok("link resume l");
    target.mirror_has("l", "turned", json!({"state": "FAILED"})).await;
    target.ok("link promote l --producers-stopped --topic plain");
    assert_eq!(target.read("plain").await, log(0..3, "0:a 2:b"));
    target.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_vendors_topics_values_and_missing_requests_are_understood() {
    let source = Source::start(|it| {
        it.lacks = Some(Api::DescribeAcls);
        it.topic("__amazon_msk_canary").write("a");
        it.topic("never").configs =
            vec![("cleanup.policy", "compact"), ("delete.retention.ms", "-1")];
        it.topic("short").configs = vec![
            ("cleanup.policy", "compact"),
            ("delete.retention.ms", "100"),
            ("confluent.placement", "x"),
        ];
    });
    let target = Server::start().await;
    let plan = target.link("l", &source.address);
    assert_names(
        &plan["warnings"],
        &[
            "vendor's topics __amazon_msk_canary",
            "topic short: its mirror fails",
            "not copied: confluent.placement=x",
        ],
    );
    assert_eq!(target.view("l")["topic_count"], 2);
    assert_eq!(target.config("never", "delete.retention.ms").await, i64::MAX.to_string());
    target.ok("link alter l --topic * --topic __amazon*");
    target.mirror_has("l", "__amazon_msk_canary", json!({"end_offset": 1})).await;
    target.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_source_that_is_slow_to_connect_can_be_linked() {
    let source = Source::start(|it| {
        it.topic("t").write("a");
        it.delays.1 = Duration::from_millis(3300);
    });
    let target = Server::start().await;
    target.link("l", &source.address);
    target.mirrors("l", "t", log(0..1, "0:a")).await;
    target.finish();
}
