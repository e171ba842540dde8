//! Avro, Protobuf and JSON Schema: validity, canonical text and compatibility.
//!
//! Invariant: depth, memory and work are bounded for every input, and nothing is fetched.

pub mod avro;
pub mod common;
pub mod json;
pub mod protobuf;

use self::common::{Incompatibility, Invalid, Policy, Source};

pub const AVRO: &str = "AVRO";
pub const JSON: &str = "JSON";
pub const PROTOBUF: &str = "PROTOBUF";

#[derive(Debug)]
pub enum Parsed {
    Avro(Box<avro::Schema>),
    Json(Box<json::Schema>),
    Protobuf(Box<protobuf::Schema>),
}

impl Parsed {
    pub fn new(schema_type: &str, source: Source<'_>) -> Result<Self, Invalid> {
        Ok(match schema_type {
            AVRO => Self::Avro(avro::Schema::parse(source)?.into()),
            JSON => Self::Json(json::Schema::parse(source)?.into()),
            PROTOBUF => Self::Protobuf(protobuf::Schema::parse(source)?.into()),
            other => {
                return Err(Invalid::new(format!(
                    "schemaType must be {AVRO}, {JSON} or {PROTOBUF}, not {other:?}"
                )));
            }
        })
    }

    /// The schema text that the registry stores and serves: normalized if `normalize` is set,
    /// otherwise canonical.
    pub fn text(&self, normalize: bool) -> String {
        match (self, normalize) {
            (Self::Avro(it), false) => it.canonical(),
            (Self::Avro(it), true) => it.normalized(),
            (Self::Json(it), false) => it.canonical(),
            (Self::Json(it), true) => it.normalized(),
            (Self::Protobuf(it), false) => it.canonical(),
            (Self::Protobuf(it), true) => it.normalized(),
        }
    }

    /// A text that is equal for all spellings of a schema that should get the same schema id.
    pub fn identity(&self, normalize: bool) -> String {
        match self {
            Self::Protobuf(it) if normalize => it.normalized_identity(),
            Self::Protobuf(it) => it.identity(),
            _ => self.text(normalize),
        }
    }

    /// Whether normalization would change the indexes by which records name a Protobuf message.
    pub fn counts_map_entries(&self) -> bool {
        matches!(self, Self::Protobuf(it) if it.counts_map_entries())
    }

    pub fn record_names(&self) -> Vec<String> {
        match self {
            Self::Avro(it) => it.record_names(),
            Self::Json(it) => it.record_names(),
            Self::Protobuf(it) => it.record_names(),
        }
    }

    /// The reasons why this schema cannot read all data written with `writer`. Empty if it can.
    pub fn incompatibilities(&self, writer: &Self, policy: Policy) -> Vec<Incompatibility> {
        match (self, writer) {
            (Self::Avro(reader), Self::Avro(writer)) => reader.incompatibilities(writer),
            (Self::Json(reader), Self::Json(writer)) => reader.incompatibilities(writer, policy),
            (Self::Protobuf(reader), Self::Protobuf(writer)) => reader.incompatibilities(writer),
            _ => vec![Incompatibility::new(
                "schemaType",
                "SCHEMA_TYPE_CHANGED",
                "the schemas have different types",
            )],
        }
    }
}
