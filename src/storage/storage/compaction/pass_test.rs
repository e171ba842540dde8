//! Passes over logs that are trimmed, written to, in the middle of transactions, or on a full disk.

use std::sync::Arc;

use rustix::io::Errno;

use super::super::fs::tape::{Fault, Kind, Tape};
use super::super::segment::Segment;
use super::pace::Pace;
use super::pass::{Stop, clean};
use super::testing::*;
use super::{Compaction, CompactionConfig};
use crate::record::Compression;
use crate::storage::PartitionLog;
use crate::storage::tests::test_support::wait_until;
use crate::types::{Offset, ProducerId};

fn roll(log: &Arc<PartitionLog>) {
    log.roll_active().unwrap();
    settle(log);
}

fn put_in_transaction(log: &PartitionLog, id: ProducerId, key: &str) {
    let producer = Some(Producer { id, sequence: 0, is_transactional: true });
    let pair: KeyValue<'_> = (Some(key.as_bytes()), Some(b"v"));
    append_raw(log, batch_of(Compression::None, 1, producer, &[pair]));
}

#[test]
fn the_active_segment_is_not_replaced_when_the_log_start_lies_in_it() {
    let disk = disk();
    let log = disk.create("t", &compacted(10_000));
    put(&log, 10, "a", None);
    put(&log, 20, "b", Some("1"));
    settle(&log);
    log.raise_start_offset(1).unwrap();
    let view = log.view();
    pass(&log, 5_000, LARGE_MAP).unwrap();
    assert!(Arc::ptr_eq(&view.segments[0], &log.view().segments[0]));

    let cleaned = Segment::create_cleaned(&log.path(), 0, 5_000).unwrap();
    assert!(!log.swap_in(&view, &view.segments, cleaned).unwrap(), "whoever asks for it");
}

#[test]
fn a_log_start_inside_of_a_batch_is_where_a_pass_begins() {
    let disk = disk();
    let log = disk.create("t", &compacted(10_000));
    let pairs: [KeyValue<'_>; 4] =
        [b"a", b"b", b"a", b"b"].map(|key| (Some(&key[..]), Some(&b"v"[..])));
    append_raw(&log, batch_of(Compression::None, 1, None, &pairs));
    roll(&log);
    log.raise_start_offset(2).unwrap();
    assert_eq!(pass(&log, 10, LARGE_MAP).unwrap().clean_end, 4);
    let offsets: Vec<Offset> = Reading::of_log(&log).committed.iter().map(|it| it.offset).collect();
    assert_eq!(offsets, [2, 3]);
}

#[test]
fn what_was_aborted_beyond_the_clean_end_stays_known() {
    let disk = disk();
    let log = disk.create("t", &compacted(10_000));
    put(&log, 1, "a", Some("1"));
    put(&log, 1, "a", Some("2"));
    put_in_transaction(&log, 1, "open");
    put_in_transaction(&log, 2, "aborted");
    append_raw(&log, marker(2, 1, false));
    roll(&log);
    let aborted = || log.read_committed(2, Offset::MAX, 1 << 20, true).unwrap().1;
    let before = aborted();
    assert_eq!((before.len(), before[0].producer_id), (1, 2));
    assert_eq!(pass(&log, 10, LARGE_MAP).unwrap().clean_end, 2);
    assert_eq!(Reading::of_log(&log).committed.len(), 1, "the segment was rewritten");
    assert_eq!(aborted(), before);
}

/// Whether the pass comes too late to open the segment, or only its transaction index.
#[test]
fn a_segment_that_is_dropped_during_a_pass_ends_it_and_nothing_else() {
    for is_open in [false, true] {
        let disk = disk();
        let log = disk.create("t", &compacted(10_000));
        put(&log, 1, "a", Some("1"));
        put_in_transaction(&log, 1, "b");
        append_raw(&log, marker(1, 1, false));
        put(&log, 1, "a", Some("2"));
        let next = log.end_offset();
        roll(&log);
        put(&log, 1, "a", Some("3"));
        roll(&log);
        log.update_config(Arc::new(compacted(100)));
        let dirt = dirt_of(&log, 10);
        let first = &dirt.view.segments[0];
        if is_open {
            drop(first.file().unwrap());
        } else {
            first.close();
        }
        log.raise_start_offset(next).unwrap();
        let renamed = |file: &String| file.ends_with("txnindex.deleted");
        wait_until("it is dropped", || disk.files("t").iter().any(renamed));

        let shared = Compaction::new(CompactionConfig::default());
        let stopped = clean(&log, &dirt, 10, LARGE_MAP, &mut Pace::new(&shared));
        assert!(matches!(stopped, Err(Stop::Interrupted)), "{stopped:?}");
        assert!(disk.dirs().offline().is_empty());
        pass(&log, 10, LARGE_MAP).unwrap();
        assert!(!disk.files("t").iter().any(|file| file.ends_with(".cleaned")));
    }
}

#[test]
fn a_full_disk_ends_a_pass_and_nothing_else() {
    for kind in [Kind::Create, Kind::Write] {
        let mut disk = closed_disk(without_thread());
        let tape = Tape::record(disk.path());
        disk.open();
        let log = disk.create("t", &compacted(10_000));
        let stopped = loop {
            for n in 0..9 {
                put(&log, 1, "a", Some(&n.to_string()));
            }
            roll(&log);
            tape.fail(Fault { kind, after: 0, errno: Errno::NOSPC, is_partial: true });
            // The housekeeper may meet it instead.
            if let Err(stopped) = pass(&log, 10, LARGE_MAP) {
                break stopped;
            }
        };
        assert!(matches!(stopped, Stop::NoRoom), "{stopped:?}");
        assert!(disk.dirs().offline().is_empty());
        assert!(!disk.files("t").iter().any(|file| file.ends_with(".cleaned")));
        pass(&log, 10, LARGE_MAP).unwrap();
        assert_eq!(Reading::of_log(&log).committed.len(), 1);
    }
}
