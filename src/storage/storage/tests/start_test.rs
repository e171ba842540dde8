//! Starts with two log directories: a replica that is gone, and a log that begins with a gap.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use tempfile::TempDir;

use super::test_support::{append, batch, name};
use crate::metadata::config::Durability;
use crate::metadata::test_support::image_with_topic;
use crate::record::{Compression, assign_offset};
use crate::storage::{Error, LogDirs, RecoveredLogs, StorageConfig};
use crate::types::{BrokerEpoch, LeaderEpoch};

fn open(temp: &Path) -> Result<(LogDirs, RecoveredLogs), Error> {
    let config = StorageConfig {
        metadata: Arc::new(image_with_topic("t", 1)),
        dirs: ["a", "b"].map(|dir| temp.join(dir)).to_vec(),
        ..StorageConfig::test_min(temp, Durability::Fsync)
    };
    LogDirs::open(config, Arc::new(|_| {}))
}

/// What a clean shutdown leaves of a log of one record in directory `home`.
fn stopped_with_log_in(home: &str) -> TempDir {
    let temp = tempfile::tempdir().unwrap();
    let (dirs, _) = open(temp.path()).unwrap();
    dirs.prefer(name("t", 0), &temp.path().join(home)).unwrap();
    let topic_id = image_with_topic("t", 1).topic("t").unwrap().topic_id;
    let log = dirs.create(&name("t", 0), topic_id, Arc::default()).unwrap();
    append(&log, 0, batch(Compression::None, &[(1, 1)])).unwrap();
    dirs.shut_down(BrokerEpoch(1));
    temp
}

#[test]
fn a_replica_that_is_gone_is_missed_though_the_first_start_could_not_list_them() {
    let temp = stopped_with_log_in("a");
    let a = temp.path().join("a");
    fs::remove_dir_all(a.join("t-0")).unwrap();
    fs::create_dir_all(a.join("unreadable-0/partition.metadata")).unwrap();
    let (dirs, logs) = open(temp.path()).unwrap();
    assert!(dirs.has_unread() && logs.is_empty());
    drop(dirs);
    fs::remove_dir_all(a.join("unreadable-0")).unwrap();
    let (_dirs, logs) = open(temp.path()).unwrap();
    assert!(logs.len() == 1 && logs[0].is_damaged());
}

/// Otherwise there are two of them when that directory is back, and the node does not start.
#[test]
fn a_replica_that_may_lie_in_an_unread_directory_is_not_replaced() {
    let temp = stopped_with_log_in("b");
    let (b, away) = (temp.path().join("b"), temp.path().join("away"));
    fs::write(temp.path().join("a/recovery-point-offset-checkpoint"), "0\n1\nt 0 1\n").unwrap();
    fs::rename(&b, &away).unwrap();
    fs::write(&b, "").unwrap();
    let (dirs, logs) = open(temp.path()).unwrap();
    assert!(dirs.has_unread() && logs.is_empty());
    dirs.shut_down(BrokerEpoch(2));
    drop(dirs);
    fs::remove_file(&b).unwrap();
    fs::rename(&away, &b).unwrap();
    let (_dirs, logs) = open(temp.path()).unwrap();
    assert!(logs.len() == 1 && !logs[0].is_damaged() && logs[0].end_offset() == 1);
}

#[test]
fn a_gap_before_the_first_batch_does_not_move_the_log_start() {
    let temp = tempfile::tempdir().unwrap();
    let (dirs, _) = open(temp.path()).unwrap();
    let topic_id = image_with_topic("t", 1).topic("t").unwrap().topic_id;
    let log = dirs.create(&name("t", 0), topic_id, Arc::default()).unwrap();
    let mut bytes = batch(Compression::None, &[(1, 1)]);
    assign_offset(&mut bytes, 77, LeaderEpoch(0));
    log.append_mirrored(&mut bytes, 0, LeaderEpoch(0)).unwrap();
    dirs.shut_down(BrokerEpoch(1));
    drop((log, dirs));
    let (_dirs, logs) = open(temp.path()).unwrap();
    assert_eq!((logs[0].start_offset(), logs[0].end_offset()), (0, 78));
}
