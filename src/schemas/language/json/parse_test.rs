//! Tests of validating and printing JSON schemas. The test schemas use single quotes in place of
//! double quotes.

use super::Schema;
use crate::language::common::{Policy, Source};

pub(super) fn parse(text: &str, references: &[(&str, &str)]) -> Result<Schema, String> {
    let json = |text: &str| {
        text.replace("@4", "'$schema':'http://json-schema.org/draft-04/schema#'")
            .replace("@7", "'$schema':'http://json-schema.org/draft-07/schema#'")
            .replace("@20", "'$schema':'https://json-schema.org/draft/2020-12/schema'")
            .replace('\'', "\"")
    };
    let references = Vec::from_iter(references.iter().map(|it| (it.0.to_owned(), json(it.1))));
    Schema::parse(Source { text: &json(text), references: &references })
        .map_err(|it| it.to_string())
}

pub(super) fn joined(count: usize, item: impl Fn(usize) -> String) -> String {
    Vec::from_iter((0..count).map(item)).join(",")
}

#[test]
fn texts_are_fixed_points() {
    let text =
        r" { 'z' : 0, 'title': '\u0041 \n', 'z': [1.50, -0, 1E+400, {'b':null, 'a':true}] } ";
    let canonical = r#"{"z":[1.50,-0,1E+400,{"b":null,"a":true}],"title":"A \n"}"#;
    let normalized = r#"{"title":"A \n","z":[1.50,-0,1E+400,{"a":true,"b":null}]}"#;
    for (text, expected) in [(text, canonical), (canonical, canonical), (normalized, normalized)] {
        let schema = parse(text, &[]).unwrap();
        assert_eq!(schema.canonical(), expected);
        assert_eq!(schema.normalized(), normalized);
        assert_eq!(schema.record_names(), ["A \n"]);
    }
}

#[test]
fn valid_schemas_read_themselves() {
    let references = [("b.json", "{'$id':'urn:b','$defs':{'x':{'$anchor':'y'}}}")];
    for text in [
        "false",
        "{@20,'properties':{'id':{'type':'string'},'$ref':{}}}",
        "{@4,'items':{'id':'#a'},'not':{'$ref':'#a'},'if':3}",
        "{'default':{'$ref':'nowhere'},'items':{'$ref':'#'}}",
        "{'x':{'a/b ~+':[{}]},'$ref':'#/x/a~1b%20~0+/0'}",
        "{'$id':'http://a.test/x/r','items':{'$id':'i'},'$ref':'/x/i'}",
        "{'$id':'http://a.test/r','$ref':'b.json#/$defs/x'}",
        "{'allOf':[{'$ref':'./b.json#y'},{'$ref':'urn:b#y'}]}",
        "{@20,'$dynamicAnchor':'n','items':{'$dynamicRef':'#n'}}",
        "{'$recursiveAnchor':true,'items':{'$id':'i','$recursiveAnchor':true}}",
    ] {
        let schema = parse(text, &references).expect(text);
        assert_eq!(schema.incompatibilities(&schema, Policy::Strict), [], "{text}");
    }
}

#[test]
fn invalid_schemas_say_why() {
    let deep = "[".repeat(100_000) + &"]".repeat(100_000);
    let wide = format!("[{}null]", "null,".repeat(250_000));
    let ids = joined(2000, |n| format!("{{'$id':'{n}'}}"));
    let ids = format!("{{'$id':'{}/','allOf':[{ids}]}}", "a".repeat(4000));
    #[rustfmt::skip]
    let cases = [
        ("{} x", "not JSON: trailing characters at line 1 column 4"),
        (r"{'a':'\ud800'}", "not JSON: a string has half of a surrogate pair"),
        ("'string'", "# must be a schema: an object, true or false"),
        ("{@20,'items':[{}]}", "#/items must be a schema: an object, true or false"),
        ("{'items':[{'required':true}]}", "#/items/0/required must be an array of property names"),
        ("{'minItems':1.5}", "#/minItems must be an integer of at least 0"),
        ("{'anyOf':[]}", "#/anyOf must be an array of at least one schema"),
        ("{'x':{'multipleOf':0},'$ref':'#/x'}", "#/x/multipleOf must be a number above 0"),
        ("{'minimum':1e99999}", "the number 1e99999 is out of range"),
        ("{'$ref':'b.json'}", "the $ref 'b.json' is in neither the schema nor its references"),
        ("{'$ref':'#a'}", "the $ref '#a' is in neither the schema nor its references"),
        ("{'$ref':'#'}", "a $ref leads back to itself without entering a property or an item"),
        (&deep, "nested more than 200 levels deep"),
        (&wide, "more than 250000 JSON values"),
        (&ids, "too large once each $id and $ref is resolved"),
    ];
    for (text, expected) in cases {
        assert_eq!(parse(text, &[]).unwrap_err(), expected);
    }
}

#[test]
fn an_address_may_have_an_international_host() {
    let text = r#"{"$id":"http://Bücher.example/a","items":{"$ref":"b"}}"#;
    assert_eq!(parse(text, &[("http://B%C3%BCcher.example/b", "{}")]).unwrap().canonical(), text);
}
