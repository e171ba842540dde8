//! Tests incremental backups of topics that change, and restores into clusters that are not empty.

use std::fs;
use std::path::Path;
use std::process::Stdio;

use kontiki::client::NewTopic;
use kontiki_protocol::record::{BatchBuilder, BatchHeader, Compression, assign_offset};
use kontiki_protocol::types::LeaderEpoch;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;

use super::site::{AUTHORIZER, Server, Site, files_under, records};
use crate::harness::{DEADLINE, eventually, kontiki};

fn topic(name: &str) -> NewTopic {
    NewTopic::new(name).partitions(1)
}

fn copy_dir(from: &Path, to: &Path) {
    for file in files_under(from) {
        let copy = to.join(file.strip_prefix(from).expect("copied"));
        fs::create_dir_all(copy.parent().expect("copied")).expect("copied");
        fs::copy(file, copy).expect("copied");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn increments_follow_deleted_trimmed_compacted_and_truncated_topics() {
    let (site, mut source) =
        (Site::new(), Server::start(&[("log.retention.check.interval.ms", "100")]).await);
    let names = ["compacted", "emptied", "grown", "recreated", "trimmed", "truncated"];
    for name in names {
        source.create(topic(name)).await;
        source.write(name, &["a1", "b1"]).await;
    }
    let old = site.path("old");
    source.restart(|data| copy_dir(data, &old)).await;
    source.write("truncated", &["lost"]).await;
    site.ok(&source, "backup create b");
    let again = site.ok(&source, "backup create b");
    assert_eq!((&again["copied"], &again["recopied_partitions"]), (&json!(0), &json!(0)));

    // The node returns to an older disk, and reuses an offset and its leader epoch.
    let go_back = |data: &Path| {
        fs::remove_dir_all(data).unwrap();
        copy_dir(&old, data);
    };
    source.restart(go_back).await;
    source.write("truncated", &["other", "more"]).await;
    let admin = source.client.admin();
    admin.delete_topic("recreated").await.unwrap();
    source.create(topic("recreated")).await;
    source.write("recreated", &["x", "y", "z"]).await;
    admin.create_partitions("grown", 2, false).await.unwrap();
    for (name, start) in [("grown", 0), ("trimmed", 1), ("emptied", 3)] {
        source.write(name, &["c1"]).await;
        admin.delete_records(name, &[(0, start)].into()).await.unwrap();
    }
    let compact =
        "cleanup.policy=compact --set min.cleanable.dirty.ratio=0 --set max.compaction.lag.ms=1";
    source.write("compacted", &["a2", "a3"]).await;
    site.ok(&source, &format!("topic config compacted --yes --set {compact}"));
    source.write("compacted", &["c1"]).await;
    let compacted = records(&[(1, "b1"), (3, "a3"), (4, "c1")]);
    eventually("the topic is compacted", || async {
        let found = source.read("compacted", 0).await.2;
        if found == compacted { Ok(()) } else { Err(format!("{found:?}")) }
    })
    .await;
    let third = site.ok(&source, "backup create b");
    assert_eq!(third["recopied_partitions"], 2, "{third}");
    assert!(third["warnings"][0].as_str().unwrap().ends_with(": recreated"), "{third}");

    let target = Server::start(&[]).await;
    site.ok(&target, "restore b");
    site.ok(&target, "restore b --resume");
    for name in names {
        assert_eq!(target.read(name, 0).await, source.read(name, 0).await, "{name}");
    }
    assert_eq!(target.read("emptied", 0).await, (3, 3, Vec::new()));
    assert_eq!(target.read("grown", 1).await, (0, 0, Vec::new()));

    // A deleted topic returns to its own cluster from an earlier generation.
    admin.delete_topic("recreated").await.unwrap();
    site.ok(&source, "restore b --generation 2 --topic recr*");
    assert_eq!(source.read("recreated", 0).await.2, records(&[(0, "a1"), (1, "b1")]));
}

/// An interrupted restore stops at a gap in the offsets. After a restart, the leader fills the gap with an empty batch
/// that the backup lacks; `--resume` must accept that batch.
#[tokio::test(flavor = "multi_thread")]
async fn a_restore_resumes_after_a_leader_change_at_a_gap() {
    let (site, source, mut target) =
        (Site::new(), Server::start(&[]).await, Server::start(&[]).await);
    let batch_at = |offset| {
        let mut builder = BatchBuilder::new(Compression::None);
        builder.push(4_000_000_000_000, Some(b"k"), Some(b"v"), &[]);
        let mut batch = builder.build();
        assign_offset(&mut batch, offset, LeaderEpoch(0));
        batch
    };
    for server in [&source, &target] {
        server.create(topic("t")).await;
        server.client.admin().import("t", 0, batch_at(0).into(), 0).await.unwrap();
    }
    source.client.admin().import("t", 0, batch_at(5).into(), 1).await.unwrap();
    site.ok(&source, "backup create b");
    target.restart(|_| ()).await;
    site.ok(&target, "restore b --resume");
    site.ok(&target, "restore b --resume");
    assert_eq!(target.read("t", 0).await, (0, 6, records(&[(0, "v"), (5, "v")])));
    let size = |server, name| {
        site.ok(server, &format!("backup create {name}"))["copied"].as_u64().unwrap()
    };
    assert_eq!(size(&target, "x") - size(&source, "y"), 61, "one empty batch");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_resumes_and_overwrites_nothing() {
    const GROUP: &str = "../g\u{1b}[31m";
    let forever = [AUTHORIZER[0], AUTHORIZER[1], ("log.retention.ms", "-1")];
    let (site, source, target) =
        (Site::new(), Server::start(&forever).await, Server::start(&[]).await);
    for name in ["half", "taken", "wider"] {
        source.create(topic(name).config("segment.bytes", "2000000")).await;
        source.write(name, &["a", "b", "c"]).await;
    }
    let admin = source.client.admin();
    admin.delete_records("half", &[(0, 1)].into()).await.unwrap();
    site.ok(&source, "backup create part --topic half");
    let mut open = source.client.transactional("open", DEADLINE).await.unwrap();
    source.write("half", &["d"]).await;
    open.send("half", 0, &[(None, Some(b"open"))]).await.unwrap();
    source.write("half", &["behind"]).await;
    admin.reset_group_offsets(GROUP, "half", &[(0, 99)].into()).await.unwrap();
    admin.reset_group_offsets(GROUP, "wider", &[(0, 2)].into()).await.unwrap();
    site.ok(&source, "acl add --user alice --operation read --topic half");
    site.ok(&source, "backup create b");

    // As an interrupted restore leaves it.
    site.ok(&target, "restore part --topic half");
    target.create(topic("taken")).await;
    target.write("taken", &["mine"]).await;
    target.create(topic("wider").partitions(2)).await;
    site.refused(&target, "restore b", "already exist: half, taken, wider");
    site.refused(&target, "restore b --resume", "another number of partitions");
    target.client.admin().delete_topic("wider").await.unwrap();
    site.refused(&target, "restore b --resume", "--skip acls");
    site.refused(&target, "restore b --resume --skip acls", "taken-0 holds other records");
    let resume = "restore b --resume --skip acls --exclude-topic taken";
    let member = target.client.member(GROUP, "taken", DEADLINE).await.unwrap();
    site.refused(&target, resume, r#"have members: "../g\u{1b}[31m""#);
    member.leave().await.unwrap();
    assert_eq!(target.topics().await, ["half", "taken"]);

    let report = site.ok(&target, resume);
    assert_eq!(report["topic_details"][0]["aborted_transactions"], 1, "{report}");
    let expected = records(&[(1, "b"), (2, "c"), (3, "d"), (5, "behind")]);
    assert_eq!(target.read("half", 0).await, (1, 7, expected));
    assert_eq!(target.read("taken", 0).await.2, records(&[(0, "mine")]));
    let admin = target.client.admin();
    let offsets = async || Vec::from_iter(admin.group_offsets(GROUP).await.unwrap().into_values());
    assert_eq!(offsets().await, [6, 2]);
    // The source kept records forever by a static setting, which the target lacks.
    let configs = admin.describe_topic("wider").await.unwrap().configs;
    assert_eq!(json!(configs), json!({"retention.ms": "-1", "segment.bytes": "2000000"}));

    admin.reset_group_offsets(GROUP, "wider", &[(0, 3)].into()).await.unwrap();
    assert!(site.ok(&target, resume)["warnings"].to_string().contains("keep the other offsets"));
    assert_eq!(offsets().await, [6, 3]);

    // Restored producer ids are in a range that the cluster does not hand out.
    target.write("wider", &["new"]).await;
    site.ok(&target, "backup create again --topic wider");
    let bytes = fs::read(site.path("again/data/1/0.log")).unwrap();
    let is_restored = |header: BatchHeader| header.producer_id >= 1 << 62;
    let restored: Vec<_> = kontiki_protocol::record::batches(&bytes)
        .map(|it| is_restored(it.unwrap().header))
        .collect();
    assert_eq!(restored, [true, true, true, false]);
}

#[tokio::test(flavor = "multi_thread")]
async fn repeated_commands_lose_no_records() {
    let (site, source, target) = (Site::new(), Server::start(&[]).await, Server::start(&[]).await);
    for name in ["t", "u"] {
        source.create(topic(name).config("retention.ms", "3600000")).await;
        source.write(name, &["a"]).await;
    }
    site.ok(&source, "backup create b");
    site.ok(&target, "restore b --config retention.ms=-1");
    site.ok(&target, "restore b --resume");
    let admin = target.client.admin();
    let configs = admin.describe_topic("t").await.unwrap().configs;
    assert_eq!(json!(configs), json!({"retention.ms": "-1"}));
    admin.delete_records("t", &[(0, 1)].into()).await.unwrap();
    site.refused(&target, "restore b --resume", "has lost some");

    source.write("t", &["b"]).await;
    let narrow = "backup create b --topic t --keep 1";
    assert_eq!(site.ok(&source, narrow)["removed_generations"], json!([]));
    let path = site.path("b/data/2/0.log");
    let mut bytes = fs::read(&path).unwrap();
    bytes[30] ^= 1;
    fs::write(path, bytes).unwrap();
    source.write("t", &["c"]).await;
    site.refused(&source, narrow, "--keep failed");
    assert_eq!(site.run("", "backup verify b", 10).0["intact"], json!([1]));
}

#[tokio::test(flavor = "multi_thread")]
async fn keep_spares_the_last_generation_of_a_dropped_topic() {
    let (site, source) = (Site::new(), Server::start(&[]).await);
    for name in ["dropped", "t"] {
        source.create(topic(name)).await;
    }
    source.write("dropped", &["a"]).await;
    site.ok(&source, "backup create b");
    site.ok(&source, "backup create b --full");
    source.client.admin().delete_topic("dropped").await.unwrap();

    // Generation 1 stays while it has the only intact copy.
    let path = site.path("b/data/2/0.log");
    let bytes = fs::read(&path).unwrap();
    fs::write(&path, vec![0; bytes.len()]).unwrap();
    site.refused(&source, "backup create b --keep 1", "--keep failed");
    fs::write(&path, bytes).unwrap();
    for removed in [json!([1, 3]), json!([4])] {
        let report = site.ok(&source, "backup create b --keep 1");
        assert_eq!(report["removed_generations"], removed);
        assert_eq!(report["spared_generations"], json!([2]));
        assert!(report["warnings"][0].as_str().unwrap().contains(": dropped; --keep"), "{report}");
    }
    assert_eq!(site.run("", "backup verify b", 0).0["intact"], json!([2, 5]));
    site.refused(&source, "restore b --topic dropped", "pass --generation 2");
    let report = site.ok(&source, "backup create b --keep 1 --prune-dropped");
    assert_eq!((&report["removed_generations"], &report["warnings"]), (&json!([2, 5]), &json!([])));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_signal_during_a_restore_names_the_way_to_resume() {
    // This cluster has no room for records, so the restore retries its first write until it is stopped.
    let target = Server::start(&[("log.dirs.min.free", "1000000000000000000")]).await;
    let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/backup-1");
    let options = ["--topic", "orders", "--timeout", "120", "--bootstrap", &target.address];
    let mut command = kontiki();
    command.arg("restore").arg(golden).args(options).stdout(Stdio::null()).stderr(Stdio::piped());
    let restore = command.spawn().unwrap();
    eventually("the restore has begun", || async {
        target.topics().await.pop().ok_or_else(|| "no topic".to_owned())
    })
    .await;
    kill_process(Pid::from_child(&restore), Signal::TERM).unwrap();
    let output = restore.wait_with_output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(said.contains("--resume --generation 2"), "{said}");
    assert_eq!(output.status.code(), Some(143), "{said}");
}
