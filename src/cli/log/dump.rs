//! `kontiki log dump`.

use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use clap::Args;
use serde_json::{Map, Value, json};

use super::super::backup::BucketArgs;
use super::super::error::Failure;
use super::super::escape::escape_json;
use super::super::output::Output;
use super::object;
use crate::record::{
    Batch, BatchHeader, Compression, DECOMPRESSED_SIZE_MAX, Record, batches, records,
};
use crate::storage::Error;
use crate::storage::inspect::{
    Aborted, Content, FileKind, IndexEntry, LogFile, ProducerEntry, TimeIndexEntry, read,
};
use crate::storage::journal::{Entry, StoredJournal, is_journal};
use crate::types::{Offset, TopicPartition};

#[derive(Debug, Args)]
pub(super) struct DumpArgs {
    /// Files, directories whose files are all printed, or URLs of objects of tiered storage
    #[arg(required = true, value_name = "FILE|DIR|URL")]
    paths: Vec<PathBuf>,
    /// Also print the records of each batch
    #[arg(long, short)]
    records: bool,
    #[command(flatten)]
    bucket: BucketArgs,
}

pub(super) fn run(output: Output, args: &DumpArgs) -> Result<(), Failure> {
    let mut files = Vec::new();
    object::check_options(&args.bucket, &args.paths)?;
    for path in &args.paths {
        if object::is_url(path) {
            files.push(path.clone());
            continue;
        }
        super::require_existing(path)?;
        if !path.is_dir() {
            if !is_known(path) {
                let problem = format!(
                    "{} is not a segment, index, snapshot or checkpoint file: its name is not recognized",
                    path.display()
                );
                return Err(Failure::refused(problem));
            }
            files.push(path.clone());
            continue;
        }
        let entries = path.read_dir().and_then(Iterator::collect::<Result<Vec<_>, _>>);
        let entries = entries.map_err(|error| {
            Failure::refused(format!("cannot list {}: {error}", path.display()))
        })?;
        let mut inside: Vec<PathBuf> = entries.into_iter().map(|entry| entry.path()).collect();
        inside.retain(|path| path.is_file() && is_known(path));
        inside.sort_unstable();
        files.extend(inside);
    }
    let mut printer =
        Printer { out: BufWriter::new(io::stdout().lock()), output, records: args.records };
    let mut is_whole = true;
    for file in &files {
        is_whole &= printer.file(file, &args.bucket)?;
    }
    printer.out.flush()?;
    if is_whole { Ok(()) } else { Err(Failure::unhealthy()) }
}

fn is_known(path: &Path) -> bool {
    FileKind::of(path).is_some() || is_journal(path) || object::is_object(path)
}

pub(super) struct Printer<W: Write> { out: W, output: Output, pub(super) records: bool, }

impl<W: Write> Printer<W> {
    /// False when the file is damaged.
    fn file(&mut self, path: &Path, bucket: &BucketArgs) -> Result<bool, Failure> {
        let stored = (object::is_url(path) || object::is_object(path)).then(|| object::read(path, bucket)).transpose()?;
        if self.output == Output::Table {
            writeln!(self.out, "{}", path.display())?;
        }
        if let Some(bytes) = stored {
            return self.object(path, &bytes);
        }
        if FileKind::of(path) == Some(FileKind::Log) {
            return self.log(path);
        }
        if is_journal(path) {
            return self.journal(path);
        }
        match read(path) {
            Ok(content) => {
                for entry in entries(content) {
                    self.line(path, entry, "  ")?;
                }
                Ok(true)
            }
            Err(Error::Malformed { reason, .. }) => {
                self.line(path, damage(&reason), "  ")?;
                Ok(false)
            }
            Err(error) => Err(error.into()),
        }
    }

    fn log(&mut self, path: &Path) -> Result<bool, Failure> {
        let log = LogFile::open(path)?;
        let mut is_whole = true;
        let (position, refusal) = log.walk(|position, batch| -> Result<(), Failure> {
            is_whole &= batch.check_crc().is_ok();
            self.line(path, batch_fields(position, &batch), "  ")?;
            if self.records {
                is_whole &= self.records(path, &batch)?;
            }
            Ok(())
        })?;
        if let Some(refusal) = refusal {
            let mut fields =
                vec![("position", json!(position)), ("size", json!(log.size() - position))];
            fields.extend(damage(&refusal.to_string()));
            self.line(path, fields, "  ")?;
            is_whole = false;
        }
        Ok(is_whole)
    }

