//! Tests that `kontiki consume` group members commit exactly what they printed, however they end,
//! and follow rebalances and failovers.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Read;
use std::ops::Range;
use std::process::{Child, Stdio};

use kontiki::client::{ConsumerConfig, StartAt};
use kontiki_protocol::protocol::kafka::{
    Nullable, StreamsGroupHeartbeatRequest, StreamsSubtopology, StreamsTopology,
};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use super::{command, printed, run, start};
use crate::harness::{Cluster, closed, eventually, kafka};

const KINDS: [(&str, &str); 2] = [("--group", "g"), ("--share-group", "s")];

/// A running `kontiki` process, which is killed when this value is dropped.
struct Running(Child);

impl Running {
    fn start(cluster: &Cluster, line: &str, out: impl Into<Stdio>) -> Self {
        Self(command(cluster, line).stdout(out).spawn().expect("started"))
    }

    fn interrupt(&mut self) {
        kill_process(Pid::from_child(&self.0), Signal::INT).expect("signalled");
        assert_eq!(self.0.wait().expect("ended").code(), Some(130));
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// Produces one keyed record of about 500 bytes per number, so that the records spread over the
/// partitions.
fn produce(cluster: &Cluster, topic: &str, numbers: Range<u32>) {
    let lines: Vec<_> = numbers.map(|number| format!("{number},{number:0499}")).collect();
    run(cluster, &format!("produce {topic} --key-separator ,"), &lines.join("\n"), 0);
}

fn numbers(text: &str) -> Vec<u32> {
    let mut numbers: Vec<u32> = text.lines().map(|line| line.parse().expect("a number")).collect();
    numbers.sort_unstable();
    numbers
}

async fn group_when(cluster: &Cluster, group: &str, holds: impl Fn(&Value) -> bool) -> Value {
    eventually("the group is as expected", || async {
        let answer = cluster.get(cluster.any(), &format!("/v1/groups/{group}"))?;
        if answer.status == 200 && holds(&answer.json()) {
            Ok(answer.json())
        } else {
            Err(answer.body)
        }
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn each_run_goes_on_after_the_last_line_that_was_printed() {
    let cluster = start().await;
    cluster.create_topic("t", 6).await;
    produce(&cluster, "t", 0..3000);
    // A record that is acquired twice without being printed is lost.
    printed(
        &cluster,
        "group config s --set share.auto.offset.reset=earliest --set share.delivery.count.limit=2",
    );
    for (flag, group) in KINDS {
        let line = format!("consume t {flag} {group}");
        let mut all: String =
            (0..3).map(|_| printed(&cluster, &format!("{line} --count 2"))).collect();
        assert_eq!(all.lines().count(), 6);
        if group == "s" {
            printed(&cluster, "group config s --set share.delivery.count.limit=10");
        }
        assert!(command(&cluster, &line).stdout(closed()).status().unwrap().success());

        // The pipe fills up, as nothing reads it yet.
        let mut blocked = Running::start(&cluster, &line, Stdio::piped());
        group_when(&cluster, group, |it| {
            it["lag"].as_i64().is_some_and(|lag| lag < 2994) && it["state"] == "Stable"
        })
        .await;
        blocked.interrupt();
        blocked.0.stdout.take().unwrap().read_to_string(&mut all).unwrap();
        assert!(all.lines().count() < 3000);
        assert!(printed(&cluster, &format!("group describe {group}")).contains("Empty"));

        all += &printed(&cluster, &format!("{line} --until-end"));
        assert_eq!(numbers(&all), Vec::from_iter(0..3000), "{flag}");
        assert_eq!(printed(&cluster, &format!("{line} --until-end")), "");
    }
    assert!(run(&cluster, "consume t --group s", "", 1).1.contains("not a consumer group"));
    assert!(run(&cluster, "consume t --share-group g", "", 1).1.contains("not a share group"));
    a_streams_group_names_its_missing_topic(&cluster).await;
    old_offsets_are_not_committed_to_a_recreated_topic(&cluster).await;
    a_recreated_topic_is_read_from_its_start(&cluster).await;
    cluster.finish();
}

async fn a_recreated_topic_is_read_from_its_start(cluster: &Cluster) {
    cluster.create_topic("anew", 1).await;
    produce(cluster, "anew", 0..1);
    let mut consumer = cluster.client().await.consumer(ConsumerConfig::default());
    consumer.assign("anew", 0, StartAt::Earliest).await.expect("it exists");
    assert_eq!(consumer.next().await.expect("readable").next_offset, 1);
    printed(cluster, "topic delete anew --yes");
    cluster.create_topic("anew", 1).await;
    produce(cluster, "anew", 10..15);
    let first = consumer.next().await.expect("readable").records.remove(0);
    assert_eq!((first.offset, first.key.as_deref()), (0, Some(&b"10"[..])));
}

async fn old_offsets_are_not_committed_to_a_recreated_topic(cluster: &Cluster) {
    cluster.create_topic("again", 1).await;
    produce(cluster, "again", 0..2);
    let mut member = Running::start(cluster, "consume again --group r --count 3", Stdio::null());
    group_when(cluster, "r", |it| it["offsets"][0]["lag"] == 0).await;
    kill_process(Pid::from_child(&member.0), Signal::STOP).expect("signalled");
    printed(cluster, "topic delete again --yes");
    cluster.create_topic("again", 1).await;
    produce(cluster, "again", 10..15);
    kill_process(Pid::from_child(&member.0), Signal::CONT).expect("signalled");
    assert_eq!(member.0.wait().expect("ended").code(), Some(1));
    let all = printed(cluster, "consume again --group r --until-end");
    assert_eq!(numbers(&all), Vec::from_iter(10..15));
}

async fn a_streams_group_names_its_missing_topic(cluster: &Cluster) {
    let subtopologies = vec![StreamsSubtopology {
        subtopology_id: "0".into(),
        source_topics: vec!["clicks".into()],
        ..Default::default()
    }];
    let request = StreamsGroupHeartbeatRequest {
        group_id: "app".into(),
        member_id: "a".into(),
        process_id: Some("a".into()),
        rebalance_timeout_ms: 60_000,
        topology: Nullable(Some(StreamsTopology { epoch: 0, subtopologies })),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        ..Default::default()
    };
    assert!(cluster.bootstrap().iter().any(|it| kafka::call(it, 0, &request).error_code == 0));
    let text = printed(cluster, "group describe app");
    assert!(text.contains("Source topics clicks are missing. (MISSING_SOURCE_TOPICS)"), "{text}");
    cluster.create_topic("clicks", 1).await;
    assert_eq!(group_when(cluster, "app", |_| true).await["not_ready"]["status"], "PENDING");
}

#[tokio::test(flavor = "multi_thread")]
async fn members_follow_rebalances_and_the_loss_of_their_coordinator() {
    let mut cluster = start().await;
    cluster.create_topic("t", 3).await;
    cluster.create_topic("other", 1).await;
    printed(&cluster, "group config s --set share.auto.offset.reset=earliest");
    let directory = cluster.directory().to_owned();
    let join = |line: &str, file: &str| {
        let file = File::options().create(true).append(true).open(directory.join(file));
        Running::start(&cluster, &format!("consume {line}"), file.unwrap())
    };
    let read = |file: &str| numbers(&fs::read_to_string(directory.join(file)).unwrap());
    let settle = async |cluster: &Cluster, counts: [usize; 2]| {
        for ((_, group), count) in KINDS.into_iter().zip(counts) {
            group_when(cluster, group, |it| {
                let members = it["members"].as_array().unwrap().iter();
                it["lag"] == 0
                    && members.filter(|it| it["assigned"][0].is_string()).count() == count
            })
            .await;
        }
    };
    let mut first = KINDS.map(|(flag, group)| join(&format!("t {flag} {group}"), group));
    produce(&cluster, "t", 0..30);
    settle(&cluster, [1, 1]).await;
    let mut second = KINDS.map(|(flag, group)| join(&format!("t {flag} {group}"), group));
    let _other = join("other --group g", "other");
    produce(&cluster, "t", 30..60);
    produce(&cluster, "other", 0..5);
    settle(&cluster, [3, 2]).await;

    let coordinator = cluster.leader("__consumer_offsets", 0).await;
    cluster.kill(coordinator);
    produce(&cluster, "t", 60..90);
    settle(&cluster, [3, 2]).await;
    first.iter_mut().for_each(Running::interrupt);
    produce(&cluster, "t", 90..120);
    settle(&cluster, [2, 1]).await;
    second.iter_mut().for_each(Running::interrupt);
    assert_eq!(read("g"), Vec::from_iter(0..120));
    assert_eq!(read("other"), Vec::from_iter(0..5));
    // An accept that meets the failover may be lost.
    assert_eq!(BTreeSet::from_iter(read("s")), BTreeSet::from_iter(0..120));
    cluster.finish();
}
