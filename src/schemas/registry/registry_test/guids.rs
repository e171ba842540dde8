//! Tests of GUIDs: their derivation, and those that earlier releases gave out.

use super::*;

fn stored(log: &mut Log, subject: &str, value: Value) {
    log.foreign(json!({"keytype": "SCHEMA", "subject": subject, "version": 1, "magic": 1}), value);
}

/// The expected values are from Python's `hashlib`.
#[test]
fn a_guid_is_derived_as_confluent_derives_it() {
    let references = json!([{"name": "n", "subject": "s", "version": 1}]);
    let metadata = json!({
        "tags": {"p": ["B", "A"]},
        "properties": {"b": "2", "a": "1"},
        "sensitive": ["b"],
    });
    let rules = json!({
        "domainRules": [{
            "name": "d", "kind": "CONDITION", "mode": "WRITE", "type": "CEL", "tags": ["PII"],
            "params": {"k": "v"}, "expr": "x", "disabled": true,
        }],
        "migrationRules": [{"name": "m", "mode": "UPGRADE", "type": "JSONATA", "disabled": false}],
    });
    let cases = [
        ("s", json!({"schema": "\"int\""}), "ef524ea1-b91e-7317-3d93-8ade36c1db32"),
        (
            "t",
            json!({"schema": "\"long\"", "references": references, "metadata": metadata}),
            "81691c67-bb51-af7a-efcb-445087ac24a5",
        ),
        (
            "u",
            json!({"schema": "\"null\"", "metadata": {}}),
            "204e7ebf-5698-2812-2d88-bd4bc04cb704",
        ),
        (
            "v",
            json!({"schema": "\"float\"", "ruleSet": rules}),
            "0d78d780-aefa-d184-db73-82894da98161",
        ),
        // A record with encrypted metadata has the digest of the plain text.
        (
            "w",
            json!({"schema": "\"bytes\"", "md5": "AAECAwQFBgcICQoLDA0ODw=="}),
            "00010203-0405-0607-0809-0a0b0c0d0e0f",
        ),
    ];
    let (mut taken_over, mut own) = (Log::default(), Log::default());
    for (id, (subject, mut value, guid)) in (1..).zip(cases) {
        if id <= 2 {
            assert_eq!(
                own.send(&format!("POST /subjects/{subject}/versions"), &value)["guid"],
                guid
            );
        }
        value["id"] = id.into();
        stored(&mut taken_over, subject, value.clone());
        assert_eq!(taken_over.send(&format!("GET /schemas/ids/{id}"), "")["guid"], guid);
        let found = taken_over.send(&format!("GET /schemas/guids/{guid}"), "");
        assert_eq!(found["schema"], value["schema"]);
    }
}

#[test]
fn a_guid_that_was_served_at_level_7_stays_valid() {
    let (old, new) =
        ("6a8beed8-2c9e-25e8-fbf9-6800751bdd03", "095d71cf-1255-6b9d-5e33-0ad575b3df5d");
    let body = r#"{"schema":"\"string\""}"#;
    let [mut taken_over, mut own] = [(); 2].map(|()| Log::default());
    taken_over.foreign_schema("s", 1, "\"string\"");
    let version =
        json!({"subject": "s", "version": 1, "id": 1, "guid": old, "schema": "\"string\""});
    stored(&mut own, "s", version);
    for (mut log, later) in [(taken_over, new), (own, old)] {
        assert_eq!(log.send("POST /subjects/s", body)["guid"], later);
        assert_eq!(log.send("POST /subjects/t/versions", body)["guid"], later);
        for guid in [old, new] {
            log.expect(&[(&format!("GET /schemas/guids/{guid}/ids"), "", "42205")]);
            assert_eq!(log.send(&format!("GET /schemas/guids/{guid}"), "")["schema"], "\"string\"");
        }
    }
}

/// Confluent's digest has no separators, and omits the type.
#[test]
fn two_schemas_with_one_md5_digest_get_two_guids() {
    let with = |properties| json!({"schema": "\"int\"", "metadata": {"properties": properties}});
    let mut log = Log::default();
    log.send("PUT /mode/imported", json!({"mode": "IMPORT"}));
    let mut imported = with(json!({"abc": ""}));
    imported["id"] = 9.into();
    let cases =
        [("a", with(json!({"a": "bc"}))), ("b", with(json!({"ab": "c"}))), ("imported", imported)];
    let answers = cases.map(|(it, body)| log.send(&format!("POST /subjects/{it}/versions"), body));
    for answer in answers {
        let found =
            log.send(&format!("GET /schemas/guids/{}", answer["guid"].as_str().unwrap()), "");
        assert_eq!(found["metadata"], answer["metadata"]);
    }
}

#[test]
fn the_records_of_level_7_are_served_unchanged() {
    let mut log = Log::of_level_7();
    let all = json!([
        {
            "subject": "m", "version": 1, "id": 3, "guid": "1e77d052-9575-d593-ad33-a1929e99300c",
            "schemaType": "JSON", "schema": r#"{"$ref":"n"}"#, "deleted": true,
            "references": [{"name": "n", "subject": "n", "version": 1}],
            "metadata": {"properties": {"owner": "a"}},
        },
        {
            "subject": "n", "version": 1, "id": 2, "guid": "da870e4a-1c04-b2cd-17ee-2cceec23f6cf",
            "schemaType": "JSON", "schema": "{}",
        },
    ]);
    assert_eq!(log.send("GET /schemas?deleted=true", ""), all);
    for it in all.as_array().unwrap() {
        let [subject, guid] = ["subject", "guid"].map(|field| it[field].as_str().unwrap());
        for target in [format!("ids/{}", it["id"]), format!("guids/{guid}")] {
            let served = log.send(&format!("GET /schemas/{target}"), "");
            for field in ["guid", "schemaType", "schema", "references", "metadata"] {
                assert_eq!(served[field], it[field], "{target}");
            }
        }
        assert_eq!(log.send(&format!("POST /subjects/{subject}?deleted=true"), it), *it);
    }
    let mut again = all[0].clone();
    again.as_object_mut().unwrap().retain(|name, _| !["id", "version"].contains(&name.as_str()));
    let registered = log.send("POST /subjects/other/versions", again);
    assert_eq!([&registered["id"], &registered["guid"]], [&all[0]["id"], &all[0]["guid"]]);
    log.send("PUT /mode?force=true", json!({"mode": "IMPORT"}));
    let retired = json!({"id": 1, "schema": r#"{"type":"record","name":"R","fields":[]}"#});
    log.expect(&[
        ("POST /subjects/t-R/versions", r#"{"schema":"\"int\"","id":1}"#, "42205"),
        ("POST /subjects/t-R/versions", &retired.to_string(), "1"),
    ]);
}
