//! Tests of a share-partition's window of in-flight records, with example cases and against a model that has one entry
//! for each offset.

use std::collections::BTreeMap;
use std::ops::Range;

use super::window::*;
use super::{Acknowledgement, parse_acknowledgements};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::*;
use crate::protocol::native::ShareSnapshot;
use crate::types::random::Seeded;

const LIMITS: Limits =
    Limits { lock_ms: 1000, deliveries_max: 5, locks_max: 100, has_dead_letters: false };

fn empty() -> Window {
    Window::load(&ShareSnapshot { start_offset: 0, runs: Vec::new() }, 5)
}

/// Builds a log of `count` consecutive batches with `size` records each.
fn log(size: i64, count: i64) -> Vec<BatchSpan> {
    (0..count)
        .map(|at| BatchSpan { offsets: at * size..(at + 1) * size, is_deliverable: true })
        .collect()
}

/// Acquires records as the partition leader does. Returns the first offset, last offset and delivery count of each
/// acquired range.
fn take(
    window: &mut Window,
    log: &[BatchSpan],
    member: &str,
    (records_max, is_strict): (i64, bool),
    limits: &Limits,
) -> Vec<(i64, i64, i16)> {
    let Some(wanted) = window.wanted(records_max, limits) else { return Vec::new() };
    let first = log.partition_point(|it| it.offsets.end <= wanted.start);
    let last = log.partition_point(|it| it.offsets.end < wanted.end).max(first);
    let demand = Demand { member: &member.into(), records_max, is_strict, is_first: true };
    let acquired =
        window.acquire(demand, (wanted.start, &log[first..log.len().min(last + 1)]), limits, 0);
    acquired.ranges.iter().map(|it| (it.first_offset, it.last_offset, it.delivery_count)).collect()
}

fn acknowledge(
    window: &mut Window,
    member: &str,
    offsets: Range<i64>,
    kind: i8,
    limits: &Limits,
) -> Result<Tally, ErrorCode> {
    window
        .acknowledge(member, &[Acknowledgement { offsets, kind }], limits, 500)
        .map_err(|it| it.code)
}

#[test]
fn whole_batches_are_acquired_unless_the_record_limit_is_strict() {
    let (mut window, log) = (empty(), log(10, 9));
    assert_eq!(take(&mut window, &log, "a", (15, false), &LIMITS), [(0, 19, 1)]);
    assert_eq!(take(&mut window, &log, "b", (15, true), &LIMITS), [(20, 34, 1)]);
    assert_eq!(take(&mut window, &log, "a", (1, false), &LIMITS), [(35, 39, 1)]);
}

#[test]
fn the_lock_limit_holds_back_new_records_but_not_redeliveries() {
    let (mut window, batches) = (empty(), log(30, 9));
    assert_eq!(take(&mut window, &batches, "a", (500, false), &LIMITS), [(0, 119, 1)]);
    acknowledge(&mut window, "a", 1..120, ACKNOWLEDGE_ACCEPT, &LIMITS).unwrap();
    assert_eq!(take(&mut window, &batches, "b", (500, false), &LIMITS), []);
    acknowledge(&mut window, "a", 0..1, ACKNOWLEDGE_RELEASE, &LIMITS).unwrap();
    assert_eq!(take(&mut window, &batches, "b", (500, false), &LIMITS), [(0, 0, 2)]);
    acknowledge(&mut window, "b", 0..1, ACKNOWLEDGE_ACCEPT, &LIMITS).unwrap();
    assert_eq!(take(&mut window, &batches, "b", (500, true), &LIMITS), [(120, 219, 1)]);
    assert_eq!(take(&mut empty(), &log(1 << 30, 1), "a", (5, false), &LIMITS), [(0, 199, 1)]);
}

#[test]
fn an_acknowledgement_of_a_record_that_the_member_does_not_hold_changes_nothing() {
    let (mut window, log) = (empty(), log(10, 2));
    take(&mut window, &log, "a", (10, false), &LIMITS);
    take(&mut window, &log, "b", (10, false), &LIMITS);
    let before = window.clone();
    for offsets in [5..15, 10..11, 20..21] {
        let refused = acknowledge(&mut window, "a", offsets, ACKNOWLEDGE_ACCEPT, &LIMITS);
        assert_eq!((refused, &window), (Err(ErrorCode::InvalidRecordState), &before));
    }
}

#[test]
fn locks_expire_unless_renewed() {
    let (mut window, log) = (empty(), log(10, 1));
    take(&mut window, &log, "a", (10, false), &LIMITS);
    acknowledge(&mut window, "a", 0..4, ACKNOWLEDGE_RENEW, &LIMITS).unwrap();
    assert_eq!(window.expire(&LIMITS, 999).expired, 0);
    assert_eq!(window.expire(&LIMITS, 1000).expired, 6);
    assert_eq!((window.next_expiry_ms(), window.locks()), (Some(1500), 4));
    assert_eq!(take(&mut window, &log, "b", (10, false), &LIMITS), [(4, 9, 2)]);
}

#[test]
fn failing_records_are_delivered_in_ever_smaller_numbers_and_then_archived() {
    let limits = Limits { has_dead_letters: true, ..LIMITS };
    let (mut window, log) = (empty(), log(8, 1));
    let mut deliveries = Vec::new();
    for _ in 0..5 {
        let (first, last, count) = take(&mut window, &log, "a", (8, false), &limits)[0];
        acknowledge(&mut window, "a", first..last + 1, ACKNOWLEDGE_RELEASE, &limits).unwrap();
        deliveries.push((first, last, count));
    }
    assert_eq!(deliveries, [(0, 7, 1), (0, 7, 2), (0, 7, 3), (0, 3, 4), (0, 0, 5)]);
    let due = [DeadLetters { offsets: 0..1, failure: Failure::Exhausted, deliveries: 5 }];
    let mut reloaded = Window::load(&window.snapshot(), 5);
    assert_eq!(Vec::from_iter(reloaded.dead_letters()), due);
    assert_eq!(reloaded.snapshot().start_offset, 0, "it stays until its dead letter is written");
    reloaded.archive(0..1);
    assert_eq!(reloaded.snapshot().start_offset, 1);
}

