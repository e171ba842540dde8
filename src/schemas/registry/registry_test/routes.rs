//! Tests of the other spellings of a request, and of the routes that describe the server.

use super::*;

#[test]
fn the_default_context_has_several_names() {
    let (mut log, full) = (Log::default(), r#"{"compatibilityLevel":"FULL"}"#);
    log.send("PUT /config/:.:", full);
    log.expect(&[
        ("GET /contexts", "", r#"["."]"#),
        ("GET /contexts?contextPrefix=.a", "", "[]"),
        ("GET /contexts?offset=1", "", "[]"),
        ("GET /config", "", full),
        ("GET /config/:.", "", full),
        ("GET /mode/%3A.%3A", "", r#"{"mode":"READWRITE"}"#),
        ("POST /contexts/./subjects/s/versions", INT, "1"),
        ("GET /contexts/:.:/subjects", "", r#"["s"]"#),
        ("GET /contexts/%3A.%3A/config", "", full),
        ("GET /subjects?subjectPrefix=:.", "", r#"["s"]"#),
        ("GET /subjects/:.:/versions", "", "42208"),
        ("GET /contexts/.other/subjects", "", "42205"),
        ("GET /config/:.other:", "", "42205"),
    ]);
    let global = Request::route(Call::new("PUT", "/contexts/./config/:.:", full)).unwrap();
    assert_eq!(global.subject(), None);
}

#[test]
fn a_format_that_does_not_apply_gives_the_stored_text() {
    let mut log = Log::default();
    log.send("POST /subjects/s/versions", INT);
    log.send(
        "POST /subjects/p/versions",
        json!({"schemaType": "PROTOBUF", "schema": "message M {}"}),
    );
    log.expect(&[
        ("GET /schemas/ids/1/schema?format=unknown", "", r#""int""#),
        ("GET /subjects/s/versions/1/schema?format=ignore_extensions", "", r#""int""#),
        ("GET /subjects/p/versions/1?format=unknown", "", "2"),
        ("GET /subjects/p/versions/1?format=ignore_extensions", "", "42205"),
    ]);
}

#[test]
fn a_number_may_be_in_quotes() {
    let mut log = Log::default();
    log.send("PUT /mode", json!({"mode": "IMPORT"}));
    let references = json!([{"name": "n", "subject": "s", "version": "3"}]);
    let metadata = json!({"properties": {"major": 2}});
    let referrer =
        json!({"schema": "\"long\"", "id": "8", "references": references, "metadata": metadata});
    log.expect(&[
        ("POST /subjects/s/versions", r#"{"schema":"\"int\"","id":"7","version":"3"}"#, "7"),
        ("POST /subjects/t/versions", &referrer.to_string(), "8"),
        ("GET /subjects/t/metadata?key=major&value=2", "", "8"),
        ("POST /subjects/s/versions", r#"{"schema":"\"int\"","id":"x"}"#, "422"),
        ("POST /subjects/s/versions", r#"{"schema":"\"int\"","id":4294967303}"#, "422"),
    ]);
}

#[test]
fn a_schema_that_is_read_by_id_names_a_version_that_the_caller_may_see() {
    let mut log = Log { wall_ms: 1234, ..Log::default() };
    for (subject, schema) in [("secret", INT), ("secret", LONG), ("a", INT), ("b", INT)] {
        log.send(&format!("POST /subjects/{subject}/versions"), schema);
    }
    log.send("PUT /config/nick", json!({"alias": "b"}));
    for (target, subject) in [
        ("1", json!("a")),
        ("1?subject=b", json!("b")),
        ("1?subject=nick", json!("b")),
        ("1?subject=secret", json!("a")),
    ] {
        let found = log.send(&format!("GET /schemas/ids/{target}"), "");
        assert_eq!([&found["subject"], &found["ts"]], [&subject, &json!(1234)], "{target}");
        assert_eq!(found["version"], json!(subject.as_str().map(|_| 1)));
    }
    assert_eq!(log.send("GET /schemas/ids/2?subject=secret", "")["error_code"], 40301);
    log.send("DELETE /subjects/a", "");
    assert_eq!(log.send("GET /schemas/ids/1", "")["subject"], "b");
}

#[test]
fn the_server_names_its_cluster_and_version() {
    let mut log = Log::default();
    let clusters = json!({"kafka-cluster": "c", "schema-registry-cluster": "schema-registry"});
    assert_eq!(
        log.send("GET /v1/metadata/id", "")["scope"],
        json!({"path": [], "clusters": clusters})
    );
    assert_eq!(log.send("GET /v1/metadata/version", "")["version"], env!("CARGO_PKG_VERSION"));
}

#[test]
fn a_missing_feature_is_refused_by_name() {
    let mut log = Log::default();
    log.send("POST /subjects/s/versions", INT);
    for (line, body, name) in [
        ("DELETE /mode?recursive=true", "", "recursive"),
        ("PUT /mode", r#"{"mode":"FORWARD"}"#, "FORWARD"),
        ("GET /schemas/ids/1?findTags=*", "", "findTags"),
        ("GET /schemas?ruleType=CEL", "", "ruleType"),
        ("POST /subjects/s/versions/1/tags", "{}", "tags"),
        ("POST /subjects/s/versions", r#"{"propagateSchemaTags":true}"#, "propagateSchemaTags"),
    ] {
        let message = log.send(line, body)["message"].to_string();
        assert!(
            message.contains("does not support") && message.contains(name),
            "{line}: {message}"
        );
    }
}
