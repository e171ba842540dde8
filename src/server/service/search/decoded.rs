//! The key and value of a record as JSON, where a schema applies.

use crate::client::ConsumedRecord;
use crate::record::Record;
use crate::schema::{self, Decoded, Decoder, Part, RawRecord};

/// The decoded key and value of a record. Each is `None` if it is null or no schema applies to it.
#[derive(Debug, Default)]
pub struct DecodedRecord {
    pub key: Option<Result<Decoded, schema::Error>>,
    pub value: Option<Result<Decoded, schema::Error>>,
}

impl DecodedRecord {
    pub async fn of(decoder: &Decoder, topic: &str, record: &ConsumedRecord) -> Self {
        Self::of_borrowed(decoder, topic, &record.borrowed()).await
    }

    pub(super) async fn of_borrowed(decoder: &Decoder, topic: &str, record: &Record<'_>) -> Self {
        let raw = |part: Part| {
            let header = record.headers.iter().rfind(|(name, _)| *name == part.header().as_bytes());
            let id_header = header.and_then(|(_, value)| *value);
            RawRecord { topic, key: record.key, value: record.value, id_header }
        };
        Self {
            key: decoder.decode(raw(Part::Key), Part::Key).await,
            value: decoder.decode(raw(Part::Value), Part::Value).await,
        }
    }

    pub(super) fn json(&self, part: Part) -> Option<&[u8]> {
        let decoded = match part {
            Part::Key => &self.key,
            Part::Value => &self.value,
        };
        Some(decoded.as_ref()?.as_ref().ok()?.json.as_bytes())
    }
}
