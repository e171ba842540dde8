//! Tests restoring groups into a cluster that has groups, defaults and limits of its own.

use kontiki::client::NewTopic;
use kontiki_protocol::protocol::kafka::{
    AlterShareGroupOffsetsRequest, AlterShareOffset, AlterShareOffsetsTopic, OffsetCommitPartition,
    OffsetCommitRequest, OffsetCommitTopic,
};
use kontiki_protocol::types::ConfigResource;
use serde_json::{Value, json};

use super::defaults::assert_warns;
use super::site::{Server, Site};
use crate::harness::kafka::call;

async fn with_topic(name: &str, settings: &[(&str, &str)]) -> Server {
    let server = Server::start(settings).await;
    server.create(NewTopic::new(name).partitions(1)).await;
    server
}

async fn share(server: &Server, group: &'static str, topic: &'static str) {
    server.client.admin().group_offsets(group).await.expect("the coordinator is loaded");
    let partitions = vec![AlterShareOffset::default()];
    let topics = vec![AlterShareOffsetsTopic { topic_name: topic.into(), partitions }];
    let request = AlterShareGroupOffsetsRequest { group_id: group.into(), topics };
    assert_eq!(call(&server.address, 0, &request).responses[0].partitions[0].error_code, 0);
}

async fn commit(server: &Server, group: &'static str, topic: &'static str, metadata_size: usize) {
    server.client.admin().group_offsets(group).await.expect("the coordinator is loaded");
    let committed_metadata = Some("m".repeat(metadata_size).into());
    let partitions = vec![OffsetCommitPartition { committed_metadata, ..Default::default() }];
    let topics = vec![OffsetCommitTopic { name: topic.into(), partitions, ..Default::default() }];
    let request = OffsetCommitRequest { group_id: group.into(), topics, ..Default::default() };
    assert_eq!(call(&server.address, 8, &request).topics[0].partitions[0].error_code, 0);
}

async fn own(server: &Server, group: &str) -> Value {
    let configs = server.client.admin().describe_configs(ConfigResource::Group(group.into())).await;
    let own = configs.expect("described").into_iter().filter(|it| it.source == "group");
    own.map(|it| (it.name, it.value)).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn groups_of_the_target_keep_their_configs_and_restored_ones_what_they_inherited() {
    const LEVEL: &str = "share.isolation.level";
    const LIMIT: &str = "share.delivery.count.limit";
    let files =
        [("group.share.delivery.count.limit", "10"), ("group.streams.num.standby.replicas", "1")];
    let (site, source, target) =
        (Site::new(), with_topic("t", &files).await, with_topic("u", &[]).await);
    for group in ["busy", "prepared", "new"] {
        share(&source, group, "t").await;
        site.ok(&source, &format!("group config {group} --set {LEVEL}=read_uncommitted"));
    }
    commit(&source, "plain", "t", 0).await;
    site.ok(&source, "backup create b");
    share(&target, "busy", "u").await;
    for group in ["busy", "prepared"] {
        site.ok(&target, &format!("group config {group} --set {LEVEL}=read_committed"));
    }

    let plan = site.ok(&target, "restore b --dry-run");
    site.ok(&target, "restore b");
    assert_eq!(own(&target, "busy").await, json!({LEVEL: "read_committed"}));
    assert_eq!(own(&target, "prepared").await, json!({LEVEL: "read_committed", LIMIT: "10"}));
    assert_eq!(own(&target, "new").await, json!({LEVEL: "read_uncommitted", LIMIT: "10"}));
    assert_eq!(own(&target, "plain").await, json!({}));
    assert_warns(&plan, &["\"busy\" keeps", LEVEL, LIMIT]);
    assert_warns(&plan, &["are set on group \"new\"", LIMIT]);
    assert_warns(&plan, &["streams.num.standby.replicas=1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dry_run_refuses_groups_of_another_type() {
    let (site, source, target) =
        (Site::new(), with_topic("t", &[]).await, with_topic("u", &[]).await);
    commit(&source, "g", "t", 0).await;
    share(&source, "h", "t").await;
    share(&target, "g", "u").await;
    commit(&target, "h", "u", 0).await;
    site.ok(&source, "backup create b");
    site.refused(&target, "restore b --dry-run", r#"another type than in the backup: "g", "h""#);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dry_run_counts_groups_and_offsets_as_their_coordinator_does() {
    let limits = [("max.broker.groups", "2"), ("max.broker.group.offsets", "6")];
    let (site, source, target) =
        (Site::new(), with_topic("t", &[]).await, with_topic("u", &limits).await);
    commit(&target, "present", "u", 1100).await;
    for (group, metadata_size) in [("g", 1100), ("g", 2000), ("h", 0)] {
        commit(&source, group, "t", metadata_size).await;
        site.ok(&source, "backup create b");
    }
    site.refused(&target, "restore b --dry-run", "3 groups on broker 1");
    site.refused(&target, "restore b --dry-run --generation 2", "7 group offsets on broker 1");
    site.ok(&target, "restore b --generation 1");
    site.ok(&target, "restore b --generation 1 --resume");
}
