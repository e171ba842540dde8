//! Tests of parsing and printing Avro schemas. The test schemas use single quotes in place of
//! double quotes.

use super::Schema;
use crate::language::common::{Invalid, STACK_SIZE, Source};

pub(super) fn parse(text: &str, references: &[&str]) -> Result<Schema, Invalid> {
    let references: Vec<_> =
        references.iter().map(|it| ("r".into(), it.replace('\'', "\""))).collect();
    Schema::parse(Source { text: &text.replace('\'', "\""), references: &references })
}

pub(super) fn record(name: &str, fields: &str) -> String {
    format!("{{'type':'record','name':'{name}','fields':[{fields}]}}")
}

pub(super) fn list(count: usize, item: impl Fn(usize) -> String) -> String {
    (0..count).map(item).collect::<Vec<_>>().join(",")
}

pub(super) fn on_large_stack(test: fn()) {
    std::thread::Builder::new().stack_size(STACK_SIZE).spawn(test).unwrap().join().unwrap();
}

#[test]
fn canonical_text_is_a_fixed_point() {
    let references = ["{'type':'fixed','name':'n.Id','size':1}"; 2];
    for (text, expected) in [
        ("{'type':'string'}", "'string'"),
        ("/* a */ {'type': // b\n 'int', 'doc':'d'} ", "'int'"),
        ("{'z':1,'a':2,'z':3,'type':'int'}", "{'type':'int','z':3,'a':2}"),
        (
            r"{'type':'int','p':[-0,1e2,1e7,0.00012,1e999,99999999999999999999,'\u001f\/']}",
            r"{'type':'int','p':[0,100.0,1.0E7,1.2E-4,'Infinity',99999999999999999999,'\u001F/']}",
        ),
        (
            "{'aliases':['n.B','B','.C'],'size':1,'name':'n.É','type':'fixed'}",
            "{'type':'fixed','name':'É','namespace':'n','size':1,'aliases':['B','.C']}",
        ),
        (
            "[{'type':'map','values':'F'},{'type':'fixed','name':'F','size':1}]",
            "[{'type':'map','values':{'type':'fixed','name':'F','size':1}},'F']",
        ),
        (
            &record("n.R", "{'name':'a','type':['n.R','n.Id']}"),
            "{'type':'record','name':'R','namespace':'n','fields':[{'name':'a','type':['R','Id']}]}",
        ),
        (
            &record("R", "{'order':'IGNORE','default':null,'name':'a','type':'int'}"),
            &record("R", "{'name':'a','type':'int','default':null,'order':'ignore'}"),
        ),
        ("{'type':'n.Id'}", "'n.Id'"),
    ] {
        for text in [text, expected] {
            assert_eq!(parse(text, &references).unwrap().canonical().replace('"', "'"), expected);
        }
    }
}

#[test]
fn normalizing_sorts_properties_and_aliases() {
    let sorted =
        "{'type':'fixed','name':'F','namespace':'n','size':1,'a':2,'z':1,'aliases':['A','B']}";
    for text in ["{'type':'fixed','name':'n.F','size':1,'z':1,'a':2,'aliases':['B','A']}", sorted] {
        let schema = parse(text, &[]).unwrap();
        assert_eq!(schema.normalized().replace('"', "'"), sorted);
        assert_eq!(schema.record_names(), ["n.F"]);
    }
}

#[test]
fn refusals_say_what_is_wrong() {
    let (plain, hiding) = (record("X", ""), record("n.X", ""));
    let user = record("n.R", "{'name':'a','type':'X'}");
    for (text, expected) in [
        ("", "not JSON: expected a value at line 1, column 1"),
        ("['int',\n ]", "not JSON: expected a value at line 2, column 2"),
        ("'int' x", "not JSON: expected the end of the text at line 1, column 7"),
        ("{}", "'type' is missing in {}"),
        ("[null]", "a type is a string, object or array, not null"),
        ("[[]]", "a union cannot be a branch of a union"),
        ("'map'", r#"'map' needs an object of its own: {"type":"map",...}"#),
        (&user, "unknown type 'n.X': define it, or add a reference that does"),
        (&record("int", ""), "'int' is the name of a primitive type"),
        (
            &record("R", "{'name':'a','type':['R','R']}"),
            "record 'R': field 'a': the union branch 'R' occurs twice",
        ),
        (
            "{'type':'fixed','name':'a-b','size':1}",
            "'a-b' is not a valid name: use a letter or '_', then letters, digits or '_'",
        ),
        (
            "{'type':'fixed','name':'F','size':-1}",
            "fixed 'F': 'size' must be a number of bytes, not -1",
        ),
        (
            "{'type':'enum','name':'E','symbols':[],'default':'A'}",
            "enum 'E': the default 'A' is not one of the symbols",
        ),
        (
            &format!("[{plain},{plain}]"),
            "record 'X': it is defined twice: the second time, write only its name",
        ),
        (
            &format!("[{{'type':'map','values':'n.X'}},{plain},{user},{hiding}]"),
            "'n.X' hides 'X': rename one of them",
        ),
    ] {
        assert_eq!(parse(text, &[]).unwrap_err().to_string(), expected);
    }
    let error = parse("'int'", &["{}"]).unwrap_err();
    assert_eq!(error.to_string(), "reference 'r': 'type' is missing in {}");
}

#[test]
fn validation_names_the_field_and_is_bounded() {
    let refusal = |fields: &str| parse(&record("R", fields), &[]).unwrap().validate().unwrap_err();
    assert_eq!(
        refusal("{'name':'a','type':'string','default':null}").to_string(),
        "record 'R': field 'a': the default null does not fit the field's string"
    );
    let inner = record("S", "{'name':'a','type':['null','R'],'default':{'a':null}}");
    for fields in [
        "{'name':'a','type':'R','default':{}}".to_owned(),
        format!("{{'name':'a','type':{inner}}}"),
    ] {
        assert!(
            refusal(&fields).to_string().ends_with("a record that encloses its field"),
            "{fields}"
        );
    }
    // Both branches are tried at each level.
    let other = record(
        "S",
        &format!("{{'name':'a','type':['S',{}]}}", record("T", "{'name':'a','type':['S','T']}")),
    );
    let value = "{'a':".repeat(40) + "1" + &"}".repeat(40);
    assert_eq!(
        refusal(&format!("{{'name':'a','type':{other},'default':{value}}}")).to_string(),
        "record 'R': field 'a': the defaults are too complex to check"
    );
}

#[test]
fn depth_and_size_are_bounded() {
    on_large_stack(|| {
        let maps = |depth| "{'type':'map','values':".repeat(depth) + "'int'" + &"}".repeat(depth);
        assert_eq!(parse(&maps(1000), &[]).unwrap().canonical().replace('"', "'"), maps(1000));
        let ring = |count| {
            let next = |it| format!("{{'name':'a','type':'R{}'}}", (it + 1) % count);
            format!("[{}]", list(count, |it| record(&format!("R{it}"), &next(it))))
        };
        for text in [maps(1001), "[".repeat(1 << 20), ring(400), ring(2000)] {
            let error = parse(&text, &[]).unwrap_err();
            assert_eq!(error.to_string(), "the schema is nested more than 1000 levels deep");
        }
        let (namespace, aliases) = ("n".repeat(50_000), list(1000, |it| format!("'A{it}'")));
        let text = format!("{{'type':'fixed','name':'{namespace}.F','aliases':[{aliases}]}}");
        let error = parse(&text, &[]).unwrap_err();
        assert_eq!(error.to_string(), "the schema has too many or too long names");
    });
}
