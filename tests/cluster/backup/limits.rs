//! Tests restores of state too large for one request, and restores into clusters with lower limits
//! than the original.

use kontiki::client::NewTopic;
use kontiki_control::metadata::security::AclFilter;
use kontiki_protocol::protocol::kafka::{
    OffsetCommitPartition, OffsetCommitRequest, OffsetCommitTopic,
};
use kontiki_protocol::types::{ConfigResource, NodeId};

use super::site::{AUTHORIZER, Server, Site, records};
use crate::harness::kafka::call;

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_with_more_partitions_than_one_request_creates_is_restored() {
    let (site, source, target) = (Site::new(), Server::start(&[]).await, Server::start(&[]).await);
    source.create(NewTopic::new("t").partitions(6000)).await;
    source.client.admin().create_partitions("t", 10_001, false).await.unwrap();
    source.write("t", &["a"]).await;
    site.ok(&source, "backup create b");
    site.ok(&target, "restore b");
    assert_eq!(target.client.admin().describe_topic("t").await.unwrap().partitions.len(), 10_001);
    assert_eq!(target.read("t", 0).await.2, records(&[(0, "a")]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_resumes_between_the_steps_of_a_topic_and_waits_for_its_mutation_quota() {
    let (site, source, target) = (Site::new(), Server::start(&[]).await, Server::start(&[]).await);
    for name in ["t", "u", "v"] {
        source.create(NewTopic::new(name).partitions(120)).await;
    }
    site.ok(&source, "backup create b");
    let begun = NewTopic::new("t").partitions(2).config("cleanup.policy", "delete");
    target.create(begun.config("retention.ms", "-1")).await;
    site.refused(&target, "restore b --resume", "another number of partitions");
    site.ok(&target, "topic config --yes t --set retention.bytes=-1 --set delete.retention.ms=1");
    site.ok(&target, "quota set --default-user controller_mutation_rate=20");
    site.ok(&target, "restore b --resume");
    for name in ["t", "u", "v"] {
        let topic = target.client.admin().describe_topic(name).await.unwrap();
        let own = Vec::from_iter(topic.configs.into_values());
        assert_eq!(own, Vec::from_iter((name == "t").then_some("86400000")), "{name}");
        assert_eq!(topic.partitions.len(), 120, "{name}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_splits_what_is_too_large_for_one_request() {
    let (site, source) = (
        Site::new(),
        Server::start(&[AUTHORIZER[0], AUTHORIZER[1], ("num.io.threads", "8")]).await,
    );
    let small = [("socket.request.max.bytes", "20000"), ("num.io.threads", "2")];
    let target = Server::start(&[AUTHORIZER, small].concat()).await;
    let long = |number: usize| format!("{number:04000}");
    source.create(NewTopic::new("t").partitions(8)).await;
    let admin = source.client.admin();
    admin.reset_group_offsets("g", "t", &[(0, 0)].into()).await.unwrap();
    for (partition_index, text) in (0..).zip((0..8).map(long)) {
        source.write("t", &[&text]).await;
        site.ok(&source, &format!("acl add --user {text} --operation read --topic t"));
        site.ok(&source, &format!("quota set --user {text} producer_byte_rate=5"));
        let committed_metadata = Some(text.into());
        let partitions = vec![OffsetCommitPartition {
            partition_index,
            committed_metadata,
            ..Default::default()
        }];
        let topics = vec![OffsetCommitTopic { name: "t".into(), partitions, ..Default::default() }];
        let commit = OffsetCommitRequest { group_id: "g".into(), topics, ..Default::default() };
        assert_eq!(call(&source.address, 8, &commit).topics[0].partitions[0].error_code, 0);
    }
    for number in 0..90 {
        source.create(NewTopic::new(format!("{number:0240}")).partitions(1)).await;
    }
    site.ok(&source, "broker config 1 --set num.io.threads=13");
    site.ok(&source, "backup create b");

    site.ok(&target, "restore b");
    let restored = target.client.admin();
    assert_eq!(target.read("t", 0).await, source.read("t", 0).await);
    assert_eq!(restored.describe_acls(AclFilter::ANY).await.unwrap().len(), 8);
    assert_eq!(restored.describe_quotas().await.unwrap().len(), 8);
    assert_eq!(restored.group_offsets("g").await.unwrap().len(), 8);
    let configs = restored.describe_configs(ConfigResource::Broker(NodeId(1))).await.unwrap();
    let threads = configs.into_iter().find(|it| it.name == "num.io.threads").unwrap();
    assert_eq!(threads.value.as_deref(), Some("13"));
}

#[tokio::test(flavor = "multi_thread")]
async fn what_the_target_has_no_room_for_is_said_before_any_write() {
    let wide = [("group.consumer.max.session.timeout.ms", "99000")];
    let (site, source) = (Site::new(), Server::start(&wide).await);
    let limits = [
        ("max.partitions", "5"),
        ("socket.request.max.bytes", "20000"),
        ("max.broker.group.offsets", "2"),
    ];
    let target = Server::start(&limits).await;
    let admin = source.client.admin();
    for (name, partitions) in [("a", 3), ("b", 3), ("large", 1)] {
        source.create(NewTopic::new(name).partitions(partitions)).await;
    }
    source.write("large", &[&"x".repeat(30_000)]).await;
    admin.reset_group_offsets("g", "a", &[(0, 0)].into()).await.unwrap();
    admin.reset_group_offsets("g", "b", &[(0, 0), (1, 0), (2, 0)].into()).await.unwrap();
    site.ok(&source, "group config g --set consumer.session.timeout.ms=99000");
    site.ok(&source, "backup create b");

    site.refused(&target, "restore b --dry-run", "7 partitions, and this cluster's max.partitions");
    site.refused(&target, "restore b --topic b", "max.broker.group.offsets");
    site.refused(&target, "restore b --topic large", "socket.request.max.bytes=20000");
    assert!(target.topics().await.is_empty());
    let report = site.ok(&target, "restore b --exclude-topic b --exclude-topic large");
    let warnings = report["warnings"].to_string();
    assert!(warnings.contains("consumer.session.timeout.ms of group"), "{report}");
}
