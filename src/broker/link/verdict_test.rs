//! Table tests of how a mirror partition reacts to each kind of response from the source.

use super::*;
use crate::record::end_marker;

/// Builds record batches from `(base offset, record count, source leader epoch)` tuples.
fn log(batches: &[(Offset, usize, i32)]) -> BytesMut {
    let mut bytes = BytesMut::new();
    for &(offset, count, epoch) in batches {
        let mut builder = BatchBuilder::new(Compression::None);
        (0..count).for_each(|_| builder.push(i64::from(epoch), Some(b"k"), Some(b"v"), &[]));
        let mut batch = builder.build();
        assign_offset(&mut batch, offset, LeaderEpoch(epoch));
        bytes.extend_from_slice(&batch);
    }
    bytes
}

const AT_10: Local<'static> = Local {
    start: 0,
    end: 10,
    is_late: false,
    follows_start: true,
    is_compacted: false,
    open: &[],
    source_epoch: LeaderEpoch(7),
    begins_epoch: false,
};
const MISSED: Result<(Vec<Offset>, i64), Failure> = Err(Failure::MissedDeletions { offset: 10 });

/// Runs `plan` and returns the base offsets of the batches to append, and the number of skipped
/// offsets.
fn planned(
    local: Local<'_>,
    batches: &[(Offset, usize, i32)],
    (source_start, gap_end): (Offset, Offset),
) -> Result<(Vec<Offset>, i64), Failure> {
    let plan = plan(&local, log(batches), source_start, gap_end, 0)?;
    Ok((headers(&plan.batches).map(|it| it.base_offset).collect(), plan.skipped))
}

#[test]
fn batches_continue_the_log_or_contradict_it() {
    assert_eq!(planned(AT_10, &[(8, 2, 0), (10, 1, 0)], (0, 0)), Ok((vec![10], 0)));
    assert_eq!(planned(AT_10, &[], (0, 0)), Ok((vec![], 0)));
    assert_eq!(planned(AT_10, &[(9, 2, 0)], (0, 0)), Err(Failure::Diverged { end: 10 }));
}

#[test]
fn an_empty_mirror_begins_at_the_log_start_even_within_a_batch() {
    let empty = Local { end: 0, is_late: true, ..AT_10 };
    assert_eq!(planned(empty, &[(98, 5, 0)], (100, 0)), Ok((vec![98], 0)));
    assert_eq!(planned(empty, &[], (100, 0)), Ok((vec![], 0)), "the batch at 98 is yet to come");
    assert_eq!(planned(empty, &[], (100, 100)), Ok((vec![99], 0)));
    let filled = plan(&empty, log(&[]), 100, 100, 0).unwrap().batches;
    assert_eq!(BatchHeader::parse(&filled).unwrap().leader_epoch, empty.source_epoch);
}

#[test]
fn the_first_batch_of_a_leader_follows_no_gap() {
    let spans = |batches: &[(Offset, usize, i32)], (source_start, gap_end)| {
        let local = Local { begins_epoch: true, ..AT_10 };
        let plan = plan(&local, log(batches), source_start, gap_end, 0).unwrap();
        assert!(crate::record::batches(&plan.batches).all(|it| it.unwrap().check_crc().is_ok()));
        let span = |it: BatchHeader| (it.base_offset, it.next_offset(), it.leader_epoch.0);
        headers(&plan.batches).map(span).collect::<Vec<_>>()
    };
    assert_eq!(spans(&[(10, 1, 3)], (0, 0)), [(10, 11, 3)]);
    assert_eq!(spans(&[(15, 1, 3), (20, 1, 3)], (0, 0)), [(10, 15, 3), (15, 16, 3), (20, 21, 3)]);
    assert_eq!(spans(&[], (0, 15)), [(10, 15, 7)]);
    assert_eq!(spans(&[], (0, 0)), []);
    let far = 1 << 40;
    assert_eq!(spans(&[], (far, far)), [(10, 11 + (1 << 30), 7), (far - 1, far, 7)]);
}

#[test]
fn a_clock_that_is_behind_does_not_hide_expired_tombstones() {
    const MINUTE: i64 = 60_000;
    let day = 1440 * MINUTE;
    assert!(is_late(0, day + 1 - 59 * MINUTE, day));
    assert!(!is_late(0, day - 61 * MINUTE, day));
    assert!(is_late(0, 46 * MINUTE, 60 * MINUTE));
    assert!(!is_late(0, 44 * MINUTE, 60 * MINUTE));
}

#[test]
fn without_retention_of_tombstones_a_copy_in_two_fetches_fails_and_names_the_config() {
    for (retention_ms, fails) in [(0, true), (60_000, false)] {
        let local = Local { is_late: is_late(0, 1, retention_ms), ..AT_10 };
        let failure = plan(&local, log(&[(12, 1, 0)]), 0, 0, 1).err();
        let advice = failure.map(|it| it.explain("l", "t")).unwrap_or_default();
        assert_eq!(advice.contains("raise delete.retention.ms at the source"), fails, "{advice}");
    }
}

