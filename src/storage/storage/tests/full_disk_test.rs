//! Tests that deleting records frees every segment below the log start offset, even on a disk where no file can be
//! created.

use std::path::Path;
use std::sync::Arc;

use super::single_fault_test::try_open;
use super::test_support::{
    Disk, TOPIC_ID, append, batch, idempotent_batch, name, read_all, small_config, wait_until,
};
use crate::metadata::config::{Durability, TopicConfig};
use crate::record::Compression;
use crate::storage::Opener;
use crate::storage::fs::tape::{Crash, Tape};
use crate::storage::{LogDirs, OnDurable, PartitionLog, StorageConfig};

fn config() -> TopicConfig {
    TopicConfig { retention_ms: -1, file_delete_delay_ms: 0, ..small_config() }
}

/// A committed log of `count` segments. Its last batch is the first of producer 7.
fn filled(disk: &Disk, count: usize) -> Arc<PartitionLog> {
    let log = disk.create("t", &config());
    while log.segment_bases().len() < count {
        append(&log, 0, batch(Compression::None, &[(1_000, 400)])).unwrap();
    }
    append(&log, 0, idempotent_batch(7, 0, 2)).unwrap();
    wait_until("it is synced", || log.durable_end_offset() == log.end_offset());
    log.set_high_watermark_checkpoint(log.end_offset());
    log
}

/// The total size in bytes of all segment files, including those that await deletion.
fn segments_size(disk: &Disk) -> u64 {
    let names = disk.files("t").into_iter().filter(|name| name.contains(".log"));
    names
        .filter_map(|name| disk.partition_path("t").join(name).metadata().ok())
        .map(|it| it.len())
        .sum()
}

fn await_empty(disk: &Disk, log: &PartitionLog) {
    wait_until("the space is free", || {
        log.segment_bases() == [log.end_offset()] && segments_size(disk) == 0
    });
}

#[test]
fn a_trim_to_the_end_and_retention_free_the_active_segment() {
    for (is_exhausted, trims) in [(false, true), (true, true), (true, false)] {
        let mut disk = Disk::new(Durability::Fsync);
        let log = filled(&disk, 3);
        let (tape, end) = (Tape::record(disk.path()), log.end_offset());
        tape.set_exhausted(is_exhausted);
        if trims {
            log.raise_start_offset(end).unwrap();
        } else {
            log.update_config(Arc::new(TopicConfig { retention_ms: 1, ..config() }));
        }
        await_empty(&disk, &log);
        assert_eq!(log.durable_start_offset(), end);
        assert!(append(&log, 0, idempotent_batch(7, 0, 2)).unwrap().duplicate);

        tape.set_exhausted(false);
        let snapshot = format!("{end:020}.snapshot");
        wait_until("the producers are stored", || disk.files("t").contains(&snapshot));
        disk.crash();
        drop((log, tape));
        let log = &disk.open()[0];
        assert_eq!((log.start_offset(), log.end_offset(), log.is_damaged()), (end, end, false));
        assert!(append(log, 0, idempotent_batch(7, 0, 2)).unwrap().duplicate);
    }
}

#[test]
fn a_start_frees_an_active_segment_that_is_below_the_log_start() {
    let mut disk = Disk::new(Durability::Fsync);
    let log = filled(&disk, 1);
    let end = log.end_offset();
    disk.shut_down();
    drop(log);
    // As an earlier release leaves it after a trim.
    std::fs::remove_file(disk.path().join(".lock")).unwrap();
    std::fs::remove_file(disk.path().join(".kafka_cleanshutdown")).unwrap();
    let checkpoint = disk.path().join("log-start-offset-checkpoint");
    std::fs::write(checkpoint, format!("0\n1\nt 0 {end}\n")).unwrap();
    let log = &disk.open()[0];
    log.update_config(Arc::new(config()));
    await_empty(&disk, log);
}

