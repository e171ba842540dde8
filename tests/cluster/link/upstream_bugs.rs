//! Regression tests for bugs of MirrorMaker 2, Redpanda's shadowing, Kafka and its clients that a link must not
//! repeat.

use kontiki_protocol::protocol::kafka::{
    FetchPartition, InitProducerIdRequest, MetadataRequest, OffsetFetchRequest,
    OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kontiki_protocol::record::{Compression, batches};
use serde_json::json;

use super::batches::{emptied, idempotent, marker, message, plain, transactional, wrapper};
use super::scripted::{Release, Script, Source};
use super::site::{Broker, Server, assert_names, becomes, log};
use crate::harness::kafka::call;
use crate::harness::{Cluster, DEADLINE};

const COMPACTED: (&str, &str) = ("cleanup.policy", "compact");

/// Starts a scripted source set up by `write`, and a target cluster that mirrors it through the link `l`.
async fn linked(write: impl FnOnce(&mut Script)) -> (Source, Server) {
    let (source, target) = (Source::start(write), Server::start().await);
    target.link("l", &source.address);
    (source, target)
}

/// Redpanda 31659: a new producer got an id that occurred in mirrored batches, and its first batches were dropped
/// as duplicates.
#[tokio::test(flavor = "multi_thread")]
async fn after_a_failover_a_producer_with_a_mirrored_id_is_a_new_producer() {
    let mut target = Server::start().await;
    let client = target.client().await;
    let mut local = client.transactional("local", 2 * DEADLINE).await.unwrap();
    let transactional_id = client.admin().describe_transaction("local").await.unwrap().producer_id;
    let id = call(&target.address, 4, &InitProducerIdRequest::default()).producer_id;
    let source = Source::start(|it| {
        for topic in ["same-epoch", "restarted"] {
            it.topic(topic).append(idempotent(id, 0, 0, "a")).append(idempotent(id, 0, 1, "b"));
        }
        let higher = it.topic("higher-epoch");
        higher.append(transactional(transactional_id, 9, "a")).append(marker(
            transactional_id,
            9,
            true,
        ));
    });
    target.link("l", &source.address);
    target.ok("link describe l --wait");
    target.ok("link failover l");

    local.send("higher-epoch", 0, &[(None, Some(b"c"))]).await.unwrap();
    local.commit().await.unwrap();
    becomes("the log", log(0..4, "0:a 2:c"), async || target.read("higher-epoch").await).await;
    let writes_once = async |target: &Broker, topic| {
        let first = idempotent(id, 0, 0, "c");
        assert_eq!([(); 2].map(|()| target.produce(topic, &first)), [Ok(2), Ok(2)]);
        assert_eq!(target.produce(topic, &idempotent(id, 0, 1, "d")), Ok(3));
        assert_eq!(target.read(topic).await, log(0..4, "0:a 1:b 2:c 3:d"));
    };
    writes_once(&target, "same-epoch").await;
    target.crash().await;
    target.mirror_has("l", "restarted", json!({ "end_offset": 2 })).await;
    writes_once(&target, "restarted").await;
    target.finish();
}

/// Redpanda 30785: a new leader of the mirror no longer followed the source's log start offset.
#[tokio::test(flavor = "multi_thread")]
async fn a_trim_at_the_source_reaches_a_mirror_whose_leader_has_changed() {
    let source = Source::start(|it| _ = it.topic("t").write("a b c d"));
    let mut cluster = Cluster::start().await;
    Broker::of(&cluster, 1).link("l", &source.address);
    Broker::of(&cluster, 1).mirrors("l", "t", log(0..4, "0:a 1:b 2:c 3:d")).await;

    let first = cluster.leader("t", 0).await;
    cluster.stop(first).await;
    let second = cluster.other_leader("t", 0, &[first]).await;
    source.edit(|it| it.topic("t").start = 2);
    Broker::of(&cluster, second).mirrors("l", "t", log(2..4, "2:c 3:d")).await;

    // A replica that missed the trim does not bring the records back when it leads.
    cluster.restart(first).await;
    cluster.in_sync().await;
    source.close();
    cluster.client().await.admin().elect_preferred(Some("t")).await.unwrap();
    cluster.other_leader("t", 0, &[second]).await;
    Broker::of(&cluster, first).mirrors("l", "t", log(2..4, "2:c 3:d")).await;
    cluster.finish();
}

/// Redpanda 27565: the fetcher asked for offset 0 again and again.
#[tokio::test(flavor = "multi_thread")]
async fn a_source_that_starts_above_zero_is_copied_without_a_loop_of_errors() {
    let (source, target) = linked(|it| {
        it.topic("between").skip_to(1000).write("a b").start = 1000;
        it.topic("within").skip_to(1000).append(plain("a b c")).start = 1001;
    })
    .await;
    target.mirrors("l", "between", log(1000..1002, "1000:a 1001:b")).await;
    target.mirrors("l", "within", log(1001..1003, "1001:b 1002:c")).await;
    let errors = || source.edit(|it| ["between", "within"].map(|name| it.topic(name).out_of_range));
    let before = errors();

    source.edit(|it| _ = it.topic("within").write("d"));
    target.mirrors("l", "within", log(1001..1004, "1001:b 1002:c 1003:d")).await;
    assert_eq!(target.ok("link verify l")["equal"], true);
    assert_eq!(errors(), before);
    assert!(before.iter().all(|count| (1..10).contains(count)), "{before:?}");
    assert_eq!(target.view("l")["warnings"], json!([]), "no offset counts as skipped");
    target.finish();
}

/// KAFKA-12635: MirrorMaker 2 committed offset 100 in a partition whose end offset was 0.
#[tokio::test(flavor = "multi_thread")]
async fn the_mirror_of_an_emptied_partition_ends_at_the_committed_offset() {
    let (_source, target) = linked(|it| {
        it.topic("t").skip_to(100).start = 100;
        it.offsets.insert(("g", "t"), 100);
    })
    .await;
    target.mirrors("l", "t", log(100..100, "")).await;
    becomes("the offset", Some(100), async || target.committed("g", "t").await).await;
    assert_eq!(target.view("l")["lag"], 0);
    assert_names(&target.ok("group describe g"), &[r#""lag":0"#]);
    target.ok("link failover l");
    assert_eq!(target.produce("t", &plain("a")), Ok(100));
    target.finish();
}

/// KAFKA-12468 and KAFKA-13659: group offsets beyond the mirror's end gave a negative lag, and a restart moved them
/// back.
#[tokio::test(flavor = "multi_thread")]
async fn group_offsets_neither_pass_a_slow_mirror_nor_go_back_at_a_restart() {
    let (source, mut target) = linked(|it| {
        it.topic("t").write("a b c");
        it.offsets.insert(("g", "t"), 2);
    })
    .await;
    becomes("the offset", Some(2), async || target.committed("g", "t").await).await;
    source.edit(|it| {
        it.topic("t").write("d e f g").withheld_from = Some(4);
        it.offsets.insert(("g", "t"), 6);
    });
    for is_restarted in [false, true] {
        if is_restarted {
            target.crash().await;
        }
        target.mirror_has("l", "t", json!({ "end_offset": 4, "lag": 3 })).await;
        target.reports("l", "group_offsets_held_by", &["t-0 has not reached offset 7"]).await;
        assert_eq!(target.committed("g", "t").await, Some(2));
    }
    source.edit(|it| it.topic("t").withheld_from = None);
    becomes("the offset", Some(6), async || target.committed("g", "t").await).await;
    assert_eq!(target.read("t").await.end, 7);
    target.finish();
}

/// Kafka pull request 22248: MirrorMaker 2 continued silently after retention overtook it, and after a topic was
/// recreated.
#[tokio::test(flavor = "multi_thread")]
async fn retention_that_overtakes_a_paused_mirror_and_a_recreated_topic_are_reported() {
    let (source, target) = Server::pair(&[]).await;
    for topic in ["overtaken", "recreated", "deleted"] {
        source.ok(&format!("topic create {topic}"));
        source.write(topic, "a b").await;
    }
    target.link("l", &source.address);
    target.ok("link describe l --wait");
    target.ok("link pause l");
    source.write("overtaken", "c d e f").await;
    source.ok("topic trim overtaken --to 5");
    source.ok("topic delete --yes recreated deleted");
    source.ok("topic create recreated");
    source.write("recreated", "x y z").await;
    target.ok("link resume l");

    target.mirrors("l", "overtaken", log(5..6, "5:f")).await;
    target.reports("l", "warnings", &["overtaken-0: the source deleted 3 offsets"]).await;
    assert_eq!(target.metric(r#"kontiki_link_skipped_offsets{link="l"}"#), Some(3.0));
    for (topic, parts) in [
        ("recreated", ["deleted and created again", "`kontiki mirror resync recreated`"]),
        ("deleted", ["was deleted at the source", "`kontiki link failover l --topic deleted`"]),
    ] {
        assert_names(&target.mirror_has("l", topic, json!({ "state": "FAILED" })).await, &parts);
        assert_eq!(target.read(topic).await, log(0..2, "0:a 1:b"));
    }
    source.write("overtaken", "g").await;
    target.mirrors("l", "overtaken", log(5..7, "5:f 6:g")).await;

    target.refused("mirror resync deleted", &["nothing was changed", "deleted"]);
    target.ok("link failover l --topic deleted");
    assert_eq!(target.produce("deleted", &plain("c")), Ok(2));
    target.ok("mirror resync recreated");
    target.mirrors("l", "recreated", log(0..3, "0:x 1:y 2:z")).await;
    target.finish();
}

/// franz-go issue 119 and KIP-1279: clients ignore metadata with a lower epoch than they have seen, and reset their
/// position if the broker does not know their epoch.
#[tokio::test(flavor = "multi_thread")]
async fn consumers_that_know_a_leader_epoch_of_the_source_resume_here() {
    let (_source, target) = linked(|it| {
        it.topic("t").elect(49).write("a").elect(50).write("b c");
        it.offsets.insert(("g", "t"), 2);
    })
    .await;
    becomes("the offset", Some(2), async || target.committed("g", "t").await).await;
    let request = OffsetFetchRequest { group_id: "g".into(), topics: None, ..Default::default() };
    let committed = call(&target.address, 7, &request).topics.remove(0).partitions.remove(0);
    assert_eq!(committed.committed_leader_epoch, -1);
    assert_eq!(committed.metadata.as_deref(), Some("of the source"));

    let resumes = |position: i64| {
        let topics =
            call(&target.address, 12, &MetadataRequest { topics: None, ..Default::default() })
                .topics;
        let topic = topics.iter().find(|it| it.name.as_deref() == Some("t")).unwrap();
        let current_leader_epoch = topic.partitions[0].leader_epoch;
        assert!(current_leader_epoch > 50, "{current_leader_epoch}");
        let partitions =
            vec![OffsetForLeaderPartition { partition: 0, current_leader_epoch, leader_epoch: 50 }];
        let topics = vec![OffsetForLeaderTopic { topic: "t".into(), partitions }];
        let mut answer =
            call(&target.address, 4, &OffsetForLeaderEpochRequest { replica_id: -1, topics });
        let end = answer.topics.remove(0).partitions.remove(0);
        assert_eq!((end.error_code, end.leader_epoch, end.end_offset), (0, 50, 3));
        let from = FetchPartition {
            current_leader_epoch,
            fetch_offset: position,
            last_fetched_epoch: 50,
            ..Default::default()
        };
        let fetched = target.fetch("t", from);
        assert_eq!((fetched.error_code, fetched.diverging_epoch.end_offset), (0, -1));
    };
    resumes(2);
    target.ok("link failover l");
    assert_eq!(target.produce("t", &plain("d")), Ok(3));
    resumes(3);
    target.finish();
}

/// KAFKA-17076: a replica that copied a log whose last batch was compacted away got too low an end offset.
#[tokio::test(flavor = "multi_thread")]
async fn offsets_of_a_last_batch_that_was_compacted_away_are_not_used_again() {
    let (_source, target) = linked(|it| {
        it.topic("t").write("a").skip_to(4).write("b").skip_to(10).configs.push(COMPACTED);
    })
    .await;
    target.mirrors("l", "t", log(0..10, "0:a 4:b")).await;
    assert_eq!(target.ok("link verify l")["equal"], true);
    target.ok("link failover l");
    assert_eq!(target.produce("t", &plain("c")), Ok(10));
    target.finish();
}

/// KAFKA-5490 and KAFKA-8522: the cleaner leaves batches without records, and removes markers after their records.
#[tokio::test(flavor = "multi_thread")]
async fn the_last_stable_offset_passes_empty_batches_and_removed_markers() {
    let (_source, target) = linked(|it| {
        let topic = it.topic("t");
        topic.configs.push(COMPACTED);
        topic.append(emptied(&idempotent(1, 0, 0, "x x")));
        topic.append(emptied(&transactional(2, 0, "x"))).append(marker(2, 0, true));
        // The records of producer 3 are gone, and so are the records and the marker of another.
        topic.skip_to(5).append(emptied(&marker(3, 0, false))).skip_to(8);
        topic.append(transactional(4, 0, "aborted")).append(transactional(5, 0, "a"));
        topic.append(marker(4, 0, false)).append(marker(5, 0, true));
        topic.write("b").append(emptied(&idempotent(6, 0, 0, "x")));
    })
    .await;
    target.mirrors("l", "t", log(0..14, "9:a 12:b")).await;
    assert_eq!(target.ok("link verify l")["equal"], true);
    assert_eq!(target.ok("link failover l")["partitions"][0]["aborted_transactions"], json!([]));
    assert_eq!(target.produce("t", &plain("c")), Ok(14));
    target.finish();
}

/// KAFKA-3160: format 0 has a wrong LZ4 header checksum. KAFKA-7601: a log can return to an older format.
#[tokio::test(flavor = "multi_thread")]
async fn alternating_message_formats_are_converted_at_their_offsets() {
    let (source, mut target) = linked(|it| {
        it.release = Release::Kafka2_1;
        let topic = it.topic("t").append_message(message(0, 0, Compression::None, b"a"));
        topic.append_message(wrapper(0, 1, Compression::Lz4, "b c")).elect(3).write("d");
        topic.append_message(wrapper(1, 4, Compression::Gzip, "e f")).write("g");
        topic.append_message(wrapper(1, 7, Compression::Lz4, "h i"));
    })
    .await;
    let copied = "0:a 1:b 2:c 3:d 4:e 5:f 6:g 7:h 8:i";
    target.mirrors("l", "t", log(0..9, copied)).await;
    assert!(batches(&target.batches("t")).all(|it| it.unwrap().header.magic == 2));
    target.reports("l", "warnings", &["converted from message formats 0 and 1: 4"]).await;

    // The last batch has no leader epoch, so only its records show that the source is the same.
    target.crash().await;
    source.edit(|it| _ = it.topic("t").append_message(message(1, 9, Compression::None, b"j")));
    target.mirrors("l", "t", log(0..10, &format!("{copied} 9:j"))).await;
    assert_eq!(target.ok("link verify l")["equal"], true);
    target.finish();
}
