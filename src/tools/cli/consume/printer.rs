//! Turns records into lines: decodes, filters, counts and formats them.

use std::io::{self, IsTerminal, Write};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde_json::{Map, Value, json};
use tokio::time::{Instant, sleep_until};

use crate::cli::error::Failure;
use crate::cli::escape::{escape, escape_json, escape_lines};
use crate::cli::output::{Output, count, warn};
use crate::cli::schemas::NAME_A_REGISTRY;
use crate::client::ConsumedRecord;
use crate::schema::{self, Decoded, Decoder, Doubt, looks_framed};
use crate::service::search::{DecodedRecord, Filter};

/// The number of warnings printed about records that cannot be decoded. Further such records are only counted.
const WARNINGS_MAX: usize = 10;

pub(super) fn stdout(output: Output) -> Box<dyn Write> {
    let out = io::stdout().lock();
    if out.is_terminal() { Box::new(Terminal { out, output }) } else { Box::new(out) }
}

/// A writer for a terminal that escapes control characters other than tab and line feed. A write must not end in the
/// middle of a UTF-8 character.
struct Terminal<W> {
    out: W,
    output: Output,
}

impl<W: Write> Write for Terminal<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(bytes);
        let escaped = match self.output {
            Output::Table => text.split('\t').map(escape_lines).collect::<Vec<_>>().join("\t"),
            Output::Json => text.split('\n').map(escape_json).collect::<Vec<_>>().join("\n"),
        };
        self.out.write_all(escaped.as_bytes())?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

pub(super) struct Printer {
    pub(super) topic: String,
    pub(super) output: Output,
    pub(super) key_separator: Option<String>,
    pub(super) null_marker: Option<String>,
    pub(super) deadline: Option<Instant>,
    /// The hints that were already printed, so that each appears only once.
    pub(super) hints: Vec<&'static str>,
    pub(super) filter: Filter,
    pub(super) decoder: Option<Decoder>,
    /// The number of records still to print before the command stops.
    pub(super) left: u64,
    pub(super) undecoded: usize,
    /// Whether a `--field` filter has seen any record value that is a JSON object or array, so that the command can
    /// tell the user if none was. `None` until it has seen a value.
    pub(super) has_json: Option<bool>,
}

/// The key or the value of a record.
struct Field<'a> {
    name: &'static str,
    raw: Option<&'a Bytes>,
    decoded: Option<&'a Decoded>,
    error: Option<String>,
    /// True if `error` is caused by an unavailable or unconfigured schema registry, and not by the record.
    lacks_registry: bool,
}

impl Printer {
    /// Appends the record's line to `out` if the record matches the filter. A key or value that cannot be decoded is
    /// printed raw. Returns a failure if the cause was an unavailable or unconfigured registry.
    pub(super) async fn render(
        &mut self,
        partition: i32,
        record: &ConsumedRecord,
        out: &mut Vec<u8>,
    ) -> Option<Failure> {
        let decoded = match &self.decoder {
            Some(decoder) => Box::pin(DecodedRecord::of(decoder, &self.topic, record)).await,
            None => DecodedRecord::default(),
        };
        let key = self.field("key", record.key.as_ref(), decoded.key.as_ref());
        let value = self.field("value", record.value.as_ref(), decoded.value.as_ref());
        for doubt in [&key, &value].into_iter().filter_map(|it| it.decoded?.doubt) {
            self.hint(match doubt {
                Doubt::Framing => "a record fits the schema both with and without a schema id; choose with --schema-ids true|false",
                Doubt::Message => "the schema has several messages, and the first is assumed; choose with --message or --key-message",
            });
        }
        if self.filter.has_fields() && value.raw.is_some() && self.has_json != Some(true) {
            self.has_json = Some(matches!(value.text().trim_ascii_start(), [b'{' | b'[', ..]));
        }
        if self.filter.matches(record, &decoded) {
            self.left -= 1;
            if self.output == Output::Json {
                let json = to_json(&self.topic, partition, record, [&key, &value]);
                out.extend_from_slice(json.to_string().as_bytes());
            } else {
                if self.key_separator.is_some() {
                    self.write(&key, out);
                    out.extend(self.key_separator.iter().flat_map(|it| it.bytes()));
                }
                self.write(&value, out);
            }
            out.push(b'\n');
        }
        let shows_key = self.output == Output::Json || self.key_separator.is_some();
        let field = if value.error.is_none() && shows_key { key } else { value };
        let (name, error) = (field.name, field.error?);
        let place = format!("offset {} of {}-{partition}", record.offset, self.topic);
        self.undecoded += 1;
        warn(
            (self.undecoded <= WARNINGS_MAX)
                .then(|| format!("cannot decode the {name} at {place}: {error}")),
        );
        field
            .lacks_registry
            .then(|| Failure::refused(format!("stopped before {place}: {}", escape(&error))))
    }

