//! Tests a node whose metadata directory has one missing, damaged or extra file.

use super::*;
use crate::tools::run;

/// Starts a cluster in which node 1, which the tests damage, has the only replica of a topic with acknowledged
/// records.
async fn with_single_replica() -> (Cluster, Ledger) {
    let cluster = Cluster::start().await;
    create_on(&cluster, TOPIC, 1).await;
    let ledger = Load::start(&cluster, TOPIC).await.check(&cluster).await;
    (cluster, ledger)
}

async fn votes_again(cluster: &Cluster) {
    eventually("there are three voters and no learner", || async {
        let quorum = quorum(cluster);
        let count = |key: &str| quorum[key].as_array().map(Vec::len);
        let is_done = (count("voters"), count("learners")) == (Some(3), Some(0));
        if is_done { Ok(()) } else { Err(quorum.to_string()) }
    })
    .await;
}

/// Asserts that `kontiki fsck` prints a report for node 1 and leaves no temporary copy behind. It must not panic,
/// because a release build cannot catch a panic of sled.
fn fsck_reports(cluster: &Cluster, damaged: &str) {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let mut fsck = crate::harness::kontiki();
    fsck.args(["fsck", "--output", "json"]).arg(data(cluster, 1)).env("TMPDIR", scratch.path());
    let output = fsck.output().expect("it runs");
    let log = String::from_utf8_lossy(&output.stderr);
    assert!(matches!(output.status.code(), Some(0 | 10)), "{damaged}: {log}");
    assert!(!log.contains("panicked"), "{damaged}: {log}");
    serde_json::from_slice::<Value>(&output.stdout).expect("one report");
    assert_eq!(names(scratch.path()), [""; 0], "{damaged}");
}

#[tokio::test(flavor = "multi_thread")]
async fn any_one_bad_file_is_repaired_from_the_quorum() {
    let (mut cluster, ledger) = with_single_replica().await;
    let meta = data(&cluster, 1).join("meta");
    let old = |name: &str| fs::read(meta.join(name)).ok();
    let garbage = || Some(vec![0x5a; 4096]);
    let cases = [
        ("log/db", Some(Vec::new())),
        ("log/db", old("log/db")),
        ("log/db", garbage()),
        ("log/db", None),
        ("log/conf", garbage()),
        ("log/conf", None),
        ("log/snap.00000000FFFFFFFF", garbage()),
        ("log/blobs/notes", garbage()),
        ("snapshots/metadata.snapshot", garbage()),
        ("notes.txt", garbage()),
        ("lock", None),
        ("identity", None),
        ("identity", garbage()),
        ("identity", old("identity")),
    ];
    for (name, content) in cases {
        println!("{name}: {:?} bytes", content.as_ref().map(Vec::len));
        cluster.kill(1);
        match content {
            Some(content) => fs::write(meta.join(name), content).expect("written"),
            None => fs::remove_file(meta.join(name)).expect("removed"),
        }
        if name.starts_with("log/") {
            fsck_reports(&cluster, name);
        }
        cluster.restart(1).await;
        assert!(has_topic(&cluster, 1, TOPIC), "{name}");
    }
    votes_again(&cluster).await;
    ledger.check(&cluster).await;
    assert_eq!(old("notes.txt"), garbage());
    assert!(names(&meta).iter().any(|aside| old(&format!("{aside}/identity")) == garbage()));
    // sled reports some damage with a panic, which the node catches.
    cluster.expect_errors("sled-");
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn repair_waits_for_a_quorum_and_a_refusal_names_the_command() {
    let (mut cluster, ledger) = with_single_replica().await;
    let (dir, meta) = (data(&cluster, 1).display().to_string(), data(&cluster, 1).join("meta"));
    kill_all(&mut cluster);
    fs::remove_file(meta.join("identity")).expect("removed");
    cluster.launch(1);
    logged(&mut cluster, 1, "looking for a quorum").await;
    assert!(!meta.join("set-aside-1").exists());
    start_nodes(&mut cluster, &[2, 3]).await;
    assert!(meta.join("set-aside-1/log/db").is_file());

    assert_eq!(run(&["quorum", "reset", &dir]).0, 1, "the node is running");
    cluster.kill(1);
    fs::remove_dir_all(meta.join("log")).expect("removed");
    cluster.launch(1);
    let log = cluster.node(1).exit().await.log;
    assert!(log.contains(&format!("`kontiki quorum reset {dir}`")), "{log}");
    assert_eq!(run(&["quorum", "reset", &dir, "--dry-run"]).0, 0);
    assert!(meta.join("identity").exists());
    assert_eq!(run(&["quorum", "reset", &dir]).0, 0);
    cluster.restart(1).await;
    votes_again(&cluster).await;
    ledger.check(&cluster).await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_only_voter_never_starts_over_with_empty_metadata() {
    let mut cluster = Cluster::prepare(&[], |_| Vec::new()).await;
    let alone = format!("1@127.0.0.1:{}", cluster.peer_port(1));
    cluster.node(1).set("controller.quorum.voters", &alone);
    cluster.restart(1).await;
    cluster.stop(1).await;
    let (dir, meta) = (data(&cluster, 1).display().to_string(), data(&cluster, 1).join("meta"));
    fs::write(meta.join("log/db"), "").expect("written");
    assert_eq!(run(&["fsck", &dir]).0, 10);
    cluster.launch(1);
    assert!(cluster.node(1).exit().await.log.contains("is damaged"));
    assert!(!meta.join("set-aside-1").exists());
    assert_eq!(run(&["quorum", "reset", &dir]).0, 0);
    cluster.launch(1);
    assert!(cluster.node(1).exit().await.log.contains("move the files back"));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_log_of_another_cluster_is_set_aside() {
    let mut cluster = Cluster::start().await;
    let (meta, foreign) = (data(&cluster, 1).join("meta"), cluster.directory().join("foreign"));
    create_on(&cluster, "foreign", 1).await;
    kill_all(&mut cluster);
    replace(&meta.join("log"), &foreign);
    for id in cluster.ids() {
        fs::remove_dir_all(data(&cluster, id)).expect("removed");
    }
    start_nodes(&mut cluster, &[1, 2, 3]).await;
    create_on(&cluster, TOPIC, 1).await;
    cluster.kill(1);
    replace(&foreign, &meta.join("log"));
    cluster.restart(1).await;
    assert!(cluster.node(1).log().contains("belong to different clusters"));
    assert!(has_topic(&cluster, 1, TOPIC) && !has_topic(&cluster, 1, "foreign"));
    cluster.finish();
}

#[test]
fn fsck_does_not_blame_the_metadata_for_its_temporary_directory() {
    crate::applications::scenario(
        "--nodes 1",
        r#"
node=$(kontiki dev stop 1 --output json | jq -r .data)/node-1
touch file
ends 1 "set TMPDIR" env TMPDIR="$PWD/file" kontiki fsck "$node"
kontiki fsck "$node"
"#,
    );
}
