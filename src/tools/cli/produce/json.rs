//! Parses the JSON input of `kontiki produce`: one record per line, as
//! `kontiki consume --output json` prints them.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::de::{Deserialize, Deserializer, Error, IgnoredAny, MapAccess, Visitor};
use serde_json::{Map, Value};

use crate::cli::output::warn;
use crate::client::{Client, Record};
use crate::types::{ConfigResource, TimestampMs, time};

/// The input fields that are ignored, because they describe the record that was consumed and not
/// the one to produce.
const DESCRIPTIVE: [&str; 4] = ["topic", "offset", "key_error", "value_error"];

#[derive(Debug)]
pub(super) struct JsonLines {
    pub(super) keeps_partitions: bool,
    pub(super) keeps_timestamps: bool,
    /// Whether a schema encodes the key and the value, in that order. If so, `key_decoded` or
    /// `value_decoded` is preferred to the raw bytes.
    pub(super) encodes: [bool; 2],
    /// The topic's partition count.
    pub(super) partitions: usize,
    /// The oldest timestamp within the topic's retention; an older record causes one warning.
    /// `None` once that warning is given, or if no retention time is known to apply.
    pub(super) kept_from_ms: Option<TimestampMs>,
    pub(super) has_warned_of_decoded: bool,
}

struct Fields(Map<String, Value>);

/// Collects an object's fields and rejects duplicate names. A `serde_json::Value` would silently
/// keep only the last duplicate.
impl<'a> Visitor<'a> for Fields {
    type Value = Self;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("an object on one line")
    }

    fn visit_map<A: MapAccess<'a>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some((name, value)) = map.next_entry::<String, Value>()? {
            if self.0.contains_key(&name) {
                return Err(A::Error::custom(format!("duplicate field {name:?}")));
            }
            self.0.insert(name, value);
        }
        Ok(self)
    }
}

impl<'a> Deserialize<'a> for Fields {
    fn deserialize<D: Deserializer<'a>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_map(Self(Map::new()))
    }
}

impl Fields {
    /// Removes the field `name` and converts it with `read`. `None` if it is missing or null.
    /// `kind` names the expected type in the error.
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
        match (decoded, self.bytes(name)?) {
            (Some(_), None) => Err(format!("{name} is null, and {name}_decoded is not")),
            (decoded, raw) => Ok(decoded.filter(|_| is_encoded).map(Bytes::from).or(raw)),
        }
    }

    fn finish(self) -> Result<(), String> {
        self.0.keys().next().map_or(Ok(()), |name| Err(format!("unknown field {name:?}")))
    }
}

/// Reads a whole number, also if it is in quotes or ends in `.0`.
fn integer(json: &Value) -> Option<i64> {
    json.as_i64().or_else(|| {
        let text = json.as_str().map_or_else(|| json.to_string(), str::to_owned);
        text.strip_suffix(".0").unwrap_or(&text).parse().ok()
    })
}

/// The text of the field `name` in `line`, a valid JSON object. Unlike a parsed value, it keeps the order of
/// fields and every digit.
fn source_of<'a>(line: &'a [u8], name: &str) -> Option<&'a str> {
    let mut rest = str::from_utf8(line).ok()?;
    // Skips the `{`, `:` or `,` before a name or a value.
    let mut next = || {
        rest = rest.trim_start().get(1..)?.trim_start();
        let mut values = serde_json::Deserializer::from_str(rest).into_iter::<IgnoredAny>();
        values.next()?.ok()?;
        let text;
        (text, rest) = rest.split_at(values.byte_offset());
        Some(text)
    };
    std::iter::from_fn(|| Some((next()?, next()?)))
        .find(|(key, _)| serde_json::from_str::<String>(key).is_ok_and(|it| it == name))
        .map(|(_, text)| text)
}

impl JsonLines {
    /// Parses one JSON line into a record. `record` supplies the topic, an overriding partition,
    /// and headers to append after those of the line.
    pub(super) fn read(&mut self, line: &[u8], record: Record) -> Result<Record, String> {
        let mut fields: Fields = serde_json::from_slice(line)
            .map_err(|it| it.to_string().replace("line 1 column", "column"))?;
        for name in ["key", "value"] {
            if let Some(it) = fields.0.get_mut(name).filter(|it| !it.is_string() && !it.is_null())
                && let Some(text) = source_of(line, name)
            {
                *it = text.into();
            }
        }
        let ignores = |(name, encodes): (&str, bool)| !encodes && fields.0.contains_key(name);
        if ["key_decoded", "value_decoded"].into_iter().zip(self.encodes).any(ignores)
            && !std::mem::replace(&mut self.has_warned_of_decoded, true)
        {
            warn([
                "the original bytes are written; to write key_decoded or value_decoded instead, pass --key-schema or --schema",
            ]);
        }
        // A forgotten field must not delete a key.
        if !fields.0.contains_key("value") && !fields.0.contains_key("value_base64") {
            return Err(r#"it has no value; a tombstone has "value": null"#.to_owned());
        }
        fields.0.retain(|name, _| !DESCRIPTIVE.contains(&name.as_str()));
        let mut headers = Vec::new();
        for header in
            fields.take("headers", "an array", |it| it.as_array().cloned())?.unwrap_or_default()
        {
            let mut header =
                Fields::deserialize(header).map_err(|_| "a header must be an object")?;
            headers.push((
                header.text("name")?.ok_or("a header has no name")?,
                header.bytes("value")?,
            ));
            header.finish()?;
        }
        headers.extend(record.headers);
        let partition = fields.take("partition", "a partition number", |it| {
            i32::try_from(integer(it)?).ok().filter(|it| *it >= 0)
        })?;
        let timestamp_ms = fields.take("timestamp_ms", "a time in milliseconds", |it| {
            integer(it).filter(|it| *it >= -1)
        })?;
        let record = Record {
            topic: record.topic,
            partition: record.partition.or(partition.filter(|_| self.keeps_partitions)),
            key: fields.part("key", self.encodes[0])?,
            value: fields.part("value", self.encodes[1])?,
            headers,
            timestamp_ms: timestamp_ms.filter(|_| self.keeps_timestamps),
        };
        if let Some(it) =
            record.partition.filter(|it| it.unsigned_abs() as usize >= self.partitions)
        {
            return Err(format!("the topic has no partition {it}; pass --repartition"));
        }
        if self
            .kept_from_ms
            .take_if(|from| record.timestamp_ms.is_some_and(|it| (0..*from).contains(&it)))
            .is_some()
        {
            warn([
                "a timestamp is older than the topic's retention.ms, so its record may be deleted at once; pass --new-timestamps",
            ]);
        }
        fields.finish().map(|()| record)
    }
}

/// The oldest record timestamp that is still within the topic's `retention.ms`. `None` if retention
/// does not depend on producer timestamps, or if the user may not read the topic's configs.
pub(super) async fn kept_from_ms(client: &Client, topic: &str) -> Option<TimestampMs> {
    let configs =
        client.admin().describe_configs(ConfigResource::Topic(topic.into())).await.ok()?;
    let get = |key: &str| configs.iter().find(|it| it.name == key)?.value.as_deref();
    let retention_ms = get("retention.ms")?.parse::<i64>().ok().filter(|it| *it >= 0)?;
    (get("cleanup.policy")?.contains("delete") && get("message.timestamp.type")? == "CreateTime")
        .then(|| time::wall_ms() - retention_ms)
}
