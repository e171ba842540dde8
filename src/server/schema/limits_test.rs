//! Tests with schemas and records that would exhaust the stack or the memory, or make a library
//! panic.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::Format::{Avro, JsonSchema, Protobuf};
use super::formats_test::{assert_refused, inline};
use super::wire::Payload;
use super::{Encoder, Format, Result, STACK_SIZE};

/// Decodes `bytes` on a thread with a quarter of the usual stack, to show that the stack size has a
/// margin.
fn decode(format: Format, schema: impl ToString, bytes: &[u8]) -> Result<String> {
    let (schema, bytes) = (inline(format, schema)?.schema, bytes.to_vec());
    let thread = std::thread::Builder::new().stack_size(STACK_SIZE / 4);
    thread.spawn(move || schema.decode(Payload::Bare(&bytes), None)).unwrap().join().unwrap()
}

fn avro_record(field: &Value) -> Value {
    json!({"type": "record", "name": "R", "aliases": ["not valid"], "fields": [field]})
}

fn delimited(number: u32, content: Vec<u8>) -> Vec<u8> {
    let mut bytes = Vec::new();
    prost::encoding::bytes::encode(number, &content, &mut bytes);
    bytes
}

#[test]
fn avro_records_are_bounded() {
    let huge = [0xfe, 0xff, 0xff, 0xff, 0x0f];
    let array = |items| json!({"type": "array", "items": items});
    let list = avro_record(&json!({"name": "next", "type": ["null", "R"]}));
    assert!(decode(Avro, &list, &[&[2; 30][..], &[0]].concat()).is_ok());
    assert_refused(decode(Avro, &list, &[2; 9999]), "levels deep");
    assert_refused(decode(Avro, &list, &[2]), "truncated");
    assert_refused(decode(Avro, &list, &[0; 3]), "2 bytes follow");
    assert_refused(decode(Avro, array(json!("null")), &huge), "memory");
    assert_refused(decode(Avro, json!("string"), &huge), "memory");
    assert_refused(
        decode(Avro, json!({"type": "fixed", "name": "F", "size": u64::MAX}), &[]),
        "memory",
    );
    let wide = avro_record(&json!({"name": "n".repeat(2000), "type": "null"}));
    assert_refused(decode(Avro, array(wide), &[0xfe, 0x7f, 0]), "8 MiB as JSON");
    let decimal = json!({"type": "fixed", "name": "F", "size": 999, "logicalType": "decimal", "precision": 1});
    assert_refused(decode(Avro, decimal, &[1; 999]), "digits");
}

