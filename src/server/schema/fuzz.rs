//! The fuzz checks for decoding and encoding records, run by `make fuzz-schemas`. An input consists of a
//! schema (or an internal topic's key), a line `--`, and a record in binary or JSON form.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::de::IgnoredAny;

use super::compiled::{Compiled, Sources};
use super::wire::Payload;
use super::{Encoder, Format, Part, Result, SchemaFile};
use crate::metadata::InternalTopic;

const SEPARATOR: &[u8] = b"\n--\n";

pub fn avro(input: &[u8]) {
    decode(Format::Avro, input);
}

pub fn protobuf(input: &[u8]) {
    decode(Format::Protobuf, input);
}

pub fn json(input: &[u8]) {
    let parse = |bytes: &[u8]| serde_json::from_slice::<serde_json::Value>(bytes).ok();
    let (_, record) = split(input);
    if let Ok(json) = Compiled::Json.decode(Payload::Bare(record), None) {
        assert_eq!(parse(json.as_bytes()), parse(record));
        check(Ok(json));
    }
    decode(Format::JsonSchema, input);
}

pub fn internal(input: &[u8]) {
    let (key, value) = split(input);
    for topic in InternalTopic::ALL {
        check(super::internal::decode(topic, key, Part::Key, key));
        check(super::internal::decode(topic, key, Part::Value, value));
    }
}

fn split(input: &[u8]) -> (&[u8], &[u8]) {
    match input.windows(SEPARATOR.len()).position(|it| it == SEPARATOR) {
        Some(at) => (&input[..at], &input[at + SEPARATOR.len()..]),
        None => (input, &[]),
    }
}

/// Tries both to decode and to encode the record in `input` with the schema in `input`. Returns true if
/// either succeeds.
fn decode(format: Format, input: &[u8]) -> bool {
    let (schema, record) = split(input);
    let root = match schema {
        // A file descriptor starts with its name.
        [0x0a, ..] => STANDARD.encode(schema),
        _ => String::from_utf8_lossy(schema).into_owned(),
    };
    let sources = Sources { root, ..Sources::default() };
    let Ok(file) = SchemaFile::new(format, &sources, None) else { return false };
    let is_decoded = check(file.schema.decode(Payload::AfterId(record), None));
    let encoded = Encoder::from_file(file.clone()).encode(record);
    // Mutations of JSON reach deeper into the decoder than those of bytes.
    if let Ok(bytes) = &encoded {
        check(file.schema.decode(Payload::Bare(bytes), None));
    }
    is_decoded || encoded.is_ok()
}

fn check(decoded: Result<String>) -> bool {
    if let Ok(json) = &decoded {
        assert!(serde_json::from_str::<IgnoredAny>(json).is_ok() && !json.contains('\n'), "{json}");
    }
    decoded.is_ok()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::record::testing::fuzz;

    fn seeds(name: &str) -> Vec<Vec<u8>> {
        let directory = format!("{}/../../fuzz/seeds/schema-{name}", env!("CARGO_MANIFEST_DIR"));
        let files = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
        let mut seeds = Vec::from_iter(files.map(|path| fs::read(path).unwrap()));
        seeds.sort();
        seeds
    }

    fn mutate(name: &str, target: fn(&[u8])) {
        let seeds = seeds(name);
        fuzz(100, |random| {
            let mut input = seeds[random.below(seeds.len())].clone();
            // Half of the rounds keep the schema valid.
            let from = random.below(2) * (split(&input).0.len() % input.len());
            for _ in 0..=random.below(3) {
                let at = from + random.below(input.len() - from);
                match random.below(5) {
                    0 => input[at] ^= 1 << random.below(8),
                    1 => input[at] = random.number().to_le_bytes()[0],
                    2 => _ = input.remove(at),
                    3 => _ = input.splice(at..at, vec![0xff; random.below(10)]),
                    _ => {
                        let rest = input.iter().copied().skip(random.below(input.len()));
                        let piece = Vec::from_iter(rest.take(random.below(30)));
                        input.splice(at..at, piece);
                    }
                }
            }
            target(&input);
        });
    }

    #[test]
    fn fuzz_avro() {
        assert!(seeds("avro").iter().all(|seed| decode(Format::Avro, seed)));
        let thread = std::thread::Builder::new().stack_size(crate::schema::STACK_SIZE);
        thread.spawn(|| mutate("avro", avro)).unwrap().join().unwrap();
    }

    #[test]
    fn fuzz_protobuf() {
        assert!(seeds("protobuf").iter().all(|seed| decode(Format::Protobuf, seed)));
        mutate("protobuf", protobuf);
    }

    #[test]
    fn fuzz_json() {
        assert!(seeds("json").iter().all(|seed| decode(Format::JsonSchema, seed)));
        mutate("json", json);
    }

    #[test]
    fn fuzz_internal() {
        mutate("internal", internal);
    }
}
