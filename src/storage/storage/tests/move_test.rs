//! Moving logs between the directories of a broker.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use rustix::io::Errno;

use super::test_support::*;
use crate::metadata::config::{Durability, TopicConfig};
use crate::record::Compression;
use crate::storage::fs::tape::{Fault, Kind, Tape};
use crate::storage::log::Move;
use crate::storage::{Error, LogDirs, MoveRefusal, PartitionLog, RecoveredLogs, StorageConfig};
use crate::types::BrokerEpoch;

fn config(temp: &Path) -> StorageConfig {
    StorageConfig {
        dirs: ["a", "b"].map(|dir| temp.join(dir)).to_vec(),
        ..StorageConfig::test_min(temp, Durability::Fsync)
    }
}

fn try_open(temp: &Path) -> Result<(LogDirs, RecoveredLogs), Error> {
    LogDirs::open(config(temp), Arc::new(|_| {}))
}

fn open(temp: &Path, bytes_per_second: u64) -> (LogDirs, RecoveredLogs) {
    let (dirs, logs) = try_open(temp).unwrap();
    dirs.set_move_rate(bytes_per_second);
    (dirs, logs)
}

/// In directory `a`.
fn filled(dirs: &LogDirs, temp: &Path) -> Arc<PartitionLog> {
    dirs.prefer(name("t", 0), &temp.join("a")).unwrap();
    let config = TopicConfig { retention_ms: -1, ..small_config() };
    let log = dirs.create(&name("t", 0), TOPIC_ID, Arc::new(config)).unwrap();
    for index in 0..40 {
        append(&log, index / 10, batch(Compression::None, &[(1_000, 300)])).unwrap();
    }
    wait_until("all is durable", || log.durable_end_offset() == log.end_offset());
    log
}

fn is_in(log: &PartitionLog, dir: &Path) -> bool {
    log.path() == dir.join("t-0")
}

/// Whether nothing is on its way to another directory.
fn is_at_rest(dirs: &LogDirs) -> bool {
    dirs.describe().iter().flat_map(|dir| &dir.logs).all(|log| log.future_lag.is_none())
}

#[test]
fn a_log_moves_while_it_is_written_cut_and_read_and_is_whole_after_a_crash_and_a_shutdown() {
    let temp = tempfile::tempdir().unwrap();
    let (a, b) = (temp.path().join("a"), temp.path().join("b"));
    let (dirs, _) = open(temp.path(), u64::MAX);
    let log = filled(&dirs, temp.path());
    let done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for round in 0..20_000 {
                if done.load(Ordering::Relaxed) {
                    break;
                }
                append(&log, 10 + round, batch(Compression::None, &[(1_000, 200)])).unwrap();
                // Each cut has the copy begin again.
                if round < 50 && round % 7 == 0 {
                    log.truncate_to(log.end_offset() - 1).unwrap();
                }
                let end = log.end_offset();
                assert!(!read_all(&log, end - 5).is_empty());
                std::thread::sleep(std::time::Duration::from_millis(1));
            }
        });
        for to in [&b, &a, &b] {
            dirs.move_log(&log, to).unwrap();
            wait_until("it has moved", || is_in(&log, to));
        }
        done.store(true, Ordering::Relaxed);
    });
    wait_until("all is durable", || log.durable_end_offset() == log.end_offset());
    assert!(!a.join("t-0").exists());
    let (content, end) = (read_all(&log, 0), log.end_offset());
    let epochs = log.end_offset_for_epoch(crate::types::LeaderEpoch(2));
    drop((log, dirs));

    let (dirs, mut logs) = open(temp.path(), u64::MAX);
    let log = logs.remove(0);
    assert!(is_in(&log, &b) && logs.is_empty());
    assert_eq!((read_all(&log, 0) == content, log.end_offset()), (true, end));
    assert_eq!(log.end_offset_for_epoch(crate::types::LeaderEpoch(2)), epochs);
    log.update_config(Arc::new(TopicConfig { retention_ms: -1, ..small_config() }));
    append(&log, 1_000_000, batch(Compression::None, &[(1_000, 200)])).unwrap();
    dirs.shut_down(BrokerEpoch(1));
    drop((log, logs, dirs));
    let (_, logs) = open(temp.path(), u64::MAX);
    assert_eq!(logs[0].end_offset(), end + 1);
}

