//! Tests how the offline tools report and replay the journal of a crashed node.

use std::fs;
use std::path::Path;

use serde_json::Value;

use super::harness::{Cluster, kontiki};
use super::workload::write;

/// Runs a `kontiki` command on `path`. Returns its exit code, and its stdout and stderr
/// concatenated.
fn run(command: &str, path: &Path, flags: &[&str]) -> (i32, String) {
    let output =
        kontiki().args(command.split(' ')).arg(path).args(flags).output().expect("it runs");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    (output.status.code().expect("it exits"), text)
}

#[tokio::test(flavor = "multi_thread")]
async fn tools_report_records_that_only_the_journal_has_and_fsck_replays_them() {
    let mut cluster = Cluster::start().await;
    cluster.node(2).set("log.journal.bytes", "0");
    cluster.stop(2).await;
    cluster.restart(2).await;
    cluster.create_topic("t", 1).await;
    cluster.in_sync().await;
    let client = cluster.client().await;
    for _ in 0..5 {
        write(&client, "t", 100).await.expect("acknowledged");
    }
    (1..=3).for_each(|id| cluster.kill(id));
    assert!(!cluster.directory().join("node-2/logs/kontiki-journal").exists());
    let node = cluster.directory().join("node-1");
    let (journal, partition) = (node.join("logs/kontiki-journal"), node.join("logs/t-0"));
    let (code, said) = run("fsck", &node, &[]);
    assert!(code == 0 && said.contains("did not stop cleanly"), "{said}");
    let (code, said) = run("log dump", &journal, &[]);
    assert!(code == 0 && said.contains("base_offset=4"), "{said}");

    // As after a power loss before any checkpoint.
    let segment = partition.join("00000000000000000000.log");
    let written = fs::read(&segment).expect("it is there");
    fs::write(&segment, []).expect("emptied");
    for file in ["kontiki-life", "recovery-point-offset-checkpoint"] {
        let _ = fs::remove_file(node.join("logs").join(file));
    }
    let bootstrap = cluster.bootstrap().join(",");
    for (command, path, flags, expected) in [
        ("fsck", &node, &[][..], 10),
        ("fsck", &node, &["--repair", "--dry-run"], 10),
        ("log verify", &partition, &[], 10),
        ("log stats", &partition, &[], 0),
        ("log import", &partition, &["--bootstrap", &bootstrap], 1),
    ] {
        let (code, said) = run(command, path, flags);
        let names_them = said.contains("5 more records") || said.contains("5 of its records");
        assert!(code == expected && names_them, "{command}: {code}: {said}");
    }
    let (code, said) = run("fsck", &node, &["--repair", "--output", "json"]);
    assert_eq!(code, 0, "{said}");
    let report = said.lines().skip_while(|line| !line.starts_with('{')).collect::<String>();
    let report = serde_json::Deserializer::from_str(&report).into_iter::<Value>().next();
    let report = report.expect("a report").expect("JSON");
    assert_eq!((&report["records"], &report["journals"][0]["replayed"]), (&5.into(), &true.into()));
    assert_eq!((fs::read(&segment).expect("it is there"), journal.exists()), (written, false));
}