    fn write(&mut self, field: &Field<'_>, out: &mut Vec<u8>) {
        out.extend_from_slice(field.text());
        match (field.raw, &self.null_marker) {
            (None, Some(marker)) => out.extend_from_slice(marker.as_bytes()),
            (None, None) if self.key_separator.is_some() => self.hint("a null key or value is printed like an empty one; pass --null-marker, or --output json"),
            (Some(_), Some(marker)) if field.text() == marker.as_bytes() => self.hint("a key or value equals --null-marker; choose another, or pass --output json"),
            _ => {}
        }
    }

    fn hint(&mut self, text: &'static str) {
        if !self.hints.contains(&text) {
            self.hints.push(text);
            warn([text]);
        }
    }

    /// Completes when the time of `--within` is over.
    pub(super) async fn overdue(&self) -> Failure {
        match self.deadline {
            Some(deadline) => sleep_until(deadline).await,
            None => std::future::pending().await,
        }
        Failure::refused("the records did not arrive in the time of --within")
    }

    fn field<'a>(
        &self,
        name: &'static str,
        raw: Option<&'a Bytes>,
        decoded: Option<&'a Result<Decoded, schema::Error>>,
    ) -> Field<'a> {
        let (error, lacks_registry) = match decoded {
            Some(Err(error)) => (Some(error.to_string()), error.is_unavailable()),
            None if self.decoder.is_some() && raw.is_some_and(|raw| looks_framed(raw)) => {
                (Some(format!("it seems to have a schema id; {NAME_A_REGISTRY}")), true)
            }
            _ => (None, false),
        };
        Field { name, raw, decoded: decoded.and_then(|it| it.as_ref().ok()), error, lacks_registry }
    }

    pub(super) fn finish(self) -> Result<(), Failure> {
        if self.has_json == Some(false) {
            warn(["--field met no JSON; for Avro or Protobuf, add --schema FILE or --decode"]);
        }
        match self.undecoded {
            0 => Ok(()),
            records => {
                Err(Failure::refused(format!("{} could not be decoded", count(records, "record"))))
            }
        }
    }
}

impl Field<'_> {
    fn text(&self) -> &[u8] {
        let decoded = self.decoded.map(|it| it.json.as_bytes());
        decoded.or(self.raw.map(|raw| &raw[..])).unwrap_or_default()
    }

    /// Adds this key or value to a record's JSON `object`, under the same field names as in the HTTP API.
    fn insert_into(&self, object: &mut Map<String, Value>) {
        insert_bytes(object, self.name, self.raw);
        if let Some(it) = self.decoded {
            let decoded =
                json!({ "format": it.format, "schema_id": it.schema_id, "json": it.json });
            object.insert(format!("{}_decoded", self.name), decoded);
        }
        if let Some(error) = &self.error {
            object.insert(format!("{}_error", self.name), json!(error));
        }
    }
}

