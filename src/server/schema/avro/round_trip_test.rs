//! Tests on generated Avro schemas that decoding a record to JSON and encoding it again yields the
//! same bytes.

use std::collections::BTreeSet;

use prost::encoding::encode_varint;
use serde_json::{Value, json};

use crate::schema::formats_test::inline;
use crate::schema::wire::Payload;
use crate::schema::{Encoder, Format};
use crate::types::random::Seeded;

/// The strings for generated values: a small set that is easy to mistake for another type or for
/// the name of a union branch.
const WORDS: [&str; 10] =
    ["", "int", "map", "null", "value", "N1", "NaN", "YQ==", "1.50", "1970-01-02"];

struct Generator {
    draws: Seeded,
    names: usize,
    bytes: Vec<u8>,
}

impl Generator {
    fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.draws.below(all.len())]
    }

    fn schema(&mut self, depth: usize) -> Value {
        let mut kinds = BTreeSet::new();
        let mut branches = Vec::from_iter((0..=self.draws.below(5)).map(|_| self.branch(depth)));
        branches.retain(|it| kinds.insert(it.get("name").unwrap_or(&it["type"]).to_string()));
        if branches.len() == 1 { branches.remove(0) } else { branches.into() }
    }

    fn branch(&mut self, depth: usize) -> Value {
        self.names += 1;
        let name = format!("N{}", self.names);
        match self.draws.below(if depth == 0 { 10 } else { 16 }) {
            0..5 => {
                json!({"type": self.pick(&["null", "boolean", "int", "long", "float", "double", "string", "bytes"])})
            }
            5 => json!({"type": "int", "logicalType": self.pick(&["date", "time-millis"])}),
            6 => {
                json!({"type": "long", "logicalType": self.pick(&["timestamp-millis", "local-timestamp-nanos"])})
            }
            7 => {
                json!({"type": "bytes", "logicalType": "decimal", "precision": 20, "scale": self.pick(&[0, 2])})
            }
            8 => json!({"type": "enum", "name": name, "symbols": ["NaN", "null"]}),
            9 => {
                json!({"type": "fixed", "name": name, "size": self.pick(&[1, 16]), "logicalType": self.pick(&["", "uuid"])})
            }
            10 => json!({"type": "array", "items": self.schema(depth - 1)}),
            11 => json!({"type": "map", "values": self.schema(depth - 1)}),
            _ => {
                let mut fields =
                    vec![json!({"name": self.pick(&WORDS[1..6]), "type": self.schema(depth - 1)})];
                fields.extend(
                    self.pick(&[true, false])
                        .then(|| json!({"name": "n", "type": {"type": "int"}, "default": 1})),
                );
                json!({"type": "record", "name": name, "fields": fields})
            }
        }
    }

    fn long(&mut self, all: &[i64]) -> i64 {
        let number = self.pick(all);
        encode_varint((number << 1 ^ number >> 63).cast_unsigned(), &mut self.bytes);
        number
    }

    fn text(&mut self, all: &[&str]) {
        let word = self.pick(all);
        self.long(&[word.len().try_into().unwrap()]);
        self.bytes.extend(word.bytes());
    }

    fn datum(&mut self, schema: &Value) {
        if let Some(branches) = schema.as_array() {
            let index = self.long(&Vec::from_iter((0..).take(branches.len())));
            return self.datum(&branches[usize::try_from(index).unwrap()]);
        }
        let float = self.pick(&[0.1, -0.0, 1.0, 1_234_567.9, f32::MAX, f32::NAN, f32::INFINITY]);
        let double = self.pick(&[0.1, 1.5, 1_234_567.891, 1e300, f64::NAN, f64::from(0.1_f32)]);
        match schema["type"].as_str().unwrap() {
            "null" => {}
            "boolean" => _ = self.long(&[0, -1]),
            "enum" => _ = self.long(&[0, 1]),
            "int" => _ = self.long(&[0, 1, -1, i32::MAX.into()]),
            "long" => _ = self.long(&[0, 1, 86_400_000, (1 << 53) + 1, i64::MIN]),
            "float" => self.bytes.extend(float.to_le_bytes()),
            "double" => self.bytes.extend(double.to_le_bytes()),
            "string" => self.text(&WORDS),
            "bytes" => self.text(&["a", "09", "é"]),
            "fixed" => self.bytes.extend((0..schema["size"].as_u64().unwrap()).map(|_| b'a')),
            "record" => {
                schema["fields"].as_array().unwrap().iter().for_each(|it| self.datum(&it["type"]))
            }
            // The order of several entries of a map is not defined.
            kind => {
                if self.long(&[0, 1, 1]) == 1 {
                    if kind == "map" {
                        self.text(&WORDS);
                    }
                    self.datum(schema.get("items").unwrap_or(&schema["values"]));
                    self.long(&[0]);
                }
            }
        }
    }
}

#[test]
fn decoding_and_encoding_give_the_same_record() {
    for seed in 0..1000 {
        let mut generator = Generator { draws: Seeded(seed), names: 0, bytes: Vec::new() };
        let schema = generator.schema(2);
        let file = inline(Format::Avro, &schema).unwrap();
        for _ in 0..20 {
            generator.datum(&schema);
            let bytes = std::mem::take(&mut generator.bytes);
            let json = file.schema.decode(Payload::Bare(&bytes), None).unwrap();
            assert_eq!(
                Encoder::from_file(file.clone()).encode(json.as_bytes()),
                Ok(bytes),
                "seed {seed}: {json} of {schema}"
            );
        }
    }
}