#[test]
fn markers_aborted_batches_and_compacted_offsets_are_skipped() {
    let batch = |offsets, is_deliverable| BatchSpan { offsets, is_deliverable };
    let log = [batch(1 << 40..(1 << 40) + 3, false), batch((1 << 40) + 7..(1 << 40) + 9, true)];
    let mut window = empty();
    assert_eq!(take(&mut window, &log, "a", (10, false), &LIMITS), []);
    assert_eq!(
        take(&mut window, &log, "a", (10, false), &LIMITS),
        [((1 << 40) + 7, (1 << 40) + 8, 1)]
    );
}

#[test]
fn the_window_follows_both_ends_of_the_log() {
    let (mut window, log) = (empty(), log(10, 3));
    take(&mut window, &log, "a", (30, false), &LIMITS);
    acknowledge(&mut window, "a", 10..30, ACKNOWLEDGE_ACCEPT, &LIMITS).unwrap();
    assert!(window.trim(5) && !window.trim(5));
    let mut reloaded = Window::load(&window.snapshot(), 5);
    reloaded.truncate(20);
    assert_eq!(take(&mut reloaded, &log, "b", (30, false), &LIMITS), [(5, 9, 1), (20, 29, 1)]);
}

#[test]
fn malformed_acknowledgement_batches_are_refused() {
    let batch = |first_offset, last_offset, types: &[i8]| AcknowledgementBatch {
        first_offset,
        last_offset,
        acknowledge_types: types.to_vec(),
    };
    let parsed =
        parse_acknowledgements(&[batch(3, 5, &[1, 1, 2]), batch(9, 20, &[3])], false).unwrap();
    let parsed: Vec<_> = parsed.into_iter().map(|it| (it.offsets, it.kind)).collect();
    assert_eq!(parsed, [(3..5, 1), (5..6, 2), (9..21, 3)]);
    for batches in [
        vec![batch(5, 4, &[1])],
        vec![batch(-1, 4, &[1])],
        vec![batch(0, i64::MAX, &[1])],
        vec![batch(0, 4, &[])],
        vec![batch(0, 4, &[1, 1])],
        vec![batch(0, 4, &[ACKNOWLEDGE_RENEW])],
        vec![batch(0, 4, &[1]), batch(4, 5, &[1])],
    ] {
        let refused = parse_acknowledgements(&batches, false).map_err(|it| it.code);
        assert_eq!(refused, Err(ErrorCode::InvalidRequest), "{batches:?}");
    }
}

#[test]
fn every_record_is_finished_exactly_once_through_random_releases_and_failovers() {
    for seed in 0..60 {
        let mut random = Seeded(seed);
        let mut log = log(1 + random.below(40) as i64, 30);
        log.retain(|it| it.offsets.start == 0 || random.below(8) > 0);
        log.iter_mut().for_each(|it| it.is_deliverable = random.below(8) > 0);
        let records = log.iter().filter(|it| it.is_deliverable).flat_map(|it| it.offsets.clone());
        // For each unfinished record: its holder, and its deliveries.
        let mut model: BTreeMap<i64, (Option<&str>, i16)> =
            records.map(|it| (it, (None, 0))).collect();
        let mut window = empty();
        for step in 0.. {
            assert!(step < 50_000, "seed {seed}: never delivered: {model:?}");
            if model.is_empty() {
                break;
            }
            let (member, demand) =
                (["a", "b"][random.below(2)], (1 + random.below(60) as i64, random.below(2) == 0));
            for (first, last, count) in take(&mut window, &log, member, demand, &LIMITS) {
                for offset in first..=last {
                    let was = model.insert(offset, (Some(member), count));
                    assert_eq!(was, Some((None, count - 1)), "seed {seed}, offset {offset}");
                }
            }
            assert!(window.locks() <= 2 * LIMITS.locks_max);
            model.retain(|&offset, (holder, count)| {
                let Some(member) = holder.take_if(|_| random.below(3) > 0) else { return true };
                let kind = [
                    ACKNOWLEDGE_ACCEPT,
                    ACKNOWLEDGE_REJECT,
                    ACKNOWLEDGE_RELEASE,
                    ACKNOWLEDGE_RELEASE,
                ][random.below(4)];
                acknowledge(&mut window, member, offset..offset + 1, kind, &LIMITS).unwrap();
                kind == ACKNOWLEDGE_RELEASE && *count < LIMITS.deliveries_max
            });
            if random.below(10) == 0 {
                window = Window::load(&window.snapshot(), LIMITS.deliveries_max);
                model
                    .values_mut()
                    .for_each(|(holder, count)| *count -= i16::from(holder.take().is_some()));
            }
        }
    }
}

#[test]
fn a_dead_letter_stays_due_when_its_record_is_deleted() {
    let (mut window, limits) = (empty(), Limits { has_dead_letters: true, ..LIMITS });
    take(&mut window, &log(10, 1), "a", (10, false), &limits);
    acknowledge(&mut window, "a", 3..4, ACKNOWLEDGE_REJECT, &limits).unwrap();
    assert!(window.trim(20) && !window.trim(20));
    assert_eq!(Vec::from_iter(window.dead_letters().map(|it| it.offsets.start)), [3]);
    window.archive(3..4);
    assert_eq!(window.snapshot(), ShareSnapshot { start_offset: 20, runs: Vec::new() });
}
