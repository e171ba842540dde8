//! Protobuf compatibility: whether a reader schema can read data written with a writer schema.
//!
//! Messages are paired by their name within their package, and map entries by their map field.

use std::collections::{BTreeMap, HashSet, VecDeque};
use std::fmt::Display;

use super::Schema;
use super::model::{Label, Type, is_numeric, join, plain};
use super::pool::{Member, MessageType};
use crate::language::common::{INCOMPATIBILITIES_MAX, Incompatibility};

/// The limit on the fields that one comparison visits. A message can be paired with a namesake in each imported package.
const FIELDS_MAX: usize = 500_000;

pub(super) fn compare(reader: &Schema, writer: &Schema) -> Vec<Incompatibility> {
    if reader.package != writer.package {
        let text =
            format!("the reader has {:?} and the writer {:?}", reader.package, writer.package);
        return vec![Incompatibility::new("package", "PACKAGE_CHANGED", text)];
    }
    let mut comparison = Comparison { reader, writer, pairs: VecDeque::new(), found: Vec::new() };
    let kept: HashSet<_> = reader.names.iter().map(String::as_str).collect();
    for name in writer.names.iter().map(String::as_str) {
        match kept.contains(name) {
            true => comparison.pairs.push_back((name, name)),
            false => comparison.report(name, "MESSAGE_REMOVED", "the reader lacks this message"),
        }
    }
    let (mut seen, mut count) = (HashSet::new(), 0);
    while let Some(pair) = comparison.pairs.pop_front() {
        if seen.insert(pair)
            && let Some(read) = reader.messages.get(pair.0)
            && let Some(written) = writer.messages.get(pair.1)
        {
            count += read.fields.len() + written.fields.len();
            if count > FIELDS_MAX {
                comparison.report(pair.0, "TOO_COMPLEX", "the schemas are too complex to compare");
                break;
            }
            comparison.fields(pair.0, read, written);
            comparison.oneofs(pair.0, read, written);
        }
    }
    comparison.found
}

struct Comparison<'a> {
    reader: &'a Schema,
    writer: &'a Schema,
    /// The names of the (reader, writer) message pairs that remain to be compared.
    pairs: VecDeque<(&'a str, &'a str)>,
    found: Vec<Incompatibility>,
}

impl<'a> Comparison<'a> {
    fn report(&mut self, path: &str, rule: &'static str, description: impl Display) {
        if self.found.len() < INCOMPATIBILITIES_MAX {
            self.found.push(Incompatibility::new(plain(path), rule, description));
        }
    }

    fn fields(&mut self, name: &str, reader: &'a MessageType, writer: &'a MessageType) {
        for read in &reader.fields {
            let (path, written) = (join(name, &read.name), writer.field(read.number));
            if read.label == Label::Required && written.is_none_or(|it| it.label != read.label) {
                self.report(
                    &path,
                    "REQUIRED_FIELD_ADDED",
                    "the reader requires it and the writer does not",
                );
            }
            if let Some(written) = written {
                self.field(&path, read, written);
            }
        }
        for written in &writer.fields {
            if written.label == Label::Required && reader.field(written.number).is_none() {
                let text = "the writer requires it and the reader lacks it";
                self.report(&join(name, &written.name), "REQUIRED_FIELD_REMOVED", text);
            }
        }
    }

    fn field(&mut self, path: &str, read: &'a Member, written: &'a Member) {
        let is_message = |it: &Member| matches!(it.kind, Type::Message | Type::Group);
        let are_maps = self.reader.is_map_entry(&read.type_name)
            && self.writer.is_map_entry(&written.type_name);
        let rule = match (
            family(read.kind) == family(written.kind),
            is_message(read) || is_message(written),
        ) {
            (false, true) => "FIELD_KIND_CHANGED",
            (false, false) => "FIELD_SCALAR_KIND_CHANGED",
            (true, true)
                if are_maps
                    || local_name(self.reader, read) == local_name(self.writer, written) =>
            {
                return self.pairs.push_back((&read.type_name, &written.type_name));
            }
            (true, true) => "FIELD_NAMED_TYPE_CHANGED",
            (true, false) => {
                if is_numeric(read.kind)
                    && written.label == Label::Repeated
                    && read.label != Label::Repeated
                {
                    let text = "the writer has a list of numbers and the reader a single one";
                    self.report(path, "FIELD_NUMERIC_LABEL_CHANGED", text);
                }
                return;
            }
        };
        let (number, read, written) = (read.number, read.type_text(), written.type_text());
        self.report(
            path,
            rule,
            format_args!("field {number} is {read} for the reader and {written} for the writer"),
        );
    }

    fn oneofs(&mut self, name: &str, reader: &MessageType, writer: &MessageType) {
        // For each oneof of the reader, the writer's fields that end up in it.
        let mut oneofs = BTreeMap::<&str, Vec<&Member>>::new();
        for read in &reader.fields {
            if let Some(oneof) = &read.oneof {
                oneofs.entry(oneof).or_default().extend(writer.field(read.number));
            }
        }
        for written in &writer.fields {
            if let Some(oneof) = written.oneof.as_deref()
                && oneofs.contains_key(oneof)
                && reader.field(written.number).is_none_or(|it| it.oneof != written.oneof)
            {
                let text = format_args!("the reader's oneof {oneof} lacks this field");
                self.report(&join(name, &written.name), "ONEOF_FIELD_REMOVED", text);
            }
        }
        for (oneof, fields) in oneofs {
            let Some((first, rest)) = fields.split_first() else { continue };
            if let Some(other) =
                rest.iter().find(|it| it.oneof.is_none() || it.oneof != first.oneof)
            {
                let rule = match fields.iter().any(|it| it.oneof.as_deref() == Some(oneof)) {
                    true => "FIELD_MOVED_TO_EXISTING_ONEOF",
                    false => "MULTIPLE_FIELDS_MOVED_TO_ONEOF",
                };
                let (a, b) = (&first.name, &other.name);
                let text = format_args!("the writer can set {a} and {b}, and the reader keeps one");
                self.report(&join(name, oneof), rule, text);
            }
        }
    }
}

/// The name of the message that is the type of `field`, without its package.
fn local_name<'a>(schema: &Schema, field: &'a Member) -> &'a str {
    &field.type_name[schema.messages.get(&field.type_name).map_or(0, |it| it.package_size)..]
}

/// Maps a field type to one representative of its group of wire-compatible types. Types of the same
/// group can read each other's values.
fn family(kind: Type) -> Type {
    match kind {
        Type::Int32 | Type::Uint32 | Type::Uint64 | Type::Bool | Type::Enum => Type::Int64,
        Type::Sint32 => Type::Sint64,
        Type::Sfixed32 => Type::Fixed32,
        Type::Sfixed64 => Type::Fixed64,
        Type::String => Type::Bytes,
        other => other,
    }
}
