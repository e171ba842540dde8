//! Tests of record search: which records match, where pages end, and how a search is cancelled.

use std::future::pending;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use tokio::sync::{mpsc, oneshot};

use super::field::Field;
use super::page::{Page, Scan};
use super::range::Cursor;
use super::*;
use crate::client::ConsumedRecord;
use crate::record::{BatchBuilder, Compression};
use crate::types::{Offset, time};

fn text(text: &str) -> Criteria {
    Criteria { grep: Some(text.to_owned()), ..Criteria::default() }
}

fn regex(pattern: &str) -> Criteria {
    Criteria { regex: true, ..text(pattern) }
}

#[test]
fn text_and_patterns_match_in_the_chosen_parts() {
    let record = ConsumedRecord {
        offset: 0,
        timestamp_ms: 0,
        key: Some("Émile".into()),
        value: Some(Bytes::from_static(b"\xff a+b 42")),
        headers: vec![("trace".to_owned(), Some("t-1".into())), ("null".to_owned(), None)],
    };
    for (criteria, expected) in [
        (Criteria::default(), true),
        (text("a+b"), true),
        (regex("a+b"), false),
        (regex(r"\d{2}$"), true),
        (regex(r"(?-u)^\xff"), true),
        (regex("^$"), false),
        (text("émile"), false),
        (Criteria { ignore_case: true, ..text("émile") }, true),
        (text("trace"), true),
        (Criteria { scopes: vec![Scope::Headers], ..text("t-1") }, true),
        (Criteria { scopes: vec![Scope::Key, Scope::Value], ..text("t-1") }, false),
        (Criteria { key: Some("mile".into()), ..text("42") }, false),
        (Criteria { fields: vec!["a=1".to_owned()], ..text("42") }, false),
    ] {
        let filter = Filter::new(criteria.clone()).unwrap();
        assert_eq!(filter.matches(&record, &DecodedRecord::default()), expected, "{criteria:?}");
    }
}

#[test]
fn fields_compare_by_path_and_value() {
    let json = br#"{"id": 9007199254740993, "a.b": -2, "n\u0061me": "x=\u00e9", "price": 1.50,
        "items": [{"id": "7"}, {"id": 8, "ok": true}], "none": null, "empty": ""}"#;
    let matches = |field: &str, json: &[u8]| field.parse::<Field>().unwrap().matches(json);
    let present = r"id=9007199254740993 a\.b=-2 *=-2.0 $.name=x=é price=1.5 items.0.id=7 items.*.id=8
        items.1.ok=true none=null empty=";
    for field in present.split_whitespace() {
        assert!(matches(field, json), "{field}");
    }
    let absent = r"id=9007199254740992 id=8 a.b=-2 \*=-2 name=x items.0.id=8 items=7 items.0=7
        price.x=1.5 missing=null";
    for field in absent.split_whitespace() {
        assert!(!matches(field, json), "{field}");
    }
    for broken in [r#"{"a": 1"#.to_owned(), r#"{"a": 1} x"#.to_owned(), "[".repeat(100_000)] {
        assert!(!matches("a=1", broken.as_bytes()));
    }
}

