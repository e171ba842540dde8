//! Tests failing back after a failover drill or a disaster, which truncates diverged records, and
//! long rollbacks.

use serde_json::json;

use kontiki_protocol::protocol::kafka::{
    OffsetCommitPartition, OffsetCommitRequest, OffsetCommitTopic,
};
use kontiki_protocol::record::batches;

use super::batches::plain;
use super::site::{Server, assert_names, becomes, log};
use super::way_back::linked;
use crate::harness::kafka::call;
use crate::harness::{DEADLINE, request};

#[tokio::test(flavor = "multi_thread")]
async fn a_fail_back_cuts_only_the_diverged_end_and_replays_its_committed_records() {
    let (mut source, target) = linked(&["t", "keyed"]).await;
    source.ok("topic config --yes keyed --set cleanup.policy=compact");
    target.ok("link failover l");
    source.write("t", "lost").await;
    source.write("keyed", "a").await;
    source.begin("aborts", "t", "aborted").await.abort().await.unwrap();
    becomes("the end", 5, async || source.read("t").await.end).await;
    source.commit("g", "t", 5).await;
    target.write("t", "c").await;

    let planned = target.ok("link reverse l --truncate --dry-run");
    assert_names(
        &planned["warnings"],
        &["topic t is truncated by 3 offsets", "keyed cannot be truncated", "moved back"],
    );
    assert_eq!(source.committed("g", "t").await, Some(5));
    let plan = target.ok("link reverse l --truncate");
    assert_eq!([0, 1].map(|it| &plan["topics"][it]["action"]), ["replace", "truncate"]);
    source.mirrors("l", "t", log(0..3, "0:a 1:b 2:c")).await;
    source.crash().await;
    source.mirrors("l", "t", log(0..3, "0:a 1:b 2:c")).await;
    assert_eq!(source.committed("g", "t").await, Some(2));
    let saved = source.directory.join(source.stray("t").await);
    for flag in [" --dry-run", ""] {
        let replayed = target.ok(&format!("log replay {}{flag}", saved.display()));
        assert_eq!([&replayed["records"], &replayed["uncommitted_records"]], [1, 1]);
    }
    source.mirrors("l", "t", log(0..4, "0:a 1:b 2:c 3:lost")).await;
    source.ok("link verify l");
    source.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_that_a_drill_aborted_commits_after_it() {
    let (source, target) = linked(&["t"]).await;
    let mut open = source.begin("open", "t", "c").await;
    target.mirror_has("l", "t", json!({"end_offset": 3})).await;
    target.ok("link failover l");
    target.write("t", "drill").await;
    target.commit("g", "t", 5).await;
    open.commit().await.unwrap();
    source.commit("g", "t", 1).await;
    target.refused("mirror resync t", &["--truncate"]);
    let client = target.client().await;
    let member = client.member("g", "t", DEADLINE).await.unwrap();
    target.refused("mirror resync t --truncate", &["nothing was changed", "has members"]);
    member.leave().await.unwrap();
    for _ in 0..2 {
        target.ok("mirror resync * --truncate");
        target.mirrors("l", "t", log(0..4, "0:a 1:b 2:c")).await;
    }
    becomes("the offset", Some(1), async || target.committed("g", "t").await).await;
    target.ok("link promote l --producers-stopped");
    assert_eq!(target.produce("t", &plain("d")), Ok(4));
    target.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_merges_small_batches_keeps_metadata_and_runs_as_a_task() {
    let (source, target) = Server::pair(&[]).await;
    source.ok("topic create t --config max.message.bytes=2000");
    target.link("l", &source.address);
    target.ok("link promote l --producers-stopped");
    (0..200).for_each(|it| _ = target.produce("t", &plain(&it.to_string())).unwrap());
    target.commit("g", "t", 1).await;
    let partitions = vec![OffsetCommitPartition {
        committed_offset: 7,
        committed_metadata: Some("state".into()),
        ..Default::default()
    }];
    let topics = vec![OffsetCommitTopic { name: "t".into(), partitions, ..Default::default() }];
    call(
        &target.address,
        8,
        &OffsetCommitRequest { group_id: "g".into(), topics, ..Default::default() },
    );
    source.ok("topic config t --set message.timestamp.before.max.ms=1");
    target.refused("link rollback l --dry-run", &["raise message.timestamp.before.max.ms=1"]);
    source.ok("topic config t --set message.timestamp.before.max.ms=99999999");

    let started =
        request(target.admin_port, "POST", "/v1/links/l/tasks", Some(&json!({"step": "rollback"})))
            .unwrap();
    assert_eq!(started.status, 201, "{}", started.body);
    let path = format!("/v1/links/l/tasks/{}", started.json()["id"].as_str().unwrap());
    let task = || request(target.admin_port, "GET", &path, None).unwrap().json();
    becomes("done", true, async || task()["done"].clone()).await;
    assert_eq!(
        [&task()["progress"], &task()["rollback"]["partitions"][0]["records"]],
        [200, 200],
        "{}",
        task()
    );
    target.ok("link rollback l");
    assert_eq!(source.read("t").await, target.read("t").await);
    assert!((2..10).contains(&batches(&source.batches("t")).count()));
    let commits = source.client().await.admin().group_commits("g").await.unwrap();
    assert_eq!(Vec::from_iter(commits.into_values()), [(7, "state".to_owned())]);
    target.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_that_spans_the_cut_is_replayed_whole() {
    let (source, target) = linked(&["cut", "whole"]).await;
    let mut open = Vec::new();
    for topic in ["cut", "whole"] {
        open.push((topic, source.begin(topic, topic, "debit").await));
        source.write(topic, "c").await;
        target.mirror_has("l", topic, json!({"end_offset": 4})).await;
    }
    target.ok("link failover l");
    // Before the failover, the link could copy the first change and miss the second.
    source.ok("topic config --yes whole --set cleanup.policy=compact");
    source.ok("topic config --yes whole --set cleanup.policy=delete");
    for (topic, mut producer) in open {
        producer.send(topic, 0, &[(None, Some(b"credit"))]).await.unwrap();
        producer.commit().await.unwrap();
        becomes("the end", 6, async || source.read(topic).await.end).await;
    }
    let plan = target.ok("link reverse l --truncate");
    source.ok("link describe l --wait");
    for (topic, from) in [("cut", ""), ("whole", " --from 4")] {
        let replay =
            format!("log replay {}", source.directory.join(source.stray(topic).await).display());
        target.run(&format!("{replay} --dry-run"), if from.is_empty() { 0 } else { 2 });
        target.ok(&(replay + from));
        assert_eq!(target.read(topic).await, log(0..7, "0:a 1:b 3:c 5:debit 6:credit"));
    }
    assert_names(&plan["warnings"], &["cut over at the offsets [4]"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_reversal_ends_only_when_every_topic_is_a_mirror() {
    let (source, target) = linked(&["t"]).await;
    target.ok("link failover l");
    source.write("t", "lost").await;
    target.write("t", "c").await;
    source.ok(&format!("link create l --source {} --exclude-topic t", target.address));
    target.refused("link reverse l", &["was not reversed", "topic t does not end at its cut-over"]);
    target.ok("link reverse l --truncate");
    source.mirrors("l", "t", log(0..3, "0:a 1:b 2:c")).await;
    assert_eq!(source.set_aside("t").await, "lost");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_without_commits_stops_the_truncation_of_its_topic_only() {
    let (_source, target) = linked(&["t", "other"]).await;
    target.ok("link failover l");
    target.write("t", "drill").await;
    let client = target.client().await;
    let _member = client.member("g", "t", DEADLINE).await.unwrap();
    let assigned =
        async || client.admin().describe_group("g").await.unwrap().members[0].assigned.len();
    becomes("the assigned partitions", 1, assigned).await;
    target.refused("mirror resync t --truncate", &["has members"]);
    target.ok("mirror resync other --truncate");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_cannot_take_its_offsets_from_a_failed_mirror() {
    let (source, target) = linked(&["t"]).await;
    target.commit("g", "t", 2).await;
    source.ok("topic delete --yes t");
    source.ok("topic create t");
    target.mirror_has("l", "t", json!({"state": "FAILED"})).await;
    target.refused("link resync-group l g", &["t-0 is paused or has failed"]);
    assert_eq!(target.committed("g", "t").await, Some(2));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_for_both_ways_to_rejoin_is_refused() {
    let (source, target) = Server::pair(&[]).await;
    let body = json!({"name": "l", "source": source.address, "set_aside": true, "truncate": true});
    let answer = request(target.admin_port, "POST", "/v1/links", Some(&body)).unwrap();
    assert_names(&format!("{} {}", answer.status, answer.body), &["400", "exclude each other"]);
}
