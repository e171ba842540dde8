//! Tests of metadata: inheritance, defaults, version stamps, compatibility groups and reserved fields.

use super::*;

const REGISTER: &str = "POST /subjects/s/versions";
const LOOK_UP: &str = "POST /subjects/s";

/// A request for the Avro type `name`. `properties` is null for a request without metadata.
fn body(name: &str, properties: Value) -> Value {
    let metadata = (!properties.is_null()).then(|| json!({ "properties": properties }));
    json!({"schema": json!(name).to_string(), "metadata": metadata})
}

/// The version number and metadata properties of an answer, or its error code.
fn placed(answer: Value) -> Value {
    let found = json!([answer["version"], answer["metadata"]["properties"]]);
    answer.get("error_code").cloned().unwrap_or(found)
}

#[test]
fn a_request_without_metadata_inherits_that_of_the_latest_version() {
    let (mut log, owner) = (Log::default(), json!({"owner": "billing"}));
    log.send(REGISTER, body("int", owner.clone()));
    for line in [LOOK_UP, REGISTER] {
        assert_eq!(placed(log.send(line, INT)), json!([1, owner]), "{line}");
    }
    assert_eq!(placed(log.send(REGISTER, LONG)), json!([2, owner]));
    assert_eq!(placed(log.send(LOOK_UP, INT)), json!([1, owner]));
    assert_eq!(placed(log.send(LOOK_UP, body("long", json!({"owner": "x"})))), 40403);
    assert_eq!(placed(log.send(LOOK_UP, body("long", json!({})))), 40403);
    assert_eq!(placed(log.send(REGISTER, body("long", json!({})))), json!([3, null]));
    log.expect(&[("POST /subjects/t/versions", LONG, "3")]);
    log.send("PUT /mode/s?force=true", json!({"mode": "IMPORT"}));
    log.send("DELETE /subjects/s/versions/3", "");
    let imported = log.send(REGISTER, r#"{"schema":"\"null\"","id":9}"#);
    assert_eq!(placed(imported), json!([4, null]));
}

#[test]
fn metadata_alone_makes_a_new_version() {
    let (mut log, only) = (Log::default(), json!({"metadata": {"properties": {"a": "b"}}}));
    assert_eq!(placed(log.send(REGISTER, &only)), 42201);
    log.send(REGISTER, json!({"schemaType": "JSON", "schema": "{}"}));
    for _ in 0..2 {
        let answer = log.send(REGISTER, &only);
        assert_eq!([&answer["schemaType"], &answer["schema"]], ["JSON", "{}"]);
        assert_eq!(placed(answer), json!([2, {"a": "b"}]));
    }
    for line in [LOOK_UP, "POST /compatibility/subjects/s/versions"] {
        assert_eq!(placed(log.send(line, &only)), 42201);
    }
}

#[test]
fn configured_metadata_is_merged_under_and_over_that_of_the_request() {
    let mut log = Log::default();
    log.send(REGISTER, INT);
    let config = json!({
        "defaultMetadata": {"properties": {"a": "default", "b": "default"}, "sensitive": ["a"]},
        "overrideMetadata": {"properties": {"c": "override"}, "tags": {"p": ["T"]}},
    });
    assert_eq!(log.send("PUT /config", &config), config);
    let sent = body("int", json!({"b": "own", "c": "own"}));
    let merged = json!({"a": "default", "b": "own", "c": "override"});
    for line in [REGISTER, REGISTER, LOOK_UP] {
        let answer = log.send(line, &sent);
        assert_eq!(answer["version"], 2);
        assert_eq!(
            answer["metadata"],
            json!({"properties": merged, "sensitive": ["a"], "tags": {"p": ["T"]}})
        );
    }
    assert_eq!(placed(log.send(REGISTER, INT)), json!([2, merged]));
    log.send("PUT /config/t", json!({"compatibility": "NONE"}));
    assert_eq!(placed(log.send("POST /subjects/t/versions", INT)), json!([1, null]));
    let large = |key: &str| json!({ key: "x".repeat(20_000) });
    log.send("PUT /config/t", json!({"defaultMetadata": {"properties": large("a")}}));
    assert_eq!(placed(log.send("POST /subjects/t/versions", body("int", large("b")))), 42201);
}

#[test]
fn a_version_in_the_request_is_stamped_into_the_metadata() {
    let mut log = Log::default();
    let stamp = |it: i32| json!({"confluent:version": it.to_string()});
    let numbered = |it: i32| json!({"schema": "\"int\"", "version": it});
    for (line, body, expected) in [
        (REGISTER, numbered(0), json!([1, null])),
        (REGISTER, numbered(-1), json!([1, null])),
        (REGISTER, numbered(1), json!([1, null])),
        (REGISTER, numbered(3), json!(42201)),
        (REGISTER, numbered(2), json!([2, stamp(2)])),
        (REGISTER, numbered(2), json!(42201)),
        (REGISTER, numbered(-1), json!([2, stamp(2)])),
        (LOOK_UP, numbered(0), json!([1, null])),
        (LOOK_UP, body("int", stamp(1)), json!([1, null])),
        (REGISTER, body("int", stamp(2)), json!([2, stamp(2)])),
        (REGISTER, body("int", stamp(0)), json!([3, stamp(3)])),
        (REGISTER, body("long", Value::Null), json!([4, stamp(4)])),
        (REGISTER, body("long", json!({})), json!([4, stamp(4)])),
        (REGISTER, body("long", json!({"k": "v"})), json!([5, {"k": "v"}])),
        (REGISTER, json!({"version": -1}), json!([6, {"k": "v", "confluent:version": "6"}])),
        (REGISTER, json!({"version": -1}), json!([6, {"k": "v", "confluent:version": "6"}])),
        ("POST /subjects/t/versions", numbered(-1), json!([1, stamp(1)])),
        ("POST /subjects/u/versions?stamp=false", numbered(2), json!(42201)),
        ("POST /subjects/u/versions?stamp=false", numbered(1), json!([1, null])),
        ("POST /subjects/u/versions?stamp=false", body("long", stamp(7)), json!([2, stamp(7)])),
    ] {
        assert_eq!(placed(log.send(line, &body)), expected, "{line} {body}");
    }
}

#[test]
fn only_versions_of_one_compatibility_group_are_compared() {
    let mut log = Log::default();
    log.send("PUT /config", json!({"compatibilityGroup": "major"}));
    let [one, two] = ["1", "2"].map(|it| json!({ "major": it }));
    log.expect(&[
        (REGISTER, &body("int", one.clone()).to_string(), "1"),
        (REGISTER, &body("string", one.clone()).to_string(), "409"),
        (
            "POST /compatibility/subjects/s/versions/1",
            &body("string", two.clone()).to_string(),
            r#"{"is_compatible":true}"#,
        ),
        (REGISTER, &body("string", two).to_string(), "2"),
        ("POST /compatibility/subjects/s/versions", LONG, r#"{"is_compatible":false}"#),
        (REGISTER, LONG, "409"),
        (REGISTER, &body("bytes", one.clone()).to_string(), "409"),
        (REGISTER, &body("long", one).to_string(), "3"),
        (REGISTER, &body("null", json!({})).to_string(), "4"),
    ]);
}

#[test]
fn reserved_fields_are_neither_used_nor_released() {
    for (kind, text) in [
        ("AVRO", r#"{"type":"record","name":"R","fields":[{"name":"a","type":"int"}]}"#),
        ("JSON", r#"{"type":"object","properties":{"a":{"properties":{"b":{}}}}}"#),
        ("PROTOBUF", "syntax='proto3'; message M { int32 a = 1; message N { int32 b = 1; } }"),
    ] {
        let reserving = |names: &str| {
            let metadata = json!({"properties": {"confluent:reserved": names}});
            json!({"schemaType": kind, "schema": text, "metadata": metadata}).to_string()
        };
        let mut log = Log::default();
        log.send("PUT /config/s", json!({"compatibility": "NONE", "validateFields": true}));
        log.expect(&[
            (REGISTER, &reserving("b, a"), "409"),
            (
                "POST /compatibility/subjects/s/versions/latest",
                &reserving("a"),
                r#"{"is_compatible":false}"#,
            ),
            (REGISTER, &reserving("b, c"), "1"),
            (REGISTER, &reserving("b"), "409"),
            (
                "POST /compatibility/subjects/s/versions/1",
                &reserving("b"),
                r#"{"is_compatible":false}"#,
            ),
            (REGISTER, &reserving("c,b,d"), "2"),
            ("POST /subjects/t/versions", &reserving("a"), "3"),
        ]);
    }
}
