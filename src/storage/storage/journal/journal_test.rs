//! What the journal promises: acknowledged records survive a power loss, and nothing that was removed comes back.

mod full_disk_test;

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::RwLock;
use rustix::io::Errno;
use tempfile::TempDir;

use super::super::compaction::testing::{
    append_raw, batch_of, compact, compacted, settle, without_thread,
};
use super::super::fs::tape::{Crash, Fault, Kind, Tape};
use super::super::start::Opener;
use super::super::{LogDirs, OnDurable, PartitionLog, RecoveredLogs, StorageConfig};
use super::{JOURNAL, StoredJournal, find_lacks};
use crate::metadata::config::{Durability, TopicConfig};
use crate::record::{BatchBuilder, Compression};
use crate::storage::tests::test_support::{
    TOPIC_ID, append, batch, name, read_all, small_config, wait_until,
};
use crate::types::random::Seeded;
use crate::types::{BrokerEpoch, TopicId, Uuid};

const SMALL: u64 = 32 << 10;
/// A journal size that no test fills, so that no checkpoint begins.
const AMPLE: u64 = 512 << 10;

fn temp() -> TempDir {
    tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap()
}

fn open(root: &Path, size: u64, kept: bool, on_durable: &OnDurable) -> (LogDirs, RecoveredLogs) {
    let config = StorageConfig {
        dirs: vec![root.join("a"), root.join("b")],
        compaction: without_thread(),
        ..StorageConfig::test_min(root, Durability::Fsync)
    };
    LogDirs::open(
        StorageConfig {
            opener: Opener::Broker { kept_page_cache: kept },
            journal_bytes: size,
            ..config
        },
        on_durable.clone(),
    )
    .unwrap()
}

fn reopen(root: &Path) -> (LogDirs, RecoveredLogs) {
    let on_durable: OnDurable = Arc::new(|_| {});
    let opened = open(root, SMALL, false, &on_durable);
    assert_eq!(opened.0.offline().len(), 0);
    opened
}

/// A test node with two log directories, whose file operations are recorded on a `Tape`. New logs go to the first
/// directory.
struct Node {
    dirs: LogDirs,
    tape: Tape,
    temp: TempDir,
    /// Lets a test pause the thread that syncs segments: while this lock is held for writing, that thread blocks when
    /// it next reports records as durable.
    gate: Arc<RwLock<()>>,
}

impl Node {
    fn new(size: u64) -> Self {
        let (temp, gate) = (temp(), Arc::new(RwLock::new(())));
        ["a", "b"].iter().for_each(|dir| fs::create_dir(temp.path().join(dir)).unwrap());
        let (tape, passed) = (Tape::record(temp.path()), Arc::clone(&gate));
        let on_durable: OnDurable = Arc::new(move |_| {
            if std::thread::current().name() == Some("log-syncer") {
                drop(passed.read());
            }
        });
        Self { dirs: open(temp.path(), size, false, &on_durable).0, tape, temp, gate }
    }

    fn create_as(&self, partition: i32, id: TopicId, config: TopicConfig) -> Arc<PartitionLog> {
        self.dirs.prefer(name("t", partition), &self.temp.path().join("a")).unwrap();
        let config = Arc::new(TopicConfig { retention_ms: -1, ..config });
        self.dirs.create(&name("t", partition), id, config).unwrap()
    }

    fn create(&self, partition: i32) -> Arc<PartitionLog> {
        self.create_as(partition, TOPIC_ID, TopicConfig::default())
    }

    fn after(&self, crash: Crash) -> TempDir {
        self.at(self.tape.len(), crash)
    }

    fn at(&self, len: usize, crash: Crash) -> TempDir {
        let target = temp();
        self.tape.restore(len, crash, target.path());
        target
    }

    /// Asserts that the logs hold exactly `expected` after any kind of crash at this moment.
    fn assert_recovers(&self, expected: &[Vec<u8>]) {
        let reordered = (0..10).map(Crash::Reordered);
        for crash in [Crash::PowerLost, Crash::Killed].into_iter().chain(reordered) {
            let crashed = self.after(crash);
            assert!(contents(crashed.path()) == expected, "{crash:?}");
            assert!(!reports_loss(crashed.path()), "{crash:?}");
        }
    }
}