#[test]
fn a_log_has_moved_though_the_directory_that_it_left_cannot_be_synced() {
    for errno in [Errno::MFILE, Errno::IO] {
        let temp = tempfile::tempdir().unwrap();
        let (a, b) = (temp.path().join("a"), temp.path().join("b"));
        std::fs::create_dir(&a).unwrap();
        let tape = Tape::record(&a);
        let (dirs, _) = open(temp.path(), u64::MAX);
        let log = filled(&dirs, temp.path());
        let fault = Fault { kind: Kind::Sync, after: 0, errno, is_partial: false };
        tape.fail_once_renamed("-delete", fault);
        dirs.move_log(&log, &b).unwrap();
        wait_until("the move is over", || is_at_rest(&dirs));
        assert!(is_in(&log, &b) && log.path().exists() && !log.path().join("moving").exists());
        assert_eq!(dirs.offline().len(), usize::from(errno == Errno::IO));
        append(&log, 1_000, batch(Compression::None, &[(1_000, 300)])).unwrap();
        wait_until("all is durable", || log.durable_end_offset() == log.end_offset());
        let content = read_all(&log, 0);
        drop((log, dirs));
        let (_, logs) = open(temp.path(), u64::MAX);
        assert!(is_in(&logs[0], &b) && read_all(&logs[0], 0) == content);
    }
}

#[test]
fn a_move_has_a_pace_is_shown_and_can_be_taken_back() {
    let temp = tempfile::tempdir().unwrap();
    let (dirs, _) = open(temp.path(), 1);
    let log = filled(&dirs, temp.path());
    let (a, b) = (temp.path().join("a"), temp.path().join("b"));
    let futures = || -> Vec<_> {
        let described = dirs.describe();
        let logs = described.iter().flat_map(|dir| dir.logs.iter().map(|log| (&dir.path, log)));
        logs.filter_map(|(dir, log)| Some((dir.clone(), log.future_lag?))).collect()
    };
    dirs.move_log(&log, &b).unwrap();
    let shown = futures();
    assert!(shown.len() == 1 && shown[0].0 == b && shown[0].1 > 0, "{shown:?}");
    dirs.move_log(&log, &a).unwrap();
    assert_eq!(futures(), []);
    let copies =
        || std::fs::read_dir(&b).unwrap().flatten().filter(|it| it.path().is_dir()).count();
    wait_until("the copy is gone", || copies() == 0);
    assert!(is_in(&log, &a));
    let nowhere = dirs.move_log(&log, Path::new("/nowhere"));
    assert_eq!(nowhere, Err(MoveRefusal::NoSuchDirectory("/nowhere".into())));

    // The pace may change on the way.
    dirs.move_log(&log, &b).unwrap();
    wait_until("a copy is there", || copies() == 1);
    dirs.set_move_rate(u64::MAX);
    wait_until("it has moved", || is_in(&log, &b));
    dirs.move_log(&log, &a).unwrap();
    wait_until("it is back", || is_in(&log, &a) && copies() == 0);
}

