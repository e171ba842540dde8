//! Tests the audit trail's format, queue limits and file handling.

use std::fs;
use std::net::Ipv4Addr;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use serde_json::{Value, json};

use super::queue::{Added, DISTINCT_MAX, DISTINCT_PER_ADDRESS_MAX, Queue};
use super::*;

fn actor(address: u32) -> Actor<'static> {
    let address = Ipv4Addr::from(address).into();
    Actor { principal: "User:alice", address, listener: "CLIENT", client_id: Some("app") }
}

fn settings(path: &Path, size_max: Option<u64>) -> FileSettings {
    FileSettings { path: path.to_owned(), size_max, rotated_max: 2 }
}

fn recorded(record: impl FnOnce(&Audit)) -> (String, Vec<Value>) {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("new/audit.log");
    let audit = Audit::start(NodeId(7), Destination::File(settings(&path, None))).unwrap();
    record(&audit);
    audit.flush();
    assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    let text = fs::read_to_string(path).unwrap();
    let events = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    (text, events)
}

fn denial(address: u32, topic: usize) -> Event {
    Event::new(Kind::Denial, Outcome::Denied, actor(address)).on(
        "Read",
        "Topic",
        &topic.to_string(),
    )
}

#[test]
fn events_have_the_documented_fields() {
    let change = Change::new("CreateTopic", "Topic", "orders").with(json!({ "partitions": 3 }));
    let (_, mut events) = recorded(|audit| {
        audit.login(actor(1), "PLAIN", Err("wrong password"));
        (0..4).for_each(|_| audit.denial(actor(1), "Read", "Topic", "orders"));
        audit.change(actor(1), change.clone(), Outcome::Failure, Some("INVALID_CONFIG"));
        audit.change(actor(1), change, Outcome::Success, None);
    });
    let shared = json!({
        "node": 7, "principal": "User:alice", "address": "0.0.0.1", "listener": "CLIENT", "client_id": "app",
    });
    for event in events.iter_mut().map(|it| it.as_object_mut().unwrap()) {
        for field in event.keys() {
            assert!(
                include_str!("../../../docs/audit.md").contains(&format!("`{field}`")),
                "{field}"
            );
        }
        assert!(event.remove("timestamp_ms").unwrap().is_i64());
        for (field, value) in shared.as_object().unwrap() {
            assert_eq!(event.remove(field).as_ref(), Some(value));
        }
    }
    let expected = json!([
        { "event": "login", "outcome": "failure", "mechanism": "PLAIN", "error": "wrong password", "count": 1 },
        { "event": "denial", "outcome": "denied", "operation": "Read", "resource_type": "Topic",
          "resource": "orders", "count": 1 },
        { "event": "change", "outcome": "failure", "operation": "CreateTopic", "resource_type": "Topic",
          "resource": "orders", "error": "INVALID_CONFIG", "count": 1 },
        { "event": "change", "outcome": "success", "operation": "CreateTopic", "resource_type": "Topic",
          "resource": "orders", "details": { "partitions": 3 }, "count": 1 },
        { "event": "denial", "outcome": "denied", "operation": "Read", "resource_type": "Topic",
          "resource": "orders", "count": 3 },
    ]);
    assert_eq!(Value::from(events), expected);
}

#[test]
fn text_from_users_stays_in_its_field_and_is_bounded() {
    let name =
        "a\"}\n{\"event\":\"login\"}\r\u{1b}[2J\u{7f}\u{85}\u{9b}\u{2028}\u{202e}\u{1f600}\\";
    let (text, events) = recorded(|audit| audit.denial(actor(1), "Read", "Group", name));
    assert!(text.trim_end().chars().all(|c| matches!(c, ' '..='~')), "{text}");
    assert_eq!((events.len(), &events[0]["resource"]), (1, &json!(name)));

    let long = "é".repeat(100_000);
    let (text, events) = recorded(|audit| {
        for details in [json!({ "a": long, "b": 1 }), json!({ "a": vec![1; 100_000] })] {
            let change = Change::new("AlterConfigs", "Group", &long).with(details);
            audit.change(actor(1), change, Outcome::Success, None);
        }
    });
    assert!(text.len() < 20_000);
    assert_eq!(events[0]["details"]["b"], 1);
    assert!(events[1]["details"]["truncated"].is_string());
}

#[test]
fn a_flood_from_one_address_is_summarized_and_hides_no_other_client() {
    let mut queue = Queue::default();
    for topic in 0..10_000 {
        assert_ne!(queue.add(Lane::Denials, denial(1, topic), 0), Added::Dropped);
    }
    queue.add(Lane::Denials, denial(2, 5), 0);
    let entries = queue.take(true).entries;
    assert_eq!(entries.len(), DISTINCT_PER_ADDRESS_MAX + 3);
    assert_eq!(entries.iter().map(|it| it.count).sum::<u64>(), 10_001);
    assert!(entries.iter().any(|it| it.event == denial(2, 5)));
    assert_eq!(queue.add(Lane::Denials, denial(1, 0), 0), Added::Queued);
}

#[test]
fn with_a_stuck_writer_each_lane_fills_alone_and_drops_are_counted() {
    let mut queue = Queue::default();
    for address in 0..10_000 {
        queue.add(Lane::Denials, denial(address, 0), 0);
    }
    assert_eq!(queue.add(Lane::Logins, denial(1, 0), 0), Added::Queued);
    let changes = (0..1_000_000)
        .take_while(|_| queue.add(Lane::Changes, denial(1, 0), 0) == Added::Queued)
        .count();
    assert!((10_000..200_000).contains(&changes), "{changes}");
    let batch = queue.take(true);
    assert_eq!(batch.entries.len(), 2 * DISTINCT_MAX + 1 + changes);
    assert_eq!(batch.dropped, [("change", 1), ("denial", 10_000 - 2 * DISTINCT_MAX as u64)]);
    assert_eq!(queue.add(Lane::Changes, denial(1, 0), 0), Added::Queued);
}

#[test]
fn the_file_rotates_and_survives_other_programs() {
    let directory = tempfile::tempdir().unwrap();
    let at = |name: &str| directory.path().join(name);
    let read = |name| fs::read_to_string(at(name)).unwrap_or_default();
    let lines = |text: &str| text.chars().map(String::from).collect::<Vec<_>>();
    fs::write(at("a"), "{").unwrap();
    let mut file = AuditFile::open(settings(&at("a"), Some(4))).unwrap();
    file.append(&lines("1"), true).unwrap();
    assert_eq!(read("a"), "{\n1\n");
    file.append(&lines("23456"), true).unwrap();
    assert_eq!(["a", "a.1", "a.2", "a.3"].map(read), ["6\n", "4\n5\n", "2\n3\n", ""]);

    fs::rename(at("a"), at("moved")).unwrap();
    fs::create_dir(at("a")).unwrap();
    let error = file.append(&lines("7"), true).unwrap_err().to_string();
    assert!(error.starts_with("audit.log.file="), "{error}");
    fs::remove_dir(at("a")).unwrap();
    file.append(&lines("8"), true).unwrap();
    assert_eq!(["moved", "a"].map(read), ["6\n", "8\n"]);

    std::os::unix::fs::symlink(at("a"), at("link")).unwrap();
    AuditFile::open(settings(&at("link"), Some(4))).unwrap().append(&lines("90"), true).unwrap();
    assert_eq!(["link", "link.1"].map(read), ["8\n9\n0\n", ""]);
}