fn contents(root: &Path) -> Vec<Vec<u8>> {
    let (_dirs, logs) = reopen(root);
    logs.iter().map(|log| read_all(log, log.start_offset())).collect()
}

fn reports_loss(root: &Path) -> bool {
    root.join("a").join(JOURNAL).with_added_extension("stray").exists()
}

fn write(log: &PartitionLog, epoch: i32, size: usize) {
    append(log, epoch, batch(Compression::None, &[(1_000 + log.end_offset(), size)])).unwrap();
    acknowledged(log);
}

fn acknowledged(log: &PartitionLog) {
    wait_until("it is durable", || log.durable_end_offset() == log.end_offset());
}

#[test]
fn small_appends_are_durable_through_the_journal_alone() {
    let node = Node::new(AMPLE);
    let logs: Vec<_> = (0..20).map(|partition| node.create(partition)).collect();
    (0..3).for_each(|_| logs.iter().for_each(|log| write(log, 0, 100)));
    node.assert_recovers(&logs.iter().map(|log| read_all(log, 0)).collect::<Vec<_>>());

    let crashed = node.after(Crash::PowerLost);
    let journal = StoredJournal::find(&crashed.path().join("a")).unwrap().unwrap();
    let lacks = find_lacks(&journal, false).unwrap();
    assert_eq!(lacks.iter().map(|lack| lack.records).collect::<Vec<_>>(), [3; 20]);
    logs[0].set_high_watermark_checkpoint(3);
    assert_eq!(logs[0].recovery_point(), 0, "recovery may trust only synced segments");
}

#[test]
fn producers_survive_a_trim_of_records_that_only_the_journal_has() {
    for (start, is_rolled) in [(1, false), (2, false), (2, true)] {
        let node = Node::new(AMPLE);
        let log = node.create(0);
        for producer_id in [1, 2] {
            let mut builder = BatchBuilder::new(Compression::None);
            builder.set_producer(producer_id, 0, 0);
            builder.push(1_000, None, Some(b"v"), &[]);
            append(&log, 0, builder.build()).unwrap();
            acknowledged(&log);
        }
        let first = node.tape.len();
        log.set_high_watermark_checkpoint(2);
        if is_rolled {
            log.roll_active().unwrap();
        }
        log.raise_start_offset(start).unwrap();
        let is_trimmed = || log.durable_start_offset() == start && log.segment_bases().len() == 1;
        wait_until("the trim is on disk", is_trimmed);
        for len in first..=node.tape.len() {
            for crash in [Crash::PowerLost, Crash::Reordered(1), Crash::Reordered(2)] {
                let crashed = node.at(len, crash);
                let (_dirs, logs) = reopen(crashed.path());
                let found = (logs[0].producers().len(), logs[0].end_offset(), logs[0].is_damaged());
                assert_eq!(found, (2, 2, false), "{start}, {is_rolled}: {crash:?} at {len}");
                assert!(!reports_loss(crashed.path()));
            }
        }
    }
}

#[test]
fn large_appends_are_written_once() {
    let node = Node::new(AMPLE);
    let log = node.create(0);
    write(&log, 0, 100);
    (0..5).for_each(|_| write(&log, 0, 64 << 10));
    write(&log, 0, 100);
    let written = log.dir().journal.figures.written_bytes.load(Ordering::Relaxed);
    assert!((200..=2 * 4096).contains(&written), "{written}");
    node.assert_recovers(&[read_all(&log, 0)]);
}

