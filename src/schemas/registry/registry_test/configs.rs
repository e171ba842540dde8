//! Tests of configs: which are accepted, how they are inherited and removed, and aliases.

use super::*;

#[test]
fn a_level_and_a_mode_stay_until_the_last_version_is_gone() {
    let (full, mode) = (r#"{"compatibilityLevel":"FULL"}"#, r#"{"mode":"READWRITE"}"#);
    for target in ["/subjects/s", "/subjects/s/versions/2"] {
        let mut log = Log::default();
        for schema in [INT, LONG] {
            log.send("POST /subjects/s/versions", schema);
        }
        log.send("PUT /config/s", full);
        log.send("PUT /mode/s", mode);
        log.expect(&[
            ("DELETE /subjects/s", "", "[1,2]"),
            ("DELETE /subjects/s/versions/1?permanent=true", "", "1"),
            ("GET /config/s", "", full),
            ("GET /mode/s", "", mode),
        ]);
        log.send(&format!("DELETE {target}?permanent=true"), "");
        log.compacted().expect(&[("GET /config/s", "", "40408"), ("GET /mode/s", "", "40409")]);
    }
}

#[test]
fn a_config_is_stored_or_neutral_or_refused() {
    let mut log = Log::default();
    for stored in [
        json!({"alias": "t"}),
        json!({"normalize": false}),
        json!({"validateFields": false}),
        json!({"validateNewSchemas": false}),
        json!({"compatibilityPolicy": "STRICT"}),
        json!({"compatibilityGroup": "major"}),
        json!({"defaultMetadata": {"properties": {"a": "b"}}}),
    ] {
        assert_eq!(log.send("PUT /config/s", &stored), stored);
        let (name, value) = stored.as_object().unwrap().iter().next().unwrap();
        assert_eq!(log.compacted().send("GET /config/s", "")[name], *value);
        log.send("PUT /config/s", json!({ name: null }));
        log.expect(&[("GET /config/s", "", "40408")]);
    }
    let count = log.records.len();
    for neutral in [
        json!({"validateRules": false}),
        json!({"aliasForDeks": ""}),
        json!({"defaultRuleSet": {"domainRules": []}}),
    ] {
        assert_eq!(log.send("PUT /config/t", &neutral), neutral);
    }
    log.expect(&[
        ("PUT /config/t", r#"{"validateRules":true}"#, "42205"),
        ("PUT /config/t", r#"{"overrideRuleSet":{"domainRules":[{}]}}"#, "42205"),
        ("PUT /config/t", r#"{"compatibility":"FULL","misspelled":false}"#, "42205"),
        ("PUT /config/t", r#"{"compatibilityPolicy":"SOME"}"#, "42203"),
        ("PUT /config/t", r#"{"normalize":3}"#, "422"),
        ("PUT /config/t", r#"{"defaultMetadata":[]}"#, "422"),
        ("PUT /config/t", r#"{"alias":":.other:s"}"#, "42205"),
        ("PUT /config/t", r#"{"alias":"a\nb"}"#, "42208"),
        ("PUT /config", r#"{"alias":"s"}"#, "42205"),
        ("PUT /config", "{}", "42203"),
    ]);
    assert_eq!(log.records.len(), count);
}

#[test]
fn a_null_level_is_reset_and_the_other_configs_stay() {
    let (mut log, reset) = (Log::default(), r#"{"compatibility":null}"#);
    log.send("PUT /config", json!({"compatibility": "FULL", "validateFields": "true"}));
    log.send("PUT /config/s", json!({"compatibility": "NONE", "alias": "t"}));
    log.send("PUT /config/t", json!({"compatibility": "NONE"}));
    for target in ["/s", "/t", ""] {
        log.send(&format!("PUT /config{target}"), reset);
    }
    for (target, config) in [
        ("", json!({"compatibilityLevel": "BACKWARD", "validateFields": true})),
        ("/s", json!({"compatibilityLevel": "BACKWARD", "alias": "t"})),
        (
            "/s?defaultToGlobal=true",
            json!({"compatibilityLevel": "BACKWARD", "alias": "t", "validateFields": true}),
        ),
    ] {
        assert_eq!(log.send(&format!("GET /config{target}"), ""), config);
    }
    log.expect(&[("GET /config/t", "", "40408")]);
}

#[test]
fn an_alias_redirects_the_requests_for_versions_and_changes_nothing_itself() {
    let mut log = Log::default();
    log.send("POST /subjects/a%2Fb/versions", INT);
    log.send("PUT /config/nick", json!({"alias": ":.:a/b"}));
    log.send("PUT /config/secret", json!({"alias": "a/b"}));
    let count = log.records.len();
    log.expect(&[
        ("GET /subjects/nick/versions", "", "308"),
        ("GET /subjects/nick/versions/1/schema", "", "308"),
        ("POST /subjects/nick", INT, "308"),
        ("POST /subjects/nick/versions", LONG, "308"),
        ("POST /compatibility/subjects/nick/versions", LONG, "308"),
        ("DELETE /subjects/nick", "", "308"),
        ("GET /mode/nick", "", "40409"),
        ("GET /subjects", "", r#"["a/b"]"#),
        ("GET /schemas?subjectPrefix=ni", "", "[]"),
    ]);
    assert_eq!(log.records.len(), count);
    let listed = log.send("GET /schemas?subjectPrefix=ni&aliases=true", "");
    assert_eq!([&listed[0]["subject"], &listed[0]["aliases"]], [&json!("a/b"), &json!(["nick"])]);
    for (sent, redirected) in [
        ("/subjects/nick", "/subjects/a%2Fb"),
        (
            "/contexts/./compatibility/subjects/nick/versions/1?verbose=true",
            "/compatibility/subjects/a%2Fb/versions/1?verbose=true",
        ),
    ] {
        let failure = serde_json::from_value(log.send(&format!("POST {sent}"), INT)).unwrap();
        let request = Call::new("POST", sent, INT).redirected(&failure).unwrap();
        assert_eq!((request.subject(), request.is_direct), (Some("a/b"), true));
        assert_eq!(request.call, Call::new("POST", redirected, INT));
    }
    log.send("PUT /config/nick", json!({"alias": ""}));
    log.expect(&[("GET /subjects/nick/versions", "", "40401")]);
}
