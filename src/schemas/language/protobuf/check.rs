//! The rules of `protoc` that neither the grammar nor linking enforces.
//!
//! Left out are those that Confluent's Java code breaks, and Java's Protobuf library does not need: unique JSON names,
//! the names of map entries and enum values, and a needless `allow_alias`.

use std::collections::HashSet;

use super::model::{
    Enum, Field, File, Label, Message, Range, Type, is_numeric, join, plain, split,
};
use super::pool::Pool;
use super::wire::Flag;
use super::{Result, within};

/// Checks `file` against the rules of `protoc`. The file must be linked, so that its type names are
/// fully qualified.
pub(super) fn check(pool: &Pool, file: &File) -> Result<()> {
    let checker = Checker { pool, is_proto3: file.is_proto3() };
    checker.scope(&join("", &file.package), &file.messages, &file.enums, &file.extensions)
}

struct Checker<'a> {
    pool: &'a Pool,
    is_proto3: bool,
}

impl Checker<'_> {
    fn scope(
        &self,
        scope: &str,
        messages: &[Message],
        enums: &[Enum],
        extensions: &[Field],
    ) -> Result<()> {
        for it in enums {
            self.enumeration(it).map_err(within(&join(scope, &it.name)))?;
        }
        for it in extensions {
            self.extension(scope, it).map_err(within(&join(scope, &it.name)))?;
        }
        for message in messages {
            let scope = join(scope, &message.name);
            self.message(message).map_err(within(&scope))?;
            for it in &message.fields {
                self.field(&scope, it).map_err(within(&join(&scope, &it.name)))?;
            }
            self.scope(&scope, &message.messages, &message.enums, &message.extensions)?;
        }
        Ok(())
    }

    fn message(&self, message: &Message) -> Result<()> {
        ensure!(!Flag::MESSAGE_SET.is_in(&message.options), "message sets are not supported");
        ensure!(
            !self.is_proto3 || message.extension_ranges.is_empty(),
            "proto3 has no extension ranges"
        );
        let ranges = message.reserved_ranges.iter().chain(&message.extension_ranges);
        let reserved = Reserved::new(ranges, 1, &message.reserved_names)?;
        let mut numbers = HashSet::new();
        for Field { name, number, extendee, .. } in &message.fields {
            ensure!(numbers.insert(number), "number {number} is used twice");
            ensure!(extendee.is_empty(), "{name} is no extension, but has an extendee");
            reserved.check(name, *number)?;
        }
        let runs = message.fields.chunk_by(|a, b| a.oneof == b.oneof).filter_map(|it| it[0].oneof);
        let mut oneofs = HashSet::new();
        for index in runs {
            ensure!(oneofs.insert(index), "the fields of a oneof must be consecutive");
        }
        ensure!(oneofs.len() == message.oneofs.len(), "a oneof has no field");
        Ok(())
    }

    fn field(&self, scope: &str, field: &Field) -> Result<()> {
        use Type::{Fixed64, Int64, Sfixed64, Sint64, Uint64};
        let (kind, is_repeated) = (field.kind(), field.label() == Label::Repeated);
        let has = |flag: Flag| flag.is_in(&field.options);
        ensure!(
            !(19_000..20_000).contains(&field.number),
            "Protobuf reserves the numbers 19000 to 19999"
        );
        ensure!(
            field.oneof.is_none() || field.label() == Label::Optional,
            "a field of a oneof has no label"
        );
        ensure!(
            !has(Flag::PACKED) || is_repeated && is_numeric(kind),
            "only repeated numbers can be packed"
        );
        ensure!(!has(Flag::LAZY) || kind == Type::Message, "only a message can be lazy");
        if has(Flag::JS_STRING) || has(Flag::JS_NUMBER) {
            ensure!(
                matches!(kind, Int64 | Uint64 | Sint64 | Fixed64 | Sfixed64),
                "jstype needs a 64-bit integer"
            );
        }
        match kind {
            Type::Enum => self.enum_field(scope, field),
            Type::Message | Type::Group => self.message_field(scope, field),
            _ => Ok(()),
        }
    }

    fn enum_field(&self, scope: &str, field: &Field) -> Result<()> {
        let (target, name) = (self.pool.enumeration(&field.type_name)?, plain(&field.type_name));
        ensure!(target.is_open || !self.is_proto3, "proto3 cannot use the proto2 enum {name}");
        if self.pool.messages.get(scope).is_some_and(|it| it.is_map_entry) {
            ensure!(target.starts_at_zero, "in a map, the first value of {name} must be 0");
        }
        if let Some(value) = &field.default_value {
            ensure!(target.numbers.contains_key(value), "{name} has no value {value}");
        }
        Ok(())
    }

    fn message_field(&self, scope: &str, field: &Field) -> Result<()> {
        ensure!(field.default_value.is_none(), "a message has no default");
        let (parent, name) = split(&field.type_name);
        if field.kind() == Type::Group {
            let is_own = parent == scope && self.pool.is_own(&field.type_name);
            ensure!(
                is_own && name.to_ascii_lowercase() == field.name,
                "{name} is not this group's message"
            );
        }
        if self.pool.message(&field.type_name)?.is_map_entry {
            ensure!(
                parent == scope && field.label() == Label::Repeated,
                "{name} is not this field's map entry"
            );
        }
        Ok(())
    }

    fn extension(&self, scope: &str, field: &Field) -> Result<()> {
        let (extendee, number) = (plain(&field.extendee), field.number);
        let ranges = &self.pool.message(&field.extendee)?.extension_ranges;
        let range = ranges.get(ranges.partition_point(|it| it.end <= number));
        ensure!(
            range.is_some_and(|it| it.contains(&number)),
            "{extendee} has no extension number {number}"
        );
        let is_option = split(extendee).0 == "google.protobuf" && extendee.ends_with("Options");
        ensure!(is_option || !self.is_proto3, "proto3 can extend only options");
        ensure!(field.custom_json_name().is_none(), "an extension has no json_name");
        ensure!(field.oneof.is_none(), "an extension cannot be in a oneof");
        self.field(scope, field)
    }

    fn enumeration(&self, it: &Enum) -> Result<()> {
        ensure!(!it.values.is_empty(), "an enum needs a value");
        ensure!(!self.is_proto3 || it.values[0].number == 0, "in proto3 the first value must be 0");
        let reserved = Reserved::new(it.reserved_ranges.iter(), 0, &it.reserved_names)?;
        let has_aliases = Flag::ALLOW_ALIAS.is_in(&it.options);
        let mut numbers = HashSet::new();
        for value in &it.values {
            let (name, number) = (&value.name, value.number);
            reserved.check(name, number)?;
            ensure!(
                numbers.insert(number) || has_aliases,
                "number {number} is used twice without allow_alias"
            );
        }
        Ok(())
    }
}

