//! Finds the schema of a key or value, and decodes it to JSON.

use std::sync::Arc;

use super::registry::Asker;
use super::wire::{Payload, SchemaId, find_frame};
use super::{Error, Format, Permit, Registry, Result, SchemaFile, internal};
use crate::metadata::InternalTopic;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    Key,
    Value,
}

impl Part {
    /// The name of the record header that may hold the schema id of this part (key or value).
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
    /// The value of the record's last schema id header ([`Part::header`]) for the part being decoded.
    pub(crate) id_header: Option<&'a [u8]>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decoded {
    pub format: Format,
    pub schema_id: Option<u32>,
    /// The decoded key or value as one line of JSON. Keeping it as text preserves the order of fields and the
    /// digits of numbers.
    pub json: String,
    /// Set if the bytes were decoded with a schema file and could also be decoded in another way.
    pub doubt: Option<Doubt>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Doubt {
    /// The bytes decode successfully both with and without a schema id prefix.
    Framing,
    /// The Protobuf file has several messages, and the bytes do not say which one they encode.
    Message,
}

/// The bound below which a schema id is plausible. Registries count ids from 1, so a higher number is more
/// likely the start of a record without an id.
const LIKELY_ID_MAX: u32 = 1 << 24;

impl Decoded {
    fn new(format: Format, id: Option<SchemaId>, json: String) -> Self {
        let schema_id = if let Some(SchemaId::Number(number)) = id { Some(number) } else { None };
        Self { format, schema_id, json, doubt: None }
    }
}

#[derive(Debug, Clone, Default)]
pub struct Decoder {
    registry: Option<Arc<Registry>>,
    permit: Option<Arc<Permit>>,
    /// The schema files for keys and for values, indexed by [`Part`].
    files: [Option<SchemaFile>; 2],
    /// Whether records that are decoded with a schema file start with a schema id. If `None`, both layouts are
    /// tried.
    pub has_ids: Option<bool>,
    pub skips_keys: bool,
}

impl Decoder {
    pub fn new(registry: Option<Arc<Registry>>) -> Self {
        Self { registry, ..Self::default() }
    }

    /// Makes the decoder use only the registry's schemas that `permit` allows.
    pub fn with_permit(self, permit: Option<Permit>) -> Self {
        Self { permit: permit.map(Arc::new), ..self }
    }

    /// Makes the decoder use `file` instead of the registry for `part` (keys or values), whether or not the
    /// bytes have a schema id.
    pub fn with_file(mut self, part: Part, file: SchemaFile) -> Self {
        self.files[part as usize] = Some(file);
        self
    }

    fn decode_with(
        &self,
        file: &SchemaFile,
        bytes: &[u8],
        frame: Option<(SchemaId, Payload<'_>)>,
    ) -> Result<Decoded> {
        let decode = |id, payload| {
            let json = file.schema.decode(payload, file.message.as_ref());
            json.map(|json| Decoded::new(file.schema.format(), id, json))
        };
        let doubt = file.has_several_messages().then_some(Doubt::Message);
        let bare = || decode(None, Payload::Bare(bytes)).map(|it| Decoded { doubt, ..it });
        match (frame, self.has_ids) {
            (None, Some(true)) => Err(Error::invalid("it has no schema id")),
            (None, _) | (_, Some(false)) => bare(),
            // Bare Avro may start with byte 0 too.
            (Some((id, payload @ Payload::AfterId(_))), None) => {
                match (decode(Some(id), payload), bare()) {
                    (Ok(framed), Ok(bare)) => {
                        let likely =
                            if framed.schema_id < Some(LIKELY_ID_MAX) { framed } else { bare };
                        Ok(Decoded { doubt: Some(Doubt::Framing), ..likely })
                    }
                    (Err(_), Ok(bare)) => Ok(bare),
                    (framed, _) => framed,
                }
            }
            (Some((id, payload)), _) => decode(Some(id), payload),
        }
    }

    /// Decodes the key or value of `record` to JSON. `None` if that part is null or no schema applies to it.
    /// Waits only if the schema is not cached. Cancel safe.
    pub async fn decode(&self, record: RawRecord<'_>, part: Part) -> Option<Result<Decoded>> {
        let bytes = match part {
            Part::Key => record.key.filter(|_| !self.skips_keys)?,
            Part::Value => record.value?,
        };
        let frame = find_frame(bytes, record.id_header);
        if let Some(file) = &self.files[part as usize] {
            return Some(self.decode_with(file, bytes, frame));
        }
        if let Some(topic) = InternalTopic::of_name(record.topic) {
            let json = internal::decode(topic, record.key?, part, bytes);
            return Some(json.map(|json| Decoded::new(Format::Internal, None, json)));
        }
        let (id, payload) = frame?;
        let mut schema = self.registry.as_ref()?.schema(id, Asker::of(record.topic, part)).await;
        if let (Ok(_), Some(permit)) = (&schema, &self.permit) {
            schema = permit.check(id).await.and(schema);
        }
        let decoded = schema
            .and_then(|it| Ok(Decoded::new(it.format(), Some(id), it.decode(payload, None)?)));
        Some(decoded.map_err(|error| error.within(id)))
    }
}
