//! Tests of the registry's REST API on an in-memory log, including compaction and reloads.

mod configs;
mod guids;
mod languages;
mod metadata;
mod routes;

use super::*;

const INT: &str = r#"{"schema":"\"int\""}"#;
const LONG: &str = r#"{"schema":"\"long\""}"#;

#[derive(Default)]
struct Log {
    records: Vec<Record>,
    state: State,
    writer: &'static str,
    wall_ms: i64,
}

impl Log {
    fn append(&mut self, record: Record) {
        self.state.replay(
            self.records.len() as i64,
            self.wall_ms,
            &record.key,
            record.value.as_deref(),
        );
        self.records.push(record);
    }

    fn foreign(&mut self, key: Value, value: Value) {
        self.append(Record {
            key: key.to_string().into(),
            value: (!value.is_null()).then(|| value.to_string().into()),
        });
    }

    fn foreign_schema(&mut self, subject: &str, id: i32, schema: &str) {
        let key = json!({"keytype": "SCHEMA", "subject": subject, "version": 1, "magic": 0});
        self.foreign(
            key,
            json!({"subject": subject, "version": 1, "id": id, "schema": schema, "future": 7}),
        );
    }

    /// The log that a cluster at format level 7 wrote.
    fn of_level_7() -> Self {
        let mut log = Self { writer: "w", ..Self::default() };
        for (key, value) in
            include_str!("records-7.txt").lines().map(|it| it.split_once('|').unwrap())
        {
            log.append(Record {
                key: key.into(),
                value: (!value.is_empty()).then(|| value.into()),
            });
        }
        log
    }

    fn compacted(&self) -> Self {
        let mut log = Self { writer: self.writer, ..Self::default() };
        for (index, record) in self.records.iter().enumerate() {
            if record.value.is_some()
                && self.records[index + 1..].iter().all(|it| it.key != record.key)
            {
                log.append(record.clone());
            }
        }
        log
    }

    /// Sends the request `METHOD TARGET` and returns the response body, whether it is a success or
    /// an error.
    fn send(&mut self, line: &str, body: impl ToString) -> Value {
        let (method, target) = line.split_once(' ').unwrap();
        let context = Context {
            default_level: "BACKWARD",
            writer: self.writer,
            may_lack_ids: false,
            read_only: &|| None,
            cluster_id: "c",
            wall_ms: self.wall_ms,
            size_max: 400_000,
            is_visible: &|it| it != "secret",
            is_cancelled: &|| false,
        };
        match Request::route(Call::new(method, target, body.to_string()))
            .and_then(|it| self.state.decide(&it, &context))
        {
            Ok(decision) => {
                decision.records.into_iter().for_each(|it| self.append(it));
                serde_json::from_str(&decision.body).unwrap()
            }
            Err(failure) => json!(failure),
        }
    }

    /// Sends each (request line, body) and checks the expected value against the response's error
    /// code, or else its id, or else the whole response.
    #[track_caller]
    fn expect(&mut self, steps: &[(&str, &str, &str)]) {
        for (line, body, expected) in steps {
            let answer = self.send(line, body);
            let essence = answer.get("error_code").or(answer.get("id")).unwrap_or(&answer);
            assert_eq!(essence.to_string(), *expected, "{line}: {answer}");
        }
    }
}

fn record(fields: Value) -> Value {
    json!({"schema": json!({"type": "record", "name": "R", "fields": fields}).to_string()})
}

