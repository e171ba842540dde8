//! Tests that a node finds its metadata after its settings change, and leaves Apache Kafka's
//! directories untouched.

use std::fs;

use rustix::process::Signal;

use super::machine::Machine;

async fn stopped_with_a_record(settings: &str) -> Machine {
    let mut machine = Machine::new();
    machine.start(settings).await;
    machine.ok("topic create t", "");
    machine.ok("produce t", "hello\n");
    machine.stop(Signal::TERM);
    machine
}

async fn serves_the_record(machine: &mut Machine, settings: &str) {
    machine.start(settings).await;
    assert_eq!(machine.ok("consume t --until-end", ""), "hello\n");
    machine.stop(Signal::TERM);
    assert!(!machine.log().contains("not a partition"));
}

#[tokio::test]
async fn metadata_in_a_log_directory_is_found_or_the_start_is_refused() {
    let mut machine = stopped_with_a_record("log.dirs=../a,../b").await;
    serves_the_record(&mut machine, "log.dirs=../c,../b,../a").await;
    let all = "log.dirs=../a,../b,../c";
    let moved = format!("{all} metadata.log.dir=../m");
    machine.refuses(&moved, "is in ../a/meta").await;
    machine.refuses(&format!("{all} data.dir=../m"), "is in ../a/meta").await;
    machine.refuses("log.dirs=../b,../c", "no metadata in ../b/meta").await;
    machine.refuses(&format!("{all} node.id=2"), "belongs to node 1").await;
    machine.refuses(&format!("{all} cluster.id=other"), "belongs to cluster").await;

    fs::create_dir(machine.path("m")).unwrap();
    fs::rename(machine.path("a/meta"), machine.path("m/meta")).unwrap();
    machine.refuses(all, "no metadata in ../a/meta").await;
    machine.refuses(&format!("{all} metadata.log.dir=../n"), "no metadata in ../n/meta").await;
    serves_the_record(&mut machine, &moved).await;
    assert!(["a/meta", "b/meta", "c/meta", "n"].iter().all(|it| !machine.path(it).exists()));
    assert!(machine.has_empty_working_directory());
}

#[tokio::test]
async fn metadata_in_the_working_directory_stays_in_use() {
    // The layout that the first release made of log.dirs alone.
    let mut machine = stopped_with_a_record("data.dir=kontiki-data log.dirs=../a").await;
    serves_the_record(&mut machine, "log.dirs=../a").await;
    fs::rename(machine.path("cwd/kontiki-data"), machine.path("elsewhere")).unwrap();
    machine.refuses("log.dirs=../a", "working directory").await;
    serves_the_record(&mut machine, "log.dirs=../a metadata.log.dir=../elsewhere").await;
    assert!(!machine.path("a/meta").exists());
}

#[tokio::test]
async fn offline_tools_take_the_log_directory() {
    let mut machine = stopped_with_a_record("log.dirs=../kafka-1").await;
    assert_eq!(machine.json("fsck ../kafka-1 --repair")["records"], 1);
    assert!(machine.ok("log verify ../kafka-1", "").contains("t-0"));
    machine.ok("quorum recover ../kafka-1 --dry-run", "");
    machine.ok("quorum reset ../kafka-1 --dry-run", "");
    let peer = machine.address(9090);
    machine.ok(&format!("cluster clone ../kafka-1 --peers 1@{peer}"), "");
    serves_the_record(&mut machine, &format!("log.dirs=../kafka-1 peer.listener={peer}")).await;
}

#[tokio::test]
async fn directories_of_kafka_are_left_untouched() {
    let head = "#\n#Tue Dec 01 02:55:49 UTC 2026\ncluster.id=q1Sh-9_ISia_zwGINzRvyQ\n";
    let kraft = format!("{head}directory.id=0123456789abcdefghijkA\nnode.id=1\nversion=1\n");
    let zookeeper = format!("{head}version=0\nbroker.id=1\n");
    for (name, text) in [
        ("meta.properties", &*kraft),
        ("meta.properties", &zookeeper),
        ("bootstrap.checkpoint", ""),
    ] {
        let mut machine = Machine::new();
        machine.write(&format!("k/{name}"), text);
        for settings in [
            "log.dir=../k cluster.id=q1Sh-9_ISia_zwGINzRvyQ",
            "log.dirs=new,../k",
            "log.dirs=new metadata.log.dir=../k",
            "data.dir=new log.dirs=../k",
            "data.dir=../k",
        ] {
            machine.refuses(settings, "docs/migrating-from-kafka.md").await;
        }
        assert_ne!(machine.run("fsck ../k --repair", "").0, 0);
        assert_ne!(machine.run("quorum reset ../k", "").0, 0);
        assert_ne!(machine.run("quorum recover ../k", "").0, 0);
        assert_eq!(machine.path("k").read_dir().unwrap().count(), 1);
        assert_eq!(fs::read_to_string(machine.path("k").join(name)).unwrap(), text);
        assert!(machine.has_empty_working_directory());
    }
}
