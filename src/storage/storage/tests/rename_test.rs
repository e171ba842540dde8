//! Renaming logs, and what a crash at any point of it leaves.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use rustix::io::Errno;

use super::test_support::{append, idempotent_batch, name, read_all, small_config, wait_until};
use crate::metadata::config::Durability;
use crate::metadata::deleted::hidden_name;
use crate::protocol::envelope::Form;
use crate::storage::fs::tape::{Crash, Fault, Kind, Tape};
use crate::storage::start::Opener;
use crate::storage::{LogDirs, OnDurable, PartitionLog, RecoveredLogs, StorageConfig};
use crate::types::{BrokerEpoch, TopicId, Uuid};

const OLD: TopicId = Uuid([1; 16]);
const NEW: TopicId = Uuid([2; 16]);
const JOURNAL: u64 = 512 << 10;

fn temp() -> tempfile::TempDir {
    tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap()
}

fn open(root: &Path, durability: Durability, kept_page_cache: bool) -> (LogDirs, RecoveredLogs) {
    let on_durable: OnDurable = Arc::new(|_| {});
    let config = StorageConfig::test_min(root, durability);
    let opened = LogDirs::open(
        StorageConfig {
            opener: Opener::Broker { kept_page_cache },
            journal_bytes: JOURNAL,
            ..config
        },
        on_durable,
    )
    .unwrap();
    assert_eq!(opened.0.offline().len(), 0);
    opened
}

/// Appends `batches` batches of three records, and waits until they count as stored.
fn write(log: &PartitionLog, batches: i32) {
    for _ in 0..batches {
        let sequence = i32::try_from(log.end_offset()).unwrap();
        append(log, 3, idempotent_batch(9, sequence, 3)).unwrap();
    }
    wait_until("the sync", || log.durable_end_offset() == log.end_offset());
    log.set_high_watermark_checkpoint(log.end_offset());
}

fn create(dirs: &LogDirs, id: TopicId, batches: i32) -> Arc<PartitionLog> {
    let log = dirs.create(&name("t", 0), id, Arc::new(small_config())).unwrap();
    write(&log, batches);
    log
}

fn rename(dirs: &LogDirs, log: &Arc<PartitionLog>, topic: Arc<str>) -> Arc<PartitionLog> {
    rename_at(Form::Current, dirs, log, topic)
}

fn rename_at(
    form: Form,
    dirs: &LogDirs,
    log: &Arc<PartitionLog>,
    topic: Arc<str>,
) -> Arc<PartitionLog> {
    let (_, renamed) = dirs.rename(vec![(log.clone(), topic)], form).pop().unwrap();
    let renamed = renamed.unwrap();
    renamed.update_config(Arc::new(small_config()));
    renamed
}

#[test]
fn a_renamed_log_keeps_its_records_offsets_and_producers() {
    let root = temp();
    let (dirs, _) = open(root.path(), Durability::Fsync, false);
    let log = create(&dirs, OLD, 30);
    log.raise_start_offset(4).unwrap();
    let records = read_all(&log, 4);
    let hidden = rename(&dirs, &log, hidden_name(OLD));
    assert!(append(&log, 3, idempotent_batch(9, 90, 3)).is_err());
    assert!(!root.path().join("t-0").exists());
    let back = rename(&dirs, &hidden, "u".into());
    assert_eq!((back.start_offset(), back.high_watermark_checkpoint()), (4, 90));
    assert_eq!((read_all(&back, 4), back.latest_epoch().0), (records, 3));
    assert!(append(&back, 3, idempotent_batch(9, 87, 3)).unwrap().duplicate);
    write(&back, 1);
    dirs.shut_down(BrokerEpoch(1));
    drop((dirs, log, hidden, back));
    let (_dirs, logs) = open(root.path(), Durability::Fsync, false);
    let found = Vec::from_iter(logs.iter().map(|it| (it.name().to_string(), it.end_offset())));
    assert_eq!(found, [("u-0".to_owned(), 93)]);
}

