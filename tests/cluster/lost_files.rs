//! Tests a node whose log directory has lost a file, holds a wrong one, or is shared with other
//! programs.

use std::fs;
use std::path::{Path, PathBuf};

use kontiki::client::{ProducerConfig, Record};
use rustix::fs::{FlockOperation, fcntl_lock};
use serde_json::{Value, json};

use super::harness::{Cluster, eventually, kontiki};
use super::tools::run;

const DAMAGE: &str = "records that were on disk are damaged";
const ALL: [i64; 8] = [0, 1, 2, 3, 4, 5, 6, 7];

fn command(cluster: &Cluster, line: &str) -> (i32, Value) {
    let line = format!("{line} --bootstrap {}", cluster.bootstrap().join(","));
    run(&line.split(' ').collect::<Vec<_>>())
}

async fn write(cluster: &Cluster, topic: &str, count: usize) {
    let producer = cluster.client().await.producer(ProducerConfig::default());
    for _ in 0..count {
        let sent = producer.send(Record::to(topic).value(vec![b'x'; 360_000])).await;
        sent.expect("taken").await.expect("acknowledged");
    }
}

/// Creates a topic with these replicas, and writes eight records, two per segment.
async fn fill(cluster: &Cluster, topic: &str, replicas: &str) {
    let create =
        format!("topic create {topic} --assign 0={replicas} --config segment.bytes=1048576");
    let (code, said) = command(cluster, &create);
    assert_eq!(code, 0, "{said}");
    write(cluster, topic, 8).await;
}

