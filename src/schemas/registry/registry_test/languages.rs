//! Tests of which schemas the registry accepts, which it takes for equal, and which changes it allows. The test schemas
//! use single quotes in place of double quotes.

use serde_json::{Value, json};

use super::Log;
use crate::registry::Version;
use crate::registry::guid::format_guid;

const MONEY: &str = "{'type':'record','name':'Money','namespace':'n','fields':[{'name':'cents','type':{'type':'array','items':'long'}}]}";
const NESTED: &str = "message N { string s = 1; } message O { int32 i = 1; }";
const MAP: &str = "map<string, int32> counts = 1;";

fn avro(text: &str) -> Value {
    json!({"schema": text.replace('\'', "\"")})
}

fn record(name: &str, fields: &str) -> String {
    format!("{{'type':'record','name':'{name}','fields':[{fields}]}}")
}

fn json_schema(text: &str) -> Value {
    let text = text.replace("CLOSED", "'additionalProperties':false").replace('\'', "\"");
    json!({"schemaType": "JSON", "schema": format!("{{{text}}}")})
}

fn proto(text: &str) -> Value {
    json!({"schemaType": "PROTOBUF", "schema": format!("syntax = 'proto3'; {text}")})
}

/// The field `counts` as a map whose entry is written as the message `name`.
fn entry(name: &str) -> String {
    format!(
        "repeated {name} counts = 1;
         message {name} {{ option map_entry = true; string key = 1; int32 value = 2; }}"
    )
}

fn referring(mut body: Value, subjects: &[&str]) -> Value {
    body["references"] =
        subjects.iter().map(|it| json!({"name": it, "subject": it, "version": 1})).collect();
    body
}

impl Log {
    /// Posts `body` to `/subjects/TARGET`, and returns the schema id or the error code.
    fn id_of(&mut self, target: &str, body: &Value) -> i64 {
        let answer = self.send(&format!("POST /subjects/{target}"), body);
        answer["id"].as_i64().or(answer["error_code"].as_i64()).unwrap()
    }

    fn text_of(&mut self, target: impl std::fmt::Display) -> String {
        let answer = self.send(&format!("GET /schemas/ids/{target}"), "");
        answer["schema"].as_str().unwrap_or_else(|| panic!("{answer}")).to_owned()
    }

    fn descriptor_of(&mut self, id: i64) -> Value {
        json!({"schemaType": "PROTOBUF", "schema": self.text_of(format!("{id}?format=serialized"))})
    }
}

/// Whether `new` may follow `old` under `BACKWARD` and the compatibility policy `policy`.
fn may_follow(policy: &str, old: &str, new: &str) -> bool {
    let mut log = Log::default();
    log.send("PUT /config/s", json!({"compatibilityPolicy": policy}));
    assert_eq!(log.id_of("s/versions", &json_schema(old)), 1);
    let id = log.id_of("s/versions", &json_schema(new));
    assert!([2, 409].contains(&id), "{new}: {id}");
    id == 2
}

#[test]
fn an_avro_schema_is_found_with_its_references_written_out() {
    let bill = |sum: &str| {
        record(
            "n.Bill",
            &format!("{{'name':'a','type':['null',{sum}]}},{{'name':'b','type':'Money'}}"),
        )
    };
    let order = |bill: &str| avro(&record("Order", &format!("{{'name':'bill','type':{bill}}}")));
    let mut log = Log::default();
    log.id_of("money/versions", &avro(MONEY));
    assert_eq!(log.id_of("bill/versions", &referring(avro(&bill("'Money'")), &["money"])), 2);
    assert_eq!(log.id_of("order/versions", &referring(order("'n.Bill'"), &["bill"])), 3);
    let inline = avro(&bill(MONEY));
    for suffix in ["", "/versions", "?normalize=true"] {
        for body in [inline.clone(), referring(inline.clone(), &["money"])] {
            assert_eq!(log.id_of(&format!("bill{suffix}"), &body), 2);
        }
        for references in [&[][..], &["bill"]] {
            let body = referring(order(&bill(MONEY)), references);
            assert_eq!(log.id_of(&format!("order{suffix}"), &body), 3);
        }
    }
    let changed = avro(&bill(&MONEY.replace("long", "int")));
    assert_eq!(log.id_of("bill", &changed), 40403);
    assert_eq!(log.id_of("bill/versions", &referring(changed, &["money"])), 42201);
    // Another subject has no reason to depend on `money`.
    assert_eq!(log.id_of("other/versions", &inline), 4);
    assert_eq!(log.id_of("both/versions", &referring(order("'n.Bill'"), &["money", "other"])), 5);
    log.send("DELETE /subjects/order", "");
    assert_eq!(log.id_of("order?deleted=true", &order(&bill(MONEY))), 3);
    assert_eq!(log.id_of("order/versions", &order(&bill(MONEY))), 6);
}

