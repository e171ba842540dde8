//! Tests that a faulty source cluster stops only its own mirrors, which keep their records and
//! report a remedy.

use serde_json::json;

use super::batches::{idempotent, plain};
use super::scripted::{Fault, Release, Source, Topic};
use super::site::{Server, assert_names, becomes, log};

/// Starts a scripted source with the topic `name`, creates a link of the same name, and waits until
/// it has mirrored two records.
async fn linked(target: &Server, name: &'static str, release: Release) -> Source {
    let source = Source::start(|it| {
        it.release = release;
        it.topic(name).write("a b");
    });
    target.link(name, &source.address);
    target.mirrors(name, name, log(0..2, "0:a 1:b")).await;
    source
}

#[tokio::test(flavor = "multi_thread")]
async fn broken_sources_are_named_and_copied_again_once_they_heal() {
    const FAULTS: [(&str, Fault, &str); 5] = [
        ("silent", Fault::Silence, "no answer within"),
        ("closing", Fault::Hangup, "source broker"),
        ("web", Fault::Bytes(b"HTTP/1.1 400 Bad Request\r\n\r\n"), "source broker"),
        ("short", Fault::Bytes(b"\0\0\0\x06\0\0\0\x01\xff\xff"), "source broker"),
        ("negative", Fault::Bytes(b"\xff\xff\xff\xff"), "source broker"),
    ];
    let target = Server::start().await;
    let healthy = linked(&target, "healthy", Release::default()).await;
    let mut sources = Vec::new();
    for (name, fault, _) in FAULTS {
        sources.push(linked(&target, name, Release::default()).await);
        sources.last().unwrap().edit(|it| {
            it.fault = Some(fault);
            it.topic(name).write("c");
        });
    }
    let gone = linked(&target, "gone", Release::default()).await;
    gone.close();
    target.reports("gone", "problems", &[&gone.address]).await;
    for ((name, _, cause), source) in FAULTS.iter().zip(&sources) {
        target.reports(name, "problems", &[&source.address, cause]).await;
        let series = format!(r#"kontiki_link_source_up{{link="{name}"}}"#);
        becomes(&series, Some(0.0), async || target.metric(&series)).await;
        assert_eq!(target.view(name)["state"], "ACTIVE");
        assert!(target.read(name).await.records.starts_with("0:a 1:b"), "{name}");
    }
    healthy.edit(|it| _ = it.topic("healthy").write("c"));
    target.mirrors("healthy", "healthy", log(0..3, "0:a 1:b 2:c")).await;
    assert_eq!(target.view("healthy")["problems"], json!([]));
    target.ok("link failover gone");
    assert_eq!(target.produce("gone", &plain("c")), Ok(2));

    sources.iter().for_each(|source| source.edit(|it| it.fault = None));
    for (name, _, _) in FAULTS {
        target.mirrors(name, name, log(0..3, "0:a 1:b 2:c")).await;
        becomes("the problems", json!([]), async || target.view(name)["problems"].take()).await;
    }
    target.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn another_cluster_at_the_address_is_not_copied() {
    let target = Server::start().await;
    let source = linked(&target, "t", Release::Kafka2_1).await;
    source.edit(|it| it.fault = Some(Fault::Hangup));
    becomes("the copy has noticed", true, async || target.mirror("t", "t")["problem"].is_string())
        .await;
    becomes("the source is up", Some(0.0), async || {
        target.metric(r#"kontiki_link_source_up{link="t"}"#)
    })
    .await;
    let own_id = source.edit(|it| {
        it.topic("t").write("foreign");
        it.topic("of-the-other").write("foreign");
        it.fault = None;
        std::mem::replace(&mut it.cluster_id, "another".to_owned())
    });
    target
        .reports("t", "problems", &["belongs to cluster another", &own_id, "`kontiki link alter`"])
        .await;
    target.refused(&format!("link alter t --source {}", source.address), &["is cluster another"]);
    assert_eq!(
        (target.read("t").await, target.topics().await),
        (log(0..2, "0:a 1:b"), vec!["t".to_owned()])
    );

    let first = source.edit(|it| it.topic("t").stored.clone());
    let moved = Source::start(|it| {
        (it.release, it.cluster_id) = (Release::Kafka2_1, own_id);
        it.topic("t").stored = first;
        it.topic("t").skip_to(2).write("c");
    });
    target.ok(&format!("link alter t --source {}", moved.address));
    target.mirrors("t", "t", log(0..3, "0:a 1:b 2:c")).await;
    target.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_corrupt_batch_stops_its_partition_after_the_last_good_one() {
    let target = Server::start().await;
    let source = linked(&target, "t", Release::default()).await;
    let flip = |topic: &mut Topic| *topic.stored.get_mut(&3).unwrap().last_mut().unwrap() ^= 1;
    source.edit(|it| {
        flip(it.topic("t").write("c d e"));
        it.topic("beside").write("a");
    });
    target.reports("t", "problems", &["t-0: the source's batch at offset 3 is invalid"]).await;
    assert_eq!(target.read("t").await, log(0..3, "0:a 1:b 2:c"));
    assert_eq!(
        target.metric(r#"kontiki_link_stalled_partitions{link="t"}"#).map(|it| it > 0.0),
        Some(true)
    );
    source.edit(|it| _ = it.topic("beside").write("b"));
    target.mirrors("t", "beside", log(0..2, "0:a 1:b")).await;

    source.edit(|it| flip(it.topic("t")));
    target.mirrors("t", "t", log(0..5, "0:a 1:b 2:c 3:d 4:e")).await;
    target.finish();
}

/// Kafka before 2.8 has no topic ids, and a recreated topic begins with the same leader epoch, so
/// only its records reveal the change.
#[tokio::test(flavor = "multi_thread")]
async fn a_topic_without_an_id_that_was_recreated_meanwhile_fails_by_its_records() {
    let target = Server::start().await;
    let source = linked(&target, "t", Release::Kafka2_1).await;
    target.ok("link pause t");
    source.edit(|it| {
        it.topics.clear();
        it.topic("t").write("x y").append(idempotent(1, 0, 0, "z"));
    });
    for _ in 0..2 {
        target.ok("link resume t");
        let mirror = target.mirror_has("t", "t", json!({ "state": "FAILED" })).await;
        assert_names(&mirror["problem"], &["re-created topic", "`kontiki mirror resync t`"]);
        assert_eq!(target.read("t").await, log(0..2, "0:a 1:b"));
    }
    target.refused("link describe t --wait", &["t-0", "lost records"]);
    target.refused("link promote t --producers-stopped", &["nothing was promoted", "lost records"]);
    assert_eq!(target.metric(r#"kontiki_link_partitions{link="t",state="FAILED"}"#), Some(1.0));

    target.ok("mirror resync t");
    target.mirrors("t", "t", log(0..3, "0:x 1:y 2:z")).await;
    assert_eq!(target.set_aside("t").await, "a b");
    target.finish();
}