#[test]
fn no_crash_loses_acknowledged_records_while_the_journal_wraps() {
    let (node, mut random) = (Node::new(SMALL), Seeded(1));
    let logs: Vec<_> = (0..3).map(|it| node.create_as(it, TOPIC_ID, small_config())).collect();
    let figures = Arc::clone(&logs[0].dir().journal.figures);
    let mut moments = Vec::new();
    while figures.written_bytes.load(Ordering::Relaxed) < 3 * SMALL {
        write(&logs[random.below(3)], 0, 50 + random.below(900));
        moments.push((node.tape.len(), logs.iter().map(|it| it.end_offset()).collect::<Vec<_>>()));
    }
    assert!(figures.checkpoints.load(Ordering::Relaxed) >= 2);
    assert_eq!(fs::metadata(node.temp.path().join("a").join(JOURNAL)).unwrap().len(), SMALL);
    let whole: Vec<_> = logs.iter().map(|log| read_all(log, 0)).collect();
    for round in 0..60 {
        let (len, ends) = &moments[random.below(moments.len())];
        let len = (len + random.below(6)).min(node.tape.len());
        let crash = [Crash::PowerLost, Crash::Reordered(random.number())][round % 2];
        let crashed = node.at(len, crash);
        let (_dirs, found) = reopen(crashed.path());
        for (index, &end) in ends.iter().enumerate().filter(|(_, end)| **end > 0) {
            let log = found.iter().find(|it| it.name() == logs[index].name()).unwrap();
            assert!(log.end_offset() >= end, "{crash:?} at {len}: {log:?} instead of {end}");
            assert!(whole[index].starts_with(&read_all(log, 0)), "{crash:?} at {len}");
        }
        assert!(!reports_loss(crashed.path()), "{crash:?} at {len}");
    }
}

#[test]
fn truncated_records_do_not_come_back() {
    let node = Node::new(AMPLE);
    let log = node.create(0);
    (0..4).for_each(|_| write(&log, 0, 100));
    log.truncate_to(1).unwrap();
    // Of the same size, so that the old third record would continue the log.
    write(&log, 1, 100);
    node.assert_recovers(&[read_all(&log, 0)]);
    write(&log, 1, 100);
    node.assert_recovers(&[read_all(&log, 0)]);
}

#[test]
fn a_recreated_partition_gets_no_records_of_the_deleted_one() {
    for topic_id in [TOPIC_ID, Uuid([8; 16])] {
        let node = Node::new(AMPLE);
        let (old, other) = (node.create(0), node.create(1));
        (0..4).for_each(|_| write(&old, 0, 100));
        node.dirs.delete(&old);
        write(&other, 0, 100);
        // Its directory is renamed on disk from here on.
        other.dir().write_recovery_points().unwrap();
        node.assert_recovers(&[read_all(&other, 0)]);
        let new = node.create_as(0, topic_id, TopicConfig::default());
        write(&new, 1, 100);
        node.assert_recovers(&[read_all(&new, 0), read_all(&other, 0)]);
    }
}

#[test]
fn compacted_segments_are_not_overwritten_even_without_checkpoints() {
    let node = Node::new(AMPLE);
    let log = node.create_as(0, TOPIC_ID, compacted(600));
    for index in 0..30 {
        let pair = (Some(&[b"a", b"b"][index % 2][..]), Some(&b"value"[..]));
        append_raw(&log, batch_of(Compression::None, 1_000, None, &[pair]));
        acknowledged(&log);
    }
    settle(&log);
    let size = log.size();
    compact(&log, 2_000);
    assert!(log.size() < size);
    let crashed = node.after(Crash::PowerLost);
    for file in ["kontiki-manifest", "recovery-point-offset-checkpoint"] {
        fs::remove_file(crashed.path().join("a").join(file)).unwrap();
    }
    assert!(contents(crashed.path()) == [read_all(&log, 0)]);
    assert!(!reports_loss(crashed.path()));
}

#[test]
fn a_log_that_moves_away_and_back_takes_its_journaled_records_along() {
    let node = Node::new(AMPLE);
    node.dirs.set_move_rate(u64::MAX);
    let log = node.create(0);
    for (epoch, dir) in [(0, "b"), (1, "a")] {
        log.truncate_to(1).unwrap();
        (0..3).for_each(|_| write(&log, epoch, 100));
        let (from, to) = (log.path(), node.temp.path().join(dir));
        node.dirs.move_log(&log, &to).unwrap();
        wait_until("it has moved", || log.dir().path == to && !from.exists());
        (0..3).for_each(|_| write(&log, epoch, 100));
        node.assert_recovers(&[read_all(&log, 0)]);
    }
}

