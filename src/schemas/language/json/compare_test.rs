//! Tests of the compatibility verdicts for pairs of JSON schemas.

use super::parse_test::{joined, parse};
use crate::language::common::{Policy, STACK_SIZE};

fn verdict(reader: &str, writer: &str) -> String {
    let schema = |text: &str| {
        let text = text
            .replace("CLOSED", "'additionalProperties':false")
            .replace("INT", "{'type':'integer'}");
        parse(&format!("{{{text}}}"), &[]).unwrap()
    };
    let found = schema(reader).incompatibilities(&schema(writer), Policy::Strict);
    joined(found.len(), |n| format!("{} {}", found[n].path, found[n].rule))
}

#[test]
fn the_wider_schema_reads_the_narrower_only() {
    #[rustfmt::skip]
    let cases = [
        ("'type':'number'", "'type':'integer'", "# TYPE_NARROWED"),
        ("", "'required':['a']", "#/required REQUIRED_ATTRIBUTE_ADDED"),
        ("", "'properties':{'a':INT}", "#/properties/a PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL"),
        ("CLOSED,'properties':{'a':INT}", "CLOSED",
            "#/properties/a PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL"),
        ("", "CLOSED", "#/additionalProperties ADDITIONAL_PROPERTIES_REMOVED"),
        ("'additionalProperties':INT,'properties':{'a':{}}", "'additionalProperties':INT",
            "#/properties/a TYPE_NARROWED"),
        ("CLOSED,'patternProperties':{'^a':INT}", "CLOSED,'properties':{'ab':INT}",
            "#/patternProperties/^a PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL"),
        ("'items':[INT]", "'items':[INT,INT]", "#/items/1 ITEM_ADDED_TO_OPEN_CONTENT_MODEL"),
        ("'maximum':9007199254740993", "'maximum':9007199254740992", "#/maximum MAXIMUM_DECREASED"),
        ("'minimum':-10", "'minimum':-9.5", "#/minimum MINIMUM_INCREASED"),
        ("'minimum':0", "'exclusiveMinimum':0", "#/exclusiveMinimum EXCLUSIVE_MINIMUM_ADDED"),
        ("'multipleOf':0.1", "'multipleOf':0.3", "#/multipleOf MULTIPLE_OF_CHANGED"),
        ("", "'pattern':'a'", "#/pattern PATTERN_ADDED"),
        ("'enum':[1,2]", "'const':1.0", "#/const ENUM_ARRAY_NARROWED"),
        ("'oneOf':[{'const':1},{'const':2}]", "'oneOf':[{'const':2}]", "#/oneOf SUM_TYPE_NARROWED"),
        ("'anyOf':[INT,{}]", "'oneOf':[INT,{}]", "#/oneOf COMBINED_TYPE_CHANGED"),
        ("'allOf':[INT]", "'allOf':[{'minimum':1},INT]", "#/minimum MINIMUM_ADDED"),
        ("", "'dependencies':{'a':['b']}", "#/dependencies/a/required REQUIRED_ATTRIBUTE_ADDED"),
        ("", "'not':INT", "#/not KEYWORD_CHANGED"),
        ("'items':{'$ref':'#'}", "'items':{'$ref':'#'},'maxItems':1", "#/maxItems MAX_ITEMS_ADDED"),
    ];
    for (wider, narrower, expected) in cases {
        assert_eq!(verdict(wider, narrower), "", "{wider}");
        assert_eq!(verdict(narrower, wider), expected, "{narrower}");
    }
}

#[test]
fn spellings_and_annotations_do_not_count() {
    for (a, b) in [
        ("'not':{'title':'a','default':1,'x':2}", "'not':true"),
        ("'type':['null','integer']", "'oneOf':[INT,{'type':'null'}]"),
        ("@4,'minimum':1,'exclusiveMinimum':true", "'exclusiveMinimum':10e-1"),
        ("@7,'items':[INT],'additionalItems':false", "@20,'prefixItems':[INT],'items':false"),
        ("@7,'x':INT,'$ref':'#/x','minimum':1", "'type':'integer'"),
        ("'unevaluatedProperties':false", "CLOSED"),
    ] {
        assert_eq!([verdict(a, b), verdict(b, a)], ["", ""], "{a}");
    }
}

#[test]
fn a_change_inside_a_reference_counts() {
    let schema = |text| parse("{'not':{'$ref':'b'}}", &[("b", text)]).unwrap();
    let found = schema("{'const':1}").incompatibilities(&schema("{'const':2}"), Policy::Strict);
    assert_eq!(
        found[0].to_string(),
        "#/not: a change that affects 'not' cannot be judged (KEYWORD_CHANGED)"
    );
}

#[test]
fn work_and_depth_are_bounded() {
    let doubling = |count, last| {
        let links = joined(count, |n| {
            format!("{{'items':[{{'$ref':'#/x/{0}'}},{{'$ref':'#/x/{0}'}}]}}", n + 1)
        });
        format!("'$ref':'#/x/0','x':[{links},{last}]")
    };
    let union = |count| format!("'oneOf':[{}]", joined(count, |n| format!("{{'const':{n}}}")));
    let check = move || {
        assert_eq!(verdict(&doubling(100, "{}"), &doubling(100, "INT")), "");
        assert_eq!(verdict(&doubling(100, "INT"), &doubling(100, "{}")).split(',').count(), 20);
        assert_eq!(verdict(&doubling(1000, "INT"), &doubling(1000, "INT")), "");
        assert_eq!(verdict(&doubling(1000, "{}"), &doubling(1000, "INT")), "# TOO_COMPLEX");
        assert_eq!(verdict(&union(2001), &union(2000)), "");
        let patterns =
            format!("'patternProperties':{{{}}}", joined(300, |n| format!("'{n}':{{}}")));
        assert_eq!(verdict(&patterns, "'properties':{'a':{}}"), "# TOO_COMPLEX");
    };
    std::thread::Builder::new().stack_size(STACK_SIZE).spawn(check).unwrap().join().unwrap();
}