fn to_json(topic: &str, partition: i32, record: &ConsumedRecord, fields: [&Field<'_>; 2]) -> Value {
    let mut json = Map::new();
    json.insert("topic".to_owned(), json!(topic));
    json.insert("partition".to_owned(), json!(partition));
    json.insert("offset".to_owned(), json!(record.offset));
    json.insert("timestamp_ms".to_owned(), json!(record.timestamp_ms));
    for field in fields {
        field.insert_into(&mut json);
    }
    // A name may come more than once, so this is no object.
    let headers = record.headers.iter().map(|(name, value)| {
        let mut header = Map::new();
        header.insert("name".to_owned(), json!(name));
        insert_bytes(&mut header, "value", value.as_ref());
        Value::Object(header)
    });
    json.insert("headers".to_owned(), headers.collect());
    Value::Object(json)
}

/// Inserts `bytes` as a string under `name` if they are UTF-8, and otherwise in Base64 under `<name>_base64`.
fn insert_bytes(json: &mut Map<String, Value>, name: &str, bytes: Option<&Bytes>) {
    match bytes.map(|bytes| std::str::from_utf8(bytes).map_err(|_| bytes)) {
        None => json.insert(name.to_owned(), Value::Null),
        Some(Ok(text)) => json.insert(name.to_owned(), json!(text)),
        Some(Err(bytes)) => json.insert(format!("{name}_base64"), json!(STANDARD.encode(bytes))),
    };
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;
    use crate::cli::consume::standalone::print;
    use crate::client::FetchedChunk;
    use crate::service::search::Criteria;
    use crate::types::Offset;

    fn chunk() -> FetchedChunk {
        let record = |offset, value: &'static [u8]| ConsumedRecord {
            offset,
            timestamp_ms: 5,
            key: Some("k".into()),
            value: Some(value.into()),
            headers: vec![("h".to_owned(), Some("x".into())), ("h".to_owned(), None)],
        };
        FetchedChunk {
            topic: "t".into(),
            partition: 1,
            records: vec![record(7, b"a\xff\r"), record(8, b"b"), record(9, b"c")],
            next_offset: 10,
            high_watermark: 10,
        }
    }

    fn printed(output: Output, key_separator: Option<&str>, left: u64, end: Offset) -> Vec<u8> {
        let key_separator = key_separator.map(str::to_owned);
        let (topic, filter) = ("t".to_owned(), Filter::new(Criteria::default()).unwrap());
        let mut printer = Printer {
            topic,
            output,
            key_separator,
            filter,
            decoder: None,
            null_marker: None,
            deadline: None,
            hints: Vec::new(),
            left,
            undecoded: 0,
            has_json: None,
        };
        let mut out = Vec::new();
        print(&mut printer, &chunk(), end, |lines| out.write_all(lines))
            .now_or_never()
            .unwrap()
            .unwrap();
        out
    }

    #[test]
    fn text_keeps_every_byte_and_stops_where_told() {
        assert_eq!(printed(Output::Table, None, 10, 100), b"a\xff\r\nb\nc\n");
        assert_eq!(printed(Output::Table, Some("="), 10, 9), b"k=a\xff\r\nk=b\n");
        assert_eq!(printed(Output::Table, None, 1, 100), b"a\xff\r\n");
    }

    #[test]
    fn a_terminal_receives_no_escape_sequences() {
        let shown = |output, text: &str| {
            let mut terminal = Terminal { out: Vec::new(), output };
            terminal.write_all(text.as_bytes()).unwrap();
            String::from_utf8(terminal.out).unwrap()
        };
        assert_eq!(shown(Output::Table, "é\t\x1b[31m\r\n"), "é\t\\u{1b}[31m\\r\n");
        assert_eq!(shown(Output::Json, "\"\u{9b}\"\n"), "\"\\u009b\"\n");
    }

    #[test]
    fn json_says_everything() {
        let text = String::from_utf8(printed(Output::Json, None, 2, 100)).expect("JSON is UTF-8");
        let lines: Vec<Value> =
            text.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect();
        assert_eq!(lines[0]["value_base64"], json!("Yf8N"));
        let expected = json!({
            "topic": "t", "partition": 1, "offset": 8, "timestamp_ms": 5, "key": "k", "value": "b",
            "headers": [{ "name": "h", "value": "x" }, { "name": "h", "value": null }],
        });
        assert_eq!(lines[1], expected);
    }
}