#[test]
fn a_torn_last_frame_is_dropped_and_any_other_damage_is_reported() {
    let node = Node::new(AMPLE);
    let log = node.create(0);
    (0..3).for_each(|_| write(&log, 0, 100));
    let journal = StoredJournal::find(&node.temp.path().join("a")).unwrap().unwrap();
    let frames: Vec<usize> = journal.entries().map(|(_, position, _)| position).collect();
    let flip = |at: usize| move |bytes: &mut Vec<u8>| bytes[at + 150] ^= 1;
    let check = |spoil: &dyn Fn(&mut Vec<u8>), end: i64, is_loss: bool| {
        let crashed = node.after(Crash::PowerLost);
        let [path, life] = [JOURNAL, "kontiki-life"].map(|it| crashed.path().join("a").join(it));
        let mut bytes = fs::read(&path).unwrap();
        spoil(&mut bytes);
        fs::write(&path, bytes).unwrap();
        // As if the power had failed before the housekeeper noted any frame.
        let lock = crashed.path().join("a/.lock");
        let note = fs::read_to_string(&lock).unwrap();
        fs::write(lock, note.split(' ').take(3).collect::<Vec<_>>().join(" ")).unwrap();
        fs::write(&life, "a crash loses nothing").unwrap();
        let found = reopen(crashed.path()).1.first().map_or(0, |log| log.end_offset());
        assert_eq!((found, reports_loss(crashed.path()), life.exists()), (end, is_loss, !is_loss));
    };
    check(&flip(frames[2]), 2, false);
    check(&flip(frames[1]), 1, true);
    check(&|bytes| frames[1..].iter().for_each(|&at| flip(at)(bytes)), 1, true);
    check(&|bytes| bytes.truncate(frames[2]), 2, true);
    check(&|bytes| bytes.fill(0), 0, true);
}

#[test]
fn the_loss_of_the_last_frames_is_reported_once_the_lock_file_notes_them() {
    let node = Node::new(AMPLE);
    let log = node.create(0);
    (0..3).for_each(|_| write(&log, 0, 100));
    log.dir().write_recovery_points().unwrap();
    node.assert_recovers(&[read_all(&log, 0)]);
    for kept in [1, 2] {
        let crashed = node.after(Crash::PowerLost);
        let journal = StoredJournal::find(&crashed.path().join("a")).unwrap().unwrap();
        let mut bytes = fs::read(&journal.path).unwrap();
        bytes[journal.entries().nth(kept).unwrap().1..].fill(0);
        fs::write(&journal.path, bytes).unwrap();
        drop(reopen(crashed.path()));
        assert!(reports_loss(crashed.path()), "{kept} frames are left");
    }
}

#[test]
fn journaled_bytes_are_written_back_before_a_checkpoint_but_do_not_count_as_synced() {
    let node = Node::new(AMPLE);
    let log = node.create(0);
    (0..5).for_each(|_| write(&log, 0, 16_000));
    wait_until("only the last page is left", || log.unwritten_backlog() == 4 << 10);
    assert_eq!(log.journal_backlog(), log.size());
    node.assert_recovers(&[read_all(&log, 0)]);
}

#[test]
fn a_checkpoint_writes_a_large_backlog_in_steps_whatever_log_comes_first() {
    const SIZE: u64 = 2 << 20;
    let node = Node::new(SIZE);
    let [first, large, busy, deleted] = [0, 1, 2, 3].map(|partition| node.create(partition));
    let dir = busy.dir();
    (0..10).for_each(|_| write(&first, 0, 16_000));
    let size = || fs::metadata(dir.path.join(JOURNAL)).unwrap().len();
    wait_until("the journal has grown", || size() == SIZE);
    let _stopped = node.gate.write();
    write(&large, 0, 64 << 10);
    (0..30).for_each(|_| write(&busy, 0, 16_000));
    write(&deleted, 0, 100);
    node.dirs.delete(&deleted);
    let (checkpoint, on_durable): (_, OnDurable) =
        (dir.journal.begin_checkpoint(&dir).unwrap(), Arc::new(|_| {}));
    let checkpoint = super::syncer::advance(&dir, checkpoint, &on_durable).expect("a first step");
    assert_eq!(busy.unwritten_backlog(), busy.size() - (384 << 10));
    assert!(super::syncer::advance(&dir, checkpoint, &on_durable).is_none());
    assert_eq!(busy.journal_backlog(), 0);
}

