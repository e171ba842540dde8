//! Tests of a power loss soon after startup: files that the previous process or recovery removed must not come back.

use proptest::prelude::*;

use super::super::test_support::{batch, cases};
use super::{Run, Step, memory_dir, step};
use crate::metadata::config::Durability;
use crate::record::{Compression, assign_offset};
use crate::storage::fs::tape::{Crash, Tape};
use crate::types::LeaderEpoch;

/// Startup after a kill removes the producer snapshot of the last clean stop. If that snapshot came back, it would be
/// applied to the different records that have since taken its offsets.
#[test]
fn a_snapshot_that_a_start_removed_does_not_come_back_after_a_truncation() {
    for durability in [Durability::Fsync, Durability::PageCache] {
        let mut run = Run::new(durability);
        run.take(&Step::Append { records: 3 });
        run.take(&Step::Append { records: 2 });
        run.take(&Step::Restart { is_clean: true });
        run.take(&Step::Restart { is_clean: false });
        run.take(&Step::Truncate { percent: 99 });
        run.take(&Step::Restart { is_clean: false });
        run.take(&Step::AppendIdempotent { producer: 1 });
        (0..64).for_each(|seed| run.check_crash(run.tape.len(), Crash::Reordered(seed)));
    }
}

/// Startup after the killed truncation finds nothing left to remove, but must still make the removal durable.
#[test]
fn files_that_a_killed_truncation_removed_do_not_come_back() {
    for durability in [Durability::Fsync, Durability::PageCache] {
        for kill in 0.. {
            let mut run = Run::new(durability);
            run.take(&Step::Append { records: 3 });
            run.take(&Step::Append { records: 2 });
            run.take(&Step::Restart { is_clean: true });
            let len = run.tape.len() + kill;
            run.take(&Step::Truncate { percent: 99 });
            if len > run.tape.len() {
                break;
            }
            run.interrupt(len);
            run.take(&Step::NextEpoch);
            run.take(&Step::AppendIdempotent { producer: 1 });
            (0..64).for_each(|seed| run.check_crash(run.tape.len(), Crash::Reordered(seed)));
        }
    }
}

/// Files beyond the log end must stay removed, because new records will reuse their offsets.
#[test]
fn files_that_a_start_finds_beyond_the_end_do_not_come_back() {
    let mut foreign = batch(Compression::None, &[(1, 10)]);
    assign_offset(&mut foreign, 3, LeaderEpoch(0));
    let mut revived = Vec::new();
    for (is_clean, name, content) in [
        (false, "00000000000000000009.snapshot", &[][..]),
        (false, "00000000000000000009.log", &[]),
        (true, "00000000000000000009.snapshot", &[]),
        (true, "00000000000000000009.log", &[]),
        (true, "00000000000000000003.log", &foreign),
    ] {
        let mut run = Run::new(Durability::PageCache);
        run.take(&Step::Append { records: 3 });
        if is_clean {
            run.disk.shut_down();
        } else {
            run.disk.crash();
        }
        std::fs::write(run.disk.partition_path("t").join(name), content).unwrap();
        drop(run.tape);
        let (tape, temp) = (Tape::record(run.disk.path()), memory_dir());
        assert_eq!(run.disk.open()[0].end_offset(), 3);
        tape.restore(tape.len(), Crash::PowerLost, temp.path());
        revived.extend(temp.path().join("t-0").join(name).exists().then_some((is_clean, name)));
    }
    assert_eq!(revived, []);
}

/// Generates a test step that consists of many file operations, so that a kill can interrupt it.
fn long_step() -> impl Strategy<Value = Step> {
    let is_long = |step: &Step| {
        !matches!(step, Step::Append { .. } | Step::AppendIdempotent { .. } | Step::NextEpoch)
    };
    step().prop_filter("it is short", is_long)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: cases(16), max_shrink_iters: 400,
        failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_power_loss_soon_after_a_kill_brings_nothing_back(
        before in proptest::collection::vec(step(), 1..16),
        (killed, percent) in (long_step(), 0..100_usize),
        after in proptest::collection::vec(step(), 1..4),
        (durability, journal_size) in prop_oneof![
            Just((Durability::Fsync, 0)), Just((Durability::Fsync, 32 << 10)),
            Just((Durability::PageCache, 0)),
        ],
        seed in any::<u64>(),
    ) {
        let mut run = Run::with_journal(durability, journal_size);
        before.iter().chain([&killed]).for_each(|step| run.take(step));
        for step in [Step::Interrupt { percent }].iter().chain(&after) {
            run.take(step);
            let len = run.tape.len();
            run.check_crash(len, Crash::PowerLost);
            (0..6).for_each(|index| run.check_crash(len, Crash::Reordered(seed ^ index)));
        }
    }
}