#[test]
fn the_resolved_format_defines_each_referenced_type_once() {
    let bill = |sum: &str| {
        avro(&record(
            "Bill",
            &format!("{{'name':'a','type':{sum}}},{{'name':'b','type':'n.Money'}}"),
        ))
    };
    let mut log = Log::default();
    log.id_of("money/versions", &avro(MONEY));
    log.id_of("bill/versions", &referring(bill("'n.Money'"), &["money"]));
    assert_eq!(log.text_of("2?format=resolved"), bill(MONEY)["schema"]);
    assert_eq!(log.text_of(2), bill("'n.Money'")["schema"]);
    let served = log.send("GET /subjects/bill/versions/1?format=resolved", "");
    assert_eq!(log.id_of("bill", &served), 2);
}

#[test]
fn only_a_new_avro_schema_needs_valid_namespaces_and_defaults() {
    let with_default = record("R", "{'name':'b','type':'string','default':null}");
    let with_alias = "{'type':'record','name':'R','aliases':['a-b'],'fields':[]}".to_owned();
    for text in [record("my-db.public.R", ""), record("db.1st.R", ""), with_default, with_alias] {
        let (mut log, body, spaced) = (Log::default(), avro(&text), avro(&format!(" {text}")));
        assert_eq!(log.id_of("s/versions", &body), 42201, "{text}");
        assert_eq!(log.send("POST /compatibility/subjects/s/versions", &body)["error_code"], 42201);
        log.send("PUT /config/s", json!({"validateNewSchemas": false}));
        assert_eq!(log.id_of("s/versions", &body), 1, "{text}");
        assert_eq!(log.id_of("s/versions", &avro(&record("a-b", ""))), 42201);
        log.send("DELETE /config/s", "");
        assert_eq!([log.id_of("s", &spaced), log.id_of("s/versions", &spaced)], [1, 1]);
        for target in ["versions", "versions/1"] {
            let verdict = log.send(&format!("POST /compatibility/subjects/s/{target}"), &spaced);
            assert_eq!(verdict["is_compatible"], true);
        }
        assert_eq!(log.id_of("t/versions", &referring(avro("'int'"), &["s"])), 2);
        assert_eq!(log.id_of("s/versions", &avro(&record("R", "{'name':'c','type':'int'}"))), 409);
        assert_eq!(log.id_of("s/versions", &avro(&record("R", ""))), 3);
    }
}

#[test]
fn a_default_must_fit_its_type() {
    let inner = &record("I", "{'name':'x','type':'int'},{'name':'y','type':'int','default':0}");
    for (kind, good, bad) in [
        ("'null'", "null", "'null'"),
        ("'boolean'", "true", "0"),
        ("'int'", "-2147483648", "2147483648"),
        ("'long'", "2147483648", "1.0"),
        ("'float'", "1", "true"),
        ("'double'", "'NaN'", "null"),
        ("'bytes'", "''", "[]"),
        ("{'type':'fixed','name':'F','size':1}", "'a'", "1"),
        ("{'type':'enum','name':'E','symbols':['A']}", "'A'", "null"),
        ("['null','string']", "'a'", "1"),
        ("{'type':'array','items':'int'}", "[1]", "[1,'a']"),
        ("{'type':'map','values':'int'}", "{'a':1}", "{'a':null}"),
        (inner, "{'x':1,'z':1}", "{'y':1}"),
        (inner, "{'x':1}", "{'x':1,'y':''}"),
    ] {
        let ids = [bad, good].map(|it| {
            let field = format!("{{'name':'a','type':{kind},'default':{it}}}");
            Log::default().id_of("s/versions", &avro(&format!("[{}]", record("R", &field))))
        });
        assert_eq!(ids, [42201, 1], "{kind}");
    }
}