#[test]
fn a_log_without_files_is_renamed_without_a_write() {
    let root = temp();
    let (dirs, _) = open(root.path(), Durability::Fsync, false);
    let (log, tape) = (create(&dirs, OLD, 0), Tape::record(root.path()));
    let before = tape.len();
    assert_eq!(rename(&dirs, &log, hidden_name(OLD)).name().topic, hidden_name(OLD));
    assert_eq!(tape.len(), before);
    assert_eq!(create(&dirs, NEW, 1).topic_id(), NEW);
}

/// A new follower has just skipped to its leader's log start offset.
#[test]
fn no_crash_damages_an_empty_log_that_is_renamed_before_its_start_is_written() {
    let root = temp();
    let tape = Tape::record(root.path());
    let (dirs, _) = open(root.path(), Durability::Fsync, false);
    // After it has written this start, the housekeeper pauses before it writes the next.
    let other = dirs.create(&name("other", 0), NEW, Arc::new(small_config())).unwrap();
    other.truncate_fully(1).unwrap();
    wait_until("the log start", || other.durable_start_offset() == 1);
    let log = create(&dirs, OLD, 0);
    log.truncate_fully(7).unwrap();
    let from = tape.len();
    rename(&dirs, &log, hidden_name(OLD));
    for len in from..=tape.len() {
        for crash in [Crash::Killed, Crash::PowerLost] {
            let after = temp();
            tape.restore(len, crash, after.path());
            let (_dirs, logs) = open(after.path(), Durability::Fsync, false);
            assert!(logs.iter().all(|log| !log.is_damaged()), "{crash:?} at {len}: {logs:?}");
        }
    }
}

/// The trim cancels every journaled record, so the rename finds none to cancel. The journal still has the old name.
#[test]
fn a_power_loss_keeps_what_was_written_after_the_rename_of_an_emptied_log() {
    let root = temp();
    let tape = Tape::record(root.path());
    let (dirs, _) = open(root.path(), Durability::Fsync, false);
    let log = create(&dirs, OLD, 2);
    log.raise_start_offset(6).unwrap();
    wait_until("the segment is deleted", || log.segment_bases() == [6]);
    let log = rename(&dirs, &log, hidden_name(OLD));
    // The first flush after a rename syncs the segment. Later ones use the journal.
    (0..3).for_each(|_| write(&log, 1));
    let after = temp();
    tape.restore(tape.len(), Crash::PowerLost, after.path());
    let (_dirs, logs) = open(after.path(), Durability::Fsync, false);
    let found = Vec::from_iter(logs.iter().map(|it| (it.name().topic.clone(), it.end_offset())));
    assert_eq!(found, [(hidden_name(OLD), 15)]);
}

/// A deletion, a new topic of the name, and an undelete that replaces it.
#[test]
fn every_crash_during_a_swap_of_names_leaves_each_log_once_and_whole() {
    for (durability, form) in [
        (Durability::Fsync, Form::Current),
        (Durability::PageCache, Form::Current),
        (Durability::Fsync, Form::Level8),
    ] {
        let rename =
            |dirs: &LogDirs, log: &Arc<PartitionLog>, topic| rename_at(form, dirs, log, topic);
        let root = temp();
        let tape = Tape::record(root.path());
        let (dirs, _) = open(root.path(), durability, false);
        let old = create(&dirs, OLD, 20);
        old.raise_start_offset(4).unwrap();
        old.flush_soon();
        wait_until("the sync", || old.durable_start_offset() == 4 && old.flushed_offset() == 60);
        let (from, records) = (tape.len(), read_all(&old, 4));
        let old = rename(&dirs, &old, hidden_name(OLD));
        let new = create(&dirs, NEW, 2);
        rename(&dirs, &new, hidden_name(NEW));
        let new_is_synced = tape.len();
        let old = rename(&dirs, &old, "t".into());
        write(&old, 1);
        let end = tape.len();
        for len in from..=end {
            for crash in [Crash::PowerLost].into_iter().chain((0..4).map(Crash::Reordered)) {
                let after = temp();
                tape.restore(len, crash, after.path());
                let (_dirs, logs) = open(after.path(), durability, false);
                let at = format!("{durability:?}, {crash:?} at {len} of {from}..{end}: {logs:?}");
                assert!(logs.iter().all(|log| !log.is_damaged()), "{at}");
                let of = |id| Vec::from_iter(logs.iter().filter(|log| log.topic_id() == id));
                let [old] = of(OLD)[..] else { panic!("{at}") };
                assert_eq!(old.start_offset(), 4, "{at}");
                assert!(read_all(old, 4).starts_with(&records), "{at}");
                let is_acknowledged = len == end && durability == Durability::Fsync;
                assert!(!is_acknowledged || old.end_offset() == 63, "{at}");
                let ends =
                    Vec::from_iter(of(NEW).iter().map(|it| (it.start_offset(), it.end_offset())));
                assert!(ends == [(0, 6)] || (len < new_is_synced && ends.len() < 2), "{at}");
                assert!(ends.iter().all(|(start, _)| *start == 0), "{at}");
            }
        }
    }
}

