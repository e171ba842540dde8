//! Tests of ambiguous input, and of schemas as other libraries write them.

use futures_util::FutureExt;

use super::formats_test::{assert_refused, client, inline, record};
use super::mock_registry::{MockRegistry, fixture};
use super::*;

const DECIMAL: &str =
    r#"["null", {"type": "bytes", "logicalType": "decimal", "precision": 10, "scale": 2}]"#;

fn encode(format: Format, schema: &str, json: &str) -> Result<Vec<u8>> {
    Encoder::from_file(inline(format, schema)?).encode(json.as_bytes())
}

fn decode(format: Format, schema: &str, bytes: &[u8]) -> Decoded {
    let decoder = Decoder::default().with_file(Part::Value, inline(format, schema).unwrap());
    decoder.decode(record(bytes), Part::Value).now_or_never().unwrap().unwrap().unwrap()
}

#[test]
fn a_union_keeps_its_branch_and_its_digits() {
    let events = r#"[{"type": "record", "name": "Created", "fields": [{"name": "id", "type": "int"}]},
        {"type": "record", "name": "Cancelled", "fields": [{"name": "id", "type": "int"}]}]"#;
    let names = r#"/* "a" */ {"type": "record", "name": "P", "doc": "http://a", // b
        "fields": [{"name": "größe-1", "type": {"type": "enum", "name": "E", "symbols": ["groß"]}}]}"#;
    for (schema, json, first_byte) in [
        (events, r#"{"Cancelled":{"id":1}}"#, 2),
        (events, r#"{"Created":{"id":1}}"#, 0),
        (r#"["null", "float", "double"]"#, "1234567.891", 4),
        (r#"["null", "float", "double"]"#, "1.5", 2),
        (r#"["double", "long"]"#, "9007199254740993", 2),
        (r#"["string", "bytes"]"#, r#"{"bytes":{"value":"YQ=="}}"#, 2),
        (r#"["int", {"type": "map", "values": "int"}]"#, r#"{"map":{"int":1}}"#, 2),
        (names, r#"{"größe-1":"groß"}"#, 0),
    ] {
        let bytes = encode(Format::Avro, schema, json).unwrap();
        assert_eq!((bytes[0], &*decode(Format::Avro, schema, &bytes).json), (first_byte, json));
    }
    assert_refused(encode(Format::Avro, events, r#"{"id":1}"#), "fits both Created and Cancelled");
}

#[test]
fn an_integer_may_have_a_fraction_or_an_exponent_if_it_is_exact() {
    for (schema, written, plain) in [
        (r#""long""#, "1.0", "1"),
        (r#""int""#, "-1.5e3", "-1500"),
        (r#""int""#, "-0.0", "0"),
        (r#"["null", "long"]"#, "2.0", "2"),
        (r#"["long", "double"]"#, "2.0", r#"{"double":2}"#),
        (r#"{"type": "long", "logicalType": "timestamp-millis"}"#, "1.7e12", "1700000000000"),
    ] {
        let [written, plain] = [written, plain].map(|it| encode(Format::Avro, schema, it).unwrap());
        assert_eq!(written, plain, "{schema}");
    }
    for json in ["1.5", "9007199254740993.0", "-1.00000000000000000001", "1e-400", "1e19"] {
        assert_refused(encode(Format::Avro, r#""long""#, json), "expected long");
    }
}

#[test]
fn a_decimal_is_exact_or_refused() {
    for json in ["123.45", "123.450000000000000000", r#""123.45""#, r#"{"bytes":"123.45"}"#] {
        assert_eq!(encode(Format::Avro, DECIMAL, json).unwrap(), b"\x02\x0409", "{json}");
    }
    assert_refused(encode(Format::Avro, DECIMAL, "123.45000000000000001"), "decimal(10, 2)");
    assert_refused(encode(Format::Avro, DECIMAL, r#"{"bytes":"09"}"#), "--avro-json");
    let mut encoder = Encoder::from_file(inline(Format::Avro, DECIMAL).unwrap());
    assert!(encoder.read_avro_json());
    assert_eq!(encoder.encode(br#"{"bytes":"09"}"#).unwrap(), b"\x02\x0409");
}

#[test]
fn a_second_reading_is_reported() {
    let schema = r#"{"type": "record", "name": "R", "fields": [{"name": "code", "type": "int"}, {"name": "text", "type": "string"}]}"#;
    let json = r#"{"code":0,"text":"User 4711 signed in f"}"#;
    let decoded = decode(Format::Avro, schema, &encode(Format::Avro, schema, json).unwrap());
    assert_eq!((&*decoded.json, decoded.doubt), (json, Some(Doubt::Framing)));
    assert_eq!(
        decode(Format::Protobuf, "message A {} message B {}", b"").doubt,
        Some(Doubt::Message)
    );
}

#[test]
fn protobuf_is_read_as_registries_serve_it() {
    let wrappers = [
        "Double double",
        "Float float",
        "Int64 int64",
        "UInt64 uint64",
        "Int32 int32",
        "UInt32 uint32",
        "Bool bool",
        "String string",
        "Bytes bytes",
    ];
    let wrappers = wrappers
        .map(|it| format!("message {} value = 1; }}", it.replace(' ', "Value { ")))
        .concat();
    for (schema, bytes, json) in [
        (
            "message O { map<string,int32> m = 1; message A { int32 a = 1; } message B { int32 b = 1; } }",
            &b"\0\0\0\0\x01\x04\0\x02\x08\x07"[..],
            r#"{"b":7}"#,
        ),
        (
            "message O { repeated E m = 1; message E { option map_entry = true; string key = 1; int32 value = 2; }
               message A { int32 a = 1; } message B { int32 b = 1; } }",
            b"\0\0\0\0\x01\x04\0\x02\x08\x07",
            r#"{"a":7}"#,
        ),
        (
            "package my-db.public; message M { .my-db.public.N n = 1; } message N { int32 a = 1; }",
            b"\x0a\x02\x08\x07",
            r#"{"n":{"a":7}}"#,
        ),
        (r#"message M { reserved 2, "b"; int32 reserved = 1; }"#, b"\x08\x07", r#"{"reserved":7}"#),
        (
            &format!("package google.protobuf; {wrappers}"),
            b"\0\0\0\0\x01\x02\x0e\x0a\x01a",
            r#""a""#,
        ),
        (
            r#"import "google/protobuf/timestamp.proto"; message M { google.protobuf.Timestamp at = 1; }"#,
            b"\x0a\x07\x08\x80\x80\x80\x80\x80\x20",
            r#"{"at":{"seconds":1099511627776,"nanos":0}}"#,
        ),
    ] {
        assert_eq!(
            decode(Format::Protobuf, &format!(r#"syntax = "proto3"; {schema}"#), bytes).json,
            json
        );
    }
}

#[test]
fn json_schema_has_decimal_arithmetic_and_look_ahead() {
    let schema = r#"{"multipleOf": 0.01, "pattern": "^(?!\\s*$).+"}"#;
    let valid = ["19.99", "19.995", r#""a""#, r#"" ""#]
        .map(|it| encode(Format::JsonSchema, schema, it).is_ok());
    assert_eq!(valid, [true, false, true, false]);
}

#[tokio::test]
async fn numeric_keys_do_not_cost_values_their_schemas() {
    let mock = MockRegistry::start();
    let (decoder, value) =
        (Decoder::new(Some(client(&mock.url(), &[]))), fixture("avro-tree").bytes);
    for key in (4000..4120_i64).map(|it| (it * 1_000_000_000).to_be_bytes()) {
        assert!(
            decoder
                .decode(RawRecord { key: Some(&key), ..record(&value) }, Part::Key)
                .await
                .unwrap()
                .is_err()
        );
    }
    decoder.decode(record(&value), Part::Value).await.unwrap().unwrap();
}

#[test]
fn generated_protobuf_messages_keep_their_bytes() {
    const TYPES: [(&str, [&str; 3]); 10] = [
        ("sint64", ["0", "-1", "9007199254740993"]),
        ("fixed64", ["0", "1", "18446744073709551615"]),
        ("float", ["0", "0.1", r#""NaN""#]),
        ("double", ["0", "1234567.891", r#""-Infinity""#]),
        ("string", [r#""""#, r#""é""#, r#""\u0000""#]),
        ("bytes", [r#""""#, r#""/w==""#, r#""AAAA""#]),
        ("E", ["0", r#""B""#, "7"]),
        ("M.N", ["{}", r#"{"a":0}"#, r#"{"b":""}"#]),
        ("google.protobuf.Value", ["0.1", r#"{"a":null}"#, "[]"]),
        ("google.protobuf.Duration", [r#""0s""#, r#""-0.5s""#, r#""1.000000001s""#]),
    ];
    const HEAD: &str = r#"syntax = "proto3"; import "google/protobuf/struct.proto"; import "google/protobuf/duration.proto";
        enum E { A = 0; B = 1; } message M { message N { oneof o { int32 a = 1; string b = 2; } }"#;
    for seed in 0..100 {
        let mut draws = crate::types::random::Seeded(seed);
        let (fields, values): (String, Vec<_>) = (1..8)
            .map(|number| {
                let (kind, values) = TYPES[draws.below(TYPES.len())];
                let (label, shape) = [
                    ("#", "#"),
                    ("optional #", "#"),
                    ("repeated #", "[#,#]"),
                    ("map<sint32, #>", r#"{"-1":#}"#),
                ][draws.below(4)];
                (
                    format!("{} f_{number} = {number};", label.replace('#', kind)),
                    format!(r#""f_{number}":{}"#, shape.replace('#', values[draws.below(3)])),
                )
            })
            .unzip();
        let schema = format!("{HEAD} {fields} }}");
        let bytes =
            encode(Format::Protobuf, &schema, &format!("{{{}}}", values.join(","))).unwrap();
        let json = decode(Format::Protobuf, &schema, &bytes).json;
        assert_eq!(encode(Format::Protobuf, &schema, &json), Ok(bytes), "seed {seed}: {json}");
    }
}
