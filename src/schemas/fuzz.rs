//! The schema registry's fuzz checks, run by `make fuzz-schemas`. Lines of `--` split an input into parts.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use crate::language::common::{Policy, Source};
use crate::language::{PROTOBUF, Parsed};
use crate::registry::{Call, Context, Request, State};

/// Fuzzes the parsing, printing and comparison of schemas. Each part of `input` is a schema that may refer to
/// the previous one as `ref`. A binary Protobuf descriptor takes up the whole input.
pub fn language(schema_type: &str, input: &[u8]) {
    let texts = match input {
        [0x0a, ..] if schema_type == PROTOBUF => STANDARD.encode(input),
        _ => String::from_utf8_lossy(input).into_owned(),
    };
    let (mut earlier, mut references) = (None::<Parsed>, Vec::new());
    for text in texts.split("\n--\n") {
        if !text.contains("ref") {
            references.clear();
        }
        let parse = |text: &str| Parsed::new(schema_type, Source { text, references: &references });
        let Ok(schema) = parse(text) else { continue };
        for normalize in [false, true] {
            let stored = parse(&schema.text(normalize)).expect("a stored text is valid");
            assert_eq!(stored.text(normalize), schema.text(normalize));
            if !(normalize && schema.counts_map_entries()) {
                assert_eq!(stored.identity(normalize), schema.identity(normalize));
            }
        }
        if let Parsed::Avro(avro) = &schema {
            _ = (avro.validate(), avro.resolved(true));
        }
        if let Parsed::Protobuf(file) = &schema {
            parse(&file.serialized()).expect("a served descriptor is valid");
        }
        assert_eq!(schema.incompatibilities(&schema, Policy::Strict), []);
        if let Some(earlier) = &earlier {
            schema.incompatibilities(earlier, Policy::Strict);
            earlier.incompatibilities(&schema, Policy::Lenient);
        }
        (earlier, references) = (Some(schema), vec![("ref".to_owned(), text.to_owned())]);
    }
}

/// Fuzzes the REST API. Each part of `input` is a request, `METHOD TARGET BODY`, or a `_schemas` record that
/// another registry wrote, `RECORD KEY VALUE`.
pub fn api(input: &[u8]) {
    let context = Context {
        default_level: "FULL",
        writer: "",
        may_lack_ids: false,
        read_only: &|| None,
        cluster_id: "",
        wall_ms: 0,
        size_max: 1 << 20,
        is_visible: &|_| true,
        is_cancelled: &|| false,
    };
    let (mut state, mut offsets) = (State::default(), 0..);
    for part in String::from_utf8_lossy(input).split("\n--\n") {
        let mut words = part.splitn(3, ' ');
        let (Some(method), Some(target), body) = (words.next(), words.next(), words.next()) else {
            continue;
        };
        if method == "RECORD"
            && let Some(offset) = offsets.next()
        {
            state.replay(offset, 0, target.as_bytes(), body.map(str::as_bytes));
            state.skipped = None;
        }
        let decision = Request::route(Call::new(method, target, body.unwrap_or_default()))
            .and_then(|it| state.decide(&it, &context));
        for (record, offset) in decision.iter().flat_map(|it| &it.records).zip(&mut offsets) {
            state.replay(offset, 0, &record.key, record.value.as_deref());
            assert_eq!(state.skipped, None, "the registry reads its own records");
        }
    }
}
