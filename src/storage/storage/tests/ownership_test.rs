//! Tests of log directories that also contain foreign files, links, or other log directories.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::sync::Arc;

use super::single_fault_test::{Files, read_files, try_open, write_files};
use super::test_support::{TOPIC_ID, append, batch, name, wait_until};
use crate::metadata::config::TopicConfig;
use crate::record::Compression;
use crate::storage::tape::{Crash, Tape};
use crate::storage::{LogDirs, PartitionLog};
use crate::types::{BrokerEpoch, Uuid};

fn write_one(dirs: &LogDirs, topic: &str, partition: i32) -> Arc<PartitionLog> {
    let config =
        TopicConfig { file_delete_delay_ms: 0, retention_ms: -1, ..TopicConfig::default() };
    let log = dirs.create(&name(topic, partition), TOPIC_ID, Arc::new(config.clone())).unwrap();
    log.update_config(Arc::new(config));
    append(&log, 0, batch(Compression::None, &[(1, 1)])).unwrap();
    log
}

fn stop(dirs: LogDirs) {
    dirs.shut_down(BrokerEpoch(1));
}

fn delete_and_stop(dirs: LogDirs, logs: &[Arc<PartitionLog>]) {
    logs.iter().for_each(|log| dirs.delete(log));
    wait_until("deletions have begun", || {
        logs[0].dir().chores.work.lock().next_removal().is_none()
    });
    stop(dirs);
}

#[test]
fn foreign_files_keep_their_path_through_starts_and_deletions() {
    let temp = tempfile::tempdir().unwrap();
    let root = temp.path();
    let (dirs, _) = try_open(&[root]).unwrap();
    write_one(&dirs, "t", 0);
    stop(dirs);
    let deleted = format!("disk-2.{:032x}-delete/t-0", 1);
    let folders = [
        "backup-2024",
        "snapshots-2024-11-30",
        "do-not-delete",
        "plans-future",
        "t-0",
        "t-0/sub",
        &deleted,
    ];
    let mut foreign = Files::new();
    for folder in folders {
        for file in [
            "dump.sql",
            "notes.tmp",
            "a.swap",
            "00000000000000000000.old.log",
            "00000000000000000000.log.bak",
        ] {
            foreign.insert(Path::new(folder).join(file), b"theirs".to_vec());
        }
    }
    for copy in ["t-0.bak", "backup-1", "t-0.2024-delete", "t-0.old-future"] {
        let files = read_files(&root.join("t-0")).into_iter();
        foreign.extend(files.map(|(file, content)| (Path::new(copy).join(file), content)));
    }
    write_files(root, &foreign);
    fs::create_dir(root.join("empty-1")).unwrap();
    drop(try_open(&[root]).unwrap());

    let (dirs, logs) = try_open(&[root]).unwrap();
    assert_eq!(logs.len(), 1);
    let refused = dirs.create(&name("backup", 1), Uuid([8; 16]), Arc::default()).unwrap_err();
    assert!(refused.to_string().contains("move it away"), "{refused}");
    let unwritten = dirs.create(&name("empty", 1), TOPIC_ID, Arc::default()).unwrap();
    let logs = [write_one(&dirs, "t", 0), write_one(&dirs, "backup", 2024), unwritten];
    delete_and_stop(dirs, &logs);
    for _ in 0..2 {
        assert!(try_open(&[root]).unwrap().1.is_empty());
    }
    let mut left = read_files(root);
    left.retain(|path, _| path.components().count() > 1);
    assert!(left == foreign, "{:?}", left.keys());
    assert!(root.join("empty-1").is_dir());
}

#[test]
fn nested_log_directories_keep_their_records() {
    let temp = tempfile::tempdir().unwrap();
    let (outer, inner) = (temp.path(), temp.path().join("disk-2"));
    let other_node = outer.join("node-3");
    for round in 1..=4 {
        let (other, _) = try_open(&[&other_node]).unwrap();
        let (dirs, _) = try_open(&[outer, &inner]).unwrap();
        for partition in 0..4 {
            assert_eq!(write_one(&dirs, "disk", partition).end_offset(), round);
        }
        assert_eq!(write_one(&other, "t", 0).end_offset(), round);
        if round == 2 {
            stop(dirs);
        }
    }
    assert!(inner.join("disk-2").is_dir());
}

#[test]
fn one_directory_under_two_names_is_refused() {
    let temp = tempfile::tempdir().unwrap();
    let (dir, link) = (temp.path().join("a"), temp.path().join("b"));
    symlink(&dir, &link).unwrap();
    let refused = try_open(&[&dir, &link]).unwrap_err().to_string();
    assert!(refused.contains("is the same directory as"), "{refused}");
}