    /// The entries from the tail on.
    fn journal(&mut self, path: &Path) -> Result<bool, Failure> {
        let journal = StoredJournal::load(path.to_path_buf())?;
        let mut is_whole = journal.damage.is_none();
        for (sequence, position, entry) in journal.entries() {
            let mut fields = vec![("frame", json!(sequence)), ("frame_position", json!(position))];
            fields.extend(entry_fields(&entry));
            self.line(path, fields, "  ")?;
            let Entry::Records { place, batches: bytes, .. } = entry else { continue };
            let mut position = place.position;
            for batch in batches(bytes).map_while(Result::ok) {
                self.line(path, batch_fields(position, &batch), "    ")?;
                is_whole &= !self.records || self.records(path, &batch)?;
                position += batch.bytes.len() as u64;
            }
        }
        if let Some(reason) = &journal.damage {
            self.line(path, damage(reason), "  ")?;
        }
        Ok(is_whole)
    }

    pub(super) fn records(&mut self, path: &Path, batch: &Batch<'_>) -> Result<bool, Failure> {
        let records = match records(batch, DECOMPRESSED_SIZE_MAX) {
            Ok(records) => records,
            Err(refusal) => {
                self.line(path, damage(&refusal.to_string()), "    ")?;
                return Ok(false);
            }
        };
        for record in records.iter() {
            let fields = match &record {
                Ok(record) => record_fields(&batch.header, record),
                Err(refusal) => damage(&refusal.to_string()),
            };
            self.line(path, fields, "    ")?;
            if record.is_err() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// One thing: an object on a line of its own, or its fields as words.
    pub(super) fn line(&mut self, path: &Path, shown: Fields, indent: &str) -> io::Result<()> {
        match self.output {
            Output::Json => {
                let file = ("file", json!(path));
                let fields = [file].into_iter().chain(shown);
                let object: Map<String, Value> =
                    fields.map(|(name, value)| (name.to_owned(), value)).collect();
                writeln!(self.out, "{}", escape_json(&Value::Object(object).to_string()))
            }
            Output::Table => {
                let said = shown.iter().filter(|(_, value)| !value.is_null() && *value != false);
                let words: Vec<String> = said
                    .map(|(name, value)| match value {
                        Value::Bool(_) => (*name).to_owned(),
                        value => format!("{name}={value}"),
                    })
                    .collect();
                writeln!(self.out, "{indent}{}", escape_json(&words.join(" ")))
            }
        }
    }
}

/// In the order in which people read them.
pub(super) type Fields = Vec<(&'static str, Value)>;

pub(super) fn damage(reason: &str) -> Fields {
    vec![("damage", json!(reason))]
}

fn entry_fields(entry: &Entry<'_>) -> Fields {
    match entry {
        Entry::Records { log, topic, place, .. } => vec![
            ("topic", json!(topic)),
            ("topic_id", json!(log.topic_id.to_string())),
            ("partition", json!(log.partition)),
            ("segment", json!(place.segment)),
        ],
        Entry::Void(void) => vec![
            ("topic_id", json!(void.log.topic_id.to_string())),
            ("partition", json!(void.log.partition)),
            ("void_from", json!(void.offsets.start)),
            ("void_to", json!(Some(void.offsets.end).filter(|&end| end < Offset::MAX))),
        ],
    }
}

pub(super) fn batch_fields(position: u64, batch: &Batch<'_>) -> Fields {
    let header = &batch.header;
    let codec = Compression::from_codec(header.codec());
    let has_producer = header.producer_id >= 0;
    vec![
        ("position", json!(position)),
        ("base_offset", json!(header.base_offset)),
        ("last_offset", json!(header.last_offset())),
        ("records", json!(header.record_count)),
        ("size", json!(header.size)),
        ("codec", codec.map_or(json!(header.codec()), |codec| json!(codec.name()))),
        ("leader_epoch", json!(header.leader_epoch)),
        ("max_timestamp_ms", json!(header.max_timestamp_ms)),
        ("is_log_append_time", json!(header.is_log_append_time())),
        ("producer_id", json!(has_producer.then_some(header.producer_id))),
        ("producer_epoch", json!(has_producer.then_some(header.producer_epoch))),
        ("base_sequence", json!((header.base_sequence >= 0).then_some(header.base_sequence))),
        ("is_transactional", json!(header.is_transactional())),
        ("is_control", json!(header.is_control())),
        (
            "delete_horizon_ms",
            json!(header.has_delete_horizon().then_some(header.base_timestamp_ms)),
        ),
        ("crc", json!(header.crc)),
        ("damage", json!(batch.check_crc().err().map(|refusal| refusal.to_string()))),
    ]
}

fn record_fields(header: &BatchHeader, record: &Record<'_>) -> Fields {
    let bytes = |bytes: Option<&[u8]>| match bytes.map(std::str::from_utf8) {
        None => Value::Null,
        Some(Ok(text)) => json!(text),
        Some(Err(_)) => json!({ "base64": STANDARD.encode(bytes.unwrap_or_default()) }),
    };
    let mut fields =
        vec![("offset", json!(record.offset)), ("timestamp_ms", json!(record.timestamp_ms))];
    if header.is_control() {
        let kind = match record.key {
            Some([_, _, 0, 0]) => json!("abort"),
            Some([_, _, 0, 1]) => json!("commit"),
            key => bytes(key),
        };
        fields.push(("marker", kind));
        return fields;
    }
    // As `kontiki consume` names them.
    let named = |name, in_base64, field| match bytes(field) {
        Value::Object(mut object) => (in_base64, object["base64"].take()),
        text => (name, text),
    };
    fields.push(named("key", "key_base64", record.key));
    fields.push(named("value", "value_base64", record.value));
    let header = |(name, value): &(&[u8], _)| json!([String::from_utf8_lossy(name), bytes(*value)]);
    let headers: Vec<Value> = record.headers.iter().map(header).collect();
    fields.push(("headers", if headers.is_empty() { Value::Null } else { json!(headers) }));
    fields
}

fn entries(content: Content) -> Vec<Fields> {
    match content {
        Content::Offsets(entries) => {
            let fields =
                |e: IndexEntry| vec![("offset", json!(e.offset)), ("position", json!(e.position))];
            entries.into_iter().map(fields).collect()
        }
        Content::Times(entries) => {
            let fields = |e: TimeIndexEntry| {
                vec![("timestamp_ms", json!(e.timestamp_ms)), ("offset", json!(e.offset))]
            };
            entries.into_iter().map(fields).collect()
        }
        Content::Aborted(entries) => {
            let fields = |e: Aborted| {
                vec![
                    ("producer_id", json!(e.producer_id)),
                    ("first_offset", json!(e.first_offset)),
                    ("last_offset", json!(e.last_offset)),
                    ("last_stable_offset", json!(e.last_stable_offset)),
                ]
            };
            entries.into_iter().map(fields).collect()
        }
        Content::Producers(entries) => {
            let fields = |e: ProducerEntry| {
                vec![
                    ("producer_id", json!(e.producer_id)),
                    ("producer_epoch", json!(e.producer_epoch)),
                    ("last_sequence", json!(e.last_sequence)),
                    ("last_offset", json!(e.last_offset)),
                    ("offset_delta", json!(e.offset_delta)),
                    ("timestamp_ms", json!(e.timestamp_ms)),
                    ("coordinator_epoch", json!(e.coordinator_epoch)),
                    ("transaction_first_offset", json!(e.transaction_first_offset)),
                ]
            };
            entries.into_iter().map(fields).collect()
        }
        Content::LeaderEpochs(entries) => {
            let fields = |(epoch, start)| {
                vec![("leader_epoch", json!(epoch)), ("start_offset", json!(start))]
            };
            entries.into_iter().map(fields).collect()
        }
        Content::Checkpoint(entries) => {
            let fields = |(name, offset): (TopicPartition, Offset)| {
                vec![
                    ("topic", json!(&*name.topic)),
                    ("partition", json!(name.partition)),
                    ("offset", json!(offset)),
                ]
            };
            entries.into_iter().map(fields).collect()
        }
        Content::TopicId(topic_id) => vec![vec![("topic_id", json!(topic_id.to_string()))]],
        Content::Text(text) => text.lines().map(|line| vec![("line", json!(line))]).collect(),
    }
}
