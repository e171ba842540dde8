//! What counts as durable, what a failed write does, and what idle partitions cost.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use rustix::io::Errno;

use super::test_support::{
    Disk, TOPIC_ID, append, batch, idempotent_batch, name, read_all, small_config, wait_until,
};
use crate::metadata::config::{Durability, TopicConfig};
use crate::protocol::ErrorCode;
use crate::record::{Compression, assign_offset};
use crate::storage::fs::tape::{Fault, Kind, Tape};
use crate::storage::{AppendError, LogDirs, StorageConfig};
use crate::types::LeaderEpoch;

fn one_record() -> Vec<u8> {
    batch(Compression::None, &[(1, 1)])
}

#[test]
fn in_fsync_mode_the_durable_end_follows_and_says_so() {
    let temp = tempfile::tempdir().unwrap();
    let calls = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&calls);
    let config = StorageConfig::test_min(temp.path(), Durability::Fsync);
    let on_durable = move |log: &crate::storage::PartitionLog| {
        assert!(log.durable_end_offset() > 0);
        counter.fetch_add(1, Ordering::SeqCst);
    };
    let (dirs, _) = LogDirs::open(config, Arc::new(on_durable)).unwrap();
    let topic = Arc::new(TopicConfig::default());
    // More at once than are synced one by one.
    let logs: Vec<_> = (0..300)
        .map(|partition| dirs.create(&name("t", partition), TOPIC_ID, Arc::clone(&topic)).unwrap())
        .collect();
    for log in &logs {
        append(log, 0, one_record()).unwrap();
        assert!(log.durable_end_offset() <= log.end_offset());
    }
    wait_until("everything is durable", || logs.iter().all(|log| log.durable_end_offset() == 1));
    wait_until("everybody was told", || calls.load(Ordering::SeqCst) >= 300);

    let lax = TopicConfig { durability: Some(Durability::PageCache), ..TopicConfig::default() };
    let log = dirs.create(&name("lax", 0), TOPIC_ID, Arc::new(lax)).unwrap();
    append(&log, 0, one_record()).unwrap();
    assert_eq!(log.durable_end_offset(), 1, "the page cache is enough");
    log.update_config(topic);
    wait_until("the switch to fsync took effect", || log.durable_end_offset() == 1);
}

#[test]
fn a_sync_that_began_before_a_truncation_does_not_count() {
    let disk = Disk::new(Durability::Fsync);
    let log = disk.create("t", &TopicConfig::default());
    append(&log, 0, one_record()).unwrap();
    wait_until("the first record is durable", || log.durable_end_offset() == 1);
    append(&log, 0, one_record()).unwrap();
    let dirty = log.begin_flush(&log.dir()).unwrap().unwrap();
    log.truncate_to(1).unwrap();
    assert!(!log.end_flush(&dirty), "it saw bytes that are gone");
    assert_eq!((log.durable_end_offset(), log.end_offset()), (1, 1));
}

#[test]
fn segments_that_rolled_are_synced_with_the_active_one() {
    let mut disk = Disk::new(Durability::Fsync);
    let log = disk.create("t", &small_config());
    for n in 0..60 {
        append(&log, 0, idempotent_batch(9, n, 1)).unwrap();
    }
    wait_until("everything is durable", || log.durable_end_offset() == 60);
    wait_until("the recovery point moves on", || {
        let checkpoint = fs::read_to_string(disk.path().join("recovery-point-offset-checkpoint"));
        checkpoint.is_ok_and(|text| text.starts_with("0\n1\nt 0 "))
    });
    let snapshots = disk.files("t").iter().filter(|name| name.ends_with("snapshot")).count();
    assert!((1..60).contains(&snapshots));
    let whole = read_all(&log, 0);
    drop(log);
    disk.crash();
    let log = disk.open().remove(0);
    assert!(read_all(&log, 0) == whole);
    wait_until("what was recovered is durable", || log.durable_end_offset() == 60);
}

