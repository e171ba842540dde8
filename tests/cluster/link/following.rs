//! Tests what a link copies from a Kontiki source cluster, and which changes a mirror topic
//! refuses.

use std::collections::BTreeSet;

use kontiki_protocol::protocol::ErrorCode;
use kontiki_protocol::protocol::kafka::{
    AlterShareGroupOffsetsRequest, AlterShareOffset, AlterShareOffsetsTopic,
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
    DescribeShareGroupOffsetsRequest, ShareOffsetsQuery,
};
use kontiki_protocol::record::{Compression, batches};
use serde_json::json;

use super::batches::{compressed, plain};
use super::scripted::Source;
use super::site::{AUTHORIZER, Broker, OFTEN, Server, assert_names, becomes, log};
use crate::harness::DEADLINE;
use crate::harness::kafka::call;

async fn config(broker: &Broker, topic: &str, key: &str) -> Option<String> {
    let view = broker.client().await.admin().describe_topic(topic).await.unwrap();
    view.configs.get(key).cloned()
}

/// Returns the cluster's ACLs, each as `PRINCIPAL RESOURCE`.
fn acls(broker: &Broker) -> BTreeSet<String> {
    let listed = broker.ok("acl list");
    let name = |acl: &serde_json::Value| {
        format!("{} {}", acl["principal"].as_str().unwrap(), acl["resource_name"].as_str().unwrap())
    };
    listed.as_array().unwrap().iter().map(name).collect()
}

fn share_start(broker: &Broker, group: &'static str) -> Option<i64> {
    let groups = vec![ShareOffsetsQuery { group_id: group.into(), topics: None }];
    let response = call(&broker.address, 0, &DescribeShareGroupOffsetsRequest { groups });
    Some(response.groups.first()?.topics.first()?.partitions.first()?.start_offset)
}