#[cfg(all(target_os = "linux", not(feature = "portable")))]
#[test]
fn a_deleted_log_is_closed_before_its_files_are_removed() {
    let node = Node::new(AMPLE);
    let config = TopicConfig { file_delete_delay_ms: 0, ..TopicConfig::default() };
    let (log, other) = (node.create_as(0, TOPIC_ID, config), node.create(1));
    let _stopped = node.gate.write();
    write(&other, 0, 64 << 10);
    append(&log, 0, batch(Compression::None, &[(1_000, 600 << 10)])).unwrap();
    let name = log.path().canonicalize().unwrap().to_string_lossy().into_owned();
    let is_segment = |open: &str| open.starts_with(&name) && open.contains(".log");
    let is_open = || {
        let descriptors = fs::read_dir("/proc/self/fd").unwrap().flatten();
        descriptors
            .filter_map(|fd| fd.path().read_link().ok())
            .any(|it| is_segment(&it.to_string_lossy()))
    };
    assert!(is_open());
    node.dirs.delete(&log);
    let is_left = |entry: fs::DirEntry| entry.file_name().to_string_lossy().starts_with("t-0");
    wait_until("it is removed", || !fs::read_dir(&log.dir().path).unwrap().flatten().any(is_left));
    assert!(!is_open());
}

#[test]
fn a_stale_journal_never_replaces_valid_batches() {
    let node = Node::new(AMPLE);
    let log = node.create(0);
    (0..3).for_each(|_| write(&log, 0, 100));
    let stale = fs::read(node.temp.path().join("a").join(JOURNAL)).unwrap();
    log.truncate_to(1).unwrap();
    write(&log, 1, 100);
    let crashed = node.after(Crash::Killed);
    fs::write(crashed.path().join("a").join(JOURNAL), stale).unwrap();
    assert!(contents(crashed.path()) == [read_all(&log, 0)]);
    assert!(reports_loss(crashed.path()));
}

#[test]
fn the_directory_names_its_journal_until_a_clean_stop_or_a_replay() {
    let is_marked = |root: &Path| {
        let read = |file| fs::read_to_string(root.join("a").join(file)).unwrap();
        let has_old_version = read("meta.properties").ends_with("\nversion=1\n");
        [
            !has_old_version,
            read(".lock").split(' ').count() > 2,
            root.join("a").join(JOURNAL).exists(),
        ]
    };
    let node = Node::new(AMPLE);
    let log = node.create(0);
    assert_eq!(is_marked(node.temp.path()), [false; 3]);
    write(&log, 0, 100);
    for lost in ["meta.properties", ".lock"] {
        let crashed = node.after(Crash::PowerLost);
        assert_eq!(is_marked(crashed.path()), [true; 3]);
        fs::remove_file(crashed.path().join("a").join(lost)).unwrap();
        assert!(contents(crashed.path()) == [read_all(&log, 0)], "without {lost}");
        assert_eq!(is_marked(crashed.path()), [false; 3]);
    }
    let from = node.tape.len();
    node.dirs.shut_down(BrokerEpoch(1));
    assert_eq!(is_marked(node.after(Crash::PowerLost).path()), [false; 3]);
    for len in from..=node.tape.len() {
        let crashed = node.at(len, Crash::Reordered(len as u64));
        assert!(contents(crashed.path()) == [read_all(&log, 0)], "at {len}");
        assert!(!reports_loss(crashed.path()), "at {len}");
    }
}

#[test]
fn a_power_loss_during_the_replay_loses_nothing() {
    let node = Node::new(AMPLE);
    let log = node.create_as(0, TOPIC_ID, small_config());
    (0..8).for_each(|_| write(&log, 0, 300));
    let crashed = node.after(Crash::PowerLost);
    let tape = Tape::record(crashed.path());
    let from = tape.len();
    drop(reopen(crashed.path()));
    for len in from..=tape.len() {
        for crash in [Crash::PowerLost, Crash::Reordered(len as u64)] {
            let again = temp();
            tape.restore(len, crash, again.path());
            assert!(contents(again.path()) == [read_all(&log, 0)], "{crash:?} at {len}");
            assert!(!reports_loss(again.path()), "{crash:?} at {len}");
        }
    }
}

