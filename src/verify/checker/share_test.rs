//! Tests the share group checker on sample event histories: one for each anomaly, and valid ones in which some requests
//! have unknown outcomes.

use serde_json::{Value, json};

use super::AnomalyKind::{self, *};
use super::{Report, ShareCall, ShareEvent, Verdict, check};

fn send(value: u64, outcome: &str, offset: Option<i64>) -> Value {
    json!({"event": "send", "process": 1, "key": 0, "value": value, "begin_us": 1, "end_us": 2,
        "outcome": outcome, "offset": offset})
}

/// Builds a successful share fetch event that starts at `begin_us` and lasts 10 µs.
fn fetch(begin_us: u64, records: &[(i64, Option<u64>)]) -> Value {
    let records: Vec<_> = records.iter().map(|(offset, value)| json!([offset, value, 1])).collect();
    json!({"event": "share-fetch", "process": 9, "key": 0, "begin_us": begin_us,
        "end_us": begin_us + 10, "outcome": "ok", "records": records})
}

fn acknowledge(begin_us: u64, outcome: &str, accepted: &[i64], released: &[i64]) -> Value {
    json!({"event": "share-acknowledge", "process": 8, "key": 0, "begin_us": begin_us,
        "end_us": begin_us + 10, "outcome": outcome, "accepted": accepted, "released": released})
}

fn drained() -> Value {
    json!({"event": "share-drained"})
}

const FIRST: (i64, Option<u64>) = (0, Some(7));
const SECOND: (i64, Option<u64>) = (1, Some(8));

/// Builds a history from `events` and an intact log that holds `FIRST` and `SECOND`. Only the send
/// of `FIRST` was acknowledged.
fn text(events: &[Value]) -> String {
    let log = [
        json!({"event": "begin", "version": 1, "target": "t", "workload": "share", "seed": 1,
            "started_ms": 0}),
        json!({"event": "share-subscribe", "keys": [0]}),
        send(7, "ok", Some(0)),
        send(8, "unknown", None),
        json!({"event": "poll", "process": 2, "key": 0, "begin_us": 900, "end_us": 901,
            "records": [FIRST, SECOND], "next_offset": 2}),
        json!({"event": "end", "keys": [{"key": 0, "offset": 2}]}),
    ];
    log.iter().chain(events).map(|event| format!("{event}\n")).collect()
}

/// Asserts the verdict and the anomaly kinds for `events`, and that reversing their order gives the
/// same report.
#[track_caller]
fn expect(events: &[Value], verdict: Verdict, kinds: &[AnomalyKind]) -> Report {
    let report = check(text(events).as_bytes()).unwrap();
    let found: Vec<_> = report.anomalies.iter().map(|it| it.kind).collect();
    assert_eq!((report.verdict, &found[..]), (verdict, kinds), "{:?}", report.anomalies);
    let reversed: Vec<_> = events.iter().rev().cloned().collect();
    assert_eq!(check(text(&reversed).as_bytes()).unwrap(), report);
    report
}

#[test]
fn a_record_with_an_unknown_send_may_be_delivered_or_not() {
    let accept = acknowledge(30, "ok", &[0], &[]);
    expect(&[fetch(10, &[FIRST]), accept.clone(), drained()], Verdict::Clean, &[]);
    let report = expect(&[fetch(10, &[FIRST, SECOND]), accept, drained()], Verdict::Clean, &[]);
    assert_eq!(report.counts.polled, 4);
}

#[test]
fn a_record_may_return_until_an_accept_is_confirmed() {
    for earlier in [
        acknowledge(30, "unknown", &[0], &[]),
        acknowledge(30, "failed", &[0], &[]),
        acknowledge(30, "ok", &[1], &[0]),
    ] {
        let accept = acknowledge(70, "ok", &[0], &[]);
        let events = [fetch(10, &[FIRST, SECOND]), earlier, fetch(50, &[FIRST]), accept, drained()];
        expect(&events, Verdict::Clean, &[]);
    }
}

#[test]
fn only_a_fetch_that_begins_after_the_confirmation_must_not_deliver() {
    let events = |begin_us| {
        let (first, second) = (acknowledge(30, "ok", &[0], &[]), acknowledge(70, "ok", &[0], &[]));
        [fetch(10, &[FIRST]), first, fetch(begin_us, &[FIRST]), second, drained()]
    };
    expect(&events(35), Verdict::Clean, &[]);
    expect(&events(40), Verdict::Clean, &[]);
    let report = expect(&events(41), Verdict::Violated, &[Resurrected]);
    let example = &report.anomalies[0].examples[0];
    assert!(example.contains("offset 0") && example.contains("at 40 us"), "{example}");
    expect(&events(41)[..4], Verdict::Violated, &[Resurrected]);
}

#[test]
fn an_acknowledged_record_that_the_drain_did_not_deliver_is_lost() {
    let report = expect(&[fetch(10, &[SECOND]), drained()], Verdict::Violated, &[Lost]);
    let example = &report.anomalies[0].examples[0];
    assert!(example.contains("value 7, acknowledged at offset 0"), "{example}");
    expect(&[drained()], Verdict::Violated, &[Lost]);
}

#[test]
fn an_unfinished_drain_is_never_clean() {
    expect(&[], Verdict::Unknown, &[Unseen]);
    expect(&[fetch(10, &[FIRST, SECOND])], Verdict::Unknown, &[]);
}

#[test]
fn a_delivery_must_match_what_was_written() {
    let events = |record| [fetch(10, &[FIRST, record]), send(9, "failed", None), drained()];
    expect(&events((1, None)), Verdict::Violated, &[Torn]);
    expect(&events((1, Some(7))), Verdict::Violated, &[Duplicate, InconsistentOffset]);
    expect(&events((1, Some(99))), Verdict::Violated, &[InconsistentOffset, Phantom]);
    let aborted = [InconsistentOffset, NonmonotonicSend, AbortedRead];
    expect(&events((1, Some(9))), Verdict::Violated, &aborted);
}

#[test]
fn events_are_written_as_they_are_read() {
    let outcome = super::Outcome::Ok;
    let call = ShareCall { process: 9, key: 0, begin_us: 10, end_us: 20, outcome, error: None };
    let event = ShareEvent::Fetch { call, records: vec![(0, Some(7), 1)] };
    assert_eq!(serde_json::to_value(event).unwrap(), fetch(10, &[FIRST]));
}

#[test]
fn a_malformed_share_event_is_refused_with_its_line() {
    let error = check(text(&[json!({"event": "share-subscribe"})]).as_bytes()).unwrap_err();
    let error = error.to_string();
    assert!(error.starts_with("line 7 ") && error.contains("`keys`"), "{error}");
}
