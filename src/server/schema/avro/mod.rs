//! Avro, through `apache-avro`. In JSON, bytes are Base64, and a union is its plain value unless that is ambiguous.

mod from_json;
mod logical;
mod reduce;
#[cfg(test)]
mod round_trip_test;
mod text;
mod to_json;
mod union;

use std::fmt;

use apache_avro::error::Details;
use apache_avro::reader::datum::GenericDatumReader;
use apache_avro::schema::{NamesRef, ResolvedSchema};
use apache_avro::types::Value;
use apache_avro::writer::datum::GenericDatumWriter;
use apache_avro::{AvroResult, Schema, util, validator};

use self::from_json::Reader;
use super::compiled::Sources;
use super::limits::{Budget, MEMORY_MAX, too_deep, too_large};
use super::output::Output;
use super::{Error, Result};

/// The nesting limit for Avro values. A record, a union and a reference to a named type each count as one level.
const DEPTH_MAX: usize = 100;

struct Codec<'a> {
    root: &'a Schema,
    names: NamesRef<'a>,
    reader: GenericDatumReader<'a>,
    writer: GenericDatumWriter<'a>,
}

self_cell::self_cell! {
    pub(super) struct Avro {
        owner: Schema,
        #[covariant]
        dependent: Codec,
    }
}

/// A validator that accepts every field name and enum symbol, because the Java and Python libraries accept more
/// names than the specification does.
struct AnyName;

impl validator::RecordFieldNameValidator for AnyName {
    fn validate(&self, _: &str) -> AvroResult<()> {
        Ok(())
    }
}

impl validator::EnumSymbolNameValidator for AnyName {
    fn validate(&self, _: &str) -> AvroResult<()> {
        Ok(())
    }
}

impl Avro {
    pub(super) fn compile(sources: &Sources, budget: &mut Budget) -> Result<Self> {
        // The library keeps these for the whole process.
        util::max_allocation_bytes(MEMORY_MAX);
        util::max_decode_recursion_depth(DEPTH_MAX);
        _ = validator::set_record_field_name_validator(Box::new(AnyName));
        _ = validator::set_enum_symbol_name_validator(Box::new(AnyName));
        let bundle = Schema::parse(reduce::bundle(sources, budget)?).map_err(Error::invalid)?;
        Self::try_new(bundle, codec).map_err(Error::invalid)
    }

    pub(super) fn decode(&self, mut bytes: &[u8], output: &mut Output) -> Result<()> {
        let codec = self.borrow_dependent();
        // Confluent's serializers write a schema of plain bytes without a length.
        if matches!(codec.root, Schema::Bytes) {
            return output.bytes(bytes);
        }
        let value = codec.reader.read_value(&mut bytes).map_err(read_error)?;
        if !bytes.is_empty() {
            return Err(Error::invalid(format!("{} bytes follow the value", bytes.len())));
        }
        to_json::write(&mut Reader::new(&codec.names), codec.root, value, output)
    }

    /// Encodes `json` as binary Avro. `text` is the source that `json` was parsed from; it reveals numbers that
    /// lost digits in parsing.
    pub(super) fn encode(
        &self,
        text: &[u8],
        json: &serde_json::Value,
        is_avro_json: bool,
    ) -> Result<Vec<u8>> {
        let codec = self.borrow_dependent();
        let shortened = text::shortened_numbers(&String::from_utf8_lossy(text));
        let mut reader = Reader { is_avro_json, shortened, ..Reader::new(&codec.names) };
        match reader.value(codec.root, json, 1)? {
            Value::Bytes(bytes) => Ok(bytes),
            value => codec.writer.write_value_to_vec(value).map_err(Error::invalid),
        }
    }
}

impl fmt::Debug for Avro {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Avro").finish_non_exhaustive()
    }
}

fn codec(bundle: &Schema) -> AvroResult<Codec<'_>> {
    let Schema::Record(record) = bundle else { unreachable!("a bundle is a record") };
    let root = &record.fields.last().expect("a bundle ends with the root").schema;
    let resolved = ResolvedSchema::new(bundle)?;
    let names = resolved.get_names().clone();
    let reader = GenericDatumReader::builder(root).resolved_writer_schemata(resolved.clone());
    // `from_json` validates, and names the field.
    let writer = GenericDatumWriter::builder(root).resolved_schemata(resolved).validate(false);
    Ok(Codec { root, names, reader: reader.build()?, writer: writer.build()? })
}

fn read_error(error: apache_avro::Error) -> Error {
    let is_truncated =
        std::error::Error::source(error.details()).is_some_and(|it| it.is::<std::io::Error>());
    match error.details() {
        Details::MemoryAllocation { .. } => too_large(),
        Details::DecodeRecursionLimit { maximum } => too_deep(*maximum),
        _ if is_truncated => Error::invalid("truncated"),
        other => Error::invalid(other),
    }
}

fn resolve<'a>(names: &NamesRef<'a>, schema: &'a Schema) -> &'a Schema {
    match schema {
        Schema::Ref { name } => names.get(name).copied().unwrap_or(schema),
        _ => schema,
    }
}
