//! When a segment ends and the next one begins (replication.md 3.3).

use std::fs;

use super::test_support::{Disk, append, batch, read_all, small_config, wait_until};
use crate::metadata::config::{Durability, TopicConfig};
use crate::record::{Compression, assign_offset};
use crate::storage::PartitionLog;
use crate::storage::inspect::{PartitionFiles, stats, verify};
use crate::types::{LeaderEpoch, Offset};

/// Far away from every bound but the one under test.
fn roomy() -> TopicConfig {
    let (segment_bytes, segment_index_bytes) = (1 << 20, 1 << 20);
    TopicConfig { segment_bytes, segment_index_bytes, retention_ms: -1, ..small_config() }
}

/// Appends one record; how many segments there are then.
fn append_at(log: &PartitionLog, timestamp_ms: i64, now_ms: i64) -> usize {
    let mut batch = batch(Compression::None, &[(timestamp_ms, 100)]);
    let valid = log.validate(&mut batch, now_ms, crate::storage::Admission::default(), None).unwrap();
    log.append_valid(valid, LeaderEpoch(0)).unwrap();
    log.segment_bases().len()
}

#[test]
fn a_segment_holds_no_more_bytes_than_it_may() {
    let disk = Disk::new(Durability::PageCache);
    let log = disk.create("t", &TopicConfig { segment_bytes: 1_000, ..roomy() });
    for _ in 0..50 {
        append_at(&log, 0, 0);
    }
    let bases = log.segment_bases();
    for pair in bases.windows(2) {
        let size = log.read(pair[0], pair[1], 1 << 20, true).unwrap().size;
        assert!(size <= 1_000 && size + size / 5 > 1_000, "{size}");
    }
}

#[test]
fn a_preallocated_file_is_cut_when_its_segment_ends_and_zeros_are_no_damage() {
    let mut disk = Disk::new(Durability::PageCache);
    let config = TopicConfig { preallocate: true, retention_ms: -1, ..small_config() };
    let mut log = disk.create("t", &config);
    let dir = disk.partition_path("t");
    let lengths = || -> Vec<u64> {
        let bases = fs::read_dir(&dir).unwrap().map(|entry| entry.unwrap().path());
        let is_log = |path: &std::path::PathBuf| path.extension().is_some_and(|it| it == "log");
        let mut logs: Vec<_> = bases.filter(is_log).collect();
        logs.sort();
        logs.iter().map(|path| path.metadata().unwrap().len()).collect()
    };
    for round in 1..4 {
        while log.segment_bases().len() < 2 * round {
            append(&log, 0, batch(Compression::None, &[(1_000, 100)])).unwrap();
        }
        let whole = read_all(&log, 0);
        assert_eq!(lengths().pop(), Some(2_000), "the active one");
        let is_clean = round == 2;
        if is_clean {
            disk.shut_down()
        } else {
            disk.crash()
        }
        let seen = verify(&dir).unwrap();
        assert_eq!((seen.findings, seen.size), (Vec::new(), whole.len() as u64));
        assert_eq!(stats(&dir).unwrap().unreadable_size, 0);
        assert_eq!(lengths().iter().sum::<u64>() == whole.len() as u64, is_clean);
        log = disk.open().remove(0);
        assert!(read_all(&log, 0) == whole);
        assert_eq!(lengths().iter().sum::<u64>(), whole.len() as u64);
        log.update_config(std::sync::Arc::new(config.clone()));
    }
}

#[test]
fn its_age_is_counted_in_the_time_of_its_records_if_they_have_one() {
    let disk = Disk::new(Durability::PageCache);
    let config = TopicConfig { segment_ms: 1_000, ..roomy() };
    let log = disk.create("t", &config);
    assert_eq!(append_at(&log, 5_000, 0), 1);
    assert_eq!(append_at(&log, 6_000, 900_000), 1, "the clock does not count");
    assert_eq!(append_at(&log, 3_000, 900_000), 1, "nor does a record from before");
    assert_eq!(append_at(&log, 6_001, 900_000), 2, "older than its first record allows");
    assert_eq!(append_at(&log, 7_001, 900_000), 2);

    let log = disk.create("without", &config);
    assert_eq!(append_at(&log, -1, 100_000), 1);
    assert_eq!(append_at(&log, -1, 101_000), 1);
    assert_eq!(append_at(&log, -1, 101_001), 2);
}

#[test]
fn jitter_ends_each_segment_a_little_earlier_and_each_log_at_another_time() {
    let disk = Disk::new(Durability::PageCache);
    let config = TopicConfig { segment_ms: 10_000, segment_jitter_ms: 8_000, ..roomy() };
    let mut ages: Vec<i64> = (0..8)
        .map(|index| {
            let log = disk.create(&format!("t{index}"), &config);
            append_at(&log, 0, 0);
            (0..).step_by(100).find(|&age| append_at(&log, age, 0) == 2).unwrap()
        })
        .collect();
    assert!(ages.iter().all(|age| (2_000..=10_100).contains(age)), "{ages:?}");
    ages.sort_unstable();
    ages.dedup();
    assert!(ages.len() > 4, "{ages:?}");
    // More jitter than age is no more than the age.
    let log = disk.create("t", &TopicConfig { segment_ms: 1, segment_jitter_ms: 9_000, ..roomy() });
    assert_eq!((append_at(&log, 0, 0), append_at(&log, 0, 0), append_at(&log, 2, 0)), (1, 1, 2));
}

#[test]
fn full_indexes_and_offsets_too_far_apart_end_it() {
    let disk = Disk::new(Durability::PageCache);
    let config = TopicConfig { index_interval_bytes: 0, segment_index_bytes: 120, ..roomy() };
    let log = disk.create("t", &config);
    // The time index has ten entries of which one is kept for the end; the offset index would take fifteen.
    let counts: Vec<usize> = (0..20).map(|timestamp| append_at(&log, timestamp, 0)).collect();
    let first = counts.iter().take_while(|count| **count == 1).count();
    assert!((9..=10).contains(&first), "{counts:?}");

    let log = disk.create("far", &roomy());
    let follow = |base: Offset| {
        let mut batch = batch(Compression::None, &[(0, 10)]);
        assign_offset(&mut batch, base, LeaderEpoch(0));
        log.append_copied(&batch, None).unwrap();
        log.segment_bases()
    };
    let far = i64::from(i32::MAX);
    assert_eq!(follow(0), [0]);
    assert_eq!(follow(far), [0], "the last one that fits");
    assert_eq!(follow(far + 1), [0, far + 1]);
}

/// It reads the segment of the recovery point from its beginning.
#[test]
fn the_next_recovery_finds_the_snapshot_that_it_begins_with() {
    let disk = Disk::new(Durability::Fsync);
    let log = disk.create("t", &TopicConfig { retention_ms: -1, ..small_config() });
    let append = || append(&log, 0, batch(Compression::None, &[(1_000, 100)])).unwrap();
    let roll_to = |count| {
        while log.segment_bases().len() < count {
            append();
        }
    };
    roll_to(3);
    append();
    let within = log.end_offset();
    log.set_high_watermark_checkpoint(within);
    wait_until("the recovery point is in a segment", || log.recovery_point() == within);
    log.on_recovery_point_written(within);
    roll_to(7);
    let snapshots = PartitionFiles::list(&disk.partition_path("t")).unwrap().snapshots;
    let recovery_point = log.recovery_point_written();
    let bases = log.segment_bases();
    let begins = bases.iter().rfind(|&&base| base <= recovery_point).unwrap();
    assert!((bases[1] + 1..=*begins).contains(&snapshots[0]), "{snapshots:?} for {begins}");
}