async fn set_share_start(
    broker: &Broker,
    group: &'static str,
    topic: &'static str,
    start_offset: i64,
) {
    let partitions = vec![AlterShareOffset { partition_index: 0, start_offset }];
    let topics = vec![AlterShareOffsetsTopic { topic_name: topic.into(), partitions }];
    let request = AlterShareGroupOffsetsRequest { group_id: group.into(), topics };
    becomes("the error", 0, async || call(&broker.address, 0, &request).error_code).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn batches_topics_partitions_configs_and_acls_follow_the_source() {
    let (source, target) = Server::pair(&AUTHORIZER).await;
    let configs = ["retention.ms=7000000", "min.insync.replicas=1", "segment.ms=600000"];
    source.ok(&format!("topic create orders --config {}", configs.join(" --config ")));
    source.ok("topic create private");
    for compression in Compression::ALL {
        source.produce("orders", &compressed(compression, compression.name())).unwrap();
    }
    source.begin("aborts", "orders", "aborted").await.abort().await.unwrap();
    becomes("the end", 7, async || source.read("orders").await.end).await;
    source.begin("commits", "orders", "committed").await.commit().await.unwrap();
    source
        .ok("acl add --user alice --operation read --topic orders --topic private --group billing");
    source.ok("acl add --user alice --operation describe --cluster");
    target.ok("acl add --user local --operation read --topic orders");

    let create = format!("link create l --source {} --exclude-topic priv* {OFTEN}", source.address);
    let plan = target.ok(&format!("{create} --dry-run"));
    assert_eq!(
        json!([plan["topics"][0]["name"], plan["topics"][1], plan["acl_count"]]),
        json!(["orders", null, 2])
    );
    assert_names(&plan["warnings"], &["not copied: 1 ACL on the cluster"]);
    assert!(plan["bytes_needed"].as_u64() > Some(0), "{plan}");
    assert_eq!((target.ok("link list"), target.topics().await), (json!([]), Vec::new()));

    assert_names(&target.text(&create), &["Created link l", "1 topic", "link describe l --wait"]);
    let records = "0:none 1:gzip 2:snappy 3:lz4 4:zstd 7:committed";
    target.mirrors("l", "orders", log(0..9, records)).await;
    let without_epochs = |broker: &Broker| -> Vec<_> {
        let stored = broker.batches("orders");
        batches(&stored)
            .map(|it| it.unwrap().bytes)
            .map(|it| [&it[..12], &it[16..]].concat())
            .collect()
    };
    assert_eq!(without_epochs(&target), without_epochs(&source));
    assert_names(
        &target.text("link describe l --wait"),
        &["ACTIVE", "[####################] 100%", "all except priv*"],
    );
    assert_eq!(config(&target, "orders", "retention.ms").await.as_deref(), Some("7000000"));
    assert_eq!(config(&target, "orders", "segment.ms").await.as_deref(), Some("600000"));
    assert_eq!(config(&target, "orders", "min.insync.replicas").await, None);
    let set = |names: &[&str]| BTreeSet::from_iter(names.iter().map(|it| format!("User:{it}")));
    assert_eq!(acls(&target), set(&["alice billing", "alice orders", "local orders"]));

    source.ok("topic create private-too");
    source.ok("topic create later");
    source.write("later", "a").await;
    source.ok("topic alter orders --partitions 2");
    std::fs::write(source.directory.join("lines"), "second\n").unwrap();
    source.ok("produce orders --partition 1 --file lines");
    source.ok("topic config --yes orders --set retention.ms=8000000 --unset segment.ms");
    source.ok("acl add --user bob --operation write --topic later");
    source.ok("acl remove --user alice --operation read --topic orders");
    target.mirrors("l", "later", log(0..1, "0:a")).await;
    becomes("the new partition's end", json!(1), async || {
        target.view("l")["mirrors"][2]["end_offset"].take()
    })
    .await;
    assert_eq!(target.text("consume orders --partition 1 --from earliest --until-end"), "second\n");
    becomes("the retention", Some("8000000".to_owned()), async || {
        config(&target, "orders", "retention.ms").await
    })
    .await;
    assert_eq!(config(&target, "orders", "segment.ms").await, None);
    becomes("the ACLs", set(&["alice billing", "bob later", "local orders"]), async || {
        acls(&target)
    })
    .await;
    assert_eq!(target.topics().await, ["later", "orders"]);
    assert_eq!(target.ok("link verify l")["equal"], true);
    assert_eq!(target.ok("mirror list --link l").as_array().unwrap().len(), 3);
    target.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn group_offsets_follow_unless_the_group_is_used_here() {
    let (source, target) = Server::pair(&[]).await;
    source.ok("topic create t");
    source.write("t", "a b c d e").await;
    for group in ["app-moving", "app-local", "other"] {
        source.commit(group, "t", 1).await;
    }
    set_share_start(&source, "app-share", "t", 2).await;
    target.ok(&format!("link create l --source {} --group app-* {OFTEN}", source.address));
    becomes("the offset", Some(1), async || target.committed("app-local", "t").await).await;
    becomes("the share group's start", Some(2), async || share_start(&target, "app-share")).await;

    target.commit("app-local", "t", 2).await;
    source.commit("app-local", "t", 4).await;
    set_share_start(&source, "app-share", "t", 3).await;
    for offset in [5, 3] {
        source.commit("app-moving", "t", offset).await;
        becomes("the offset", Some(offset), async || target.committed("app-moving", "t").await)
            .await;
    }
    becomes("the share group's start", Some(3), async || share_start(&target, "app-share")).await;
    target.reports("l", "warnings", &["app-local", "keeps its own offsets"]).await;
    assert_eq!(target.committed("app-local", "t").await, Some(2));
    assert_eq!(target.committed("other", "t").await, None);

    // What the group wrote before its commit may be in this transaction.
    let mut open = source.begin("writer", "t", "f").await;
    target.reports("l", "group_offsets_held_by", &["open transaction at offset 5"]).await;
    source.commit("app-moving", "t", 4).await;
    source.write("t", "g").await;
    target.mirror_has("l", "t", json!({ "end_offset": 7 })).await;
    assert_eq!(target.committed("app-moving", "t").await, Some(3));
    open.commit().await.unwrap();
    becomes("the offset", Some(4), async || target.committed("app-moving", "t").await).await;
    target.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mirror_refuses_changes_and_says_where_to_make_them() {
    let (source, target) = Server::pair(&[]).await;
    source.ok("topic create t");
    source.write("t", "a b").await;
    target.link("l", &source.address);
    target.mirrors("l", "t", log(0..2, "0:a 1:b")).await;

    for state in ["resume", "pause"] {
        target.ok(&format!("link {state} l"));
        let (code, message) = target.produce("t", &plain("x")).unwrap_err();
        assert_eq!(code, ErrorCode::PolicyViolation);
        assert_names(&message, &["t is a read-only mirror", "`kontiki link promote l --topic t`"]);
        let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset: 1 }];
        let topics = vec![DeleteRecordsTopic { name: "t".into(), partitions }];
        let trimmed =
            call(&target.address, 2, &DeleteRecordsRequest { topics, timeout_ms: 200_000 });
        assert_eq!(trimmed.topics[0].partitions[0].error_code, ErrorCode::PolicyViolation.code());
        for (line, reason) in [
            ("topic trim t --to 1", "read-only mirror"),
            ("topic alter t --partitions 2", "add partitions at the source"),
            ("topic config --yes t --set retention.ms=1000", "change retention.ms at the source"),
            ("topic delete --yes t", "`kontiki link failover l --topic t`"),
            ("topic delete t --dry-run", "`kontiki link failover l --topic t`"),
        ] {
            target.refused(line, &[reason, "POLICY_VIOLATION"]);
        }
    }
    let mut producer = target.client().await.transactional("local", DEADLINE).await.unwrap();
    let refusal = producer.send("t", 0, &[(None, Some(b"x"))]).await.unwrap_err();
    assert_names(&refusal, &["POLICY_VIOLATION"]);
    target.client().await.admin().abort_transaction("local").await.unwrap();
    target.refused("link delete l", &["t is still a mirror", "`kontiki link promote l`"]);
    target.ok("topic config t --set min.insync.replicas=1");

    // Neither the refused writes nor the local transaction's marker took an offset.
    target.ok("link resume l");
    source.write("t", "c").await;
    target.mirrors("l", "t", log(0..3, "0:a 1:b 2:c")).await;
    assert_eq!(config(&target, "t", "min.insync.replicas").await.as_deref(), Some("1"));
    target.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pause_and_a_throttle_hold_the_copy_back_until_they_are_lifted() {
    let (source, target) = Server::pair(&[]).await;
    for topic in ["held", "other"] {
        source.ok(&format!("topic create {topic}"));
        source.write(topic, "a").await;
    }
    target.link("l", &source.address);
    target.ok("link describe l --wait");
    assert_eq!(target.ok("link pause l --dry-run")["state"], "ACTIVE");

    target.ok("link pause l --topic held");
    source.write("held", "b").await;
    source.write("other", "b").await;
    target.mirrors("l", "other", log(0..2, "0:a 1:b")).await;
    target.mirror_has("l", "held", json!({ "state": "PAUSED", "end_offset": 1, "lag": 1 })).await;
    target.refused("link describe l --wait", &["held-0: it is paused"]);
    target.refused(
        "link promote l --producers-stopped",
        &["nothing was promoted", "`kontiki link resume l --topic held`"],
    );
    target.ok("link pause l");
    target.refused("link resume l --topic held", &["resume it without topics"]);
    target.ok("link resume l");
    target.mirrors("l", "held", log(0..2, "0:a 1:b")).await;

    // One batch uses up an hour of this limit. A fetch that was sent before the limit may take two.
    target.ok("link alter l --throttle 1");
    let large = "x".repeat(2000);
    for _ in 0..2 {
        source.produce("held", &plain(&large)).unwrap();
    }
    becomes("a copy has begun", true, async || {
        target.mirror("l", "held")["end_offset"].as_i64() > Some(2)
    })
    .await;
    for _ in 0..6 {
        source.produce("held", &plain(&large)).unwrap();
    }
    source.ok("topic create witness");
    target.mirror_has("l", "witness", json!({})).await;
    let mirror = target.mirror_has("l", "held", json!({ "source_end_offset": 10 })).await;
    assert!(mirror["lag"].as_i64() > Some(0), "{mirror}");
    assert_names(&target.text("link describe l"), &["link.max.bytes.per.second=1"]);
    target.ok("link alter l --throttle none");
    assert_eq!(target.ok("link describe l --wait")["lag"], 0);
    assert_eq!(target.read("held").await, source.read("held").await);
    target.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_link_and_its_states_survive_restarts_of_both_clusters() {
    let (mut source, mut target) = Server::pair(&[]).await;
    for topic in ["active", "paused", "stopped"] {
        source.ok(&format!("topic create {topic}"));
        source.write(topic, "a").await;
    }
    target.link("l", &source.address);
    target.ok("link describe l --wait");
    target.ok("link pause l --topic paused");
    target.ok("link failover l --topic stopped");

    assert!(target.node.stop().await.status.success());
    source.write("active", "b").await;
    source.write("paused", "b").await;
    target.launch().await;
    target.mirrors("l", "active", log(0..2, "0:a 1:b")).await;

    source.node.kill();
    target.crash().await;
    target.reports("l", "problems", &[&source.address]).await;
    target.mirrors("l", "active", log(0..2, "0:a 1:b")).await;
    assert_eq!(target.produce("active", &plain("x")).unwrap_err().0, ErrorCode::PolicyViolation);
    source.launch().await;
    source.write("active", "c").await;
    source.commit("g", "active", 3).await;
    target.mirrors("l", "active", log(0..3, "0:a 1:b 2:c")).await;
    becomes("the offset", Some(3), async || target.committed("g", "active").await).await;
    target.mirror_has("l", "paused", json!({ "state": "PAUSED", "end_offset": 1 })).await;
    assert_eq!(target.produce("stopped", &plain("b")), Ok(1));
    becomes("the problems", json!([]), async || target.view("l")["problems"].take()).await;
    target.finish();
}

/// The log start offset must stay 0, or a group's committed offset within the leading gap would be
/// out of range.
#[tokio::test(flavor = "multi_thread")]
async fn a_mirror_that_begins_with_a_gap_keeps_its_start_at_a_restart() {
    let source = Source::start(|it| {
        it.topic("t").skip_to(77).write("a").configs.push(("cleanup.policy", "compact"));
    });
    let mut target = Server::start().await;
    target.link("l", &source.address);
    target.mirrors("l", "t", log(0..78, "77:a")).await;
    target.crash().await;
    target.mirror_has("l", "t", json!({ "end_offset": 78 })).await;
    assert_eq!(target.read("t").await, log(0..78, "77:a"));
    target.finish();
}
