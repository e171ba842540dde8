//! Finds the schema of a key or value, and decodes it to JSON.

use std::sync::Arc;

use super::wire::{Payload, SchemaId, find_frame};
use super::{Format, Registry, Result, SchemaFile, internal};
use crate::metadata::InternalTopic;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    Key,
    Value,
}

impl Part {
    /// The header that may hold this part's schema id.
    pub fn header(self) -> &'static str {
        match self {
            Self::Key => "__key_schema_id",
            Self::Value => "__value_schema_id",
        }
    }
}

#[derive(Debug, Clone, Copy)]
pub struct RawRecord<'a> {
    pub topic: &'a str,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    /// The last header that [`Part::header`] names.
    pub(crate) id_header: Option<&'a [u8]>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decoded {
    pub format: Format,
    pub schema_id: Option<u32>,
    /// On one line. As text, it keeps the order of fields and the digits of numbers.
    pub json: String,
}

impl Decoded {
    fn new(format: Format, id: Option<SchemaId>, json: String) -> Self {
        let schema_id = if let Some(SchemaId::Number(number)) = id { Some(number) } else { None };
        Self { format, schema_id, json }
    }
}

#[derive(Debug, Clone, Default)]
pub struct Decoder {
    registry: Option<Arc<Registry>>,
    /// By [`Part`].
    files: [Option<SchemaFile>; 2],
}

impl Decoder {
    pub fn new(registry: Option<Arc<Registry>>) -> Self {
        Self { registry, ..Self::default() }
    }

    /// Decodes this part with the file instead of the registry, with or without a schema id.
    pub fn with_file(mut self, part: Part, file: SchemaFile) -> Self {
        self.files[part as usize] = Some(file);
        self
    }

    /// `None` if the part is null or no schema applies. Waits only for a schema that is not cached. Cancel safe.
    pub async fn decode(&self, record: RawRecord<'_>, part: Part) -> Option<Result<Decoded>> {
        let bytes = match part {
            Part::Key => record.key?,
            Part::Value => record.value?,
        };
        let frame = find_frame(bytes, record.id_header);
        if let Some(file) = &self.files[part as usize] {
            let decode = |id, payload| {
                let json = file.schema.decode(payload, file.message.as_ref());
                json.map(|json| Decoded::new(file.schema.format(), id, json))
            };
            let bare = || decode(None, Payload::Bare(bytes));
            let Some((id, payload)) = frame else { return Some(bare()) };
            // Bare Avro may start with byte 0 too.
            return Some(decode(Some(id), payload).or_else(|error| bare().map_err(|_| error)));
        }
        if let Some(topic) = InternalTopic::of_name(record.topic) {
            let json = internal::decode(topic, record.key?, part, bytes);
            return Some(json.map(|json| Decoded::new(Format::Internal, None, json)));
        }
        let (id, payload) = frame?;
        let decoded = self.registry.as_ref()?.schema(id).await.and_then(|schema| {
            Ok(Decoded::new(schema.format(), Some(id), schema.decode(payload, None)?))
        });
        Some(decoded.map_err(|error| error.within(id)))
    }
}