struct Reserved<'a> {
    /// The field or enum numbers in `reserved` statements, as sorted inclusive (first, last) ranges.
    ranges: Vec<(i32, i32)>,
    names: HashSet<&'a str>,
}

impl<'a> Reserved<'a> {
    /// Collects the reserved ranges and names, and rejects overlaps and duplicates. `excess` is 1
    /// if the ends of the ranges are exclusive, and 0 if they are inclusive.
    fn new(
        ranges: impl Iterator<Item = &'a Range>,
        excess: i32,
        all: &'a [String],
    ) -> Result<Self> {
        let mut ranges = Vec::from_iter(ranges.map(|it| (it.start, it.end.saturating_sub(excess))));
        ranges.sort_unstable();
        for (first, last) in &ranges {
            ensure!(first <= last, "the range {first} to {last} is empty");
        }
        for pair in ranges.windows(2) {
            ensure!(pair[0].1 < pair[1].0, "two ranges contain {}", pair[1].0);
        }
        let mut names = HashSet::new();
        for name in all {
            ensure!(names.insert(name.as_str()), "{name:?} is reserved twice");
        }
        Ok(Self { ranges, names })
    }

    fn check(&self, name: &str, number: i32) -> Result<()> {
        let range = self.ranges.get(self.ranges.partition_point(|it| it.1 < number));
        ensure!(range.is_none_or(|it| it.0 > number), "{name} has the reserved number {number}");
        ensure!(!self.names.contains(name), "the name {name} is reserved");
        Ok(())
    }
}
