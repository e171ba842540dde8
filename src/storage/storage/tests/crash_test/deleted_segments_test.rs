//! Tests of crashes after a log's first segment was deleted.

use std::collections::BTreeMap;

use super::super::test_support::{Disk, wait_until};
use super::{Run, Step, memory_dir};
use crate::metadata::config::Durability;
use crate::storage::fs::tape::Crash;
use crate::types::Offset;

/// Appends until a second segment begins, and deletes the first. Returns the new log start.
fn delete_first_segment(run: &mut Run) -> Offset {
    let segments = |run: &Run| run.disk.files("t").iter().filter(|it| it.ends_with(".log")).count();
    let mut start = 0;
    while segments(run) < 2 {
        start = run.version.end;
        run.take(&Step::Append { records: 3 });
    }
    run.log.raise_start_offset(start).expect("the log is writable");
    wait_until("the first segment is deleted", || segments(run) == 1);
    start
}

/// Retention deleted the first segment before it was synced, and the name of the second was not synced either.
#[test]
fn a_deleted_segment_that_a_power_loss_brings_back_in_part_is_no_damage() {
    let mut run = Run::new(Durability::PageCache);
    run.take(&Step::Append { records: 3 });
    let start = delete_first_segment(&mut run);
    run.take(&Step::Restart { is_clean: false });
    run.log.dir().write_recovery_points().unwrap();
    let whole = &run.version.batches[0];
    for kept in [&whole[..], &whole[..20]] {
        let temp = memory_dir();
        run.tape.restore(run.tape.len(), Crash::PowerLost, temp.path());
        let mut disk = Disk::new_in_unopened(temp, Durability::PageCache);
        let dir = disk.partition_path("t");
        for name in disk.files("t").iter().filter(|name| name.starts_with('0')) {
            std::fs::remove_file(dir.join(name)).unwrap();
        }
        std::fs::write(dir.join("00000000000000000000.log"), kept).unwrap();
        let log = disk.open().remove(0);
        assert!(!log.is_damaged());
        assert_eq!((log.start_offset(), log.end_offset()), (start, start));
    }
}

#[test]
fn a_producer_goes_on_after_all_its_batches_were_deleted_and_the_log_was_cut() {
    let mut run = Run::with_journal(Durability::Fsync, 32 << 10);
    run.take(&Step::AppendIdempotent { producer: 0 });
    run.version.start = delete_first_segment(&mut run);
    let cut = Step::Truncate { percent: 0 };
    let steps = [Step::Flush, Step::Interrupt { percent: 99 }, Step::Append { records: 1 }];
    [&cut].into_iter().chain(&steps).chain([&cut]).for_each(|step| run.take(step));
    run.take(&Step::AppendIdempotent { producer: 0 });
    assert_eq!(run.log.last_sequences(), BTreeMap::from([(0, 3)]));
}
