//! Writes a decoded Avro value as JSON.

use apache_avro::Schema;
use apache_avro::types::Value;

use super::from_json::{Reader, type_name};
use super::logical::{DIGITS_MAX, TimeType, format_decimal};
use super::resolve;
use super::union::{OWN_SPELLING, is_binary};
use crate::schema::output::Output;
use crate::schema::{Error, Result};

/// Writes `value`, which was decoded with `schema`, as JSON. A union value is wrapped in the name
/// of its branch only if `reader` would not read the plain value back as that branch.
pub(super) fn write<'a>(
    reader: &mut Reader<'a>,
    schema: &'a Schema,
    value: Value,
    output: &mut Output,
) -> Result<()> {
    match (resolve(reader.names, schema), value) {
        (Schema::Union(union), Value::Union(index, value)) => {
            let (branch, start) =
                (resolve(reader.names, &union.variants()[index as usize]), output.size());
            write(reader, branch, *value, output)?;
            if reader.selects(union.variants(), index, output.since(start)) {
                return Ok(());
            }
            if is_binary(branch) {
                output.wrap(start, OWN_SPELLING)?;
            }
            output.wrap(start, type_name(branch))
        }
        (Schema::Record(record), Value::Record(values)) => {
            output.raw("{")?;
            for (field, (name, value)) in record.fields.iter().zip(values) {
                write(reader, &field.schema, value, output.key(&name)?)?;
            }
            output.raw("}")
        }
        (Schema::Map(map), Value::Map(mut values)) => {
            let mut keys = Vec::from_iter(values.keys().cloned());
            keys.sort();
            output.raw("{")?;
            for (key, value) in keys.iter().filter_map(|key| values.remove_entry(key)) {
                write(reader, &map.types, value, output.key(&key)?)?;
            }
            output.raw("}")
        }
        (Schema::Array(array), Value::Array(values)) => {
            output.raw("[")?;
            for value in values {
                write(reader, &array.items, value, output.item()?)?;
            }
            output.raw("]")
        }
        (Schema::Decimal(schema), Value::Decimal(decimal)) => {
            let long = || Error::invalid(format!("a decimal has more than {DIGITS_MAX} digits"));
            output.value(&format_decimal(decimal, schema).ok_or_else(long)?)
        }
        (schema, value) => scalar(schema, value, output),
    }
}

fn scalar(schema: &Schema, value: Value, output: &mut Output) -> Result<()> {
    match value {
        Value::Null => output.raw("null"),
        Value::Boolean(value) => output.value(&value),
        Value::Float(number) => output.float(number),
        Value::Double(number) => output.float(number),
        Value::String(text) | Value::Enum(_, text) => output.value(&text),
        Value::Bytes(bytes) | Value::Fixed(_, bytes) => output.bytes(&bytes),
        Value::Uuid(uuid) => output.value(&uuid.to_string()),
        Value::Int(number) | Value::Date(number) | Value::TimeMillis(number) => {
            integer(schema, number.into(), output)
        }
        Value::Long(number)
        | Value::TimeMicros(number)
        | Value::TimestampMillis(number)
        | Value::TimestampMicros(number)
        | Value::TimestampNanos(number)
        | Value::LocalTimestampMillis(number)
        | Value::LocalTimestampMicros(number)
        | Value::LocalTimestampNanos(number) => integer(schema, number, output),
        _ => Err(Error::invalid("a value does not match its type")),
    }
}

fn integer(schema: &Schema, number: i64, output: &mut Output) -> Result<()> {
    match TimeType::of(schema).and_then(|time| time.format(number)) {
        Some(text) => output.value(&text),
        None => output.value(&number),
    }
}