fn offsets(cluster: &Cluster, topic: &str) -> Vec<i64> {
    let bootstrap = cluster.bootstrap().join(",");
    let consume = ["consume", topic, "--until-end", "--output", "json", "--bootstrap", &bootstrap];
    let output = kontiki().args(consume).output().expect("it runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let lines = serde_json::Deserializer::from_slice(&output.stdout).into_iter::<Value>();
    lines.filter_map(|line| line.expect("JSON")["offset"].as_i64()).collect()
}

fn logs(cluster: &Cluster, node: i32) -> PathBuf {
    cluster.directory().join(format!("node-{node}/logs"))
}

fn segment(logs: &Path, topic: &str, base: i64) -> PathBuf {
    logs.join(format!("{topic}-0/{base:020}.log"))
}

fn remove_segment(log: &Path) {
    fs::remove_file(log).expect("it is there");
    for extension in ["index", "timeindex", "snapshot"] {
        let _ = fs::remove_file(log.with_extension(extension));
    }
}

async fn elect_node_1(cluster: &Cluster, topic: &str) {
    eventually("node 1 leads again", || async {
        let (_, said) = command(cluster, "partition elect");
        if cluster.leader(topic, 0).await == 1 { Ok(()) } else { Err(said.to_string()) }
    })
    .await;
}

fn fsck(cluster: &Cluster, flags: &[&str]) -> (i32, String) {
    let data = cluster.directory().join("node-1");
    let (code, report) = run(&[&["fsck", data.to_str().expect("UTF-8")], flags].concat());
    (code, report.to_string())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_lost_files_is_repaired_before_it_leads() {
    let mut cluster = Cluster::start().await;
    cluster.expect_errors(DAMAGE);
    let topics = ["first", "middle", "last", "gone", "start"];
    for topic in topics {
        fill(&cluster, topic, "1,2,3").await;
    }
    cluster.stop(1).await;
    let dir = logs(&cluster, 1);
    for (topic, base) in [("first", 0), ("middle", 2), ("last", 6)] {
        remove_segment(&segment(&dir, topic, base));
    }
    fs::remove_dir_all(dir.join("gone-0")).expect("removed");
    fs::write(dir.join("log-start-offset-checkpoint"), "0\n1\nstart 0 6\n").expect("written");
    let (code, report) = fsck(&cluster, &[]);
    assert_eq!(code, 10);
    assert!(topics.iter().all(|topic| report.contains(&format!("{topic}-0"))), "{report}");

    cluster.restart(1).await;
    for topic in topics {
        elect_node_1(&cluster, topic).await;
        assert_eq!(offsets(&cluster, topic), ALL, "{topic}");
        assert!((1..=3).all(|node| segment(&logs(&cluster, node), topic, 0).exists()), "{topic}");
        let (code, said) = command(&cluster, &format!("partition compare {topic}"));
        assert_eq!(code, 0, "{said}");
    }
    cluster.stop(1).await;
    let (code, report) = fsck(&cluster, &[]);
    assert_eq!(code, 0, "{report}");
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sole_replica_is_offline_until_its_segment_is_back_or_the_loss_is_accepted() {
    let mut cluster = Cluster::start().await;
    cluster.expect_errors(DAMAGE);
    for topic in ["restored", "accepted"] {
        fill(&cluster, topic, "1").await;
    }
    cluster.stop(1).await;
    let [restored, accepted] =
        ["restored", "accepted"].map(|it| segment(&logs(&cluster, 1), it, 2));
    let backup = fs::read(&restored).expect("readable");
    remove_segment(&restored);
    remove_segment(&accepted);
    cluster.restart(1).await;
    eventually("explain gives the reason", || async {
        let (_, said) = command(&cluster, "explain partition accepted 0");
        let has_reason = said.to_string().contains("(offsets 2 to 3) is missing");
        if has_reason && said["state"] == "unavailable" { Ok(()) } else { Err(said.to_string()) }
    })
    .await;
    assert_eq!(command(&cluster, "partition compare accepted").0, 10);

    let (code, said) = command(&cluster, "partition recover accepted 0");
    assert!(code == 0 && said["losses"].to_string().contains("offsets 2 to 3"), "{said}");
    write(&cluster, "accepted", 1).await;
    assert_eq!(offsets(&cluster, "accepted"), [0, 1, 4, 5, 6, 7, 8]);

    cluster.kill(1);
    fs::write(&restored, backup).expect("written");
    cluster.restart(1).await;
    cluster.other_leader("restored", 0, &[-1]).await;
    assert_eq!(offsets(&cluster, "restored"), ALL);
    assert_eq!(offsets(&cluster, "accepted"), [0, 1, 4, 5, 6, 7, 8]);
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recovery_reports_success_only_when_the_loss_is_accepted_on_disk() {
    let mut cluster = Cluster::start().await;
    cluster.expect_errors(DAMAGE);
    cluster.expect_errors("cannot recover a damaged replica");
    for topic in ["accepted", "posted", "blocked"] {
        fill(&cluster, topic, "1").await;
    }
    cluster.stop(1).await;
    for topic in ["accepted", "posted", "blocked"] {
        remove_segment(&segment(&logs(&cluster, 1), topic, 2));
    }
    cluster.restart(1).await;
    for topic in ["accepted", "posted", "blocked"] {
        eventually("it can be recovered", || async {
            let (code, said) = command(&cluster, &format!("partition recover {topic} 0 --dry-run"));
            let is_damaged = code == 0 && said["losses"].to_string().contains("offsets 2 to 3");
            if is_damaged { Ok(()) } else { Err(said.to_string()) }
        })
        .await;
    }

    // The recovery cannot rewrite this file.
    let epochs = logs(&cluster, 1).join("blocked-0/leader-epoch-checkpoint");
    fs::remove_file(&epochs).expect("it is there");
    fs::create_dir(&epochs).expect("created");
    let bootstrap = cluster.bootstrap().join(",");
    let recover = ["partition", "recover", "blocked", "0", "--timeout", "10"];
    let output = kontiki().args(recover).args(["--bootstrap", &bootstrap]).output();
    let output = output.expect("it runs");
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && said.contains("does not serve blocked-0 yet"), "{said}");
    let explained = command(&cluster, "explain partition blocked 0").1;
    assert_eq!(explained["state"], "unavailable", "{explained}");
    let again = kontiki().args(recover).args(["--bootstrap", &bootstrap]).output();
    let said = String::from_utf8_lossy(&again.expect("it runs").stderr).into_owned();
    assert!(said.contains("node 1 is elected, but has not recovered"), "{said}");
    fs::remove_dir(&epochs).expect("removed");

    assert_eq!(command(&cluster, "partition recover accepted 0").0, 0);
    let body = json!({ "topic": "posted", "partition": 0 });
    let posted = cluster.http(2, "POST", "/v1/elections/unclean", Some(&body)).expect("answered");
    assert_eq!(posted.status, 200, "{posted:?}");
    eventually("the blocked replica is the only problem", || async {
        let (code, health) = command(&cluster, "cluster status");
        let is_named =
            code == 10 && health["problems"] == json!(["broker 1 has 1 damaged replica"]);
        if is_named { Ok(()) } else { Err(health.to_string()) }
    })
    .await;
    cluster.kill(1);
    cluster.restart(1).await;
    for topic in ["accepted", "posted"] {
        assert_eq!(offsets(&cluster, topic), [0, 1, 4, 5, 6, 7], "{topic}");
    }
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn kafkas_lock_and_foreign_files_are_respected() {
    let mut cluster = Cluster::start().await;
    fill(&cluster, "t", "1").await;
    let dir = logs(&cluster, 1);
    let lock = fs::File::options().write(true).open(dir.join(".lock")).expect("it is there");
    let lock_as_java = || fcntl_lock(&lock, FlockOperation::NonBlockingLockExclusive);
    lock_as_java().expect_err("the node holds it");
    cluster.stop(1).await;
    lock_as_java().expect("it is free");
    assert_eq!(fsck(&cluster, &[]).0, 1);
    cluster.launch(1);
    let exit = cluster.node(1).exit().await;
    assert!(exit.log.contains("in use by another process"), "{}", exit.log);
    drop(lock);

    fs::create_dir(dir.join("backup-2024")).expect("created");
    let foreign = ["notes.tmp", "my-offset-checkpoint", "t-0/notes.tmp", "backup-2024/dump.tmp"];
    foreign.iter().for_each(|file| fs::write(dir.join(file), "theirs").expect("written"));
    fs::write(dir.join("replication-offset-checkpoint"), "0\n1\nt 0 99\n").expect("written");
    let codes = [&[][..], &["--repair"], &[]].map(|flags| fsck(&cluster, flags).0);
    assert_eq!(codes, [10, 0, 0]);
    cluster.restart(1).await;
    assert_eq!(offsets(&cluster, "t"), ALL);
    assert!(foreign.iter().all(|file| dir.join(file).exists()));
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn a_killed_node_recovers_more_partitions_than_it_may_open_files() {
    use std::os::unix::fs::PermissionsExt;

    const PARTITIONS: i32 = 690;
    let mut cluster = Cluster::start().await;
    let topic = kontiki::client::NewTopic::new("t").partitions(PARTITIONS).replication_factor(1);
    let client = cluster.client().await;
    client.admin().create_topic(topic).await.expect("created");
    let write_to_each = async |offset: i64| {
        let (producer, mut sent) = (client.producer(ProducerConfig::default()), Vec::new());
        for partition in 0..PARTITIONS {
            let record = Record::to("t").partition(partition).value("x");
            sent.push(producer.send(record).await.expect("taken"));
        }
        for delivery in sent {
            assert_eq!(delivery.await.expect("acknowledged").offset, offset);
        }
    };
    let limited = cluster.directory().join("limited");
    let script =
        format!("#!/bin/sh\nulimit -n 200\nexec '{}' \"$@\"\n", env!("CARGO_BIN_EXE_kontiki"));
    fs::write(&limited, script).expect("written");
    fs::set_permissions(&limited, fs::Permissions::from_mode(0o755)).expect("executable");
    write_to_each(0).await;
    cluster.kill(1);
    // As if the kill had come before the first checkpoint.
    for file in ["kontiki-manifest", "recovery-point-offset-checkpoint"] {
        let _ = fs::remove_file(logs(&cluster, 1).join(file));
    }
    cluster.node(1).set_program(&limited);
    cluster.restart(1).await;
    assert!(!cluster.node(1).log().contains("Too many open files"));
    assert_eq!(offsets(&cluster, "t"), [0; PARTITIONS as usize]);
    write_to_each(1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_in_sync_replica_is_repaired_from_one_that_provably_has_everything() {
    let mut cluster = Cluster::start().await;
    for topic in ["equal", "behind"] {
        fill(&cluster, topic, "1,2").await;
    }
    cluster.in_sync().await;
    cluster.stop(2).await;
    write(&cluster, "behind", 1).await;
    cluster.stop(1).await;
    for topic in ["equal", "behind"] {
        remove_segment(&segment(&logs(&cluster, 1), topic, 2));
    }
    (1..=2).for_each(|node| cluster.launch(node));
    cluster.ready().await;
    eventually("node 1 is repaired", || async {
        let (_, said) = command(&cluster, "explain partition equal 0");
        if said["state"] == "healthy" { Ok(()) } else { Err(said.to_string()) }
    })
    .await;
    assert_eq!(offsets(&cluster, "equal"), ALL);
    assert_eq!(command(&cluster, "explain partition behind 0").1["state"], "unavailable");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_log_start_does_not_spread_even_without_the_manifest() {
    let mut cluster = Cluster::start().await;
    fill(&cluster, "t", "1,2,3").await;
    cluster.stop(1).await;
    cluster.restart(1).await;
    cluster.kill(1);
    let dir = logs(&cluster, 1);
    fs::remove_file(dir.join("kontiki-manifest")).expect("removed");
    fs::write(dir.join("log-start-offset-checkpoint"), "0\n1\nt 0 5\n").expect("written");
    cluster.restart(1).await;
    elect_node_1(&cluster, "t").await;
    assert_eq!(offsets(&cluster, "t"), ALL);
}

#[tokio::test(flavor = "multi_thread")]
async fn fsck_reports_an_empty_mount_point_and_the_logs_of_another_node() {
    let mut cluster = Cluster::start().await;
    (1..=2).for_each(|node| cluster.kill(node));
    let empty = cluster.directory().join("mount-point");
    fs::create_dir(&empty).expect("created");
    for (dir, reason) in [(empty, "never used it"), (logs(&cluster, 2), "belongs to node 2")] {
        let (code, report) = fsck(&cluster, &["--log-dir", dir.to_str().expect("UTF-8")]);
        assert!(code == 10 && report.contains(reason), "{report}");
    }
}
