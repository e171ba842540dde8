//! `kontiki produce`: lines become records.

mod json;
mod missing;
mod text;

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, IsTerminal, Read};
use std::path::PathBuf;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use clap::builder::PossibleValuesParser;
use clap::{Args, ValueEnum};
use encoding_rs::Encoding;
use serde_json::json;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use self::json::JsonLines;
use self::missing::Missing;
use self::text::{TextReader, is_blank, parse_encoding, strip_byte_order_mark};
use super::pairs::parse_pair;
use super::connect::Connect;
use super::error::Failure;
use super::output::{Progress, count, escape, say};
use super::schemas::{EncodeArgs, Encoders};
use crate::client::{Acks, Compression, Delivery, Error, Producer, ProducerConfig, Record};
use crate::types::Offset;
use crate::types::gather::Gather;
use crate::types::tasks::boxed;

/// Bytes that are read at once.
const READ_SIZE: usize = 256 << 10;
/// The producer takes no larger record.
const LINE_SIZE_MAX: usize = 32 << 20;
/// Reads that may wait for the producer.
const READS_MAX: usize = 4;
/// Records whose outcome has not been looked at.
const OUTCOMES_MAX: usize = 1 << 17;

/// Write one record per line from standard input or a file
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  echo hello | kontiki produce greetings\n  kontiki produce orders --file orders.csv --key-separator ,\n  yes tick | kontiki produce clock --rate 10 --header source=cli\n  kontiki produce orders --file orders.jsonl --schema orders-value\n\nLF, CRLF and CR each end a line, as in Kafka's console producer. Byte order marks are\nremoved and UTF-16 is converted to UTF-8. A line that is not valid text ends the command:\nuse --encoding, or --raw for binary data. Without --schema, lines are not parsed as CSV or\nJSON: quotes stay, and a header row is a record.\n\nKeys are hashed with murmur2, as in the Java client. kcat and other librdkafka clients\nchoose the same partitions only with partitioner=murmur2_random."
)]
pub struct ProduceArgs {
    #[command(flatten)]
    connect: Connect,
    /// Topic to write to
    topic: String,
    /// Input file [default: standard input]
    #[arg(long, short, value_name = "FILE")]
    file: Option<PathBuf>,
    /// What a line holds
    #[arg(long, value_enum, value_name = "FORMAT", default_value_t = Input::Text)]
    input: Input,
    /// With --input json, choose partitions by key instead of taking those of the lines
    #[arg(long, conflicts_with = "partition")]
    repartition: bool,
    /// With --input json, use the current time instead of the timestamps of the lines
    #[arg(long)]
    new_timestamps: bool,
    /// Write a key, value or header value that equals this text as null; a null value deletes its key
    #[arg(long, value_name = "TEXT")]
    null_marker: Option<String>,
    /// Convert the input from this encoding to UTF-8, e.g. windows-1252 or utf-16le; a byte order mark takes precedence
    #[arg(long, value_name = "NAME", value_parser = parse_encoding)]
    encoding: Option<&'static Encoding>,
    /// Split at LF only and keep every other byte, including CR and byte order marks
    #[arg(long, conflicts_with = "encoding")]
    raw: bool,
    /// Ignore lines that are empty or contain only white space
    #[arg(long)]
    skip_blank_lines: bool,
    /// Split each line into key and value at the first occurrence of this text; a line without it is an error
    #[arg(long, value_name = "TEXT", group = "keys")]
    key_separator: Option<String>,
    /// The key of every record
    #[arg(long, short, group = "keys")]
    key: Option<String>,
    /// A header of every record; may be repeated
    #[arg(long = "header", short = 'H', value_name = "NAME=VALUE", value_parser = parse_pair)]
    headers: Vec<(String, String)>,
    /// Write to this partition [default: murmur2 hash of the key; without a key, batches rotate over the partitions]
    #[arg(long, short)]
    partition: Option<i32>,
    /// Acknowledgements to wait for
    #[arg(long, value_enum, default_value_t = AcksArg::All)]
    acks: AcksArg,
    /// Compression codec
    #[arg(
        long,
        default_value = "none",
        value_parser = PossibleValuesParser::new(Compression::ALL.map(Compression::name))
    )]
    compression: String,
    /// Maximum records per second
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
    rate: Option<u32>,
    #[command(flatten)]
    schemas: EncodeArgs,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Input {
    /// A value, or a key and a value
    Text,
    /// A whole record, as `kontiki consume --output json` prints it
    Json,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum AcksArg {
    /// All in-sync replicas
    All,
    /// The leader only
    #[value(name = "1")]
    Leader,
    /// None
    #[value(name = "0")]
    None,
}

pub fn run(args: ProduceArgs) -> Result<(), Failure> {
    let has_keys = args.key.is_some() || args.key_separator.is_some();
    let problem = match args.input {
        Input::Json if has_keys || args.null_marker.is_some() => {
            "--key, --key-separator and --null-marker do not apply to --input json"
        }
        Input::Text if args.repartition || args.new_timestamps => {
            "--repartition and --new-timestamps need --input json"
        }
        Input::Text if args.schemas.encodes()[0] && !has_keys => {
            "--key-schema needs --key, --key-separator or --input json"
        }
        _ => return super::block_on(execute(args)),
    };
    Err(Failure::usage(problem))
}

async fn execute(args: ProduceArgs) -> Result<(), Failure> {
    let (client, properties) = args.connect.client_and_properties().await?;
    let encoders = args.schemas.encoders(&client, &properties).await?;
    let (input, size) = open(&args)?;
    // Without this, a topic that does not exist would be noticed after the first line was typed.
    let partitions = client.topic(&args.topic).await?.partitions.len();
    let json = match args.input {
        Input::Text => None,
        Input::Json => Some(JsonLines {
            keeps_partitions: !args.repartition,
            keeps_timestamps: !args.new_timestamps,
            encodes: args.schemas.encodes(),
            partitions,
            kept_from_ms: Box::pin(json::kept_from_ms(&client, &args.topic)).await,
            has_warned_of_decoded: false,
        }),
    };
    if args.file.is_none() && io::stdin().is_terminal() {
        say("Type one record per line; press Ctrl-D to finish.");
    }
    let producer = client.producer(config(&args));
    let (outcomes, to_see) = mpsc::channel(OUTCOMES_MAX);
    let noun = if size.is_some() { "bytes" } else { "records" };
    let seen = tokio::spawn(boxed(see(to_see, Progress::start(size, noun), size.is_some())));
    let mut unsent = None;
    let sent = send_all(&args, &encoders, json, &producer, input, &outcomes, &mut unsent).await;
    drop(outcomes);
    producer.flush().await;
    let mut summary = seen.await.map_err(|error| Failure::refused(error.to_string()))?;
    summary.missing.first_unsent_line = unsent;
    summary.missing.sentences().into_iter().for_each(say);
    summary.report(&args)?;
    sent?;
    match summary.first_error {
        Some(error) => Err(error.into()),
        None => Ok(()),
    }
}

fn config(args: &ProduceArgs) -> ProducerConfig {
    let acks = match args.acks {
        AcksArg::All => Acks::All,
        AcksArg::Leader => Acks::Leader,
        AcksArg::None => Acks::None,
    };
    let compression = Compression::from_name(&args.compression).expect("one of those offered");
    let delivery_timeout = args.connect.timeout();
    ProducerConfig { acks, compression, delivery_timeout, ..ProducerConfig::default() }
}

/// The input and, where it is known, its size.
fn open(args: &ProduceArgs) -> Result<(Box<dyn Read + Send>, Option<u64>), Failure> {
    let Some(path) = &args.file else { return Ok((Box::new(io::stdin()), None)) };
    let open = || {
        let file = File::open(path)?;
        let metadata = file.metadata()?;
        let size = metadata.is_file().then_some(metadata.len());
        Ok::<_, io::Error>((Box::new(file) as Box<dyn Read + Send>, size))
    };
    open().map_err(|error| Failure::usage(format!("cannot read {}: {error}", path.display())))
}

/// What one line became, on its way.
struct Pending {
    line: u64,
    size: u64,
    delivery: Delivery,
}

/// Leaves the first line that was not sent in `unsent`, or `None` if the input ended.
async fn send_all(
    args: &ProduceArgs,
    encoders: &Encoders,
    mut json: Option<JsonLines>,
    producer: &Producer,
    input: Box<dyn Read + Send>,
    outcomes: &mpsc::Sender<Pending>,
    unsent: &mut Option<u64>,
) -> Result<(), Failure> {
    let input = if args.raw { input } else { Box::new(TextReader::new(input, args.encoding)) };
    let mut reads = read_lines(input);
    let mut warns_of_blank = !args.raw;
    let mut pace = args.rate.map(|rate| Pace::new(rate, Instant::now()));
    let mut line = 0_u64;
    let is_json = args.input == Input::Json || args.schemas.encodes()[1];
    loop {
        *unsent = Some(line + 1);
        let lines = tokio::select! {
            biased; // If the input has ended, no line is unsent.
            lines = reads.recv() => lines,
            // A record has failed; the summary says why. The next line may never come.
            () = outcomes.closed() => return Ok(()),
        };
        let Some(lines) = lines else {
            *unsent = None;
            return Ok(());
        };
        let lines = lines
            .map_err(|error| Failure::refused(format!("cannot read line {}: {error}", line + 1)))?;
        for mut text in lines {
            line += 1;
            *unsent = Some(line);
            if !args.raw {
                strip_byte_order_mark(&mut text);
            }
            let is_null = args.null_marker.as_ref().is_some_and(|it| text == it);
            if (args.skip_blank_lines || is_json && !is_null) && is_blank(&text) {
                continue;
            }
            if let Some(pace) = &mut pace {
                sleep_until(pace.next(Instant::now())).await;
            }
            if warns_of_blank && is_blank(&text) {
                warns_of_blank = false;
                say(format_args!(
                    "warning: line {line} is blank; it counts as a record without --skip-blank-lines"
                ));
            }
            let size = text.len() as u64 + 1;
            let record = record(args, json.as_mut(), text)
                .map_err(|problem| Failure::refused(format!("line {line} {}", escape(&problem))))?;
            let record = encoders.encode(record, line)?;
            // Reserved first, so that every record that is sent is also counted.
            let Ok(place) = outcomes.reserve().await else { return Ok(()) };
            place.send(Pending { line, size, delivery: producer.send(record).await? });
        }
    }
}

/// When the next record may go.
struct Pace {
    interval: Duration,
    next: Instant,
}

impl Pace {
    fn new(rate: u32, now: Instant) -> Self {
        Self { interval: Duration::from_secs(1) / rate, next: now }
    }

    /// What timers are late by is made up for; a time without lines is not.
    fn next(&mut self, now: Instant) -> Instant {
        const LATE_MAX: Duration = Duration::from_millis(100);
        let next = self.next.max(now - LATE_MAX);
        self.next = next + self.interval;
        next
    }
}

fn record(args: &ProduceArgs, json: Option<&mut JsonLines>, text: Bytes) -> Result<Record, String> {
    let mut record = Record::to(args.topic.as_str());
    record.partition = args.partition;
    for (name, value) in &args.headers {
        record = record.header(name.as_str(), value.clone());
    }
    if let Some(json) = json {
        return json.read(&text, record).map_err(|it| format!("is refused: {it}"));
    }
    let separator = args.key_separator.as_deref().unwrap_or_default();
    let mut record = with_text(args, record, text)
        .ok_or_else(|| format!("has no key: separator {separator:?} not found"))?;
    if let Some(marker) = &args.null_marker {
        let headers = record.headers.iter_mut().map(|it| &mut it.1);
        for part in headers.chain([&mut record.key, &mut record.value]) {
            part.take_if(|it| it == marker);
        }
    }
    Ok(record)
}

fn with_text(args: &ProduceArgs, mut record: Record, text: Bytes) -> Option<Record> {
    if let Some(key) = &args.key {
        record = record.key(key.clone());
    }
    match &args.key_separator {
        None => Some(record.value(text)),
        Some(separator) => {
            let separator = separator.as_bytes();
            let at = match separator {
                [byte] => text.iter().position(|b| b == byte),
                _ => text.windows(separator.len().max(1)).position(|window| window == separator),
            }?;
            let key = text.slice(..at);
            Some(record.key(key).value(text.slice(at + separator.len()..)))
        }
    }
}

/// Reads on a thread of its own, which waits when the producer does.
fn read_lines(mut input: Box<dyn Read + Send>) -> mpsc::Receiver<io::Result<Vec<Bytes>>> {
    let (lines, reads) = mpsc::channel(READS_MAX);
    tokio::task::spawn_blocking(move || {
        let mut buffer = BytesMut::new();
        loop {
            let kept = buffer.len();
            buffer.resize(kept + READ_SIZE, 0);
            let size = match input.read(&mut buffer[kept..]) {
                Ok(size) => size,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {
                    buffer.truncate(kept);
                    continue;
                }
                Err(error) => return drop(lines.blocking_send(Err(error))),
            };
            buffer.truncate(kept + size);
            let found = split_lines(&mut buffer, kept, size == 0);
            if !found.is_empty() && lines.blocking_send(Ok(found)).is_err() || size == 0 {
                return;
            }
            if buffer.len() > LINE_SIZE_MAX {
                let problem = format!("a line is longer than {LINE_SIZE_MAX} bytes");
                return drop(lines.blocking_send(Err(io::Error::other(problem))));
            }
        }
    });
    reads
}

/// Takes whole lines, without their line feeds; at the end also what is left. The first `searched` bytes have no line feed.
fn split_lines(buffer: &mut BytesMut, searched: usize, at_end: bool) -> Vec<Bytes> {
    let last = buffer[searched..].iter().rposition(|byte| *byte == b'\n');
    let whole = last.map_or(0, |last| searched + last + 1);
    let taken = buffer.split_to(whole).freeze();
    let mut lines = Vec::new();
    let mut start = 0;
    for (at, _) in taken.iter().enumerate().filter(|(_, byte)| **byte == b'\n') {
        lines.push(taken.slice(start..at));
        start = at + 1;
    }
    if at_end && !buffer.is_empty() {
        lines.push(buffer.split().freeze());
    }
    lines
}

/// What became of all records.
#[derive(Debug, Default)]
struct Summary {
    records: u64,
    bytes: u64,
    elapsed: Duration,
    first_error: Option<Error>,
    missing: Missing,
    /// First and last offset by partition.
    offsets: BTreeMap<i32, (Offset, Offset)>,
}

/// Looks at the outcomes, in the order of the lines, until all are in. A failure stops further sending.
async fn see(mut pending: mpsc::Receiver<Pending>, progress: Progress, by_bytes: bool) -> Summary {
    let mut summary = Summary::default();
    while let Some(Pending { line, size, delivery }) = pending.recv().await {
        match delivery.await {
            Ok(delivered) => {
                summary.records += 1;
                summary.bytes += size - 1;
                let (partition, offset) = (delivered.partition, delivered.offset);
                summary.offsets.entry(partition).or_insert((offset, offset)).1 = offset;
                progress.advance(if by_bytes { size } else { 1 });
            }
            Err(error) => {
                pending.close();
                summary.missing.add(line, &error);
                summary.first_error.get_or_insert(error);
            }
        }
    }
    summary.elapsed = progress.elapsed();
    summary
}

impl Summary {
    fn report(&self, args: &ProduceArgs) -> Result<(), Failure> {
        let partitions: BTreeMap<String, _> = (self.offsets.iter())
            .map(|(partition, (first, last))| {
                (partition.to_string(), json!({ "first_offset": first, "last_offset": last }))
            })
            .gather();
        let json = json!({
            "topic": args.topic,
            "records": self.records,
            "bytes": self.bytes,
            "seconds": self.elapsed.as_secs_f64(),
            "partitions": partitions,
            "failed_lines": self.missing.failed_lines,
            "uncertain_lines": self.missing.uncertain_lines,
            "first_unsent_line": self.missing.first_unsent_line,
        });
        args.connect.output.print(&json, || {
            let records = usize::try_from(self.records).unwrap_or(usize::MAX);
            let seconds = self.elapsed.as_secs_f64();
            let verb = match args.acks {
                AcksArg::None => "sent without acknowledgement",
                AcksArg::All | AcksArg::Leader => "written",
            };
            format!("{} {verb} to {} in {seconds:.2} s", count(records, "record"), args.topic)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(text: &[u8], read_size: usize) -> Vec<Bytes> {
        let mut buffer = BytesMut::new();
        let mut lines = Vec::new();
        for read in text.chunks(read_size) {
            let searched = buffer.len();
            buffer.extend_from_slice(read);
            lines.extend(split_lines(&mut buffer, searched, false));
        }
        let searched = buffer.len();
        lines.extend(split_lines(&mut buffer, searched, true));
        lines
    }

    #[test]
    fn lines_are_kept_byte_for_byte_however_they_are_read() {
        let text = b"one\n\ntwo\r\n\xff\x00three\nlast";
        for read_size in 1..=text.len() {
            let expected: [&[u8]; 5] = [b"one", b"", b"two\r", b"\xff\x00three", b"last"];
            assert_eq!(lines(text, read_size), expected, "{read_size}");
        }
        assert_eq!(lines(b"one\n", 2), [&b"one"[..]]);
        assert!(lines(b"", 2).is_empty());
    }

    #[tokio::test]
    async fn input_without_a_line_feed_is_refused_before_it_fills_the_memory() {
        let mut reads = read_lines(Box::new(io::repeat(b'x')));
        let error = reads.recv().await.expect("an answer").expect_err("no line");
        assert!(error.to_string().contains("longer than 33554432 bytes"), "{error}");
        assert!(reads.recv().await.is_none());
    }

    #[test]
    fn a_rate_is_kept_after_a_time_without_lines() {
        let start = Instant::now();
        let second = Duration::from_secs(1);
        let mut pace = Pace::new(1000, start);
        assert_eq!((pace.next(start), pace.next(start)), (start, start + second / 1000));
        let later = start + 3600 * second;
        let within = (0..).take_while(|_| pace.next(later) <= later + second).count();
        assert!((1000..=1101).contains(&within), "{within} records within a second");
    }
}