#[test]
fn a_failed_write_takes_the_directory_offline_for_good() {
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path().join("logs");
    let reports = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&reports);
    let config = StorageConfig {
        on_trouble: Arc::new(move || {
            counter.fetch_add(1, Ordering::SeqCst);
        }),
        ..StorageConfig::test_min(&dir, Durability::Fsync)
    };
    let (dirs, _) = LogDirs::open(config, Arc::new(|_| {})).unwrap();
    let topic = Arc::new(TopicConfig::default());
    let log = dirs.create(&name("t", 0), TOPIC_ID, Arc::clone(&topic)).unwrap();
    append(&log, 0, one_record()).unwrap();
    wait_until("the first record is durable", || log.durable_end_offset() == 1);
    let other = dirs.create(&name("t", 1), TOPIC_ID, Arc::clone(&topic)).unwrap();

    fs::rename(&dir, temp.path().join("moved")).unwrap();
    let error = append(&other, 0, one_record()).unwrap_err();
    assert_eq!(error.code(), ErrorCode::KafkaStorageError);
    fs::rename(temp.path().join("moved"), &dir).unwrap();
    for log in [&log, &other] {
        let error = append(log, 0, one_record()).unwrap_err();
        assert!(matches!(error, AppendError::Storage(_)), "not even when the disk is back");
    }
    assert_eq!(log.read(0, 1, 1_000, true).unwrap().next_offset, 1, "reads go on");
    assert_eq!(dirs.offline().len(), 1);
    wait_until("the directory is reported", || reports.load(Ordering::SeqCst) == 1);
    assert!(dirs.create(&name("t", 2), TOPIC_ID, topic).is_err());
}

/// Files of a partition that this process has open.
fn open_files(partition: &Path) -> usize {
    let links = fs::read_dir("/proc/self/fd").into_iter().flatten().flatten();
    let targets = links.filter_map(|link| fs::read_link(link.path()).ok());
    targets.filter(|target| target.starts_with(partition)).count()
}

#[test]
fn logs_without_records_have_no_files_and_idle_ones_no_descriptors() {
    let disk = Disk::new(Durability::PageCache);
    let log = disk.create("t", &TopicConfig::default());
    log.assign_epoch(LeaderEpoch(3), 0);
    assert!(log.read(0, 10, 1_000, true).unwrap().is_empty());
    assert!(!disk.partition_path("t").exists());
    append(&log, 3, one_record()).unwrap();
    let open = || open_files(&disk.partition_path("t"));
    if cfg!(all(target_os = "linux", not(feature = "portable"))) {
        assert_eq!(open(), 1, "the log; indexes are written in larger pieces");
        wait_until("it is idle for a while", || log.cool());
        assert_eq!(open(), 0);
    }
    append(&log, 3, one_record()).unwrap();
    assert_eq!(read_all(&log, 0).len(), 2 * one_record().len());
}

#[test]
fn a_cut_that_ends_half_way_takes_the_log_out_of_service() {
    let temp = tempfile::tempdir().unwrap();
    let tape = Tape::record(temp.path());
    let mut disk = Disk::new_in(temp, Durability::PageCache);
    let log = disk.create("t", &TopicConfig { retention_ms: -1, ..TopicConfig::default() });
    append(&log, 0, one_record()).unwrap();
    // The old file is gone, and there is no free descriptor for the new one.
    tape.fail(Fault { kind: Kind::Create, after: 0, errno: Errno::MFILE, is_partial: false });
    assert!(log.truncate_fully(100).is_err());
    assert!(log.is_damaged() && !log.takes_batches(), "what is written now would be lost");
    assert!(disk.dirs().offline().is_empty());

    tape.fail(Fault { kind: Kind::Create, after: 0, errno: Errno::MFILE, is_partial: false });
    assert!(log.begin_repair().is_err());
    log.begin_repair().unwrap();
    log.truncate_fully(100).unwrap();
    let mut next = one_record();
    assign_offset(&mut next, 100, LeaderEpoch(1));
    log.append_copied(&next, None).unwrap();
    log.end_repair().unwrap();
    drop(log);
    disk.crash();
    let log = disk.open().remove(0);
    assert_eq!((log.start_offset(), read_all(&log, 100)), (100, next));
}

#[test]
fn a_first_batch_that_finds_no_room_leaves_no_end_below_the_start() {
    let temp = tempfile::tempdir().unwrap();
    let tape = Tape::record(temp.path());
    let disk = Disk::new_in(temp, Durability::PageCache);
    let log = disk.create("t", &TopicConfig { retention_ms: -1, ..TopicConfig::default() });
    append(&log, 0, one_record()).unwrap();
    log.truncate_fully(100).unwrap();
    // The leader's log starts in the middle of its first batch.
    let mut first = batch(Compression::None, &[(1, 1), (1, 1), (1, 1)]);
    assign_offset(&mut first, 99, LeaderEpoch(1));
    wait_until("it is the write of the batch that fails, and not that of a checkpoint", || {
        tape.fail(Fault { kind: Kind::Write, after: 0, errno: Errno::NOSPC, is_partial: true });
        let failed = log.append_copied(&first, None).is_err();
        if !failed {
            log.truncate_fully(100).unwrap();
        }
        failed
    });
    assert_eq!((log.start_offset(), log.end_offset()), (100, 100));
    log.append_copied(&first, None).unwrap();
    assert_eq!((log.start_offset(), log.end_offset()), (100, 102));
}