#[test]
fn a_partition_linked_to_another_disk_is_synced_missed_and_never_deleted_there() {
    let temp = tempfile::tempdir().unwrap();
    let disk = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
    let (root, target, away) = (temp.path(), disk.path().join("t"), disk.path().join("away"));
    fs::create_dir(&target).unwrap();
    symlink(&target, root.join("t-0")).unwrap();
    let is_other_disk = crate::storage::fs::device(root) != crate::storage::fs::device(&target);
    let avoids_syncfs =
        |log: &PartitionLog| log.dir().spans_devices.load(std::sync::atomic::Ordering::Acquire);
    let (dirs, _) = try_open(&[root]).unwrap();
    assert_eq!(avoids_syncfs(&write_one(&dirs, "t", 0)), is_other_disk);
    stop(dirs);

    fs::rename(&target, &away).unwrap();
    let (dirs, _) = try_open(&[root]).unwrap();
    dirs.create(&name("t", 0), TOPIC_ID, Arc::default()).unwrap_err();
    stop(dirs);
    fs::rename(&away, &target).unwrap();
    let (dirs, _) = try_open(&[root]).unwrap();
    let log = write_one(&dirs, "t", 0);
    assert_eq!((log.end_offset(), avoids_syncfs(&log)), (2, is_other_disk));
    let before = read_files(&target);
    delete_and_stop(dirs, &[log]);
    assert!(read_files(&target) == before);
}

#[test]
fn of_two_copies_of_a_replica_the_longer_one_serves_and_the_other_is_kept() {
    let temp = tempfile::tempdir().unwrap();
    let [a, b] = ["a", "b"].map(|dir| temp.path().join(dir));
    for dir in [&a, &b, &b] {
        let (dirs, _) = try_open(&[dir]).unwrap();
        write_one(&dirs, "t", 0);
        stop(dirs);
    }
    for _ in 0..2 {
        let (_dirs, logs) = try_open(&[&a, &b]).unwrap();
        assert_eq!((logs.len(), logs[0].end_offset(), logs[0].is_damaged()), (1, 2, false));
    }
    let is_kept = |path: &Path| path.to_string_lossy().ends_with("-stray/00000000000000000000.log");
    assert!(read_files(&a).keys().any(|path| is_kept(path)));
}

#[test]
fn a_replica_lost_while_another_directory_is_offline_is_missed_later() {
    let temp = tempfile::tempdir().unwrap();
    let [a, b] = ["a", "b"].map(|dir| temp.path().join(dir));
    let (dirs, _) = try_open(&[&a]).unwrap();
    write_one(&dirs, "t", 0);
    stop(dirs);
    fs::write(a.join("t-0/partition.metadata"), "?").unwrap();
    fs::write(&b, "not a directory").unwrap();
    stop(try_open(&[&a, &b]).unwrap().0);
    fs::remove_file(&b).unwrap();
    let (_dirs, logs) = try_open(&[&a, &b]).unwrap();
    assert!(logs[0].is_damaged());
    logs[0].accept_loss().unwrap();
    assert_eq!(logs[0].end_offset(), 1, "the segments that were set aside are taken back");
}

#[cfg(all(target_os = "linux", not(feature = "portable")))]
#[test]
fn syncfs_is_trusted_from_linux_5_17_on() {
    let releases = ["4.18.0-553.el8", "5.8.0", "unknown", "5.16.20", "5.17-rc3", "6.1.0"];
    let trusted = releases.map(crate::storage::fs::syncfs_reports_errors);
    assert_eq!(trusted, [false, false, false, false, true, true]);
}

#[test]
fn a_deleted_copy_does_not_come_back_beside_its_successor_in_another_directory() {
    let (temp, crashed) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let [a, b] = ["a", "b"].map(|dir| temp.path().join(dir));
    let (dirs, _) = try_open(&[&a, &b]).unwrap();
    dirs.prefer(name("t", 0), &a).unwrap();
    let old = write_one(&dirs, "t", 0);
    // Its housekeeper would soon sync the deletion.
    old.dir().chores.add(|chores| chores.stopping = true);
    let tape = Tape::record(temp.path());
    dirs.delete(&old);
    dirs.prefer(name("t", 0), &b).unwrap();
    write_one(&dirs, "t", 0);
    tape.restore(tape.len(), Crash::PowerLost, crashed.path());
    assert!(!crashed.path().join("a/t-0").exists());
}