#[test]
fn a_move_goes_on_where_the_last_process_ended() {
    for is_clean in [false, true] {
        let temp = tempfile::tempdir().unwrap();
        // It would take minutes.
        let (dirs, _) = open(temp.path(), 5_000);
        let log = filled(&dirs, temp.path());
        for _ in 0..1_000 {
            append(&log, 4, batch(Compression::None, &[(1_000, 900)])).unwrap();
        }
        let b = temp.path().join("b");
        let copy = || {
            let found = std::fs::read_dir(&b).unwrap().map(|entry| entry.unwrap().path());
            found.filter(|path| path.is_dir()).collect::<Vec<_>>()
        };
        let complete = || -> Vec<_> {
            let files = copy().into_iter().flat_map(|dir| std::fs::read_dir(dir).unwrap());
            let mut logs: Vec<_> = files.map(|file| file.unwrap().path()).collect();
            logs.retain(|path| {
                let original = temp.path().join("a/t-0").join(path.file_name().unwrap());
                let time = |path: &Path| path.metadata().unwrap().modified().unwrap();
                path.extension().is_some_and(|it| it == "log") && time(path) == time(&original)
            });
            logs.sort();
            logs
        };
        dirs.move_log(&log, &b).unwrap();
        wait_until("some segments are there", || complete().len() >= 3);
        if is_clean {
            dirs.shut_down(BrokerEpoch(1));
        }
        let (content, end) = (read_all(&log, 0), log.end_offset());
        drop((log, dirs));
        // One of them is not what it was.
        let found = complete();
        let (changed, kept) = found.split_last().unwrap();
        let size = |path: &std::path::PathBuf| path.metadata().unwrap().len();
        std::fs::write(changed, vec![7; usize::try_from(size(changed)).unwrap()]).unwrap();

        let (dirs, logs) = open(temp.path(), 1);
        let shown = || {
            let logs = dirs.describe().into_iter().flat_map(|dir| dir.logs);
            logs.filter(|log| log.future_lag.is_some()).map(|log| log.size).sum::<u64>()
        };
        wait_until("what is good counts", || shown() >= kept.iter().map(size).sum());
        assert_eq!(copy().len(), 1);
        dirs.set_move_rate(u64::MAX);
        wait_until("it has moved", || is_in(&logs[0], &b));
        assert_eq!((read_all(&logs[0], 0) == content, logs[0].end_offset()), (true, end));
        wait_until("the original is gone", || !temp.path().join("a/t-0").exists());
    }
}

#[test]
fn a_move_that_is_over_does_not_touch_a_new_log_of_that_name() {
    let temp = tempfile::tempdir().unwrap();
    let (dirs, _) = open(temp.path(), 1);
    let log = filled(&dirs, temp.path());
    let b = temp.path().join("b");
    dirs.move_log(&log, &b).unwrap();
    let copies = || {
        let names = std::fs::read_dir(&b).unwrap().map(|entry| entry.unwrap().file_name());
        names.filter(|name| name.to_string_lossy().ends_with("-future")).count()
    };
    wait_until("a copy is there", || copies() == 1);
    dirs.delete(&log);
    dirs.prefer(name("t", 0), &b).unwrap();
    let other = crate::types::Uuid([8; 16]);
    let log = dirs.create(&name("t", 0), other, Arc::new(small_config())).unwrap();
    append(&log, 0, batch(Compression::None, &[(1_000, 300)])).unwrap();
    dirs.set_move_rate(u64::MAX);
    wait_until("the copy is gone", || copies() == 0);
    assert!(is_in(&log, &b) && b.join("t-0").exists());
}

/// What a crash between two steps of the end leaves.
#[test]
fn of_two_copies_the_marked_one_does_not_count_and_alone_it_does() {
    let temp = tempfile::tempdir().unwrap();
    let (dirs, _) = open(temp.path(), u64::MAX);
    let log = filled(&dirs, temp.path());
    let end = log.end_offset();
    dirs.shut_down(BrokerEpoch(1));
    drop((log, dirs));
    let (home, copy) = (temp.path().join("a/t-0"), temp.path().join("b/t-0"));
    std::fs::create_dir(&copy).unwrap();
    for entry in std::fs::read_dir(&home).unwrap().flatten() {
        std::fs::copy(entry.path(), copy.join(entry.file_name())).unwrap();
    }
    std::fs::write(copy.join(crate::storage::log::MOVE_MARK), "").unwrap();
    let (dirs, logs) = open(temp.path(), u64::MAX);
    assert!(logs.len() == 1 && is_in(&logs[0], &temp.path().join("a")) && !copy.exists());
    drop((dirs, logs));

    std::fs::rename(&home, &copy).unwrap();
    std::fs::write(copy.join(crate::storage::log::MOVE_MARK), "").unwrap();
    let (_dirs, logs) = open(temp.path(), u64::MAX);
    assert!(is_in(&logs[0], &temp.path().join("b")));
    assert_eq!(logs[0].end_offset(), end);
    assert!(!copy.join(crate::storage::log::MOVE_MARK).exists());
}