#[test]
fn complete_segments_are_synced_though_there_was_no_free_descriptor_at_first() {
    let temp = tempfile::tempdir().unwrap();
    let tape = Tape::record(temp.path());
    let disk = Disk::new_in(temp, Durability::PageCache);
    let log = disk.create("t", &TopicConfig { retention_ms: -1, ..small_config() });
    tape.fail(Fault { kind: Kind::Sync, after: 0, errno: Errno::MFILE, is_partial: false });
    while log.segment_bases().len() < 2 {
        append(&log, 0, one_record()).unwrap();
    }
    wait_until("the recovery point moves on", || log.recovery_point() > 0);
}

/// Without a free descriptor nothing is synced, and nothing that was to be synced is forgotten.
#[test]
fn records_become_durable_though_there_was_no_free_descriptor_at_first() {
    let temp = tempfile::tempdir().unwrap();
    let tape = Tape::record(temp.path());
    let disk = Disk::new_in(temp, Durability::Fsync);
    let log = disk.create("t", &TopicConfig::default());
    tape.fail(Fault { kind: Kind::Sync, after: 0, errno: Errno::MFILE, is_partial: false });
    append(&log, 0, one_record()).unwrap();
    wait_until("the record is durable", || log.durable_end_offset() == 1);
}

#[test]
fn who_finds_no_free_descriptor_has_idle_files_closed() {
    let temp = tempfile::tempdir().unwrap();
    let tape = Tape::record(temp.path());
    let disk = Disk::new_in(temp, Durability::PageCache);
    let (idle, log) = (disk.create("idle", &small_config()), disk.create("t", &small_config()));
    append(&idle, 0, one_record()).unwrap();
    tape.fail(Fault { kind: Kind::Create, after: 0, errno: Errno::MFILE, is_partial: false });
    let error = append(&log, 0, one_record()).unwrap_err();
    assert_eq!(error.code(), ErrorCode::KafkaStorageError);
    let dir = log.dir();
    wait_until("the housekeeper has looked", || {
        !dir.chores.work.lock().is_starved && !dir.starvation.is_under_way()
    });
    assert_eq!(open_files(&disk.partition_path("idle")), 0);
    append(&log, 0, one_record()).unwrap();
}

#[test]
fn what_is_below_the_log_starts_goes_though_one_log_cannot_let_go_of_it() {
    let temp = tempfile::tempdir().unwrap();
    let tape = Tape::record(temp.path());
    let disk = Disk::new_in(temp, Durability::PageCache);
    let config = TopicConfig { retention_ms: -1, ..small_config() };
    let logs = ["a", "b", "c"].map(|topic| disk.create(topic, &config));
    for log in &logs {
        while log.segment_bases().len() < 6 {
            append(log, 0, one_record()).unwrap();
        }
    }
    tape.fail(Fault { kind: Kind::Remove, after: 0, errno: Errno::MFILE, is_partial: false });
    logs.iter().for_each(|log| log.raise_start_offset(log.end_offset()).unwrap());
    wait_until("all are gone", || logs.iter().all(|log| log.segment_bases().len() == 1));
}

/// Whatever recovery would like to write, but can do without.
#[test]
fn a_log_is_recovered_on_a_full_disk() {
    let mut disk = Disk::new(Durability::PageCache);
    let tape = Tape::record(disk.path());
    let log = disk.create("t", &small_config());
    while log.segment_bases().len() < 4 {
        append(&log, 0, batch(Compression::None, &[(log.end_offset(), 300)])).unwrap();
    }
    let (whole, end) = (read_all(&log, 0), log.end_offset());
    drop(log);
    disk.crash();
    for (kind, after) in
        [Kind::Create, Kind::Write].into_iter().flat_map(|kind| (0..9).map(move |n| (kind, n)))
    {
        // All of it is read again.
        let _ = fs::remove_file(disk.path().join("recovery-point-offset-checkpoint"));
        tape.fail(Fault { kind, after, errno: Errno::NOSPC, is_partial: true });
        for _ in 0..2 {
            let log = disk.open().remove(0);
            tape.mend();
            assert!(disk.dirs().offline().is_empty() && !log.is_damaged(), "{kind:?} {after}");
            assert!(read_all(&log, 0) == whole, "{kind:?} {after}");
            for offset in 0..end {
                let found = log.find_by_timestamp(offset, end).unwrap();
                assert_eq!(found.map(|found| found.offset), Some(offset), "{kind:?} {after}");
            }
            drop(log);
            disk.shut_down();
        }
        fs::remove_file(disk.path().join(".kafka_cleanshutdown")).unwrap();
    }
}