#[test]
fn a_full_journal_holds_acknowledgements_back_and_still_allows_truncation() {
    let node = Node::new(SMALL);
    let (log, large) = (node.create(0), node.create(1));
    let figures = Arc::clone(&log.dir().journal.figures);
    let stopped = node.gate.write();
    write(&large, 0, 64 << 10);
    let overflows = || figures.overflows.load(Ordering::Relaxed);
    while overflows() == 0 {
        append(&log, 0, batch(Compression::None, &[(1_000, 10)])).unwrap();
        wait_until("it is flushed", || overflows() > 0 || log.flushed_offset() == log.end_offset());
    }
    assert_eq!(log.durable_end_offset(), log.end_offset() - 1);
    assert!(figures.used_bytes.load(Ordering::Relaxed) < SMALL);
    log.truncate_to(2).unwrap();
    assert!(figures.used_bytes.load(Ordering::Relaxed) <= SMALL / 4, "it was emptied");
    drop(stopped);
    (0..3).for_each(|_| write(&log, 1, 10));
    node.assert_recovers(&[read_all(&log, 0), read_all(&large, 0)]);
}

#[test]
fn after_a_failed_frame_nothing_is_acknowledged() {
    for (kind, errno) in [(Kind::Sync, Errno::IO), (Kind::Write, Errno::IO)] {
        let node = Node::new(AMPLE);
        let log = node.create(0);
        write(&log, 0, 100);
        let first = read_all(&log, 0);
        // The segment is written first.
        let after = usize::from(kind == Kind::Write);
        node.tape.fail(Fault { kind, after, errno, is_partial: false });
        append(&log, 0, batch(Compression::None, &[(1_000, 100)])).unwrap();
        wait_until("the directory is offline", || !node.dirs.offline().is_empty());
        assert_eq!(log.durable_end_offset(), 1);
        assert!(contents(node.after(Crash::PowerLost).path()) == [first]);
    }
}

/// `make portable-test` also runs this test without `syncfs`, which would hide a file that is left unsynced.
#[test]
fn records_that_only_the_page_cache_has_are_synced_before_their_damaged_journal_goes() {
    let Node { dirs, tape, temp: root, .. } = Node::new(AMPLE);
    let dir = root.path().join("a");
    dirs.prefer(name("t", 0), &dir).unwrap();
    let log = dirs.create(&name("t", 0), TOPIC_ID, Arc::new(TopicConfig::default())).unwrap();
    (0..3).for_each(|_| write(&log, 0, 100));
    let records = read_all(&log, 0);
    drop((log, dirs));
    super::fs::create(&dir.join(JOURNAL)).and_then(|file| super::fs::sync(&file, &dir)).unwrap();
    let expected = super::super::expectation::Expectation::read(&dir, None, true).unwrap();
    assert_eq!(super::recover(&expected, None).unwrap().loss, None);
    let crashed = temp();
    tape.restore(tape.len(), Crash::PowerLost, crashed.path());
    assert!(contents(crashed.path()) == [records]);
}

/// After a failed sync, the page cache still shows bytes that never reached the disk.
#[test]
fn a_restart_writes_journaled_records_again_after_a_failed_sync() {
    let Node { dirs, tape, temp: root, .. } = Node::new(AMPLE);
    dirs.prefer(name("t", 0), &root.path().join("a")).unwrap();
    let log = dirs.create(&name("t", 0), TOPIC_ID, Arc::new(TopicConfig::default())).unwrap();
    write(&log, 0, 100);
    let first = read_all(&log, 0);
    tape.fail(Fault { kind: Kind::Sync, after: 0, errno: Errno::IO, is_partial: false });
    append(&log, 0, batch(Compression::None, &[(1_000, 64 << 10)])).unwrap();
    wait_until("the directory is offline", || !dirs.offline().is_empty());
    drop((log, dirs));
    let on_durable: OnDurable = Arc::new(|_| {});
    drop(open(root.path(), AMPLE, true, &on_durable));
    let crashed = temp();
    tape.restore(tape.len(), Crash::PowerLost, crashed.path());
    let segment = fs::read(crashed.path().join("a/t-0/00000000000000000000.log")).unwrap();
    assert!(segment.starts_with(&first));
}