#[test]
fn the_order_of_avro_properties_does_not_matter_within_a_subject() {
    let [first, second] = [
        "'aliases':['x','y'],'default':{'a':'','b':''},'p':[{'a':1,'b':{'c':1,'d':2}}],
         'type':{'type':'map','values':{'type':'bytes','logicalType':'decimal','precision':4}}",
        "'aliases':['y','x'],'default':{'b':'','a':''},'p':[{'b':{'d':2,'c':1},'a':1}],
         'type':{'type':'map','values':{'type':'bytes','precision':4,'logicalType':'decimal'}}",
    ]
    .map(|it| avro(&record("R", &format!("{{'name':'a',{it}}}"))));
    let mut log = Log::default();
    assert_eq!(log.id_of("s/versions", &first), 1);
    for target in ["s", "s/versions", "s?normalize=true"] {
        assert_eq!(log.id_of(target, &second), 1, "{target}");
    }
    assert_eq!(log.id_of("t/versions", &second), 2);
    let normalized = log.id_of("u/versions?normalize=true", &first);
    assert_eq!(log.id_of("v/versions?normalize=true", &second), normalized);
    // Versions that differ only in this order were once stored side by side.
    log.send("PUT /mode/s?force=true", json!({"mode": "IMPORT"}));
    let imported = json!({"schema": log.text_of(2), "id": 2});
    log.id_of("s/versions", &imported);
    assert_eq!([log.id_of("s", &first), log.id_of("s", &second)], [1, 2]);
}

#[test]
fn protobuf_that_only_java_accepts_is_stored_compared_and_serialized() {
    for text in [
        &format!("message A {{ {} }}", entry("countsEntry")),
        &format!("message A {{ {} {NESTED} }}", entry("countsEntry")),
        &format!("message A {{ {} repeated Entry more = 2; }}", entry("Entry")),
        &format!("message CountsEntry {{}} message A {{ {} CountsEntry c = 2; }}", entry("E")),
        "package my-db.public; message A { .my-db.public.A a = 1; map<bool, my-db.public.A> b = 2; }
         service S { rpc M (my-db.public.A) returns (A); }",
        "package 1db.2024; message A { A a = 1; }",
        "package my-db; message A { A a = 1; }",
        "message A { string address_1 = 1; string address1 = 2; }",
        "message A { enum E { NONE = 0; a = 1; A = 2; } enum F { NONE = 0; } }",
    ] {
        let mut log = Log::default();
        assert_eq!(log.id_of("s/versions", &proto(text)), 1, "{text}");
        let descriptor = log.descriptor_of(1);
        assert_eq!(log.id_of("s", &descriptor), 1, "{text}");
        assert_eq!(log.id_of("s/versions", &proto(&format!("{text} message Z {{}}"))), 2);
        assert_eq!(log.id_of("s/versions", &proto(&format!("{text} message Y {{}}"))), 409);
        assert!(log.id_of("t/versions?normalize=true", &proto(text)) < 4, "{text}");
    }
    for text in
        ["message a-b {}", "message a-b.C {}", "message A { bool a-b = 1; }", "package a..b-c;"]
    {
        assert_eq!(Log::default().id_of("s/versions", &proto(text)), 42201, "{text}");
    }
}

#[test]
fn an_id_keeps_the_message_indexes_of_its_sender() {
    let [with_map, with_entry] =
        [MAP, &entry("CountsEntry")].map(|it| proto(&format!("message A {{ {it} {NESTED} }}")));
    let mut log = Log::default();
    assert_eq!(log.id_of("s/versions", &with_map), 1);
    let descriptor = log.descriptor_of(1);
    assert_eq!([log.id_of("s", &with_entry), log.id_of("s", &descriptor)], [40403, 40403]);
    assert_eq!([log.id_of("s/versions", &descriptor), log.id_of("s", &with_entry)], [2, 2]);
    let mut messages = |id| {
        let text = log.text_of(id);
        Vec::from_iter(text.split("message ").skip(1).map(|it| it.split(' ').next().unwrap()))
            .join(" ")
    };
    assert_eq!([messages(1), messages(2)], ["A N O", "A CountsEntry N O"]);

    // A serializer that asks for normalization does not count entries. One that does not ask counts them.
    assert_eq!(log.id_of("t/versions", &with_entry), 2);
    let served = json!({"schemaType": "PROTOBUF", "schema": log.text_of(2)});
    for body in [&with_entry, &served] {
        assert_eq!(log.id_of("s?normalize=true", body), 1);
        assert_eq!(log.id_of("t?normalize=true", body), 40403);
    }
    assert_eq!(log.id_of("t", &with_map), 40403);
    log.send("PUT /config", json!({"normalize": true}));
    assert_eq!([log.id_of("u/versions", &with_entry), log.id_of("t", &with_map)], [2, 40403]);
}

#[test]
fn a_map_has_one_id_if_no_message_follows_its_entry() {
    let mut log = Log::default();
    for field in [&entry("countsEntry"), &entry("CountsEntry"), MAP] {
        let body = proto(&format!("message A {{ {NESTED} {field} }} message B {{}}"));
        assert_eq!(log.id_of("s/versions", &body), 1);
    }
    assert!(log.text_of(1).contains(MAP));
}