#[test]
fn the_prefilter_hides_no_spelling() {
    for (field, json) in [
        ("id=7", r#"{"id":7}"#),
        ("id=7", "{\"id\" \n:\t70e-1}"),
        ("id=7", r#"{"id":"7"}"#),
        ("id=7", r#"{"id":"\u0037"}"#),
        ("id=7", r#"{"\u0069d":7}"#),
        ("id=7", r#"{"a":{"id":[7]},"b":"id","c":"\"id","id":7.0}"#),
        ("a.0=7", r#"{"a":[7]}"#),
        ("a.*=7", r#"{"a":[7]}"#),
        (",=7", r#"{"a":"",",":7}"#),
        ("a/b=7", r#"{"a\/b":7}"#),
        ("a=x/y", r#"{"a":"x\/y"}"#),
        ("a=x\ny", r#"{"a":"x\ny"}"#),
        ("a=\"", r#"{"a":"\""}"#),
        ("a=inf", r#"{"a":"inf"}"#),
    ] {
        assert!(field.parse::<Field>().unwrap().matches(json.as_bytes()), "{field} in {json}");
    }
    assert!(!"id=7".parse::<Field>().unwrap().matches(br#"{"a":{"id":7},"id":8}"#));
}

#[test]
fn bad_or_costly_criteria_are_refused() {
    let fields = |it: &str, count| Criteria { fields: vec![it.to_owned(); count], ..text("a") };
    for (criteria, mentions) in [
        (text(""), "1 to 1024 bytes"),
        (regex("(a"), "expression: unclosed group"),
        (regex("(a{30}){30}"), "more than 500 elements"),
        (regex("(?:(?:(?:a+)*)+){200}"), "more than 500 elements"),
        (Criteria { ignore_case: true, ..Criteria::default() }, "only to `grep`"),
        (fields("a", 1), "PATH=VALUE"),
        (fields("a..b=1", 1), "PATH=VALUE"),
        (fields("a!=1", 1), "PATH=VALUE"),
        (fields("a[0]=1", 1), "items.0.id"),
        (fields("a=1", 17), "at most 16"),
    ] {
        let error = Filter::new(criteria).unwrap_err();
        assert!(error.contains(mentions), "{error}");
    }
}

#[test]
fn a_cursor_has_ends_for_all_partitions_or_none() {
    for (entries, is_valid) in [
        ("0-1.2-3", true),
        ("0-1-5.2-3-3", true),
        ("0-1-5.2-3", false),
        ("0-1--5", false),
        ("0", false),
    ] {
        let text = format!("AAAAAAAAAAAAAAAAAAAAAQ.{entries}");
        assert_eq!(Cursor::parse(&text).map(|it| it.to_string()), is_valid.then_some(text));
    }
}

fn batch(compression: Compression, base_offset: Offset, values: &[&str], headers: usize) -> Bytes {
    let mut builder = BatchBuilder::new(compression);
    for value in values {
        builder.push(0, None, Some(value.as_bytes()), &vec![("", None); headers]);
    }
    let mut batch = builder.build();
    batch[..8].copy_from_slice(&base_offset.to_be_bytes());
    batch.into()
}

fn scan(limit: usize, seconds: u64) -> Scan<'static> {
    Scan {
        topic: "t",
        filter: Filter::new(text("x")).unwrap(),
        decoder: None,
        limit,
        batch_size_max: Some(200_000),
        deadline: time::now() + Duration::from_secs(seconds),
    }
}

#[tokio::test]
async fn pages_find_each_match_once_wherever_they_end() {
    for compression in Compression::ALL {
        let batches = [0, 10, 20].map(|base| batch(compression, base, &["x", "-", "x"], 0));
        for (scan, pages) in [(scan(9, 3600), 1), (scan(1, 3600), 5), (scan(9, 0), 7)] {
            let (mut at, mut found, mut scanned) = (1, Vec::new(), 0);
            for _ in 0..pages {
                assert!(at < 22, "{scan:?} ended early");
                let mut page = Page::default();
                at = page.scan(&scan, 0, &batches, at..22).await.unwrap();
                found.extend(page.records.iter().map(|it| it.record.offset));
                scanned += page.progress.scanned_offsets;
            }
            assert_eq!((at, found, scanned), (22, vec![2, 10, 12, 20], 21), "{scan:?}");
        }
    }
}

#[tokio::test]
async fn what_exceeds_the_memory_limit_is_named_and_passed() {
    let batches = [
        batch(Compression::Zstd, 0, &["x", &"x".repeat(200_000)], 0),
        batch(Compression::Zstd, 2, &["x"], 50_001),
        batch(Compression::Zstd, 3, &[&"x".repeat(60_000), "x"], 0),
    ];
    let mut page = Page::default();
    assert_eq!(page.scan(&scan(9, 3600), 0, &batches, 0..5).await, Ok(5));
    assert_eq!(Vec::from_iter(page.records.iter().map(|it| it.record.offset)), [4]);
    assert_eq!(
        Vec::from_iter(page.warnings.iter().filter_map(|it| it.split(" of ").next())),
        ["skipped offsets 0 to 1", "skipped offsets 2 to 2", "left out offset 3"]
    );

    let (mut page, plain) = (Page::default(), Scan { batch_size_max: None, ..scan(9, 3600) });
    assert_eq!(page.scan(&plain, 0, &batches, 0..5).await, Ok(5));
    assert_eq!((page.records.len(), page.warnings.len()), (5, 0), "a plain read skips nothing");
}

#[tokio::test]
async fn a_record_that_could_take_too_long_is_named_and_passed() {
    let batches = [batch(Compression::None, 0, &[&"x".repeat(200_000), &"x".repeat(500)], 0)];
    let long = "x".repeat(500);
    for (criteria, found, warnings) in [
        (text(&long), vec![0, 1], vec![]),
        (regex("x+"), vec![0, 1], vec![]),
        (Criteria { scopes: vec![Scope::Key], ..regex("x{500}") }, vec![], vec![]),
        (regex("x{500}"), vec![1], vec!["skipped offset 0"]),
        (Criteria { ignore_case: true, ..text(&long) }, vec![1], vec!["skipped offset 0"]),
    ] {
        let filter = Filter::new(criteria).unwrap();
        let scan = Scan { filter, batch_size_max: Some(1 << 20), ..scan(9, 3600) };
        let mut page = Page::default();
        assert_eq!(page.scan(&scan, 0, &batches, 0..2).await, Ok(2));
        assert_eq!(Vec::from_iter(page.records.iter().map(|it| it.record.offset)), found);
        let named = page.warnings.iter().filter_map(|it| it.split(" of ").next());
        assert_eq!(Vec::from_iter(named), warnings);
    }
}

#[tokio::test]
async fn encoding_waits_for_no_search_or_read() {
    let (workers, (started, mut has_started)) = (Workers::default(), mpsc::channel(3));
    let endless = [Load::Search, Load::Read, Load::Read].map(|load| {
        let started = started.clone();
        let work = async move {
            started.send(()).await.unwrap();
            pending::<()>().await;
        };
        workers.run(load, Box::pin(work))
    });
    let encode = async {
        for _ in 0..3 {
            has_started.recv().await.unwrap();
        }
        workers.run(Load::Encode, Box::pin(async { 7 })).await
    };
    tokio::select! {
        ended = join_all(endless) => panic!("{ended:?}"),
        encoded = encode => assert_eq!(encoded.unwrap(), 7),
    }
}

#[tokio::test]
async fn a_search_does_not_hold_up_reads_and_ends_with_its_caller() {
    let (workers, (started, has_started)) = (Workers::default(), oneshot::channel());
    let endless = async move {
        started.send(()).unwrap();
        pending::<()>().await;
    };
    let read = async {
        has_started.await.unwrap();
        let name = async { std::thread::current().name().map(str::to_owned) };
        workers.run(Load::Read, Box::pin(name)).await.unwrap()
    };
    tokio::select! {
        ended = workers.run(Load::Search, Box::pin(endless)) => panic!("{ended:?}"),
        name = read => assert_eq!(name.as_deref(), Some("records")),
    }
    workers.run(Load::Search, Box::pin(async {})).await.unwrap();
}
