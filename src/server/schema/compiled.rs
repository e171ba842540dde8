//! Compiles the text of an Avro, Protobuf or JSON schema into the form that decodes records.

use std::path::PathBuf;

use prost_reflect::MessageDescriptor;

use super::avro::Avro;
use super::limits::Budget;
use super::output::Output;
use super::protobuf::{self, Protobuf};
use super::wire::Payload;
use super::{Error, Format, Result, json};

/// The text of a schema and the texts of the schemas that it references.
#[derive(Debug, Clone, Default)]
pub(super) struct Sources {
    pub(super) root: String,
    /// The name and text of each referenced schema, in dependency order: a schema comes after those
    /// it refers to.
    pub(super) references: Vec<(String, String)>,
    /// The absolute path of the schema, if it is a local file. If `None`, imports are never read
    /// from the file system.
    pub(super) path: Option<PathBuf>,
}

#[derive(Debug)]
pub(super) enum Compiled {
    Avro(Avro),
    Protobuf(Protobuf),
    /// A JSON Schema. Records are already JSON, so the schema is needed only for validation when
    /// encoding.
    Json,
}

impl Compiled {
    pub(super) fn new(format: Format, sources: &Sources, budget: &mut Budget) -> Result<Self> {
        match format {
            Format::Avro => Avro::compile(sources, budget).map(Self::Avro),
            Format::Protobuf => Protobuf::compile(sources, budget).map(Self::Protobuf),
            Format::JsonSchema | Format::Internal => Ok(Self::Json),
        }
        .map_err(|error| error.within(format!("invalid {format} schema")))
    }

    pub(super) fn format(&self) -> Format {
        match self {
            Self::Avro(_) => Format::Avro,
            Self::Protobuf(_) => Format::Protobuf,
            Self::Json => Format::JsonSchema,
        }
    }

    pub(super) fn message(&self, name: &str) -> Result<MessageDescriptor> {
        match self {
            Self::Protobuf(file) => file.message_named(name),
            _ => Err(Error::invalid("a message name applies only to a Protobuf schema")),
        }
    }

    /// Decodes `payload` to JSON. For Protobuf, `message` overrides the message type that the
    /// payload's message indexes select.
    pub(super) fn decode(
        &self,
        payload: Payload<'_>,
        message: Option<&MessageDescriptor>,
    ) -> Result<String> {
        let mut output = Output::default();
        match self {
            Self::Avro(avro) => avro.decode(payload.bytes(), &mut output),
            Self::Protobuf(file) => payload.split_indexes().and_then(|(indexes, bytes)| {
                let message = message.cloned().map_or_else(|| file.message_at(&indexes), Ok)?;
                protobuf::decode(message, bytes, &mut output)
            }),
            Self::Json => json::compact(payload.bytes(), &mut output),
        }
        .map_err(|error| error.within(format!("invalid {} record", self.format())))?;
        output.finish()
    }
}
