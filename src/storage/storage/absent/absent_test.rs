//! Tests the lists of deleted and of empty replicas, with which a broker tells a replica that rightly has no files from
//! a lost one, across crashes, clean stops and changes of the log directories.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::sync::Arc;

use super::deleted::{DeletedList, ENTRIES_MAX};
use super::{DELETED, EMPTY, EmptyAtStop};
use crate::codec::testing::Golden;
use crate::metadata::PartitionImage;
use crate::metadata::config::{Durability, TopicConfig};
use crate::metadata::test_support::{image_with_brokers, nodes, partition};
use crate::metadata::tier::Tier;
use crate::record::Compression;
use crate::storage::Opener;
use crate::storage::tests::test_support::{TOPIC_ID, append, batch, name, wait_until};
use crate::storage::{KnownTier, LogDirs, OnDurable, PartitionLog, StorageConfig, TierState};
use crate::types::{BrokerEpoch, LeaderEpoch, NodeId, PartitionEpoch, TopicIdPartition};

const ME: NodeId = NodeId(1);

fn config(root: &Path, names: &[&str]) -> StorageConfig {
    let dirs = names.iter().map(|name| root.join(name)).collect();
    StorageConfig { dirs, ..StorageConfig::test_min(root, Durability::Fsync) }
}

fn open_with(config: &StorageConfig) -> LogDirs {
    let on_durable: OnDurable = Arc::new(|_| {});
    LogDirs::open(
        StorageConfig { opener: Opener::Broker { kept_page_cache: true }, ..config.clone() },
        on_durable,
    )
    .unwrap()
    .0
}

fn open(root: &Path, names: &[&str]) -> LogDirs {
    open_with(&config(root, names))
}

/// Creates or opens the log of partition `number`, and appends `records` records. A new log goes to the first
/// directory.
fn log(dirs: &LogDirs, number: i32, records: usize) -> Arc<PartitionLog> {
    dirs.prefer(name("t", number), &dirs.online()[0]).unwrap();
    let config = Arc::new(TopicConfig { retention_ms: -1, ..TopicConfig::default() });
    let log = dirs.create(&name("t", number), TOPIC_ID, config).unwrap();
    for _ in 0..records {
        append(&log, 3, batch(Compression::None, &[(1_000, 10)])).unwrap();
    }
    log
}

fn id(partition: i32) -> TopicIdPartition {
    TopicIdPartition { topic_id: TOPIC_ID, partition }
}

/// Returns true if the log counts as damaged after a check against metadata that lists the replica as in sync.
fn is_lost(dirs: &LogDirs, log: &PartitionLog) -> bool {
    dirs.deleted().check(log, &partition(&[1]), ME);
    log.is_damaged()
}

#[test]
fn the_lists_match_their_golden_bytes() {
    let golden = Golden::new("absent-replicas").with::<DeletedList>("DeletedList");
    golden.with::<EmptyAtStop>("EmptyAtStop").check();
    Golden::new("evicted-records").with::<super::evicted::KnownTiers>("KnownTiers").check();
}

#[test]
fn a_deletion_is_remembered_after_a_crash_without_the_directory_that_held_the_replica() {
    let root = tempfile::tempdir().unwrap();
    let dirs = open(root.path(), &["a", "b"]);
    dirs.delete(&log(&dirs, 0, 2));
    dirs.delete(&log(&dirs, 1, 0));
    dirs.set_aside(&log(&dirs, 2, 1));
    wait_until("the other directory has the list", || {
        let list = fs::read(root.path().join("b").join(DELETED)).unwrap_or_default();
        list.windows(16).filter(|bytes| *bytes == TOPIC_ID.0).count() == 3
    });
    drop(dirs);
    for _ in 0..2 {
        let dirs = open(root.path(), &["b"]);
        let logs = [0, 1, 2, 3].map(|number| log(&dirs, number, 0));
        assert_eq!(logs.each_ref().map(|log| is_lost(&dirs, log)), [true, true, true, false]);
        assert_eq!(logs[0].end_before_damage(), Some((LeaderEpoch(3), 2)));
        assert_eq!(dirs.offline_logs().iter().filter(|log| log.lossy).count(), 3);
        dirs.shut_down(BrokerEpoch(7));
    }
}

#[test]
fn a_deletion_that_a_crash_kept_from_the_list_is_found_by_its_directory() {
    let root = tempfile::tempdir().unwrap();
    let dirs = open(root.path(), &["a"]);
    dirs.delete(&log(&dirs, 0, 2));
    dirs.shut_down(BrokerEpoch(7));
    drop(dirs);
    fs::remove_file(root.path().join("a").join(DELETED)).unwrap();
    let dirs = open(root.path(), &["a"]);
    assert!(is_lost(&dirs, &log(&dirs, 0, 0)));
}