/// A directory that was out of service comes back with replicas that were made anew elsewhere meanwhile.
#[test]
fn a_log_of_a_former_topic_is_found_beside_that_of_its_successor() {
    let temp = tempfile::tempdir().unwrap();
    let (a, b) = (temp.path().join("a"), temp.path().join("b"));
    let make = |dir: &Path, topic_id| {
        let (dirs, _) = open(dir, u64::MAX);
        dirs.prefer(name("t", 0), &dir.join("a")).unwrap();
        let log = dirs.create(&name("t", 0), topic_id, Arc::new(small_config())).unwrap();
        append(&log, 0, batch(Compression::None, &[(1_000, 300)])).unwrap();
        dirs.shut_down(BrokerEpoch(1));
    };
    let elsewhere = tempfile::tempdir().unwrap();
    let former = crate::types::Uuid([8; 16]);
    make(elsewhere.path(), former);
    make(temp.path(), TOPIC_ID);
    std::fs::create_dir_all(&b).unwrap();
    std::fs::rename(elsewhere.path().join("a/t-0"), b.join("t-0")).unwrap();
    let (dirs, logs) = open(temp.path(), u64::MAX);
    let [ours, other] = [TOPIC_ID, former].map(|id| logs.iter().find(|it| it.topic_id() == id));
    assert!(is_in(ours.unwrap(), &a) && is_in(other.unwrap(), &b));
    dirs.set_aside(other.unwrap());
    assert!(!b.join("t-0").exists());
    let held = dirs.create(&name("t", 0), TOPIC_ID, Arc::new(small_config())).unwrap();
    assert!(Arc::ptr_eq(&held, ours.unwrap()));
    dirs.shut_down(BrokerEpoch(1));
    drop((held, logs, dirs));

    // Nobody can tell which of two copies of one replica is out of date.
    std::fs::create_dir(b.join("t-0")).unwrap();
    std::fs::copy(a.join("t-0/partition.metadata"), b.join("t-0/partition.metadata")).unwrap();
    let refused = try_open(temp.path()).map(|_| ()).unwrap_err().to_string();
    assert!(refused.contains("move the one") && refused.contains(a.to_str().unwrap()), "{refused}");
}

/// Whoever is on the list of a flusher does not ask again, and the list of a directory that goes offline is forgotten.
#[test]
fn a_log_that_has_moved_is_flushed_though_the_directory_that_it_left_never_comes_to_it() {
    let temp = tempfile::tempdir().unwrap();
    let (a, b) = (temp.path().join("a"), temp.path().join("b"));
    let gate = Arc::new(Mutex::new(()));
    let passed = Arc::clone(&gate);
    let on_durable = move |log: &PartitionLog| {
        if &*log.name().topic == "busy" {
            drop(passed.lock());
        }
    };
    let (dirs, _) = LogDirs::open(config(temp.path()), Arc::new(on_durable)).unwrap();
    dirs.set_move_rate(u64::MAX);
    let log = filled(&dirs, temp.path());
    dirs.prefer(name("busy", 0), &a).unwrap();
    let busy = dirs.create(&name("busy", 0), TOPIC_ID, Arc::default()).unwrap();

    let closed = gate.lock();
    append(&busy, 0, batch(Compression::None, &[(1_000, 1)])).unwrap();
    wait_until("the flusher is at the gate", || busy.durable_end_offset() == 1);
    append(&log, 1_000, batch(Compression::None, &[(1_000, 1)])).unwrap();
    dirs.move_log(&log, &b).unwrap();
    wait_until("it has moved", || is_at_rest(&dirs) && is_in(&log, &b));
    busy.dir().fail(Error::malformed(&a, "a test says so"));
    drop(closed);
    wait_until("all is durable", || log.durable_end_offset() == log.end_offset());
}

