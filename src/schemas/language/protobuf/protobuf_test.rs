//! Tests of Protobuf schemas: printing, validation, limits and compatibility.
//! `tests/registry/printed_protobuf.py` compares the output with `protoc`.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::Message as _;

use super::*;

fn with(text: &str, references: &[(&str, &str)]) -> Result<Schema> {
    let references = Vec::from_iter(references.iter().map(|it| (it.0.into(), it.1.into())));
    Schema::parse(Source { text, references: &references })
}

fn parse(text: &str) -> Schema {
    with(text, &[]).unwrap()
}

fn proto3(body: &str) -> Schema {
    parse(&format!("syntax = 'proto3'; {body}"))
}

const ORDER: &str = r#"syntax = "proto2";
package shop;

import "confluent/meta.proto";

option java_package = "é\n";

message Order {
  reserved 7 to 9;
  reserved "_id";

  optional float price = 4 [
    deprecated = true,
    default = -inf
  ];

  message Line {}

  map<string, Line> lines = 2 [(confluent.field_meta) = {
    tags: [
      "PII"
    ]
  }];

  oneof payment {
    option (undefined) = 1;

    group Card = 3 {}
  }

  extensions 100 to max;
}
enum State {
  NEW = 1;
}

extend Order {
  optional State state = 100;
}

service Orders {
  rpc Watch (Order) returns (stream Order);
}
"#;

#[test]
fn text_is_printed_in_one_layout() {
    let schema = parse(&ORDER.replace('\n', " /* gone */ "));
    assert_eq!(schema.canonical(), ORDER);
    assert_eq!(schema.record_names(), ["shop.Order", "shop.Order.Line", "shop.Order.Card"]);
    // In the descriptor, `Card` follows a map entry.
    let descriptor = parse(&schema.serialized());
    assert!(descriptor.counts_map_entries() && !schema.counts_map_entries());
    assert_eq!(descriptor.normalized(), schema.normalized());
    assert_eq!(parse(&descriptor.canonical()).identity(), descriptor.identity());
    assert_eq!(parse(&schema.normalized()).normalized(), schema.normalized());
}

#[test]
fn spellings_of_one_file_have_one_identity() {
    for (a, b, is_same) in [
        ("package p; message M { M a = 1; }", "package p; message M { .p.M a = 1; }", true),
        ("message M { bool a_b = 1; }", "message M { bool a_b = 1 [json_name = 'aB']; }", true),
        (
            "message M { oneof o { M a = 1; } M b = 2; }",
            "message M { M b = 2; oneof o { M a = 1; } }",
            true,
        ),
        (
            "message M { map<bool, M> a = 1; }",
            "message M { repeated AEntry a = 1;
               message AEntry { option map_entry = true; bool key = 1; M value = 2; } }",
            true,
        ),
        ("message M { bool a = 1; }", "message M { optional bool a = 1; }", false),
        ("message A {} message B {}", "message B {} message A {}", false),
    ] {
        assert_eq!(proto3(a).identity() == proto3(b).identity(), is_same, "{b}");
    }
}

#[test]
fn normalizing_sorts_fields_but_not_map_entries() {
    let schema = proto3("message M { map<bool, M> c = 3; map<bool, M> b = 2; M a = 1; }");
    let fields = "  .M a = 1;\n  map<bool, .M> c = 3;\n  map<bool, .M> b = 2;\n";
    assert_eq!(schema.normalized(), format!("syntax = \"proto3\";\n\nmessage M {{\n{fields}}}\n"));
}

#[test]
fn built_in_files_need_no_reference_but_may_have_one() {
    for (path, name) in [
        ("google/protobuf/struct.proto", "google.protobuf.Struct"),
        ("google/protobuf/descriptor.proto", "google.protobuf.FileOptions"),
        ("google/type/postal_address.proto", "google.type.PostalAddress"),
        ("confluent/type/decimal.proto", "confluent.type.Decimal"),
        ("confluent/meta.proto", "confluent.Meta"),
    ] {
        let schema = proto3(&format!(
            "import '{path}'; import 'google/type/date.proto'; message M {{ {name} a = 1; }}"
        ));
        let descriptor = STANDARD.encode(built_in::find(path).unwrap().encode_to_vec());
        for reference in [parse(&descriptor).canonical(), descriptor] {
            let linked = with(&schema.serialized(), &[(path, &reference)]).unwrap();
            assert_eq!(linked.identity(), schema.identity());
            assert_eq!(linked.incompatibilities(&schema), []);
        }
    }
}

