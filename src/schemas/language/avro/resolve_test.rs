//! Tests of the rules and the limits of Avro schema resolution.

use super::text_test::{list, on_large_stack, parse, record};

fn compare(reader: &str, writer: &str) -> Vec<String> {
    let (reader, writer) = (parse(reader, &[]).unwrap(), parse(writer, &[]).unwrap());
    assert_eq!(reader.incompatibilities(&reader), []);
    reader.incompatibilities(&writer).iter().map(|it| format!("{} {}", it.path, it.rule)).collect()
}

#[test]
fn refusals_name_the_path_and_the_rule() {
    let empty = &record("R", "");
    let fixed = "{'type':'fixed','name':'n.F','size':1}";
    let letters = "{'type':'enum','name':'E','symbols':['A','B']}";
    let both = &record("R", "{'name':'a','type':'int','aliases':['b']},{'name':'b','type':'int'}");
    let renamed = &record("R", "{'name':'c','type':'int','aliases':['a','b']}");
    let linked = |it| {
        record("R", &format!("{{'name':'n','type':['null','R']}},{{'name':'a','type':'{it}'}}"))
    };
    for (reader, writer, expected) in [
        ("'double'", "['int','long','float']", ""),
        ("['null','bytes']", "'string'", ""),
        ("'int'", "{'type':'int','logicalType':'date'}", ""),
        ("'int'", "'long'", "int TYPE_MISMATCH"),
        ("['int']", "['int','null']", "union MISSING_UNION_BRANCH"),
        (&record("n.R", "{'name':'z','type':'int','default':0}"), both, ""),
        (&record("S", ""), empty, "S NAME_MISMATCH"),
        ("[{'type':'fixed','name':'n.G','size':1,'aliases':['F']}]", fixed, ""),
        ("{'type':'fixed','name':'F','size':2}", fixed, "F FIXED_SIZE_MISMATCH"),
        ("{'type':'enum','name':'E','symbols':['A']}", letters, "E MISSING_ENUM_SYMBOLS"),
        ("{'type':'enum','name':'E','symbols':['A'],'default':'A'}", letters, ""),
        (renamed, &linked("int"), ""),
        (renamed, empty, "R.c READER_FIELD_MISSING_DEFAULT_VALUE"),
        (renamed, both, "R.c AMBIGUOUS_FIELD_ALIAS"),
        (&linked("long"), &linked("int"), ""),
        (&linked("int"), &linked("long"), "R.a TYPE_MISMATCH"),
    ] {
        assert_eq!(compare(reader, writer).join(", "), expected, "{reader} reads {writer}");
    }
}

#[test]
fn a_change_in_an_optional_reference_is_explained() {
    let order = record("Order", "{'name':'user','type':['null','User']}");
    let [reader, writer] = ["{'name':'id','type':'int'}", "{'name':'id','type':'long'}"]
        .map(|field| parse(&order, &[&record("User", field)]).unwrap());
    let found: Vec<_> = reader.incompatibilities(&writer).iter().map(|it| it.to_string()).collect();
    let expected = [
        "Order.user: no branch of the reader's union reads the writer's User (MISSING_UNION_BRANCH)",
        "Order.user.id: the reader's int cannot read the writer's long (TYPE_MISMATCH)",
    ];
    assert_eq!(found, expected);
}

#[test]
fn work_is_bounded() {
    on_large_stack(|| {
        let wide = |count| format!("[{}]", list(count, |it| record(&format!("R{it}"), "")));
        assert_eq!(compare(&wide(2001), &wide(2000)), [""; 0]);
        assert_eq!(compare("'int'", &wide(50)), ["int TYPE_MISMATCH"; 20]);

        // Each record has two ways to the next. Rings of coprime lengths meet in every pair.
        let ring = |count| {
            let next =
                |it| list(2, |way| format!("{{'name':'f{way}','type':'n{}.R'}}", (it + 1) % count));
            format!("[{}]", list(count, |it| record(&format!("n{it}.R"), &next(it))))
        };
        assert_eq!(compare(&ring(100), &ring(50)), [""; 0]);
        assert_eq!(compare(&ring(100), &ring(101)), ["union TOO_COMPLEX"]);

        let namesakes = |count| format!("[{}]", list(count, |it| record(&format!("n{it}.R"), "")));
        assert_eq!(compare(&namesakes(1501), &namesakes(1500)), ["union TOO_COMPLEX"]);
    });
}