/// The same, when it was asked for a flush while it lay in the other directory.
#[test]
fn a_log_is_flushed_where_it_is_after_a_move_that_came_to_nothing() {
    let temp = tempfile::tempdir().unwrap();
    let (a, b) = (temp.path().join("a"), temp.path().join("b"));
    std::fs::create_dir(&b).unwrap();
    let tape = Tape::record(&b);
    let moved = Arc::<OnceLock<Arc<PartitionLog>>>::default();
    let asked = Arc::clone(&moved);
    let on_trouble = move || asked.get().unwrap().flush_soon();
    let config = StorageConfig { on_trouble: Arc::new(on_trouble), ..config(temp.path()) };
    let (dirs, _) = LogDirs::open(config, Arc::new(|_| {})).unwrap();
    dirs.set_move_rate(u64::MAX);
    let log = filled(&dirs, temp.path());
    moved.set(Arc::clone(&log)).unwrap();
    let fault = Fault { kind: Kind::Create, after: 0, errno: Errno::IO, is_partial: false };
    tape.fail_once_renamed("t-0", fault);
    dirs.move_log(&log, &b).unwrap();
    wait_until("the move is over", || is_at_rest(&dirs));
    assert!(is_in(&log, &a) && dirs.offline().len() == 1);
    append(&log, 1_000, batch(Compression::None, &[(1_000, 1)])).unwrap();
    wait_until("all is durable", || log.durable_end_offset() == log.end_offset());
}

/// A new log of that name would begin where the old one did.
#[test]
fn a_move_that_came_to_nothing_leaves_no_offsets_of_its_log_behind() {
    for is_killed in [false, true] {
        let temp = tempfile::tempdir().unwrap();
        let (a, b) = (temp.path().join("a"), temp.path().join("b"));
        std::fs::create_dir(&b).unwrap();
        let tape = Tape::record(&b);
        let (mut dirs, _) = open(temp.path(), u64::MAX);
        let mut log = filled(&dirs, temp.path());
        log.raise_start_offset(30).unwrap();
        if is_killed {
            // Between the checkpoints and the last rename.
            drop((log, dirs, tape));
            std::fs::create_dir(b.join("t-0")).unwrap();
            let metadata = "t-0/partition.metadata";
            std::fs::copy(a.join(metadata), b.join(metadata)).unwrap();
            std::fs::write(b.join("t-0").join(crate::storage::log::MOVE_MARK), "").unwrap();
            std::fs::write(b.join("log-start-offset-checkpoint"), "0\n1\nt 0 30\n").unwrap();
            let (opened, mut logs) = open(temp.path(), u64::MAX);
            (dirs, log) = (opened, logs.remove(0));
        } else {
            // For the last checkpoint there is no room, and no spare file.
            (0..5).for_each(|it| std::fs::remove_file(b.join(format!("kontiki-spare-{it}"))).unwrap());
            let errno = Errno::NOSPC;
            let fault = Fault { kind: Kind::Create, after: 3, errno, is_partial: false };
            tape.fail_once_renamed("t-0", fault);
            dirs.move_log(&log, &b).unwrap();
            wait_until("the move is over", || is_at_rest(&dirs) && !b.join("t-0").exists());
        }
        assert!(is_in(&log, &a) && dirs.offline().is_empty());
        dirs.delete(&log);
        dirs.prefer(name("t", 0), &b).unwrap();
        let other = crate::types::Uuid([8; 16]);
        let new = dirs.create(&name("t", 0), other, Arc::new(small_config())).unwrap();
        append(&new, 0, batch(Compression::None, &[(1_000, 300)])).unwrap();
        wait_until("it is durable", || new.durable_end_offset() == 1);
        drop((log, new, dirs));
        let (_dirs, logs) = open(temp.path(), u64::MAX);
        assert!(logs.len() == 1 && is_in(&logs[0], &b) && !logs[0].is_damaged());
        assert_eq!((logs[0].start_offset(), logs[0].end_offset()), (0, 1), "{is_killed}");
    }
}

