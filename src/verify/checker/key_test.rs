//! One small history per anomaly, and one without any.

use super::{AnomalyKind, Checker, Event, Report, Verdict};

/// Runs a history in shorthand, one process a producer (1, 2) or a consumer (9): `send 1 7 ok 3` (process, value, outcome,
/// offset), `poll 9 3=7 4=8` (process, records), `seek 9 0`, `end 5`. Sends take from 1 to 2, unless `@20-30` follows.
/// `to=9` ends a poll that was led on to there. `end` alone is where the readers came to. `read 9 3=7 @40-50`, `put 7 5 ok` (name, value, outcome), `map 7=5`, `admin create 3 ok` (what, partitions or -,
/// outcome), `replicas it differs`, `copied 7 8`, `balance 100 100` (found, expected).
fn judge(lines: &[&str]) -> Report {
    let mut checker = Checker::default();
    let begin =
        r#"{"event":"begin","version":1,"target":"t","workload":"queue","seed":1,"started_ms":0}"#;
    let mut add = |json: &str| checker.add(serde_json::from_str::<Event>(json).expect(json));
    add(begin);
    let mut read_to = 0;
    for line in lines {
        let (line, times) = line.split_once(" @").unwrap_or((line, "1-2"));
        let (begin, end) = times.split_once('-').expect("two times");
        let times = format!(r#""begin_us":{begin},"end_us":{end}"#);
        let null = |word: &str| word.replace('-', "null");
        let words: Vec<&str> = line.split(' ').collect();
        let json = match words[..] {
            ["send", process, value, outcome, ref offset @ ..] => format!(
                r#"{{"event":"send","process":{process},"key":0,"value":{value},{times},"outcome":"{outcome}","offset":{}}}"#,
                offset.first().unwrap_or(&"null")
            ),
            ["seek", process, offset] => {
                format!(r#"{{"event":"seek","process":{process},"key":0,"offset":{offset}}}"#)
            }
            ["poll", process, ref records @ ..] => {
                let (to, records): (Vec<&str>, Vec<&str>) =
                    records.iter().copied().partition(|record| record.starts_with("to="));
                let pairs = records.iter().map(|record| format!("[{}]", record.replace('=', ",")));
                let pairs: Vec<String> = pairs.collect();
                let last = records.last().and_then(|record| record.split('=').next());
                let next = last.map_or(0, |offset| offset.parse::<i64>().unwrap() + 1);
                let next = to.first().map_or(next, |to| to[3..].parse().unwrap());
                read_to = read_to.max(next);
                format!(
                    r#"{{"event":"poll","process":{process},"key":0,"begin_us":1,"end_us":2,"records":[{}],"next_offset":{next}}}"#,
                    pairs.join(",")
                )
            }
            ["read", process, record] => {
                let (offset, value) = record.split_once('=').expect("a record");
                format!(
                    r#"{{"event":"read","process":{process},"key":0,{times},"offset":{offset},"value":{value}}}"#
                )
            }
            ["put", name, value, outcome] => format!(
                r#"{{"event":"put","process":1,"name":{name},"value":{},{times},"outcome":"{outcome}"}}"#,
                null(value)
            ),
            ["map", ref entries @ ..] => {
                let entries =
                    entries.iter().map(|entry| format!("[{}]", null(entry).replace('=', ",")));
                format!(
                    r#"{{"event":"map","entries":[{}]}}"#,
                    entries.collect::<Vec<_>>().join(",")
                )
            }
            ["admin", op, state, outcome] => {
                let state = match state {
                    "-" => "null".to_owned(),
                    count => format!(r#"{{"partitions":{count}}}"#),
                };
                format!(
                    r#"{{"event":"admin","process":1,"name":"a","op":"{op}","state":{state},{times},"outcome":"{outcome}"}}"#
                )
            }
            ["copied", ref values @ ..] => {
                format!(r#"{{"event":"copied","key":0,"values":[{}]}}"#, values.join(","))
            }
            ["balance", found, expected] => format!(
                r#"{{"event":"balance","process":1,"found":{found},"expected":{expected},"at_us":1}}"#
            ),
            ["replicas", ..] => {
                format!(r#"{{"event":"replicas","key":0,"problems":["{line}"]}}"#)
            }
            ["end", ref offset @ ..] => {
                let offset = offset.first().map_or(read_to, |offset| offset.parse().unwrap());
                format!(r#"{{"event":"end","keys":[{{"key":0,"offset":{offset}}}]}}"#)
            }
            _ => panic!("{line}"),
        };
        add(&json);
    }
    checker.finish().unwrap()
}

fn kinds(report: &Report) -> Vec<AnomalyKind> {
    report.anomalies.iter().map(|anomaly| anomaly.kind).collect()
}

#[track_caller]
fn violates(lines: &[&str], expected: &[AnomalyKind]) {
    let report = judge(lines);
    assert_eq!(kinds(&report), expected, "{:?}", report.anomalies);
    assert_eq!(report.verdict, Verdict::Violated);
}

#[test]
fn what_is_acknowledged_and_read_once_in_order_is_clean() {
    // Offset 2 is a marker; the unknown one was written; the failed one was not.
    let report = judge(&[
        "send 1 1 ok 0",
        "send 1 2 unknown",
        "send 1 3 ok 3",
        "send 1 4 failed",
        "poll 9 0=1 1=2",
        "poll 9 3=3",
        "seek 9 1",
        "poll 9 1=2 3=3",
        "end 4",
    ]);
    assert_eq!((report.verdict, kinds(&report)), (Verdict::Clean, vec![]));
    let counts = report.counts;
    assert_eq!((counts.acknowledged, counts.unknown, counts.failed, counts.polled), (2, 1, 1, 5));
}

#[test]
fn a_record_that_readers_passed_without_it_is_lost() {
    violates(
        &["send 1 1 ok 0", "send 1 2 ok 1", "send 1 3 ok 2", "poll 9 0=1 2=3", "end 3"],
        &[AnomalyKind::Lost, AnomalyKind::PollSkip],
    );
}

#[test]
fn a_record_beyond_the_end_is_lost_once_everything_was_read() {
    let lines = ["send 1 1 ok 0", "send 1 2 ok 1", "poll 9 0=1"];
    let unfinished = judge(&lines);
    assert_eq!(unfinished.verdict, Verdict::Unknown);
    assert_eq!(kinds(&unfinished), [AnomalyKind::Unseen]);
    violates(&[&lines[..], &["end 1"]].concat(), &[AnomalyKind::Lost]);
}

#[test]
fn what_was_read_and_lies_beyond_the_end_is_lost() {
    violates(&["send 1 1 ok 0", "poll 9 0=1", "end 0"], &[AnomalyKind::Lost]);
    // Nobody was told that it is written, but somebody has read it.
    let lines = ["send 1 1 ok 0", "send 1 2 unknown", "poll 9 0=1 1=2", "end 1"];
    violates(&lines, &[AnomalyKind::Lost]);
}

#[test]
fn a_run_that_was_not_read_to_its_end_proves_nothing() {
    assert_eq!(judge(&["send 1 1 ok 0", "poll 9 0=1", "end 2"]).verdict, Verdict::Unknown);
    assert_eq!(judge(&["end 0"]).verdict, Verdict::Unknown);
    let refused = ["send 1 1 failed", "admin look - ok", "end 0"];
    assert_eq!(judge(&refused).verdict, Verdict::Unknown);
}

#[test]
fn a_run_that_was_cut_off_accuses_nobody() {
    let check = |lines: &[&str], expected| {
        let report = judge(lines);
        assert_eq!((kinds(&report), report.verdict), (vec![expected], Verdict::Unknown));
    };
    // Who looks at the newest record has not passed the one before it.
    check(&["send 1 1 ok 0", "send 1 2 ok 1", "read 3 1=2"], AnomalyKind::Unseen);
    // It was read before its sender was told, who was not told any more.
    check(&["poll 9 0=1"], AnomalyKind::Phantom);
}

/// Who was not told where it is has no place that readers could have passed.
#[test]
fn an_acknowledgement_may_lack_the_offset() {
    let unfinished = judge(&["send 1 1 ok"]);
    assert_eq!(
        (kinds(&unfinished), unfinished.verdict),
        (vec![AnomalyKind::Unseen], Verdict::Unknown)
    );
    assert_eq!(judge(&["send 1 1 ok", "poll 9 0=1", "end 1"]).verdict, Verdict::Clean);
    violates(&["send 1 1 ok", "end 0"], &[AnomalyKind::Unseen]);
}

#[test]
fn one_value_at_two_offsets_is_a_duplicate() {
    violates(&["send 1 1 ok 0", "poll 9 0=1 1=1", "end 2"], &[AnomalyKind::Duplicate]);
}

#[test]
fn two_values_at_one_offset_are_inconsistent() {
    violates(
        &["send 1 1 ok 0", "send 2 2 ok 0", "poll 9 0=2", "end 1"],
        &[AnomalyKind::Lost, AnomalyKind::InconsistentOffset],
    );
    // Two replicas, two truths.
    violates(
        &["send 1 1 ok 0", "send 2 2 unknown", "poll 8 0=1", "poll 9 0=2", "end 1"],
        &[AnomalyKind::InconsistentOffset],
    );
}

#[test]
fn later_sends_lie_after_earlier_ones() {
    violates(
        &["send 1 1 ok 1", "send 1 2 ok 0", "poll 9 0=2 1=1", "end 2"],
        &[AnomalyKind::NonmonotonicSend],
    );
    // The offset of the unknown one is known from the poll. Another process may do as it likes.
    violates(
        &["send 1 1 unknown", "send 1 2 ok 0", "send 2 3 ok 1", "poll 9 0=2 1=3 2=1", "end 3"],
        &[AnomalyKind::NonmonotonicSend],
    );
}

#[test]
fn readers_go_on_where_they_were() {
    let sends = ["send 1 1 ok 0", "send 1 2 ok 1", "send 1 3 ok 2"];
    let with = |polls: &[&'static str]| [&sends[..], polls, &["end 3"]].concat();
    violates(&with(&["poll 9 0=1 1=2", "poll 9 1=2 2=3"]), &[AnomalyKind::NonmonotonicPoll]);
    violates(&with(&["poll 8 0=1 1=2 2=3", "poll 9 0=1 2=3"]), &[AnomalyKind::PollSkip]);
    violates(&with(&["seek 9 0", "poll 9 1=2 2=3", "poll 8 0=1"]), &[AnomalyKind::PollSkip]);
    violates(&with(&["poll 8 0=1 1=2 2=3", "poll 9 0=1 to=3"]), &[AnomalyKind::PollSkip]);
}

#[test]
fn what_was_not_written_is_not_read() {
    violates(&["send 1 1 ok 0", "poll 9 0=1 1=2", "end 2"], &[AnomalyKind::Phantom]);
    violates(
        &["send 1 1 ok 0", "send 1 2 failed", "poll 9 0=1 1=2", "end 2"],
        &[AnomalyKind::AbortedRead],
    );
    violates(&["send 1 1 ok 0", "poll 9 0=1 1=null", "end 2"], &[AnomalyKind::Torn]);
}

/// Beside a queue in which nothing is wrong.
#[track_caller]
fn found(lines: &[&str], expected: &[AnomalyKind]) {
    let queue = ["send 1 1 ok 0", "poll 9 0=1"];
    let report = judge(&[&queue[..], lines, &["end"]].concat());
    assert_eq!(kinds(&report), expected, "{lines:?}: {:?}", report.anomalies);
    let is_bad = expected.iter().any(|kind| *kind != AnomalyKind::StaleRead);
    let verdict = if is_bad { Verdict::Violated } else { Verdict::Clean };
    assert_eq!(report.verdict, verdict, "{lines:?}");
}

#[test]
fn a_log_is_a_register() {
    let sends = ["send 1 2 ok 1 @10-20", "send 2 3 ok 2 @15-30", "poll 9 1=2 2=3"];
    let with = |more: &[&'static str]| [&sends[..], more].concat();
    found(&with(&["read 3 2=3 @30-40", "read 4 1=2 @21-25"]), &[]);
    found(&with(&["read 3 1=2 @31-40"]), &[AnomalyKind::StaleRead]);
    // Known from a reader, too.
    found(&with(&["read 3 2=3 @16-18", "read 3 1=2 @19-20"]), &[AnomalyKind::StaleRead]);
    found(&with(&["read 3 2=9 @30-40"]), &[AnomalyKind::InconsistentOffset, AnomalyKind::Phantom]);
    // A third, sent when the second was acknowledged.
    let backdated = ["send 1 2 ok 2 @10-20", "send 2 3 ok 1 @21-30", "poll 9 1=3 2=2"];
    found(&backdated, &[AnomalyKind::Backdated]);
}

#[test]
fn a_map_holds_what_was_put_last() {
    found(&["put 7 1 ok", "put 7 2 ok", "map 7=2"], &[]);
    found(&["put 7 1 ok", "put 7 - ok", "map"], &[]);
    // What nobody knows may be so or so; what failed is not there.
    for end in ["map 7=2", "map 7=1"] {
        found(&["put 7 1 ok", "put 7 2 unknown", "put 7 3 failed", end], &[]);
    }
    found(&["put 7 1 ok", "put 7 2 ok", "map 7=1"], &[AnomalyKind::Lost]);
    found(&["put 7 1 ok", "map"], &[AnomalyKind::Lost]);
    found(&["put 7 1 ok", "put 7 - ok", "map 7=1"], &[AnomalyKind::Resurrected]);
    found(&["put 7 1 ok", "map 7=5"], &[AnomalyKind::Phantom]);
    found(&["put 7 1 ok", "map 7=1 8=1"], &[AnomalyKind::Phantom]);
    // Without an end nothing is proved.
    assert_eq!(
        judge(&["send 1 1 ok 0", "poll 9 0=1", "put 7 1 ok", "end 1"]).verdict,
        Verdict::Unknown
    );
}

#[test]
fn changes_of_topics_are_seen() {
    let made = ["admin create 3 ok", "admin look 3 ok"];
    let with = |more: &[&'static str]| [&made[..], more].concat();
    found(&with(&["admin delete - ok", "admin look - ok"]), &[]);
    found(&with(&["admin grow 5 unknown", "admin look 3 ok", "admin look 5 ok"]), &[]);
    found(&with(&["admin grow 5 failed", "admin look 5 ok"]), &[AnomalyKind::Invisible]);
    found(&with(&["admin look - ok"]), &[AnomalyKind::StaleRead]);
    found(&with(&["admin final - ok"]), &[AnomalyKind::Invisible]);
    found(&with(&["admin look - unknown"]), &[]);
    found(&with(&["admin delete - ok", "admin look 3 ok"]), &[AnomalyKind::StaleRead]);
    found(&with(&["admin delete - ok", "admin look 7 ok"]), &[AnomalyKind::Resurrected]);
    found(&with(&["admin delete - ok", "admin final 3 ok"]), &[AnomalyKind::Resurrected]);
}

#[test]
fn replicas_that_differ_have_diverged() {
    found(&["replicas 2 differs from 1 at offset 0"], &[AnomalyKind::Diverged]);
}

#[test]
fn a_copy_made_in_transactions_is_exact() {
    let source = ["send 1 2 ok 1", "send 1 3 ok 2", "poll 8 1=2 2=3"];
    let copied = |copy: &'static str, expected: &[AnomalyKind]| {
        found(&[&source[..], &[copy]].concat(), expected);
    };
    // The queue beside it has value 1 at offset 0.
    copied("copied 1 2 3", &[]);
    copied("copied 1 3", &[AnomalyKind::Lost]);
    copied("copied 1 2 2 3", &[AnomalyKind::Duplicate]);
    copied("copied 2 1 3", &[AnomalyKind::NonmonotonicSend]);
    copied("copied 1 2 3 4", &[AnomalyKind::Phantom]);
    copied("copied 1 2 3 null", &[AnomalyKind::Torn]);
}

#[test]
fn transfers_keep_the_sum() {
    found(&["balance 100 100"], &[]);
    found(&["balance 90 100"], &[AnomalyKind::Unbalanced]);
}

#[test]
fn what_was_checked_need_not_be_records() {
    assert_eq!(judge(&["balance 100 100", "end"]).verdict, Verdict::Clean);
    assert_eq!(judge(&["admin create 3 ok", "end"]).verdict, Verdict::Clean);
    assert_eq!(judge(&["admin look - unknown", "end"]).verdict, Verdict::Unknown);
}
