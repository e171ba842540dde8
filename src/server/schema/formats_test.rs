//! Tests decoding and encoding against records produced by confluent-kafka's serializers.

use std::path::Path;
use std::sync::Arc;

use serde_json::{Value, json};

use super::compiled::Sources;
use super::mock_registry::{MockRegistry, fixture, fixtures};
use super::*;

/// Builds registry settings for `url`. The keys in `more` omit the prefix `schema.registry.`.
pub(super) fn settings(url: &str, more: &[(&str, &str)]) -> Result<RegistrySettings, String> {
    let pairs = [("url", url), ("timeout.ms", "60000")].into_iter().chain(more.iter().copied());
    let pairs = pairs.map(|(key, value)| (format!("schema.registry.{key}"), value.to_owned()));
    RegistrySettings::read(&pairs.collect()).map(Option::unwrap)
}

pub(super) fn client(url: &str, more: &[(&str, &str)]) -> Arc<Registry> {
    Registry::new(settings(url, more).unwrap())
}

pub(super) fn record(value: &[u8]) -> RawRecord<'_> {
    RawRecord { topic: "t", key: None, value: Some(value), id_header: None }
}

pub(super) fn inline(format: Format, text: impl ToString) -> Result<SchemaFile> {
    SchemaFile::new(format, &Sources { root: text.to_string(), ..Sources::default() }, None)
}

#[track_caller]
pub(super) fn assert_refused<T>(outcome: Result<T, impl Display>, reason: &str) {
    let error = outcome.map_or_else(|error| error.to_string(), |_| "no error".to_owned());
    assert!(error.contains(reason), "expected {reason:?}, found: {error}");
}

fn file(name: &str, message: Option<&str>) -> Result<SchemaFile> {
    let files = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/data/schemas/files");
    SchemaFile::load(&files.join(name), message)
}

#[tokio::test]
async fn real_records_decode_to_their_values_and_encode_to_the_same_bytes() {
    let mock = MockRegistry::start();
    let registry = client(&mock.url(), &[]);
    let decoder = Decoder::new(Some(registry.clone()));
    assert_eq!(fixtures().count(), 12);
    for it in fixtures() {
        let record = RawRecord { id_header: it.header.as_deref(), ..record(&it.bytes) };
        let decoded = decoder.decode(record, Part::Value).await.unwrap().unwrap();
        assert_eq!(decoded.json.parse::<Value>().unwrap(), it.json, "{}", it.name);
        assert_eq!(decoded.schema_id, it.header.is_none().then_some(it.id));
        if it.header.is_none() {
            let message = (it.name == "protobuf-kinds").then_some("Outer.Kinds");
            let selector = it.subject.parse().unwrap();
            let encoder = Encoder::from_registry(&registry, &selector, message).await.unwrap();
            assert_eq!(encoder.encode(decoded.json.as_bytes()), Ok(it.bytes), "{}", it.name);
        }
    }
    for plain in [&b"text"[..], &7_i64.to_be_bytes(), &[0, 0, 1], &[]] {
        assert_eq!(decoder.decode(record(plain), Part::Value).await, None);
    }
}

#[tokio::test]
async fn files_read_framed_and_bare_records_and_write_bare_ones() {
    for (name, path, message, prefix) in [
        ("avro-tree", "tree.avsc", None, 5),
        ("json-order", "order.json", None, 5),
        ("protobuf-order", "order.proto", None, 6),
        ("protobuf-kinds", "tree.proto", Some("forest.Outer.Kinds"), 8),
    ] {
        let (it, file) = (fixture(name), file(path, message).unwrap());
        let decoder = Decoder::default().with_file(Part::Value, file.clone());
        let encoder = Encoder::from_file(file);
        for bytes in [&it.bytes[..], &it.bytes[prefix..]] {
            let json = decoder.decode(record(bytes), Part::Value).await.unwrap().unwrap().json;
            assert_eq!(json.parse::<Value>().unwrap(), it.json, "{name}");
            assert_eq!(encoder.encode(json.as_bytes()).unwrap(), &it.bytes[prefix..], "{name}");
        }
    }
    assert_refused(file("order.proto", Some("Oder")), "the schema has shop.Order");
    assert_refused(file("tree.avsc", Some("Tree")), "only to a Protobuf schema");
}

#[test]
fn encoding_says_what_does_not_fit() {
    let avro = |schema| inline(Format::Avro, schema);
    let decimal = r#"{"type":"bytes","logicalType":"decimal","precision":3,"scale":1}"#;
    for (schema, json, reason) in [
        (
            file("tree.avsc", None),
            r#"{"label":"","children":[{"label":1}]}"#,
            "children: 0: label: expected string, found 1",
        ),
        (file("tree.avsc", None), r#"{"lable":""}"#, "lable: unknown field"),
        (file("tree.avsc", None), "{}", "label: missing"),
        (file("order.proto", None), r#"{"idd":1}"#, "idd"),
        (file("order.proto", None), "{} {}", "invalid JSON"),
        (file("order.json", None), r#"{"id":1,"customer":{"name":2}}"#, "customer/name: "),
        (inline(Format::Protobuf, "message M { required int32 a = 1; }"), "{}", "a: missing"),
        (avro(r#"["null","int"]"#), "2147483648", "expected int"),
        (avro(r#""float""#), "1e99", "expected float"),
        (avro(decimal), r#""1.25""#, "decimal(3, 1)"),
        (avro(decimal), r#""100""#, "decimal(3, 1)"),
        (avro(r#"{"type":"int","logicalType":"date"}"#), r#""2025-02-30""#, "1970-01-02"),
    ] {
        assert_refused(Encoder::from_file(schema.unwrap()).encode(json.as_bytes()), reason);
    }
}

#[test]
fn avro_takes_defaults_and_named_branches() {
    let schema = json!({"type": "record", "name": "R", "fields": [
        {"name": "a", "type": ["int", "long"]},
        {"name": "b", "type": "bytes", "default": "\u{ff}"},
    ]});
    let encoder = Encoder::from_file(inline(Format::Avro, schema).unwrap());
    assert_eq!(encoder.encode(br#"{"a":3}"#).unwrap(), [0, 6, 2, 0xff]);
    assert_eq!(encoder.encode(br#"{"a":{"long":3}}"#).unwrap(), [2, 6, 2, 0xff]);
}

#[tokio::test]
async fn internal_topics_need_no_registry() {
    let decode = async |topic, key: &[u8], value: &[u8], part| {
        let record = RawRecord { topic, key: Some(key), ..record(value) };
        let decoded = Decoder::default().decode(record, part).await.unwrap();
        decoded.map(|it| it.json.parse::<Value>().unwrap())
    };
    let key = b"\0\x01\0\x01g\0\x01t\0\0\0\x02";
    let value = [&[0, 3][..], &42_i64.to_be_bytes(), &[0; 14]].concat();
    assert_eq!(
        decode("__consumer_offsets", key, &value, Part::Key).await.unwrap(),
        json!({"type": "offset-commit", "group": "g", "topic": "t", "partition": 2})
    );
    assert_eq!(decode("__consumer_offsets", key, &value, Part::Value).await.unwrap()["offset"], 42);
    assert_refused(decode("__consumer_offsets", &[0, 99], &[], Part::Key).await, "version 99");

    let value = [&[0; 16][..], &[1], &[0; 20]].concat();
    let state = decode("__transaction_state", b"\0\0\0\x01x", &value, Part::Value).await.unwrap();
    assert_eq!(state["transaction_status"], "Ongoing");
}