#[test]
fn a_segment_that_is_being_read_is_not_reused() {
    let disk = Disk::new(Durability::Fsync);
    let log = filled(&disk, 1);
    let (expected, end) = (read_all(&log, 0), log.end_offset());
    let slice = log.read(0, end, 1 << 20, true).unwrap();
    let tape = Tape::record(disk.path());
    tape.set_exhausted(true);
    log.raise_start_offset(end).unwrap();
    wait_until("the log start is durable", || log.durable_start_offset() == end);
    assert!(log.drop_below_start().is_err());
    let mut bytes = Vec::new();
    slice.read_into(&mut bytes).unwrap();
    assert_eq!(bytes, expected);
    drop(slice);
    await_empty(&disk, &log);
}

fn reopen(path: &Path, crash: Crash) -> (LogDirs, Vec<Arc<PartitionLog>>) {
    if matches!(crash, Crash::Killed) {
        return try_open(&[path]).unwrap();
    }
    let on_durable: OnDurable = Arc::new(|_| {});
    let config = StorageConfig::test_min(path, Durability::Fsync);
    LogDirs::open(
        StorageConfig { opener: Opener::Broker { kept_page_cache: false }, ..config },
        on_durable,
    )
    .unwrap()
}

#[test]
fn no_crash_during_a_trim_without_room_damages_the_log_or_undoes_a_finished_trim() {
    for journal_size in [0, 1 << 20] {
        let temp = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
        let mut disk = Disk::new_in_unopened(temp, Durability::Fsync);
        disk.journal_size = journal_size;
        disk.open();
        let log = filled(&disk, 2);
        let (tape, end) = (Tape::record(disk.path()), log.end_offset());
        tape.set_exhausted(true);
        let from = tape.len();
        log.raise_start_offset(end).unwrap();
        wait_until("the log start is durable", || log.durable_start_offset() == end);
        let trimmed = tape.len();
        await_empty(&disk, &log);
        append(&log, 0, batch(Compression::None, &[(1_000, 10)])).unwrap();
        wait_until("it is synced", || log.durable_end_offset() > end);
        let appended = tape.len();
        for len in from..=appended {
            for crash in [Crash::Killed, Crash::PowerLost, Crash::Reordered(len as u64)] {
                let after =
                    tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
                tape.restore(len, crash, after.path());
                let (_dirs, logs) = reopen(after.path(), crash);
                let (log, at) = (&logs[0], format!("{crash:?} at {len}, journal {journal_size}"));
                assert_eq!(log.damage_reason(), None, "{at}");
                assert!(
                    log.start_offset() == end || (log.start_offset() == 0 && len < trimmed),
                    "{at}"
                );
                assert!(log.end_offset() >= end + i64::from(len == appended), "{at}");
                read_all(log, log.start_offset());
            }
        }
    }
}

#[test]
fn records_are_not_set_aside_into_the_reserved_space() {
    let temp = tempfile::tempdir().unwrap();
    let free = crate::storage::Space::of(temp.path()).unwrap().free;
    // Followers may write down to a quarter of it.
    let min_free = Some(2 * free);
    let settings =
        StorageConfig { min_free, ..StorageConfig::test_min(temp.path(), Durability::Fsync) };
    let (dirs, _) = LogDirs::open(settings, Arc::new(|_| {})).unwrap();
    let log = dirs.create(&name("t", 0), TOPIC_ID, Arc::new(config())).unwrap();
    let mut bytes = batch(Compression::None, &[(1_000, 400)]);
    crate::record::assign_offset(&mut bytes, 0, crate::types::LeaderEpoch(0));
    log.append_copied(&bytes, None).unwrap();
    let refused = log.save_tail(0).unwrap_err();
    assert!(refused.is_full() && refused.to_string().contains("log.dirs.min.free"), "{refused}");
    assert!(log.set_tail_aside(0).is_err());
    assert_eq!(log.end_offset(), 1);
    let mut names = std::fs::read_dir(temp.path()).unwrap().map(|it| it.unwrap().file_name());
    assert!(!names.any(|name| name.to_string_lossy().ends_with("-stray")));
}
