//! Encodes JSON with a schema.

use std::sync::Arc;

use prost_reflect::MessageDescriptor;

use super::compiled::Compiled;
use super::limits::Budget;
use super::output::Output;
use super::protobuf::{self, Protobuf};
use super::registry::Downloaded;
use super::{Error, Format, Registry, Result, SchemaFile, Selector, json, wire};

#[derive(Debug)]
pub struct Encoder {
    file: SchemaFile,
    prefix: Vec<u8>,
    is_avro_json: bool,
}

impl Encoder {
    /// Creates an encoder that writes Confluent's wire format with the selected registry schema.
    /// `message` defaults to the first message of a Protobuf schema.
    pub async fn from_registry(
        registry: &Arc<Registry>,
        selector: &Selector,
        message: Option<&str>,
    ) -> Result<Self> {
        Self::selected(registry.select(selector).await, selector, message)
    }

    /// Like [`Self::from_registry`], for use inside a node. Rejects JSON Schema, because the work of
    /// its validation is unbounded.
    pub async fn for_node(
        registry: &Arc<Registry>,
        selector: &Selector,
        message: Option<&str>,
    ) -> Result<Self> {
        let found = match registry.select(selector).await {
            Ok((_, found)) if found.format == Format::JsonSchema => Err(Error::invalid(
                "a node does not validate JSON Schema; use `kontiki produce --schema`",
            )),
            found => found,
        };
        Self::selected(found, selector, message)
    }

    fn selected(
        found: Result<(u32, Downloaded)>,
        selector: &Selector,
        message: Option<&str>,
    ) -> Result<Self> {
        let encoder = found.and_then(|(id, found)| {
            let encoder = Self::from_file(SchemaFile::new(found.format, &found.sources, message)?);
            let indexes = match &*encoder.file.schema {
                Compiled::Protobuf(file) => file.indexes(&encoder.message(file)?),
                _ => Vec::new(),
            };
            Ok(Self { prefix: wire::prefix(id, &indexes), ..encoder })
        });
        encoder.map_err(|error| error.within(selector))
    }

    /// Creates an encoder that writes the bare payload, without a schema id.
    pub fn from_file(file: SchemaFile) -> Self {
        Self { file, prefix: Vec::new(), is_avro_json: false }
    }

    /// Makes the encoder expect its input in Avro's own JSON encoding. Returns false if the schema is
    /// not Avro.
    pub fn read_avro_json(&mut self) -> bool {
        self.is_avro_json = true;
        self.file.schema.format() == Format::Avro
    }

    pub fn encode(&self, text: &[u8]) -> Result<Vec<u8>> {
        Budget::default().spend_on_json(text)?;
        let value = serde_json::from_slice::<serde_json::Value>(text);
        let value = value.map_err(|error| json::json_error(error).within("invalid JSON"))?;
        if let Some(validator) = &self.file.validator {
            validator.check(&value)?;
        }
        let payload = match &*self.file.schema {
            Compiled::Avro(avro) => avro.encode(text, &value, self.is_avro_json)?,
            Compiled::Protobuf(file) => protobuf::encode(self.message(file)?, text)?,
            Compiled::Json => {
                let mut output = Output::default();
                json::compact(text, &mut output)?;
                output.finish()?.into_bytes()
            }
        };
        Ok([self.prefix.as_slice(), &payload].concat())
    }

    fn message(&self, file: &Protobuf) -> Result<MessageDescriptor> {
        self.file.message.clone().map_or_else(|| file.message_at(&[0]), Ok)
    }
}
