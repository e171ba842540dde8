//! Records as `kontiki consume --output json` prints them.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde_json::{Map, Value};

use crate::client::Record;

/// They describe the record that was read, and not the new one.
const DESCRIPTIVE: [&str; 4] = ["topic", "offset", "key_error", "value_error"];

#[derive(Debug, Clone, Copy)]
pub(super) struct JsonLines {
    pub(super) keeps_partitions: bool,
    pub(super) keeps_timestamps: bool,
    /// Whether a schema encodes the key, and the value. It then gets their decoded forms.
    pub(super) encodes: [bool; 2],
}

struct Fields(Map<String, Value>);

impl Fields {
    fn of(json: Value) -> Result<Self, String> {
        match json {
            Value::Object(fields) => Ok(Self(fields)),
            _ => Err("expected an object".to_owned()),
        }
    }

    /// `None` if it is missing or null.
    fn take<T>(
        &mut self,
        name: &str,
        kind: &str,
        read: impl FnOnce(&Value) -> Option<T>,
    ) -> Result<Option<T>, String> {
        let found = self.0.remove(name).filter(|it| !it.is_null());
        found.map(|it| read(&it).ok_or_else(|| format!("{name} must be {kind}"))).transpose()
    }

    fn text(&mut self, name: &str) -> Result<Option<String>, String> {
        self.take(name, "a string", |it| it.as_str().map(str::to_owned))
    }

    fn bytes(&mut self, name: &str) -> Result<Option<Bytes>, String> {
        let binary = self
            .take(&format!("{name}_base64"), "Base64", |it| STANDARD.decode(it.as_str()?).ok())?;
        match (self.text(name)?, binary) {
            (Some(_), Some(_)) => Err(format!("give either {name} or {name}_base64")),
            (text, binary) => Ok(text.map(Bytes::from).or(binary.map(Bytes::from))),
        }
    }

    fn part(&mut self, name: &str, is_encoded: bool) -> Result<Option<Bytes>, String> {
        let decoded = self.take(&format!("{name}_decoded"), "an object with `json`", |it| {
            it["json"].as_str().map(str::to_owned)
        })?;
        Ok(decoded.filter(|_| is_encoded).map(Bytes::from).or(self.bytes(name)?))
    }

    fn finish(self) -> Result<(), String> {
        self.0.keys().next().map_or(Ok(()), |name| Err(format!("unknown field {name:?}")))
    }
}

impl JsonLines {
    /// Fills in `record`, whose headers follow those of the line.
    pub(super) fn read(self, line: &[u8], record: Record) -> Result<Record, String> {
        let json = serde_json::from_slice(line)
            .map_err(|it| it.to_string().replace("line 1 column", "column"))?;
        let mut fields = Fields::of(json)?;
        // A forgotten field must not delete a key.
        if !fields.0.contains_key("value") && !fields.0.contains_key("value_base64") {
            return Err(r#"it has no value; a tombstone has "value": null"#.to_owned());
        }
        fields.0.retain(|name, _| !DESCRIPTIVE.contains(&name.as_str()));
        let mut headers = Vec::new();
        for header in
            fields.take("headers", "an array", |it| it.as_array().cloned())?.unwrap_or_default()
        {
            let mut header = Fields::of(header)?;
            headers.push((
                header.text("name")?.ok_or("a header has no name")?,
                header.bytes("value")?,
            ));
            header.finish()?;
        }
        headers.extend(record.headers);
        let partition = fields
            .take("partition", "a partition number", |it| i32::try_from(it.as_u64()?).ok())?;
        let timestamp_ms = fields.take("timestamp_ms", "a time in milliseconds", |it| {
            it.as_i64().filter(|it| *it >= -1)
        })?;
        let record = Record {
            topic: record.topic,
            partition: record.partition.or(partition.filter(|_| self.keeps_partitions)),
            key: fields.part("key", self.encodes[0])?,
            value: fields.part("value", self.encodes[1])?,
            headers,
            timestamp_ms: timestamp_ms.filter(|_| self.keeps_timestamps),
        };
        fields.finish().map(|()| record)
    }
}
