//! Decodes a Protobuf message to its JSON mapping, with the schema's field names and 64-bit integers as numbers.
//!
//! The serializer of `prost-reflect` is used only for the well-known types. On whole messages, it would unpack nested
//! `Any` values without a bound, fail on an `Any` of an unknown type, and write maps in random order.

use prost_reflect::{
    DynamicMessage, Kind, MapKey, MessageDescriptor, ReflectMessage, SerializeOptions, Value,
};

use super::scan::{VISIT_COST, scan};
use crate::schema::limits::Budget;
use crate::schema::output::Output;
use crate::schema::{Error, Result};

pub(in crate::schema) fn decode(
    descriptor: MessageDescriptor,
    bytes: &[u8],
    output: &mut Output,
) -> Result<()> {
    let mut writer = Writer { output, budget: Budget::default() };
    let message = writer.read(descriptor, bytes, 0)?;
    writer.message(&message, 0)
}

#[derive(PartialEq)]
enum Mapping {
    Fields,
    Any,
    WellKnown,
}

impl Mapping {
    fn of(message: &DynamicMessage) -> Self {
        let file = message.descriptor().parent_file();
        match file.name().strip_prefix("google/protobuf/").and_then(|it| it.strip_suffix(".proto"))
        {
            Some("any") => Self::Any,
            Some("duration" | "empty" | "field_mask" | "struct" | "timestamp" | "wrappers") => {
                Self::WellKnown
            }
            _ => Self::Fields,
        }
    }
}

struct Writer<'a> {
    output: &'a mut Output,
    budget: Budget,
}

impl Writer<'_> {
    fn read(
        &mut self,
        descriptor: MessageDescriptor,
        bytes: &[u8],
        depth: usize,
    ) -> Result<DynamicMessage> {
        scan(&descriptor, bytes, depth, &mut self.budget)?;
        DynamicMessage::decode(descriptor, bytes).map_err(Error::invalid)
    }

    fn message(&mut self, message: &DynamicMessage, depth: usize) -> Result<()> {
        let members = match Mapping::of(message) {
            Mapping::Fields => Self::fields,
            Mapping::Any => Self::any,
            Mapping::WellKnown => {
                let options = SerializeOptions::new().stringify_64_bit_integers(false);
                let start = self.output.size();
                let mut json = serde_json::Serializer::new(&mut *self.output);
                if message.serialize_with_options(&mut json, &options).is_ok() {
                    return Ok(());
                }
                // It has no JSON form, like a timestamp beyond the year 9999.
                self.budget.spend(self.output.size() - start)?;
                self.output.truncate(start);
                Self::fields
            }
        };
        self.output.raw("{")?;
        members(self, message, depth + 1)?;
        self.output.raw("}")
    }

    fn fields(&mut self, message: &DynamicMessage, depth: usize) -> Result<()> {
        for field in message.descriptor().fields() {
            self.budget.spend(VISIT_COST)?;
            if !field.supports_presence() || message.has_field(&field) {
                self.output.key(field.name())?;
                self.value(&field.kind(), &message.get_field(&field), depth)?;
            }
        }
        Ok(())
    }

    /// Writes the members of a `google.protobuf.Any`. If the schema does not define the packed type, the value is
    /// written as Base64.
    fn any(&mut self, any: &DynamicMessage, depth: usize) -> Result<()> {
        let (url, bytes) = (any.get_field_by_number(1), any.get_field_by_number(2));
        let url = url.as_deref().and_then(Value::as_str).unwrap_or_default();
        let bytes = bytes.as_deref().and_then(Value::as_bytes).cloned().unwrap_or_default();
        self.output.key("@type")?.value(url)?;
        let name = url.rsplit('/').next().unwrap_or_default();
        let Some(descriptor) = any.descriptor().parent_pool().get_message_by_name(name) else {
            return self.output.key("value")?.bytes(&bytes);
        };
        let message = self.read(descriptor, &bytes, depth)?;
        if Mapping::of(&message) == Mapping::Fields {
            return self.fields(&message, depth + 1);
        }
        self.output.key("value")?;
        self.message(&message, depth)
    }

    fn value(&mut self, kind: &Kind, value: &Value, depth: usize) -> Result<()> {
        match value {
            Value::Bool(value) => self.output.value(value),
            Value::I32(number) => self.output.value(number),
            Value::I64(number) => self.output.value(number),
            Value::U32(number) => self.output.value(number),
            Value::U64(number) => self.output.value(number),
            Value::F32(number) => self.output.float(*number),
            Value::F64(number) => self.output.float(*number),
            Value::String(text) => self.output.value(text),
            Value::Bytes(bytes) => self.output.bytes(bytes),
            Value::EnumNumber(number) => {
                match kind.as_enum().and_then(|it| it.get_value(*number)) {
                    Some(symbol) => self.output.value(symbol.name()),
                    None => self.output.value(number),
                }
            }
            Value::Message(message) => self.message(message, depth),
            Value::List(items) => {
                self.output.raw("[")?;
                for item in items {
                    self.output.item()?;
                    self.value(kind, item, depth)?;
                }
                self.output.raw("]")
            }
            Value::Map(entries) => {
                let of_values = kind.as_message().map(|it| it.map_entry_value_field().kind());
                let mut entries = Vec::from_iter(entries);
                entries.sort_unstable_by_key(|(key, _)| *key);
                self.output.raw("{")?;
                for (key, value) in entries {
                    self.output.key(&key_text(key))?;
                    self.value(of_values.as_ref().unwrap_or(kind), value, depth)?;
                }
                self.output.raw("}")
            }
        }
    }
}

fn key_text(key: &MapKey) -> String {
    match key {
        MapKey::Bool(key) => key.to_string(),
        MapKey::I32(key) => key.to_string(),
        MapKey::I64(key) => key.to_string(),
        MapKey::U32(key) => key.to_string(),
        MapKey::U64(key) => key.to_string(),
        MapKey::String(key) => key.clone(),
    }
}