#[test]
fn refusals_say_why() {
    let encode = |file: File| STANDARD.encode(file.encode_to_vec());
    let of = |messages| encode(File { messages, ..File::default() });
    let deep = (0..60).fold(vec![], |messages, _| vec![Message { messages, ..Message::default() }]);
    let editions = "Protobuf editions are not supported; use proto2 or proto3";
    for (text, reason) in [
        ("", "the schema is empty"),
        ("edition = '2023';", editions),
        (&encode(File { syntax: "editions".into(), ..File::default() }), editions),
        (
            &encode(File { package: "a; b".into(), ..File::default() }),
            "\"a; b\" is not a valid name",
        ),
        ("import 'none';", "import \"none\": no reference has this name"),
        ("import 'loop';", "import \"loop\": import \"loop\": the imports are circular"),
        (
            "message M { optional N a = 1; }",
            "M.a: type \"N\" is not defined in this scope or by an import",
        ),
        ("message M { optional M a = 1; reserved 1; }", "M: a has the reserved number 1"),
        ("option go_package = 1;", "option go_package: expected a value of type string"),
        (&format!("option (a) = {{ {} }};", "a <".repeat(99)), "nested more than 40 levels deep"),
        (&";".repeat(90_000), "needs more than 32 MiB of memory"),
        (&of(deep), "as a descriptor in Base64: nested more than 40 levels deep"),
        (
            &STANDARD.encode([0x22, 0].repeat(200_000)),
            "as a descriptor in Base64: the schema and its imports are too large",
        ),
    ] {
        assert_eq!(with(text, &[("loop", "import 'loop';")]).unwrap_err().to_string(), reason);
    }
}

#[test]
fn a_damaged_descriptor_is_refused_or_stable() {
    let text = ORDER.replace("import \"confluent/meta.proto\";", "");
    let bytes = STANDARD.decode(parse(&text).serialized()).unwrap();
    for index in 0..bytes.len() {
        let mut damaged = bytes.clone();
        damaged[index] ^= 1 << (index % 5);
        if let Ok(schema) = with(&STANDARD.encode(damaged), &[]) {
            assert_eq!(parse(&schema.canonical()).canonical(), schema.canonical());
        }
    }
}

#[test]
fn changes_are_judged() {
    for (writer, reader, expected) in [
        ("optional int32 a = 1;", "optional E b = 1; enum E { X = 0; }", ""),
        ("repeated string a = 1;", "optional bytes a = 1; optional M b = 2;", ""),
        ("map<bool, M> a = 1; map<bool, M> b = 2;", "map<bool, M> c = 1;", ""),
        ("optional M a = 1;", "oneof o { M a = 1; M b = 2; }", ""),
        ("oneof o { M a = 1; M b = 2; }", "oneof p { M a = 1; M b = 2; }", ""),
        ("message N {}", "", "M.N MESSAGE_REMOVED"),
        ("optional int32 a = 1;", "optional sint32 a = 1;", "M.a FIELD_SCALAR_KIND_CHANGED"),
        ("map<bool, M> a = 1;", "map<bool, bytes> a = 1;", "M.AEntry.value FIELD_KIND_CHANGED"),
        ("optional M a = 1;", "optional N a = 1; message N {}", "M.a FIELD_NAMED_TYPE_CHANGED"),
        ("repeated bool a = 1;", "optional bool a = 1;", "M.a FIELD_NUMERIC_LABEL_CHANGED"),
        ("optional M a = 1;", "required M a = 1;", "M.a REQUIRED_FIELD_ADDED"),
        ("required M a = 1;", "", "M.a REQUIRED_FIELD_REMOVED"),
        ("oneof o { M a = 1; M b = 2; }", "oneof o { M a = 1; }", "M.b ONEOF_FIELD_REMOVED"),
        (
            "optional M a = 1; optional M b = 2;",
            "oneof o { M a = 1; M b = 2; }",
            "M.o MULTIPLE_FIELDS_MOVED_TO_ONEOF",
        ),
        (
            "oneof o { M a = 1; } optional M b = 2;",
            "oneof o { M a = 1; M b = 2; }",
            "M.o FIELD_MOVED_TO_EXISTING_ONEOF",
        ),
    ] {
        let [writer, reader] = [writer, reader].map(|it| parse(&format!("message M {{ {it} }}")));
        assert_eq!(verdict(&reader, &writer), expected);
        assert_eq!(verdict(&reader, &reader), "");
    }
    assert_eq!(verdict(&parse("package a;"), &parse("package b;")), "package PACKAGE_CHANGED");
}

#[test]
fn imported_messages_are_compared_if_they_are_used() {
    let [writer, reader] = ["bool", "float"].map(|it| {
        let both =
            format!("message A {{ optional {it} a = 1; }} message B {{ optional {it} b = 1; }}");
        with("import 'both'; message M { optional A a = 1; }", &[("both", &both)]).unwrap()
    });
    assert_eq!(verdict(&reader, &writer), "A.a FIELD_SCALAR_KIND_CHANGED");
}

#[test]
fn the_comparison_of_namesakes_is_bounded() {
    // The fields of the two files pair each of 30 packages with each other.
    let fields = String::from_iter((1..=300).map(|it| format!("optional bool f{it} = {it};")));
    let files = Vec::from_iter(
        (0..30).map(|it| (format!("p{it}"), format!("package p{it}; message M {{ {fields} }}"))),
    );
    let imports = String::from_iter(files.iter().map(|it| format!("import '{}';", it.0)));
    let [reader, writer] = [1, 30].map(|step| {
        let field = |it| format!("optional p{}.M f{it} = {it};", it / step % 30);
        let text = format!("{imports} message A {{ {} }}", String::from_iter((1..=900).map(field)));
        Schema::parse(Source { text: &text, references: &files }).unwrap()
    });
    assert!(verdict(&reader, &writer).ends_with(".M TOO_COMPLEX"));
}

fn verdict(reader: &Schema, writer: &Schema) -> String {
    reader.incompatibilities(writer).iter().map(|it| format!("{} {}", it.path, it.rule)).collect()
}