/// Where the copy goes on, there is nothing any more.
#[test]
fn a_log_that_is_cut_while_it_is_copied_moves_all_the_same() {
    let temp = tempfile::tempdir().unwrap();
    let (dirs, _) = open(temp.path(), u64::MAX);
    let create = |topic, dir| {
        dirs.prefer(name(topic, 0), &temp.path().join(dir)).unwrap();
        let config = TopicConfig { retention_ms: -1, ..TopicConfig::default() };
        dirs.create(&name(topic, 0), TOPIC_ID, Arc::new(config)).unwrap()
    };
    let (log, other) = (create("t", "a"), create("other", "b"));
    for _ in 0..3 {
        append(&log, 0, batch(Compression::None, &[(1_000, 900_000)])).unwrap();
    }
    let b = temp.path().join("b");
    let copy = Move::new(&log, &other.dir(), b.join("t-0.0-future"));
    let mut is_cut = false;
    let cut_once = |_| {
        if !std::mem::replace(&mut is_cut, true) {
            log.truncate_to(1).unwrap();
        }
        true
    };
    assert!(copy.run(cut_once, &Mutex::new(())).unwrap());
    assert!(is_in(&log, &b) && log.end_offset() == 1);
    assert!(read_all(&log, 0).len() > 900_000);
}

#[test]
fn copies_stop_above_the_reserved_space_and_other_followers_do_not() {
    let temp = tempfile::tempdir().unwrap();
    let (a, b) = (temp.path().join("a"), temp.path().join("b"));
    let (dirs, _) = open(temp.path(), u64::MAX);
    drop(filled(&dirs, temp.path()));
    dirs.shut_down(BrokerEpoch(1));
    drop(dirs);
    let min_free = Some(2 * crate::storage::Space::of(temp.path()).unwrap().free);
    let config = StorageConfig { min_free, ..config(temp.path()) };
    let (dirs, logs) = LogDirs::open(config, Arc::new(|_| {})).unwrap();
    dirs.set_move_rate(u64::MAX);
    dirs.move_log(&logs[0], &b).unwrap();
    wait_until("the move has ended", || is_at_rest(&dirs));
    assert!(is_in(&logs[0], &a) && !dirs.has_room_to_move(&logs[0], &b));

    let replica = dirs.create(&name("t", 1), TOPIC_ID, Arc::default()).unwrap();
    let mut bytes = batch(Compression::None, &[(1_000, 300)]);
    crate::record::assign_offset(&mut bytes, 0, crate::types::LeaderEpoch(0));
    for is_incoming in [true, false] {
        replica.set_incoming(is_incoming);
        assert_eq!(replica.append_copied(&bytes, None).is_err(), is_incoming);
    }
}

#[test]
fn a_waiting_move_of_a_deleted_log_does_not_stand_in_for_that_of_its_successor() {
    let temp = tempfile::tempdir().unwrap();
    let b = temp.path().join("b");
    let (dirs, _) = open(temp.path(), 1);
    let deleted = filled(&dirs, temp.path());
    dirs.move_log(&deleted, &b).unwrap();
    dirs.delete(&deleted);
    assert!(is_at_rest(&dirs));
    let log = filled(&dirs, temp.path());
    dirs.move_log(&log, &b).unwrap();
    dirs.set_move_rate(u64::MAX);
    wait_until("it has moved", || is_in(&log, &b));
}