#[test]
fn a_lost_void_entry_does_not_let_old_records_overwrite_synced_ones() {
    let node = Node::new(AMPLE);
    let log = node.create(0);
    (0..6).for_each(|_| write(&log, 0, 100));
    log.truncate_to(1).unwrap();
    // A small append would be journaled instead, if the sync after the truncation came first.
    write(&log, 1, 64 << 10);
    log.set_high_watermark_checkpoint(2);
    assert_eq!(log.recovery_point(), 2);
    log.dir().write_recovery_points().unwrap();
    write(&node.create(1), 0, 100);
    let crashed = node.after(Crash::PowerLost);
    let journal = StoredJournal::find(&crashed.path().join("a")).unwrap().unwrap();
    let void = journal.entries().find(|(_, _, entry)| matches!(entry, super::Entry::Void(_)));
    let mut bytes = fs::read(&journal.path).unwrap();
    bytes[void.unwrap().1 + 60] ^= 1;
    fs::write(&journal.path, bytes).unwrap();
    assert!(contents(crashed.path())[0] == read_all(&log, 0));
    assert!(reports_loss(crashed.path()));
}

#[test]
fn the_journal_is_kept_while_the_disk_of_a_linked_partition_is_not_mounted() {
    let node = Node::new(AMPLE);
    let log = node.create(0);
    write(&log, 0, 64 << 10);
    write(&log, 0, 100);
    let crashed = node.after(Crash::PowerLost);
    let [link, away, mount] = ["a/t-0", "away", "mount"].map(|it| crashed.path().join(it));
    fs::rename(&link, &away).unwrap();
    std::os::unix::fs::symlink(&mount, &link).unwrap();
    let on_durable: OnDurable = Arc::new(|_| {});
    assert_eq!(open(crashed.path(), SMALL, false, &on_durable).0.offline().len(), 1);
    fs::rename(&away, &mount).unwrap();
    assert!(contents(crashed.path()) == [read_all(&log, 0)]);
}

/// If a checkpoint wrote back a log in another directory, it would attribute that directory's write errors to its own.
#[test]
fn a_checkpoint_writes_back_nothing_in_another_directory() {
    let node = Node::new(AMPLE);
    let log = node.create(0);
    write(&log, 0, 1_000);
    node.dirs.prefer(name("t", 1), &node.temp.path().join("b")).unwrap();
    let other = node.dirs.create(&name("t", 1), TOPIC_ID, Arc::default()).unwrap();
    assert!(log.next_write_back(&other.dir(), 100).is_none());
    assert_eq!(log.next_write_back(&log.dir(), 100).map(|(_, range)| range), Some(0..100));
}

#[test]
fn a_journal_is_replayed_though_both_files_that_name_it_are_lost() {
    let node = Node::new(AMPLE);
    let log = node.create(0);
    write(&log, 0, 100);
    let crashed = node.after(Crash::PowerLost);
    for lost in ["meta.properties", ".lock"] {
        fs::remove_file(crashed.path().join("a").join(lost)).unwrap();
    }
    let seen_by_tools = StoredJournal::find(&crashed.path().join("a")).unwrap().unwrap();
    assert_eq!(find_lacks(&seen_by_tools, false).unwrap()[0].records, 1);
    assert!(contents(crashed.path()) == [read_all(&log, 0)]);
}

#[test]
fn a_journal_that_is_removed_under_a_running_node_is_replaced_at_the_next_checkpoint() {
    let node = Node::new(AMPLE);
    let log = node.create(0);
    (0..3).for_each(|_| write(&log, 0, 100));
    let dir = log.dir();
    super::fs::remove_if_exists(&dir.path.join(JOURNAL)).unwrap();
    super::syncer::checkpoint_by(&dir, crate::types::time::now());
    wait_until("it has ended", || dir.journal.figures.checkpoints.load(Ordering::Relaxed) == 1);
    write(&log, 0, 100);
    node.assert_recovers(&[read_all(&log, 0)]);
}