#[test]
fn versions_are_registered_listed_and_deleted_in_two_steps() {
    Log::default().expect(&[
        ("POST /subjects/a%2Fb+c/versions", INT, "1"),
        ("POST /subjects/s/versions", INT, "1"),
        ("POST /subjects/secret/versions", INT, "1"),
        ("POST /subjects/s/versions", LONG, "2"),
        ("POST /subjects/s/versions", INT, "1"),
        ("GET /subjects", "", r#"["a/b+c","s"]"#),
        ("GET /subjects?offset=1&limit=-1", "", r#"["s"]"#),
        ("GET /schemas/ids/1/subjects", "", r#"["a/b+c","s"]"#),
        ("DELETE /subjects/s/versions/2?permanent=true", "", "40407"),
        ("DELETE /subjects/s/versions/latest", "", "2"),
        ("DELETE /subjects/s/versions/2", "", "40406"),
        ("GET /subjects/s/versions/2", "", "40402"),
        ("GET /subjects/s/versions/2?deleted=True", "", "2"),
        ("GET /schemas/ids/2/schema", "", r#""long""#),
        ("POST /subjects/s", LONG, "40403"),
        ("POST /subjects/s/versions", LONG, "2"),
        ("DELETE /subjects/s?permanent=true", "", "40405"),
        ("DELETE /subjects/s", "", "[1,3]"),
        ("DELETE /subjects/s", "", "40404"),
        ("GET /subjects/s/versions", "", "40401"),
        ("GET /subjects?deletedOnly=true", "", r#"["s"]"#),
        ("DELETE /subjects/s?permanent=true", "", "[1,2,3]"),
        ("GET /schemas/ids/2", "", "40403"),
    ]);
}

#[test]
fn bad_requests_write_nothing() {
    let text = |size| {
        json!({"schema": json!({"type": "int", "x": "x".repeat(size)}).to_string()}).to_string()
    };
    let mut log = Log::default();
    log.expect(&[
        ("GET /associations/resources/-/t", "", "404"),
        ("PUT /subjects", "", "405"),
        ("GET /subjects?deleted=yes", "", "400"),
        ("GET /subjects/s/versions/0", "", "42202"),
        ("POST /subjects/s/versions", "{", "400"),
        ("POST /subjects/s/versions", r#"{"schema":"x"}"#, "42201"),
        ("POST /subjects/s/versions", &text(1 << 20), "42201"),
        ("POST /subjects/s/versions", &text(400_000), "42205"),
        (
            "POST /subjects/s/versions",
            r#"{"schema":"\"int\"","ruleSet":{"domainRules":[{}]}}"#,
            "42205",
        ),
        ("POST /subjects/:.other:s/versions", INT, "42205"),
        ("POST /subjects/a%0A/versions", INT, "42208"),
        ("POST /subjects/%ff/versions", INT, "42208"),
        ("PUT /config", r#"{"compatibility":"SOME"}"#, "42203"),
        ("PUT /config/s", r#"{"aliasForDeks":"t"}"#, "42205"),
        ("PUT /mode", r#"{"mode":"SOME"}"#, "42204"),
    ]);
    assert_eq!(log.records, []);
}

#[test]
fn each_level_compares_its_versions_in_its_directions() {
    let field = |name| json!({"name": name, "type": "int"});
    let optional = |name| json!({"name": name, "type": "int", "default": 0});
    // Against version 2: not backward, not forward. Against only version 1: the same.
    let candidates = [
        json!([field("a"), field("k"), field("new")]),
        json!([field("a")]),
        json!([field("a"), field("b"), field("k")]),
        json!([field("k")]),
    ];
    let refused: [&[usize]; 7] = [&[], &[0], &[0, 2], &[1], &[1, 3], &[0, 1], &[0, 1, 2, 3]];
    for (level, refused) in LEVELS.iter().zip(refused) {
        for (index, fields) in candidates.iter().enumerate() {
            let mut log = Log::default();
            log.send("POST /subjects/s/versions", record(json!([field("a"), field("k")])));
            log.send(
                "POST /subjects/s/versions",
                record(json!([optional("a"), optional("b"), field("k")])),
            );
            log.send("PUT /config/s", json!({"compatibility": level}));
            let (body, fits) = (record(fields.clone()).to_string(), !refused.contains(&index));
            log.expect(&[
                (
                    "POST /compatibility/subjects/s/versions",
                    &body,
                    &json!({"is_compatible": fits}).to_string(),
                ),
                ("POST /subjects/s/versions", &body, if fits { "3" } else { "409" }),
            ]);
        }
    }
}

#[test]
fn what_was_served_has_the_same_id_in_every_format_and_subject() {
    let proto = r#"syntax = "proto3"; package p; import "google/protobuf/struct.proto";
        message M { map<string, N> m = 1; google.protobuf.Struct s = 2; N n = 3; } message N {}"#;
    let mut log = Log::default();
    for (id, (kind, text)) in (1..).zip([
        ("AVRO", r#"{"type": "string"}"#),
        ("JSON", r#"{ "type": "object" }"#),
        ("PROTOBUF", proto),
    ]) {
        log.send(
            &format!("POST /subjects/{kind}/versions"),
            json!({"schemaType": kind, "schema": text}),
        );
        for format in ["default", "serialized"] {
            let mut served = log.send(&format!("GET /schemas/ids/{id}?format={format}"), "");
            assert_eq!(log.send(&format!("POST /subjects/{kind}/versions"), &served)["id"], id);
            served.as_object_mut().unwrap().retain(|it, _| it != "subject" && it != "version");
            for path in
                [kind.to_owned(), format!("{kind}/versions"), format!("{kind}{format}/versions")]
            {
                assert_eq!(
                    log.send(&format!("POST /subjects/{path}"), &served)["id"],
                    id,
                    "{path}"
                );
            }
            assert_eq!(
                log.send(
                    &format!(
                        "GET /schemas/guids/{}?format={format}",
                        served["guid"].as_str().unwrap()
                    ),
                    ""
                ),
                served
            );
        }
    }
    assert_eq!(
        log.send("GET /schemas/ids/1", ""),
        json!({
            "schema": "\"string\"", "guid": "095d71cf-1255-6b9d-5e33-0ad575b3df5d",
            "subject": "AVRO", "version": 1, "ts": 0,
        })
    );
}

#[test]
fn a_referenced_version_outlives_its_referrers() {
    let mut log = Log::default();
    let referrer = json!({
        "schemaType": "PROTOBUF",
        "schema": r#"syntax = "proto3"; import "n.proto"; message M { N n = 1; }"#,
        "references": [{"name": "n.proto", "subject": "n", "version": -1}],
    })
    .to_string();
    log.expect(&[
        ("POST /subjects/m/versions", &referrer, "42201"),
        (
            "POST /subjects/n/versions",
            r#"{"schemaType":"PROTOBUF","schema":"syntax='proto3'; message N {}"}"#,
            "1",
        ),
        ("POST /subjects/m/versions", &referrer, "2"),
        ("GET /subjects/n/versions/1/referencedby", "", "[2]"),
        ("DELETE /subjects/n", "", "42206"),
        ("DELETE /subjects/n/versions/1", "", "42206"),
        ("DELETE /subjects/m", "", "[1]"),
        ("DELETE /subjects/n", "", "[1]"),
        ("DELETE /subjects/n?permanent=true", "", "42206"),
    ]);
    let served = log.send("GET /schemas/ids/2?format=serialized", "");
    assert_eq!(served["references"], json!([{"name": "n.proto", "subject": "n", "version": 1}]));
}

#[test]
fn a_deleted_key_of_an_old_spelling_stays_deleted_and_its_id_unused() {
    let mut log = Log::default();
    log.foreign_schema("s", 7, "\"int\"");
    log.foreign_schema("half", 3, "\"long\"");
    log.foreign(
        json!({"keytype": "SCHEMA", "subject": "half", "version": 1, "magic": 1}),
        Value::Null,
    );
    log.expect(&[("DELETE /subjects/s/versions/1", "", "1")]);
    assert!(
        log.records
            .iter()
            .nth_back(1)
            .unwrap()
            .value
            .as_ref()
            .unwrap()
            .ends_with(br#""deleted":true,"future":7}"#)
    );
    log.expect(&[("DELETE /subjects/s/versions/1?permanent=true", "", "1")]);
    log.compacted().expect(&[
        ("GET /subjects?deleted=true", "", "[]"),
        ("POST /subjects/s/versions", LONG, "10008"),
    ]);
}

#[test]
fn a_copy_skips_the_ids_that_its_origin_may_have_given() {
    let mut log = Log::default();
    log.expect(&[("POST /subjects/s/versions", INT, "1")]);
    log.writer = "restored";
    log.send("PUT /config", json!({"compatibility": "none"}));
    log.compacted().expect(&[
        ("POST /subjects/s/versions", LONG, "10002"),
        ("POST /subjects/s/versions", r#"{"schema":"\"null\""}"#, "10003"),
    ]);
}

#[test]
fn faults_of_an_imported_topic_are_served_and_reported() {
    let mut log = Log::default();
    log.foreign_schema("a", 1, "\"int\"");
    log.foreign_schema("b", 1, "\"long\"");
    log.foreign_schema("c", 2, "\"nonsense\"");
    log.foreign_schema(":.context:d", 1, "\"null\"");
    assert_eq!(
        Vec::from_iter(log.state.id_conflicts().flatten().map(|it| &*it.subject)),
        ["a", "b"]
    );
    assert_eq!(log.state.skipped, Some((3, "contexts are not supported")));
    log.expect(&[
        ("POST /subjects/a/versions", INT, "10003"),
        ("DELETE /subjects/a/versions/1", "", "1"),
        ("GET /schemas/ids/1/schema", "", r#""long""#),
        ("POST /subjects/c/versions", r#"{"schema":"\"nonsense\""}"#, "2"),
        ("POST /subjects/c/versions", INT, "409"),
    ]);
}

#[test]
fn modes_guard_changes_and_an_import_changes_no_id() {
    let (import, five) = (r#"{"mode":"IMPORT"}"#, r#"{"schema":"\"null\"","id":5,"version":3}"#);
    let read_only = r#"{"mode":"READONLY"}"#;
    Log::default().expect(&[
        ("POST /subjects/s/versions", INT, "1"),
        ("POST /subjects/s/versions", five, "42205"),
        ("PUT /mode/s", import, "42205"),
        ("PUT /mode/s?force=true", import, import),
        ("POST /subjects/s/versions", LONG, "42205"),
        ("POST /subjects/s/versions", r#"{"schema":"\"null\"","id":1}"#, "42205"),
        ("POST /subjects/s/versions", r#"{"schema":"\"null\"","id":5,"version":1}"#, "42205"),
        ("POST /subjects/s/versions", five, "5"),
        ("POST /subjects/s/versions", five, "5"),
        ("GET /subjects/s/versions", "", "[1,3]"),
        ("POST /subjects/t/versions", LONG, "6"),
        ("PUT /mode", read_only, read_only),
        ("POST /subjects/t/versions", LONG, "6"),
        ("POST /subjects/u/versions", LONG, "42205"),
        ("DELETE /subjects/t", "", "42205"),
    ]);
}

#[test]
fn compaction_never_changes_an_answer() {
    let (mut whole, mut compacted, mut seed) = (Log::default(), Log::default(), 1_u64);
    let mut ids = std::collections::BTreeMap::new();
    for _ in 0..2000 {
        let mut draw = |count: u64| {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (seed >> 33) % count
        };
        let (subject, permanent) = (draw(3), draw(2) == 0);
        let schema = record(json!([{"name": format!("f{}", draw(9)), "type": "int"}]));
        let (line, body) = match draw(7) {
            0 => (format!("DELETE /subjects/{subject}?permanent={permanent}"), Value::Null),
            1 | 2 => (
                format!(
                    "DELETE /subjects/{subject}/versions/{}?permanent={permanent}",
                    1 + draw(4)
                ),
                Value::Null,
            ),
            3 => (format!("PUT /config/{subject}"), json!({"compatibility": "NONE"})),
            4 => ("GET /schemas?deleted=true".to_owned(), Value::Null),
            _ => (format!("POST /subjects/{subject}/versions"), schema),
        };
        let answer = whole.send(&line, &body);
        assert_eq!(compacted.send(&line, &body), answer, "{line}");
        if let Some(id) = answer["id"].as_i64() {
            assert_eq!(ids.entry(id).or_insert(body.clone()), &body);
        }
        if draw(10) == 0 {
            compacted = compacted.compacted();
        }
    }
    assert!(ids.len() > 20, "{}", ids.len());
}

#[test]
fn a_subject_that_is_named_after_its_record_needs_no_parsing_after_a_load() {
    let mut log = Log::default();
    log.send("POST /subjects/t-R/versions", record(json!([])));
    assert_eq!(log.compacted().state.with_id(1).next().unwrap().record_names().unwrap(), ["R"]);
}

#[test]
fn one_name_cannot_refer_to_two_schemas() {
    let references = [1, 2].map(|it| json!({"name": "n", "subject": "s", "version": it}));
    let both = json!({"schema": "\"null\"", "references": references}).to_string();
    Log::default().expect(&[
        ("POST /subjects/s/versions", INT, "1"),
        ("POST /subjects/s/versions", LONG, "2"),
        ("POST /subjects/t/versions", &both, "42201"),
    ]);
}

#[test]
fn a_later_copy_of_the_same_records_starts_at_other_ids() {
    let mut origin = Log::default();
    origin.expect(&[("POST /subjects/s/versions", INT, "1")]);
    for (days, id) in [(1, "86401"), (2, "172801"), (100_000, "1073741825")] {
        let wall_ms = CLOCK_START_MS + days * 86_400_000;
        Log { writer: "restored", wall_ms, ..origin.compacted() }.expect(&[(
            "POST /subjects/s/versions",
            LONG,
            id,
        )]);
    }
}

#[test]
fn a_permanently_deleted_id_is_imported_only_with_its_own_schema() {
    let import = r#"{"mode":"IMPORT"}"#;
    for target in ["/subjects/s", "/subjects/s/versions/1"] {
        let mut log = Log::default();
        log.expect(&[("POST /subjects/s/versions", INT, "1")]);
        for is_permanent in [false, true] {
            log.send(&format!("DELETE {target}?permanent={is_permanent}"), "");
        }
        log.compacted().expect(&[
            ("PUT /mode", import, import),
            ("POST /subjects/s/versions?force=true", r#"{"schema":"\"long\"","id":1}"#, "42205"),
            ("POST /subjects/s/versions", r#"{"schema":"{\"type\": \"int\"}","id":1}"#, "1"),
        ]);
    }
}

#[test]
fn a_second_deletion_of_an_id_still_admits_its_first_text() {
    let (mut log, import) = (Log::default(), r#"{"mode":"IMPORT"}"#);
    log.expect(&[("PUT /mode", import, import)]);
    for text in [r#""int""#, r#"{"type": "int"}"#, r#""int""#] {
        log.expect(&[
            ("POST /subjects/s/versions", &json!({"schema": text, "id": 1}).to_string(), "1"),
            ("DELETE /subjects/s", "", "[1]"),
            ("DELETE /subjects/s?permanent=true", "", "[1]"),
        ]);
    }
}

#[test]
fn a_reservation_neither_retires_its_id_nor_frees_a_retired_one() {
    let (mut log, import) = (Log::default(), r#"{"mode":"IMPORT"}"#);
    let [null, int] =
        ["null", "int"].map(|it| json!({"schema": json!(it).to_string(), "id": 5}).to_string());
    log.expect(&[("PUT /mode", import, import)]);
    for (subject, body) in [(RESERVATION, &null), ("s", &int), (RESERVATION, &null)] {
        log.expect(&[
            (&format!("POST /subjects/{subject}/versions"), body, "5"),
            (&format!("DELETE /subjects/{subject}"), "", "[1]"),
            (&format!("DELETE /subjects/{subject}?permanent=true"), "", "[1]"),
        ]);
    }
    log.expect(&[("POST /subjects/s/versions", &null, "42205")]);
}

#[test]
fn ids_jump_after_another_registry_that_has_no_schema_left() {
    for key in
        [json!({"keytype": "NOOP"}), json!({"keytype": "SCHEMA", "subject": "s", "version": 1})]
    {
        let mut log = Log::default();
        log.foreign(key, Value::Null);
        log.expect(&[("POST /subjects/s/versions", INT, "10001")]);
    }
}

#[test]
fn a_second_takeover_skips_the_ids_that_were_given_and_deleted_meanwhile() {
    let mut log = Log::default();
    log.expect(&[("POST /subjects/s/versions", INT, "1")]);
    log.foreign_schema("t", 2, "\"null\"");
    // Karapace's tombstone.
    log.append(Record { value: Some(Vec::new()), ..log.records.last().unwrap().clone() });
    log.compacted().expect(&[
        ("GET /subjects?deleted=true", "", r#"["s"]"#),
        ("POST /subjects/s/versions", LONG, "10002"),
        ("POST /subjects/u/versions", r#"{"schema":"\"null\""}"#, "10003"),
    ]);
    assert_eq!(log.state.skipped, None);
}

#[test]
fn a_schema_is_found_although_another_registry_has_sorted_its_keys() {
    let (sorted, written) = (r#"{"a":1,"b":2,"type":"null"}"#, r#"{"type":"null","b":2,"a":1}"#);
    let body = |text| json!({"schemaType": "JSON", "schema": text}).to_string();
    let [mut taken_over, mut imported, mut own] = [(); 3].map(|()| Log::default());
    let stored = json!({"schemaType": "JSON", "schema": sorted, "id": 7});
    taken_over.foreign(json!({"keytype": "SCHEMA", "subject": "s", "version": 1}), stored.clone());
    imported.send("PUT /mode", json!({"mode": "IMPORT"}));
    for subject in ["r", "s"] {
        imported.send(&format!("POST /subjects/{subject}/versions"), &stored);
    }
    imported.send("DELETE /mode", "");
    for log in [&mut taken_over, &mut imported] {
        log.expect(&[
            ("POST /subjects/s", &body(written), "7"),
            ("POST /subjects/s/versions", &body(written), "7"),
        ]);
    }
    own.expect(&[
        ("POST /subjects/s/versions", &body(sorted), "1"),
        ("POST /subjects/s", &body(written), "40403"),
    ]);
}

#[test]
fn a_list_continues_after_a_version_that_is_deleted_meanwhile() {
    let mut log = Log::default();
    for (subject, schema) in [("a", INT), ("a", LONG), ("b", INT)] {
        log.send(&format!("POST /subjects/{subject}/versions"), schema);
    }
    let rest = log.send("GET /schemas?offset=1", "");
    assert_eq!(log.send("GET /schemas?after=1:a", ""), rest);
    assert_eq!(log.send("GET /schemas?after=1:a&subjectPrefix=a", ""), json!([rest[0]]));
    assert_eq!(log.send("GET /schemas?after=1:a&subjectPrefix=b", ""), json!([rest[1]]));
    log.expect(&[("DELETE /subjects/a/versions/1", "", "1"), ("GET /schemas?after=a", "", "400")]);
    assert_eq!(log.send("GET /schemas?after=1:a", ""), rest);
}

/// Compaction needs the keys of the records to keep their bytes in every release.
#[test]
fn the_records_of_level_7_are_read_and_their_keys_stay() {
    let mut log = Log { writer: "w", ..Log::default() };
    let referrer = json!({
        "schemaType": "JSON",
        "schema": r#"{"$ref":"n"}"#,
        "references": [{"name": "n", "subject": "n", "version": 1}],
        "metadata": {"properties": {"owner": "a"}},
    });
    for (line, body) in [
        ("POST /subjects/t-R/versions", record(json!([]))),
        ("POST /subjects/n/versions", json!({"schemaType": "JSON", "schema": "{}"})),
        ("POST /subjects/m/versions", referrer),
        ("DELETE /subjects/m/versions/1", Value::Null),
        ("DELETE /subjects/t-R", Value::Null),
        ("DELETE /subjects/t-R?permanent=true", Value::Null),
        ("PUT /config", json!({"compatibility": "FULL", "normalize": true})),
        ("PUT /mode/n", json!({"mode": "READONLY"})),
    ] {
        assert_eq!(log.send(line, body).get("error_code"), None, "{line}");
    }
    let old = Log::of_level_7();
    let keys = |log: &Log| Vec::from_iter(log.records.iter().map(|it| it.key.clone()));
    assert_eq!(keys(&log), keys(&old));
    old.compacted().expect(&[
        ("GET /subjects", "", r#"["n"]"#),
        ("GET /subjects/n/versions/1/referencedby?deleted=true", "", "[3]"),
        ("GET /config", "", r#"{"compatibilityLevel":"FULL","normalize":true}"#),
        ("DELETE /subjects/n", "", "42205"),
        ("POST /subjects/s/versions", INT, "4"),
    ]);
}