#[test]
fn a_stray_directory_stands_for_its_deletion_until_the_list_has_had_it() {
    let root = tempfile::tempdir().unwrap();
    let dirs = open(root.path(), &["a"]);
    dirs.set_aside(&log(&dirs, 0, 2));
    dirs.shut_down(BrokerEpoch(7));
    drop(dirs);
    fs::remove_file(root.path().join("a").join(DELETED)).unwrap();
    let dirs = open(root.path(), &["a"]);
    assert!(is_lost(&dirs, &log(&dirs, 0, 0)));
    dirs.deleted().forget(id(0));
    dirs.shut_down(BrokerEpoch(8));
    drop(dirs);
    let dirs = open(root.path(), &["a"]);
    assert!(!is_lost(&dirs, &log(&dirs, 0, 0)));
}

#[test]
fn a_log_tells_evicted_from_deleted_records_without_the_metadata() {
    let root = tempfile::tempdir().unwrap();
    let dirs = open(root.path(), &["a"]);
    let before = log(&dirs, 0, 6);
    before.learn_tier(KnownTier { generation: 3, start: 1, end: 5 });
    before.raise_start_offset(4).unwrap();
    wait_until("the start is stored", || before.durable_start_offset() == 4);
    drop(dirs);
    let dirs = open(root.path(), &["a"]);
    let log = log(&dirs, 0, 0);
    assert_eq!((log.first_offset(), log.unlisted()), (1, Some(1..4)));
    for (generation, first) in [(2, 1), (4, 4)] {
        log.set_tier(Some(TierState {
            is_enabled: false,
            row: Tier { generation, ..Tier::default() },
        }));
        assert_eq!(log.first_offset(), first, "tiering was turned off in generation {generation}");
    }
}

#[test]
fn a_deletion_of_evicted_records_outlasts_a_crash_without_the_metadata() {
    let root = tempfile::tempdir().unwrap();
    let dirs = open(root.path(), &["a"]);
    let before = log(&dirs, 0, 6);
    before.learn_tier(KnownTier { generation: 3, start: 1, end: 5 });
    before.raise_start_offset(4).unwrap();
    wait_until("the start is stored", || before.durable_start_offset() == 4);
    let stored = || fs::read(root.path().join("a").join(super::evicted::EVICTED)).unwrap();
    let old = stored();
    let row = Tier { generation: 2, start: 3, ..Tier::default() };
    before.set_tier(Some(TierState { is_enabled: true, row }));
    wait_until("the deletion is stored", || stored() != old);
    drop(dirs);
    let dirs = open(root.path(), &["a"]);
    assert_eq!(log(&dirs, 0, 0).unlisted(), Some(3..4));
}

fn in_epoch(epoch: i32, state: PartitionImage) -> PartitionImage {
    PartitionImage { partition_epoch: PartitionEpoch(epoch), ..state }
}

/// The state of a partition that is being reassigned to this broker, in partition epoch 5.
fn moving_back() -> PartitionImage {
    in_epoch(5, PartitionImage { isr: nodes(&[2]), adding: nodes(&[1]), ..partition(&[2, 1]) })
}

#[test]
fn a_second_deletion_that_a_crash_kept_from_the_list_is_found_by_its_directory() {
    for (had, is_deleted_again) in [(0, true), (2, true), (2, false)] {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("a").join(DELETED);
        let dirs = open(root.path(), &["a"]);
        dirs.delete(&log(&dirs, 0, had));
        let returned = log(&dirs, 0, 0);
        assert!(!dirs.deleted().check(&returned, &moving_back(), ME));
        dirs.deleted().write_now(&returned);
        let before_crash = fs::read(&path).unwrap();
        if is_deleted_again {
            log(&dirs, 0, 3);
            dirs.deleted().forget(id(0));
            dirs.delete(&returned);
        }
        dirs.shut_down(BrokerEpoch(7));
        drop((returned, dirs));
        fs::write(&path, before_crash).unwrap();
        let dirs = open(root.path(), &["a"]);
        let is_found = dirs.deleted().check(&log(&dirs, 0, 0), &in_epoch(6, partition(&[1])), ME);
        assert_eq!(is_found, is_deleted_again, "it had {had} records");
    }
}

#[test]
fn a_replica_that_moves_back_counts_only_for_metadata_that_knows_of_the_move() {
    let moving = moving_back();
    for (had, copied, epoch, lost) in [
        (0, 0, 6, false),
        (2, 0, 6, false),
        (2, 1, 6, false),
        (0, 0, 5, true),
        (2, 0, 5, true),
        (2, 1, 5, true),
        (2, 2, 5, true),
    ] {
        let root = tempfile::tempdir().unwrap();
        let dirs = open(root.path(), &["a"]);
        dirs.delete(&log(&dirs, 0, had));
        assert!(!dirs.deleted().check(&log(&dirs, 0, 0), &moving, ME));
        log(&dirs, 0, copied);
        dirs.shut_down(BrokerEpoch(7));
        drop(dirs);
        let dirs = open(root.path(), &["a"]);
        let log = log(&dirs, 0, 0);
        let is_found = dirs.deleted().check(&log, &in_epoch(epoch, partition(&[1])), ME);
        assert_eq!((is_found, log.is_damaged()), (lost, lost), "{had} {copied} {epoch}");
        log.accept_loss().unwrap();
        assert_eq!((log.is_damaged(), log.end_offset()), (false, copied as i64));
    }
}