#[test]
fn a_late_mirror_stops_at_what_compaction_removed() {
    let late = Local { is_late: true, ..AT_10 };
    for (batches, gap_end) in
        [(&[(12, 1, 0)][..], 0), (&[(10, 1, 0), (12, 1, 0)], 0), (&[(10, 0, 0)], 0), (&[], 15)]
    {
        assert_eq!(planned(late, batches, (0, gap_end)), MISSED);
        assert!(!planned(AT_10, batches, (0, gap_end)).unwrap().0.is_empty());
    }
    assert_eq!(planned(late, &[(10, 2, 0), (12, 1, 0)], (0, 0)), Ok((vec![10, 12], 0)));
}

#[test]
fn an_overtaken_mirror_counts_the_offsets_and_ends_open_transactions() {
    assert_eq!(planned(AT_10, &[(30, 1, 0)], (30, 0)), Ok((vec![30], 20)));
    let open = Local { open: &[(7, 0), (8, 0)], ..AT_10 };
    assert_eq!(planned(open, &[], (30, 30)), Ok((vec![10, 11, 29], 20)));
    let appended = plan(&open, log(&[]), 30, 30, 0).unwrap().batches;
    assert!(!end_marker(&Batch::split_first(&appended).unwrap().0).unwrap().unwrap().commits);
    assert_eq!(planned(open, &[(11, 1, 0)], (11, 0)), MISSED);

    let own = Local { follows_start: false, ..AT_10 };
    assert_eq!(planned(own, &[(30, 1, 0)], (30, 0)), Ok((vec![30], 20)));
    assert_eq!(planned(Local { open: open.open, ..own }, &[], (30, 30)), MISSED);
    assert_eq!(planned(Local { is_compacted: true, ..own }, &[], (30, 30)), MISSED);
}

#[test]
fn a_batch_waits_until_its_source_epoch_is_noted() {
    let fetched = log(&[(10, 1, 4), (11, 1, 6), (12, 1, -1)]);
    let (mut noted, local) = (SourceEpochs::default(), LeaderEpoch(100));
    noted.push(LeaderEpoch(4), 3, local);
    let mut first = Plan { batches: fetched.clone(), skipped: 0 };
    let noted = first.split_at_new_epoch(&noted, local).unwrap();
    assert_eq!(headers(&first.batches).count(), 1);
    assert_eq!([10, 11, 12].map(|at| noted.at(at, local).unwrap().0), [4, 6, -1]);
    assert_eq!(Plan { batches: fetched, skipped: 0 }.split_at_new_epoch(&noted, local), None);
}

#[test]
fn a_leader_that_returns_finds_the_source_epochs_of_its_own_batches() {
    let mut noted = SourceEpochs::default();
    for (local, batches) in [(100, [(10, 1, 2), (11, 1, 2)]), (101, [(10, 1, 2), (11, 1, 3)])] {
        let mut plan = Plan { batches: log(&batches), skipped: 0 };
        noted = plan.split_at_new_epoch(&noted, LeaderEpoch(local)).unwrap();
    }
    assert_eq!([100, 101].map(|local| noted.at(11, LeaderEpoch(local)).unwrap().0), [2, 3]);
}

#[test]
fn a_source_that_lost_records_is_noticed_by_epoch_or_by_content() {
    for (answer, is_lost) in
        [((5, 10), false), ((5, 99), false), ((-1, -1), false), ((5, 9), true), ((4, 99), true)]
    {
        let checked = check_epoch(LeaderEpoch(5), (LeaderEpoch(answer.0), answer.1), 10, || true);
        assert_eq!(checked.is_err(), is_lost, "{answer:?}");
    }
    let after_gap = |end| check_epoch(LeaderEpoch(5), (LeaderEpoch(4), end), 10, || false).is_err();
    assert_eq!([9, 10].map(after_gap), [true, false]);
    let ours = log(&[(8, 2, 5)]);
    for (theirs, is_lost) in
        [((8, 2, 5), false), ((12, 1, 6), false), ((9, 0, 5), false), ((9, 1, 6), true)]
    {
        assert_eq!(check_last_batch(&ours, &log(&[theirs]), 10).is_err(), is_lost, "{theirs:?}");
    }
}

#[test]
fn a_mirror_that_has_skipped_into_a_batch_gets_the_rest_of_it() {
    let source = log(&[(8, 5, 1), (13, 1, 1)]);
    let copy = |source_start, has_records| {
        let mut fetched = source.clone();
        cut_skipped_head(&mut fetched, 10, source_start, || has_records);
        plan(&AT_10, fetched, source_start, 0, 0).map(|it| it.batches)
    };
    assert_eq!(copy(10, false), Ok(log(&[(10, 3, 1), (13, 1, 1)])));
    assert_eq!(check_last_batch(&copy(11, false).unwrap(), &source, 13), Ok(()));
    for refused in [copy(9, false), copy(10, true)] {
        assert_eq!(refused, Err(Failure::Diverged { end: 10 }));
    }
}
