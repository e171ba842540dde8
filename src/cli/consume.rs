//! `kontiki consume`: records become lines, byte for byte.

use std::collections::BTreeMap;
use std::io::{self, BufWriter, IsTerminal, Write};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use clap::{Args, ValueEnum};
use serde_json::{Map, Value, json};

use super::connect::Connect;
use super::error::Failure;
use super::escape::{escape_json, escape_lines};
use super::moment::From;
use super::output::Output;
use crate::client::{ConsumedRecord, ConsumerConfig, FetchedChunk, OffsetQuery, StartAt};
use crate::types::Offset;

/// Print records: one value per line, or all fields as JSON
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  kontiki consume greetings --until-end\n  kontiki consume orders --from 10m --key-separator ' '\n  kontiki consume orders --from latest --count 1 --output json\n\nPartitions that are added meanwhile are read from their first record, unless --partition or --until-end is given.\nControl characters are escaped on a terminal. A pipe or file receives the exact bytes."
)]
pub(super) struct ConsumeArgs {
    #[command(flatten)]
    connect: Connect,
    /// Topic to read
    topic: String,
    /// Read this partition only; may be repeated [default: all]
    #[arg(long = "partition", short, value_name = "PARTITION")]
    partitions: Vec<i32>,
    /// Start position: earliest, latest, an offset, a time (2026-03-14T15:09:26Z, @MILLISECONDS) or an age (10m)
    #[arg(long, short, value_name = "WHERE", default_value = "earliest")]
    from: From,
    /// Stop after this many records
    #[arg(long, short, value_name = "COUNT")]
    count: Option<u64>,
    /// Stop at the current end offsets
    #[arg(long)]
    until_end: bool,
    /// Which transactional records to read
    #[arg(long, value_enum, value_name = "LEVEL", default_value_t = IsolationLevel::ReadUncommitted)]
    isolation_level: IsolationLevel,
    /// Print the key and this separator before each value
    #[arg(long, value_name = "TEXT")]
    key_separator: Option<String>,
}

/// Named as Kafka does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
#[value(rename_all = "snake_case")]
enum IsolationLevel {
    /// Include records of open and aborted transactions
    ReadUncommitted,
    /// Skip aborted transactions and read up to the last stable offset
    ReadCommitted,
}

pub(super) async fn run(args: ConsumeArgs) -> Result<(), Failure> {
    let client = args.connect.client().await?;
    let committed_only = args.isolation_level == IsolationLevel::ReadCommitted;
    let mut consumer =
        client.consumer(ConsumerConfig { committed_only, ..ConsumerConfig::default() });
    let admin = client.admin();
    let mut places = admin.find_places(&args.topic, &args.partitions, args.from.0).await?;
    if committed_only && args.until_end {
        let partitions: Vec<i32> = places.keys().copied().collect();
        let ends = admin.list_offsets(&args.topic, &partitions, OffsetQuery::LastStable).await?;
        for (partition, end) in ends {
            places.entry(partition).and_modify(|place| place.end = end.offset);
        }
    }
    for (partition, place) in &places {
        consumer.assign(&args.topic, *partition, StartAt::Offset(place.at)).await?;
    }
    let (mut known, follows_growth) = (places.len(), args.partitions.is_empty() && !args.until_end);
    let mut growth = Box::pin(admin.added_partitions(&args.topic, known));
    let unread = places.into_iter().filter(|(_, place)| args.until_end && place.at < place.end);
    let mut unread: BTreeMap<i32, Offset> =
        unread.map(|(partition, place)| (partition, place.end)).collect();
    let mut printer = Printer {
        out: BufWriter::with_capacity(1 << 18, stdout(args.connect.output)),
        output: args.connect.output,
        key_separator: args.key_separator,
        left: args.count.unwrap_or(u64::MAX),
    };
    while printer.left > 0 && !(args.until_end && unread.is_empty()) {
        let chunk = tokio::select! {
            biased; // Records that never pause must not hide new partitions.
            added = &mut growth, if follows_growth => {
                known += added.len();
                growth = Box::pin(admin.added_partitions(&args.topic, known));
                for partition in added {
                    consumer.assign(&args.topic, partition, StartAt::Earliest).await?;
                }
                continue;
            }
            chunk = consumer.next() => chunk?,
        };
        let end = unread.get(&chunk.partition).copied();
        if args.until_end && end.is_none() {
            continue;
        }
        printer.print(&chunk, end.unwrap_or(Offset::MAX))?;
        if end.is_some_and(|end| chunk.next_offset >= end) {
            unread.remove(&chunk.partition);
        }
    }
    Ok(())
}

fn stdout(output: Output) -> Box<dyn Write> {
    let out = io::stdout().lock();
    if out.is_terminal() { Box::new(Terminal { out, output }) } else { Box::new(out) }
}

/// Escapes control characters other than tab and line feed. No write may end inside a character.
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

struct Printer<W: Write> {
    out: W,
    output: Output,
    key_separator: Option<String>,
    left: u64,
}

impl<W: Write> Printer<W> {
    /// Prints the records before `end`.
    fn print(&mut self, chunk: &FetchedChunk, end: Offset) -> io::Result<()> {
        for record in chunk.records.iter().filter(|record| record.offset < end) {
            if self.left == 0 {
                break;
            }
            self.left -= 1;
            match self.output {
                Output::Table => self.line(record)?,
                Output::Json => writeln!(self.out, "{}", to_json(chunk, record))?,
            }
        }
        self.out.flush()
    }

    fn line(&mut self, record: &ConsumedRecord) -> io::Result<()> {
        if let Some(separator) = &self.key_separator {
            self.out.write_all(record.key.as_deref().unwrap_or_default())?;
            self.out.write_all(separator.as_bytes())?;
        }
        self.out.write_all(record.value.as_deref().unwrap_or_default())?;
        self.out.write_all(b"\n")
    }
}

fn to_json(chunk: &FetchedChunk, record: &ConsumedRecord) -> Value {
    let mut json = Map::new();
    json.insert("topic".to_owned(), json!(chunk.topic));
    json.insert("partition".to_owned(), json!(chunk.partition));
    json.insert("offset".to_owned(), json!(record.offset));
    json.insert("timestamp_ms".to_owned(), json!(record.timestamp_ms));
    insert_bytes(&mut json, "key", record.key.as_ref());
    insert_bytes(&mut json, "value", record.value.as_ref());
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

/// As text under `name`; bytes that are none, in base64 under `name_base64`.
fn insert_bytes(json: &mut Map<String, Value>, name: &str, bytes: Option<&Bytes>) {
    match bytes.map(|bytes| std::str::from_utf8(bytes).map_err(|_| bytes)) {
        None => json.insert(name.to_owned(), Value::Null),
        Some(Ok(text)) => json.insert(name.to_owned(), json!(text)),
        Some(Err(bytes)) => json.insert(format!("{name}_base64"), json!(STANDARD.encode(bytes))),
    };
}

#[cfg(test)]
mod tests {
    use super::*;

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
        let mut printer = Printer { out: Vec::new(), output, key_separator, left };
        printer.print(&chunk(), end).expect("into memory");
        printer.out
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