#[test]
fn a_map_that_level_7_stored_is_still_found_by_its_descriptor() {
    let mut origin = Log::default();
    origin.id_of("s/versions", &proto(&format!("message A {{ {MAP} {NESTED} }}")));
    let (text, descriptor) = (origin.text_of(1), origin.descriptor_of(1));
    let mut stored = json!({"id": 1, "schemaType": "PROTOBUF", "schema": text});
    let version: Version = serde_json::from_value(stored.clone()).unwrap();
    stored["guid"] = format_guid(version.fingerprint(&text)).into();
    let mut log = Log::default();
    log.foreign(json!({"keytype": "SCHEMA", "subject": "s", "version": 1, "magic": 1}), stored);
    assert_eq!(log.id_of("s", &descriptor), 1);
    assert_eq!([log.id_of("s/versions", &descriptor), log.id_of("s", &descriptor)], [10002, 10002]);
    assert_eq!((log.text_of(1), log.descriptor_of(1)), (text, descriptor));
}

#[test]
fn an_imported_message_may_move_to_another_package() {
    for (name, field, expected) in
        [("Money", "int64", 4), ("Money", "string", 409), ("Cash", "int32", 409)]
    {
        let mut log = Log::default();
        let ids = [("v1", "Money", "int32"), ("x.v2", name, field)].map(|(package, name, field)| {
            let money = format!(
                "package {package}; message {name} {{ Part p = 1; message Part {{ {field} a = 1; }} }}"
            );
            log.id_of(&format!("{package}/versions"), &proto(&money));
            let bill = format!("import '{package}'; message Bill {{ {package}.{name} sum = 1; }}");
            log.id_of("s/versions", &referring(proto(&bill), &[package]))
        });
        assert_eq!(ids, [2, expected], "{name} {field}");
    }
}

#[test]
fn json_defaults_and_connect_decimals_are_compatible() {
    let decimal = |kind| format!("{{'type':{kind},'connect.type':'bytes'}}");
    let (text, number) = (decimal("'string'"), decimal("'number'"));
    let field = |schema: &str| format!("'properties':{{'a':{schema}}}");
    let optional = |schema: &str| field(&format!("{{'oneOf':[{{'type':'null'}},{schema}]}}"));
    let referred = |schema: &str| format!("'x':{schema},{}", field("{'$ref':'#/x'}"));
    let required = "'properties':{'b':{'type':'string','default':'x'}},'required':['b']";
    for (old, new, expected) in [
        ("CLOSED", &*format!("CLOSED,{required}"), true),
        ("'properties':{'b':{'type':'string'}}", required, true),
        ("", required, false),
        ("CLOSED", "CLOSED,'properties':{'b':{}},'required':['b']", false),
        (&field(&text), &field(&number), true),
        (&field(&number), &optional(&text), true),
        (&optional(&text), &optional(&number), true),
        (&referred(&text), &referred(&number), true),
        (&field(&decimal("['null','string']")), &field(&decimal("['null','number']")), true),
        (&optional(&text), &field(&number), false),
        (&field(&format!("{{'anyOf':[{text},{{'type':'string'}}]}}")), &field(&number), false),
        (&field("{'type':'string'}"), &field(&number), false),
        (&field(&text), &field("{'type':'number'}"), false),
    ] {
        assert_eq!(may_follow("STRICT", old, new), expected, "{old} to {new}");
    }
}

#[test]
fn the_lenient_policy_lets_json_objects_gain_and_lose_properties() {
    let text = "'properties':{'a':{'type':'string'}}";
    for (old, new, expected) in [
        ("", text, true),
        ("'items':{}", &*format!("'items':{{{text}}}"), true),
        ("", "'properties':{'a':{'type':'string','default':''}},'required':['a']", true),
        (&format!("CLOSED,{text}"), "CLOSED", true),
        ("", "CLOSED", true),
        ("", "'additionalProperties':{'type':'string'}", true),
        ("'allOf':[{}]", "'allOf':[{}],'unevaluatedProperties':false", true),
        ("", &format!("{text},'required':['a']"), false),
        ("'properties':{'a':true}", text, false),
        (text, "'properties':{'a':false}", false),
        ("'properties':{'a':{'type':'integer'}}", text, false),
        ("'additionalProperties':{'type':'integer'}", text, false),
        ("", "'items':[{'type':'string'}]", false),
    ] {
        let verdicts = ["STRICT", "LENIENT"].map(|it| may_follow(it, old, new));
        assert_eq!(verdicts, [false, expected], "{old} to {new}");
    }
}