#[test]
fn avro_schemas_are_reduced() {
    let endless = avro_record(&json!({"name": "me", "type": "R", "default": {}}));
    assert_refused(decode(Avro, &endless, &[]), "levels deep");
    assert_refused(Encoder::from_file(inline(Avro, endless).unwrap()).encode(b"{}"), "levels deep");
    let odd =
        json!({"name": "a", "type": {"type": "map", "values": "int", "size": "x"}, "default": 1});
    assert_eq!(decode(Avro, avro_record(&odd), &[0]).unwrap(), r#"{"a":{}}"#);
    assert_refused(inline(Avro, "[".repeat(9999)), "recursion limit");
    let large = avro_record(&json!({"name": "n".repeat(900_000), "type": "null"}));
    let nested = (0..20).fold(large, |it, _| avro_record(&json!({"name": "a", "type": it})));
    assert_refused(inline(Avro, nested), "memory");
}

#[test]
fn protobuf_records_are_bounded() {
    let schema = r#"syntax = "proto3"; import "google/protobuf/any.proto";
        message M { repeated M m = 1; google.protobuf.Any any = 2; map<int32, M> by = 3; repeated bool b = 4; }"#;
    let decode = |bytes: Vec<u8>| decode(Protobuf, schema, &bytes);
    let nested = |depth| (0..depth).fold(Vec::new(), |it, _| delimited(1, it));
    let any = |url: &str, it| delimited(2, [delimited(1, url.into()), delimited(2, it)].concat());
    decode(nested(49)).unwrap().parse::<Value>().unwrap();
    assert_refused(decode(nested(50)), "levels deep");
    assert_refused(decode((0..500).fold(Vec::new(), |it, _| any("/M", it))), "levels deep");
    assert!(decode(any("/X", vec![1])).unwrap().contains(r#"{"@type":"/X","value":"AQ=="}"#));
    // Groups of the unknown field 9.
    assert_refused(decode(vec![0x4b; 9999]), "levels deep");
    assert_refused(decode(nested(1).repeat(50_000)), "memory");
    assert_refused(decode(delimited(4, vec![0; 400_000])), "memory");
    assert_refused(decode(vec![0x18, 0]), "wrong wire type");
    assert_refused(decode(vec![0x0a, 0xff, 0xff, 0xff, 0xff, 0x7f]), "truncated");
}

#[test]
fn protobuf_schemas_are_reduced() {
    for (schema, reason) in [
        ("message M { option map_entry = true; }".to_owned(), "invalid map entry"),
        ("message M { extensions 1, 2, /* ; */ 3, 4, 5 [a = 1]; }".to_owned(), "extension ranges"),
        (format!("extend {}b {{}}", "a . ".repeat(999)), "name is longer"),
        ("import public \"the schema\";".to_owned(), "circular"),
        ("import \"tests/data/schemas/files/customer.proto\";".to_owned(), "no such reference"),
        ("\nmessage {".to_owned(), "line 2: "),
        ("message M {".repeat(999), "nest"),
        (STANDARD.encode(delimited(12, "editions".into())), "not supported"),
        (STANDARD.encode(delimited(4, Vec::new())), "invalid name"),
    ] {
        assert_refused(inline(Protobuf, schema), reason);
    }
    let options = r#"import "confluent/meta.proto"; import "confluent/type/decimal.proto";
        message M { optional confluent.type.Decimal d = 1 [(confluent.field_meta) = { doc: "a" }]; }"#;
    assert_eq!(decode(Protobuf, options, &[]).unwrap(), "{}");
}

#[test]
fn protobuf_options_cannot_be_redefined() {
    for schema in [
        "package google.protobuf; message EnumOptions { repeated bool a = 2; } enum E { A = 0; }",
        "package google; message protobuf { message FieldOptions { repeated bool a = 2 [packed = true]; } }",
    ] {
        assert_refused(
            inline(Protobuf, format!("syntax = 'proto3'; {schema}")),
            "must be imported",
        );
    }
}

#[test]
fn long_protobuf_tokens_are_bounded() {
    let long = "é".repeat(200_000);
    let schema = format!(
        "// {long}\noption a = '{long}'; message M {{ optional bool b = 1 [json_name = 'é😀']; }}"
    );
    let encoder = Encoder::from_file(inline(Protobuf, schema).unwrap());
    assert_eq!(encoder.encode(r#"{"é😀":true}"#.as_bytes()).unwrap(), [8, 1]);
    for errors in [
        "/*".repeat(100_000),
        format!("'{}'", r"\q ".repeat(100_000)),
        ("1f".repeat(500) + ";").repeat(200),
        "\u{a0}".repeat(100_000),
    ] {
        assert_refused(inline(Protobuf, errors), "memory");
    }
}

#[test]
fn encoding_is_bounded() {
    let encode = |format, schema: &str, json: &str| {
        Encoder::from_file(inline(format, schema)?).encode(json.as_bytes())
    };
    let time = r#"{"type":"long","logicalType":"timestamp-millis"}"#;
    assert_refused(encode(Avro, time, r#""-292277022656-01-01""#), "expected a number");
    let decimal = r#"{"type":"bytes","logicalType":"decimal","precision":3}"#;
    assert_refused(encode(Avro, decimal, r#""1e9999999999""#), "expected a decimal");
    // Both branches fit until the last level.
    let twice = avro_record(&json!({"name": "a", "type": ["R", {"type": "map", "values": "R"}]}));
    let nested = (0..60).fold(json!(1), |it, _| json!({"a": it}));
    assert_refused(encode(Avro, &twice.to_string(), &nested.to_string()), "memory");

    let values = r#"import "google/protobuf/struct.proto"; package google.protobuf;
        message M { repeated Value a = 1; repeated NullValue b = 2 [packed = true]; }"#;
    encode(Protobuf, values, r#"{"a":null,"b":null}"#).unwrap();
    assert_refused(encode(Protobuf, values, &"{},".repeat(50_000)), "memory");
    assert_refused(inline(Protobuf, "package google.protobuf; message Any {}"), "must be imported");
}

#[test]
fn json_keeps_its_order_and_digits_within_a_depth() {
    let decode = |text: &str| decode(JsonSchema, "true", text.as_bytes());
    assert_eq!(decode("{ \"b\\\" [\": 1.10,\n\"a\": [ ] }").unwrap(), r#"{"b\" [":1.10,"a":[]}"#);
    assert_refused(decode(&("[".repeat(9999) + &"]".repeat(9999))), "levels deep");
    assert_refused(decode("1 2"), "trailing");
}