#[test]
fn a_move_back_that_the_metadata_has_lost_counts_in_no_later_epoch() {
    let root = tempfile::tempdir().unwrap();
    let dirs = open(root.path(), &["a"]);
    dirs.delete(&log(&dirs, 0, 2));
    assert!(!dirs.deleted().check(&log(&dirs, 0, 1), &moving_back(), ME));
    assert!(dirs.deleted().cancel_returns());
    drop(dirs);
    let dirs = open(root.path(), &["a"]);
    assert!(dirs.deleted().check(&log(&dirs, 0, 0), &in_epoch(9, partition(&[1])), ME));
}

#[test]
fn a_repaired_replica_counts_after_a_crash() {
    let root = tempfile::tempdir().unwrap();
    let dirs = open(root.path(), &["a"]);
    dirs.delete(&log(&dirs, 0, 2));
    let found = log(&dirs, 0, 0);
    assert!(is_lost(&dirs, &found));
    found.begin_repair().unwrap();
    found.end_repair().unwrap();
    drop((found, dirs));
    let dirs = open(root.path(), &["a"]);
    assert!(!is_lost(&dirs, &log(&dirs, 0, 0)));
}

#[test]
fn a_replica_that_an_earlier_release_has_copied_again_counts() {
    let root = tempfile::tempdir().unwrap();
    let dirs = open(root.path(), &["a"]);
    dirs.delete(&log(&dirs, 0, 2));
    log(&dirs, 0, 2);
    dirs.shut_down(BrokerEpoch(7));
    drop(dirs);
    let dirs = open(root.path(), &["a"]);
    assert!(!is_lost(&dirs, &log(&dirs, 0, 0)));
}

#[test]
fn the_oldest_deletions_make_room_for_new_ones() {
    let (mut list, last) = (DeletedList::default(), i32::try_from(ENTRIES_MAX).unwrap());
    (0..=last).rev().for_each(|number| list.add(id(number), (LeaderEpoch(0), 1)));
    assert_eq!(list.replicas.len(), ENTRIES_MAX / 10 * 9 + 1);
    assert!(list.replicas.contains_key(&id(0)) && !list.replicas.contains_key(&id(last)));
}

/// Creates an empty replica and one with `records` records in directory `a`, and shuts down cleanly. Returns the
/// directory's id.
fn stop_cleanly(root: &Path, records: usize) -> crate::types::DirectoryId {
    let dirs = open(root, &["a", "b"]);
    log(&dirs, 0, 0);
    log(&dirs, 1, records);
    dirs.shut_down(BrokerEpoch(7));
    dirs.ids().0[0]
}

#[test]
fn a_clean_stop_lists_what_holds_no_record() {
    for records in [0, 1] {
        let root = tempfile::tempdir().unwrap();
        let a = stop_cleanly(root.path(), records);
        // A run without a registration changes nothing.
        open(root.path(), &["b"]).shut_down(BrokerEpoch(7));
        let dirs = open(root.path(), &["b"]);
        let empty = dirs.empty_at_stop();
        assert_eq!(empty.dirs.contains(&a), records == 0);
        let expected = if records == 0 { vec![id(0), id(1)] } else { vec![id(0)] };
        assert_eq!(empty.replicas, BTreeSet::from_iter(expected));
    }
}

#[test]
fn the_list_of_an_earlier_run_is_not_believed() {
    let root = tempfile::tempdir().unwrap();
    let (root, path) = (root.path(), root.path().join("b").join(EMPTY));
    let is_believed = |config| *open_with(&config).empty_at_stop() != EmptyAtStop::default();
    stop_cleanly(root, 0);
    assert!(is_believed(config(root, &["b"])));
    assert!(!is_believed(config(root, &["b"])), "after a crash");

    stop_cleanly(root, 0);
    let metadata = Arc::new(image_with_brokers(1));
    assert!(!is_believed(StorageConfig { metadata, ..config(root, &["b"]) }), "it ran elsewhere");

    stop_cleanly(root, 0);
    let kept = fs::read(&path).unwrap();
    open(root, &["a", "b"]).shut_down(BrokerEpoch(9));
    fs::write(&path, kept).unwrap();
    assert!(!is_believed(config(root, &["b"])), "an earlier release ran since");
}

#[test]
fn a_repaired_replica_does_not_inherit_the_checkpoints_of_the_deleted_one() {
    let root = tempfile::tempdir().unwrap();
    let dirs = open(root.path(), &["a"]);
    let deleted = log(&dirs, 0, 2);
    dirs.delete(&deleted);
    let (dir, log) = (deleted.dir(), log(&dirs, 0, 0));
    let path = dir.path.join("recovery-point-offset-checkpoint");
    wait_until("the housekeeper has written it", || path.exists());
    fs::write(&path, "0\n1\nt 0 2\n").unwrap();
    assert!(is_lost(&dirs, &log));
    log.begin_repair().unwrap();
    assert_eq!(fs::read_to_string(path).unwrap(), "0\n0\n");
}
