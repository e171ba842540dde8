//! Tests what a disk that is short of space takes from deleted topics and from the wait of a shorter retention.

use std::fs;

use kontiki::client::OffsetQuery;

use crate::POSSIBLE;
use crate::disks::{Disks, command};
use crate::harness::eventually;
use crate::volume::Volume;
use crate::workload::write;

const MB: u64 = 1_000_000;
const SETTINGS: [(&str, &str); 2] =
    [("log.dirs.min.free", "16000000"), ("log.retention.check.interval.ms", "3600000")];

async fn start(settings: &[(&str, &str)]) -> Disks {
    Disks::logs(
        |_| Volume::new(96, "defaults", None).expect(POSSIBLE),
        &[&SETTINGS, settings].concat(),
    )
    .await
}

/// Creates a topic that node 1 leads, with four records of `size` bytes in a segment each.
async fn create(disks: &Disks, topic: &str, size: usize) {
    let configs = "-c segment.ms=1 -c max.message.bytes=3000000";
    command(&disks.cluster, &format!("topic create {topic} --assign 0=1,2,3 {configs}"), 0);
    let client = disks.cluster.client().await;
    for _ in 0..4 {
        eventually("it is written", || write(&client, topic, size)).await;
    }
}

/// Waits until the command `line` prints `text`, or with `!is_printed` no longer does.
async fn until(disks: &Disks, line: &str, text: &str, is_printed: bool) {
    eventually(&format!("`{line}` prints {text}: {is_printed}"), || async {
        let mut command = crate::harness::kontiki();
        command.args(line.split(' ')).env("KONTIKI_BOOTSTRAP", &disks.cluster.bootstrap()[0]);
        let output = command.output().expect("it runs");
        let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        if said.contains(text) == is_printed { Ok(()) } else { Err(said) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_short_follower_takes_only_what_helps_and_the_review_foresees_it() {
    let audit = tempfile::NamedTempFile::new().expect(POSSIBLE);
    let disks = start(&[("audit.log.file", audit.path().to_str().expect("a plain path"))]).await;
    let cluster = &disks.cluster;
    for (topic, size) in [
        ("small-deleted", 50),
        ("small-lowered", 50),
        ("large-deleted", 900_000),
        ("large-lowered", 900_000),
    ] {
        create(&disks, topic, size).await;
    }
    command(cluster, "topic delete --yes small-deleted", 0);
    command(cluster, "topic config --yes small-lowered --set retention.ms=1", 0);
    disks.volume(3).fill(28 * MB).expect(POSSIBLE);
    let warning = "cannot be undeleted: broker 3 is short of disk space";
    until(&disks, "topic delete large-deleted --dry-run", warning, true).await;
    // The broker has just measured its disk, and must not judge the purge by that figure.
    disks.volume(3).fill(22 * MB).expect(POSSIBLE);
    assert!(command(cluster, "topic delete large-deleted", 2).contains("pass --yes"));
    assert!(!command(cluster, "topic delete large-deleted --yes", 0).contains("undoes"));
    until(&disks, "topic list --deleted", "large-deleted", false).await;
    until(&disks, "cluster status", "broker 3 was short of disk space", true).await;

    command(cluster, "topic config --yes large-lowered --set retention.ms=1", 0);
    let client = cluster.client().await;
    let start_of =
        async |topic| client.offsets(topic, OffsetQuery::Earliest).await.expect("led")[&0].offset;
    eventually("the leader applies the retention", || async {
        (start_of("large-lowered").await == 4).then_some(()).ok_or_else(|| "not yet".to_owned())
    })
    .await;
    assert_eq!(start_of("small-lowered").await, 0);
    command(cluster, "topic undelete small-deleted", 0);
    assert_eq!(
        fs::read_to_string(audit.path()).expect("written").matches("PurgeTopicEarly").count(),
        1
    );
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_purge_that_frees_nothing_is_the_last_while_the_disk_takes_writes() {
    let disks = start(&[]).await;
    let cluster = &disks.cluster;
    let (logs, snapshot) =
        (disks.volume(3).path().join("kontiki"), disks.volume(3).path().join("snapshot"));
    for topic in ["first", "second", "third"] {
        create(&disks, topic, 900_000).await;
    }
    // Second names keep the blocks of removed files, as a snapshot does.
    let linked = std::process::Command::new("cp").arg("-al").args([&logs, &snapshot]).status();
    assert!(linked.expect(POSSIBLE).success());
    command(cluster, "topic delete --yes first second third", 0);
    disks.volume(3).fill(30 * MB).expect(POSSIBLE);
    until(&disks, "cluster status", "[space-not-freed] snapshots", true).await;
    let kept = command(cluster, "topic list --deleted", 0);
    assert_eq!(["first", "second", "third"].map(|it| kept.contains(it)), [false, true, true]);
    fs::remove_dir_all(snapshot).expect(POSSIBLE);
    until(&disks, "cluster status", "space-not-freed", false).await;
    command(cluster, "topic undelete second third", 0);
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn brokers_that_are_short_together_take_one_topic_between_them() {
    let disks = start(&[]).await;
    let cluster = &disks.cluster;
    let topics = ["first", "second", "third"];
    for topic in topics {
        create(&disks, topic, 900_000).await;
    }
    command(cluster, "topic create timer", 0);
    command(cluster, "topic delete --yes first second third", 0);
    for node in 1..=3 {
        disks.volume(node).fill(30 * MB).expect(POSSIBLE);
    }
    until(&disks, "topic list --deleted", "first", false).await;
    // Every broker looks at its disk several times within this window.
    command(cluster, "broker config --yes --set topic.undelete.window.ms=5s", 0);
    command(cluster, "topic delete --yes timer", 0);
    until(&disks, "topic list --deleted", "timer", false).await;
    let kept = command(cluster, "topic list --deleted", 0);
    assert_eq!(topics.map(|it| kept.contains(it)), [false, true, true]);
    cluster.finish();
}