/// Has the housekeeper write the checkpoints, after which it pauses before the next.
fn put_off_checkpoints(log: &PartitionLog) {
    log.dir().chores.add(|chores| chores.clean_ends = true);
    wait_until("the checkpoints", || !log.dir().chores.work.lock().clean_ends);
    drop(log.dir().manifest.lock());
}

#[test]
fn without_the_manifest_a_successor_still_gets_no_offsets_of_a_renamed_log() {
    let root = temp();
    let tape = Tape::record(root.path());
    let (dirs, _) = open(root.path(), Durability::Fsync, false);
    let old = create(&dirs, OLD, 20);
    old.raise_start_offset(4).unwrap();
    wait_until("the log start", || old.durable_start_offset() == 4);
    put_off_checkpoints(&old);
    rename(&dirs, &old, hidden_name(OLD));
    let new = create(&dirs, NEW, 2);
    new.flush_soon();
    wait_until("the sync", || new.flushed_offset() == 6);
    let after = temp();
    tape.restore(tape.len(), Crash::Killed, after.path());
    std::fs::remove_file(after.path().join("kontiki-manifest")).unwrap();
    for (name, start) in [(hidden_name(OLD), 4), ("t".into(), 0)] {
        let verified =
            crate::storage::inspect::verify(&after.path().join(format!("{name}-0"))).unwrap();
        assert_eq!(verified.start_offset, start, "{name}, to the tools");
    }
    let (_dirs, logs) = open(after.path(), Durability::Fsync, true);
    let found = logs.iter().map(|it| (it.topic_id(), (it.start_offset(), it.end_offset())));
    assert_eq!(BTreeMap::from_iter(found), [(OLD, (4, 60)), (NEW, (0, 6))].into());
    assert!(!after.path().join("kontiki-renames").exists());
}

#[test]
fn a_rename_and_a_successor_leave_the_manifest_of_the_other_logs_alone() {
    let root = temp();
    let (dirs, _) = open(root.path(), Durability::Fsync, false);
    let old = create(&dirs, OLD, 2);
    let dir = old.dir();
    let generation = || dir.manifest.lock().as_ref().unwrap().generation;
    let mut log = old;
    let before = generation();
    for number in 2..22 {
        rename(&dirs, &log, hidden_name(log.topic_id()));
        log = create(&dirs, Uuid([number; 16]), 1);
    }
    assert!(generation() - before < 10, "{} manifests for 20 renames", generation() - before);
}

