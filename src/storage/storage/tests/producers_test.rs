//! Tests that producer state survives a kill where replaying the batches would rebuild it wrongly.

use std::sync::Arc;

use super::test_support::{Disk, append, batch, read_all, small_config, wait_until};
use crate::metadata::config::{Durability, TopicConfig};
use crate::record::{BatchBuilder, Compression};
use crate::storage::fs::tape::{Crash, Tape};
use crate::storage::{PartitionLog, ProducerAges};

fn write(log: &PartitionLog, producer_id: i64) -> bool {
    let mut builder = BatchBuilder::new(Compression::None);
    builder.set_producer(producer_id, 0, 0);
    builder.push(1_000, None, Some(b"v"), &[]);
    let appended = append(log, 0, builder.build()).unwrap();
    log.set_high_watermark_checkpoint(log.end_offset());
    !appended.duplicate
}

fn ids(log: &PartitionLog) -> Vec<i64> {
    log.producers().iter().map(|it| it.producer_id).collect()
}

fn create(disk: &Disk, topic: &str) -> Arc<PartitionLog> {
    disk.create(topic, &TopicConfig { retention_ms: -1, ..TopicConfig::default() })
}

fn snapshots(disk: &Disk) -> Vec<i64> {
    let files = disk.files("t");
    files.iter().filter_map(|name| name.strip_suffix(".snapshot")?.parse().ok()).collect()
}

#[test]
fn expired_producers_stay_expired_after_a_kill() {
    let mut disk = Disk::new(Durability::Fsync);
    let mut log = create(&disk, "t");
    for round in 1..=2 {
        assert!(write(&log, round));
        disk.dirs().set_producer_expiration(0);
        wait_until("it has expired", || log.try_count_producers() == Some(0));
        disk.dirs().set_producer_expiration(86_400_000);
        let end = log.end_offset();
        wait_until("one snapshot says so", || snapshots(&disk) == [end]);
        assert!(write(&log, 10 * round));
        disk.crash();
        log = disk.open().remove(0);
        assert_eq!(ids(&log), [10 * round]);
    }
}

#[test]
fn the_producers_of_deleted_records_survive_a_kill_and_a_truncation() {
    let leaders = Disk::new(Durability::Fsync);
    let leader = create(&leaders, "t");
    assert!(write(&leader, 1) && write(&leader, 2));
    let below = leader.producers_below(1).unwrap();

    let mut disk = Disk::new(Durability::Fsync);
    let log = create(&disk, "t");
    log.truncate_fully(1).unwrap();
    log.inherit_producers(1, &below).unwrap();
    disk.crash();
    let log = disk.open().remove(0);
    assert_eq!((ids(&log), log.is_damaged()), (vec![1], false));
    assert!(write(&log, 3));
    log.truncate_to(1).unwrap();
    assert_eq!(ids(&log), [1]);
    assert!(!write(&log, 1), "a retry");
}

#[test]
fn the_snapshot_after_expired_segments_is_synced_before_they_go() {
    let disk = Disk::new(Durability::PageCache);
    let log = disk.create("t", &TopicConfig::default());
    assert!(write(&log, 1));
    wait_until("retention has deleted the segment", || log.segment_bases() == [1]);
    assert_eq!((snapshots(&disk), log.recovery_point()), (vec![1], 1));
}

#[test]
fn a_clean_stop_right_after_an_expiry_brings_no_producer_back() {
    let mut disk = Disk::new(Durability::Fsync);
    assert!(write(&create(&disk, "t"), 1));
    disk.shut_down();
    let log = disk.open().remove(0);
    disk.dirs().set_producer_expiration(0);
    wait_until("it has expired", || log.try_count_producers() == Some(0));
    disk.shut_down();
    assert_eq!(ids(&disk.open().remove(0)), [0; 0]);
}

#[test]
fn a_kill_right_after_a_copy_brings_no_expired_producer_back() {
    let leaders = Disk::new(Durability::Fsync);
    let leader = create(&leaders, "t");
    assert!(write(&leader, 1) && write(&leader, 2));
    let mut disk = Disk::new(Durability::Fsync);
    let ages = ProducerAges::new(2, &[(2, 0)]);
    create(&disk, "t").append_copied(&read_all(&leader, 0), Some(&ages)).unwrap();
    disk.crash();
    assert_eq!(ids(&disk.open().remove(0)), [2]);
}

/// Startup removes the segments below the log start offset without reading them, so a snapshot must already hold their
/// producers.
#[test]
fn the_producers_of_a_trimmed_segment_survive_a_power_loss_whichever_comes_first_of_trim_and_roll()
{
    for is_trim_first in [true, false] {
        let temp = tempfile::tempdir().unwrap();
        let tape = Tape::record(temp.path());
        let disk = Disk::new_in(temp, Durability::Fsync);
        let log = disk.create("t", &TopicConfig { retention_ms: -1, ..small_config() });
        assert!(write(&log, 1));
        wait_until("it is durable", || log.durable_end_offset() == 1);
        if is_trim_first {
            log.raise_start_offset(1).unwrap();
        }
        append(&log, 0, batch(Compression::None, &[(1, 1_900)])).unwrap();
        log.raise_start_offset(1).unwrap();
        // From here on, any checkpoint may record that log start.
        let mut after = Disk::new_in_unopened(tempfile::tempdir().unwrap(), Durability::Fsync);
        tape.restore(tape.len(), Crash::PowerLost, after.path());
        assert_eq!(snapshots(&after), [1], "trim first: {is_trim_first}");
        assert_eq!(ids(&after.open().remove(0)), [1]);
    }
}