#[test]
fn a_rename_that_finds_no_room_leaves_the_log_usable_and_can_be_repeated() {
    for kind in [Kind::Create, Kind::Rename] {
        for after in 0..8 {
            let root = temp();
            let (dirs, _) = open(root.path(), Durability::Fsync, false);
            let (log, tape) = (create(&dirs, OLD, 5), Tape::record(root.path()));
            tape.fail(Fault { kind, after, errno: Errno::NOSPC, is_partial: false });
            let (_, result) =
                dirs.rename(vec![(log.clone(), hidden_name(OLD))], Form::Current).pop().unwrap();
            tape.mend();
            assert_eq!(dirs.offline().len(), 0, "{kind:?} after {after}");
            let log = result.unwrap_or_else(|_| {
                write(&log, 1);
                rename(&dirs, &log, hidden_name(OLD))
            });
            let (name, records) = (log.name().clone(), read_all(&log, 0));
            drop((dirs, log));
            let (_dirs, logs) = open(root.path(), Durability::Fsync, true);
            let found = Vec::from_iter(logs.iter().map(|it| (it.name().clone(), read_all(it, 0))));
            assert!(found == [(name, records)], "{kind:?} after {after}: {logs:?}");
        }
    }
}

#[test]
fn a_name_that_is_in_use_is_refused_and_nothing_changes() {
    let root = temp();
    let (dirs, _) = open(root.path(), Durability::Fsync, false);
    let hidden = rename(&dirs, &create(&dirs, OLD, 2), hidden_name(OLD));
    let successor = create(&dirs, NEW, 1);
    std::fs::create_dir(root.path().join("u-0")).unwrap();
    std::fs::write(root.path().join("u-0/notes"), "mine").unwrap();
    for (topic, reason) in [("t", "belongs to another topic"), ("u", "is in the way")] {
        let (_, result) =
            dirs.rename(vec![(hidden.clone(), topic.into())], Form::Current).pop().unwrap();
        assert!(result.unwrap_err().to_string().contains(reason), "{topic}");
    }
    write(&hidden, 1);
    assert_eq!((hidden.end_offset(), successor.end_offset()), (9, 3));
}

#[test]
fn a_damaged_log_stays_damaged_under_its_new_name() {
    let root = temp();
    let (dirs, _) = open(root.path(), Durability::Fsync, false);
    create(&dirs, OLD, 30);
    dirs.shut_down(BrokerEpoch(1));
    drop(dirs);
    std::fs::remove_file(root.path().join("t-0/00000000000000000000.log")).unwrap();
    let (dirs, logs) = open(root.path(), Durability::Fsync, false);
    assert!(logs[0].is_damaged());
    assert!(rename(&dirs, &logs[0], hidden_name(OLD)).is_damaged());
    assert_eq!(dirs.offline_logs().len(), 1);
    drop((dirs, logs));
    let (_dirs, logs) = open(root.path(), Durability::Fsync, false);
    assert!(logs.len() == 1 && logs[0].is_damaged(), "{logs:?}");
}

/// The names of the directories in `root` that are, or were, those of partitions.
fn partition_directories(root: &Path) -> Vec<String> {
    let entries = root.read_dir().unwrap().flatten().filter(|it| it.path().is_dir());
    entries.map(|it| it.file_name().into_string().unwrap()).collect()
}

#[test]
fn a_first_write_that_finds_no_room_leaves_no_directory_for_a_purge_to_miss() {
    for (kind, after) in [(Kind::Create, 1), (Kind::Write, 0), (Kind::Create, 2)] {
        let root = temp();
        let (dirs, _) = open(root.path(), Durability::Fsync, false);
        let (log, tape) = (create(&dirs, OLD, 0), Tape::record(root.path()));
        tape.fail(Fault { kind, after, errno: Errno::NOSPC, is_partial: true });
        append(&log, 3, idempotent_batch(9, 0, 3)).unwrap_err();
        tape.mend();
        assert_eq!(partition_directories(root.path()), [""; 0], "{kind:?} after {after}");
        write(&log, 1);
    }
}

#[test]
fn a_start_removes_the_directories_that_a_crash_left_half_made() {
    let root = temp();
    drop(open(root.path(), Durability::Fsync, false));
    for partition in 0..2 {
        std::fs::create_dir(root.path().join(format!("{}-{partition}", hidden_name(OLD)))).unwrap();
    }
    std::fs::write(root.path().join(format!("{}-0/partition.metadata", hidden_name(OLD))), "")
        .unwrap();
    let _opened = open(root.path(), Durability::Fsync, false);
    wait_until("both are removed", || partition_directories(root.path()).is_empty());
}
