//! `kontiki log replay`: produces the committed records of a partition directory to a partition of a running
//! cluster.

use std::collections::BTreeMap;
use std::path::PathBuf;

use bytes::Bytes;
use clap::Args;
use serde_json::json;
use tokio::sync::mpsc;

use crate::cli::connect::Connect;
use crate::cli::error::Failure;
use crate::cli::output::{Progress, count, warn};
use crate::client::{OffsetQuery, Producer, ProducerConfig, Record};
use crate::record::{Batch, DECOMPRESSED_SIZE_MAX, Refusal, end_marker, records};
use crate::storage::inspect::LogFile;
use crate::types::{Offset, ProducerId};

/// The maximum number of records in flight to the cluster.
const WINDOW: usize = 256;

#[derive(Debug, Args)]
pub(super) struct ReplayArgs {
    /// The directory of one partition
    dir: PathBuf,
    /// The topic, which must exist [default: from the directory name]
    #[arg(long)]
    topic: Option<String>,
    /// The partition [default: from the directory name]
    #[arg(long, short)]
    partition: Option<i32>,
    /// Leave out what was committed below this offset; a log that was set aside whole needs its cut-over here
    #[arg(long, value_name = "OFFSET")]
    from: Option<Offset>,
    /// Load records although the retention of the topic will delete them
    #[arg(long)]
    accept_loss: bool,
    /// Count the records, and write nothing
    #[arg(long)]
    dry_run: bool,
}

fn unreadable(refusal: Refusal) -> Failure {
    Failure::refused(refusal.to_string())
}

fn walk(
    files: &[PathBuf],
    mut visit: impl FnMut(&Batch<'_>) -> Result<(), Failure>,
) -> Result<(), Failure> {
    for file in files {
        LogFile::open(file)?.walk(|_, batch| visit(&batch))?;
    }
    Ok(())
}

/// Maps the base offset of each transactional batch to the offset of its transaction's end marker, and to
/// whether the marker commits. Batches of open transactions are absent.
fn endings(files: &[PathBuf]) -> Result<BTreeMap<Offset, (Offset, bool)>, Failure> {
    let (mut open, mut found) = (BTreeMap::<ProducerId, Vec<Offset>>::new(), BTreeMap::new());
    walk(files, |batch| {
        let (producer, offset) = (batch.header.producer_id, batch.header.base_offset);
        if batch.header.is_control() {
            if let Some(marker) = end_marker(batch).map_err(unreadable)? {
                found.extend(
                    open.remove(&producer)
                        .into_iter()
                        .flatten()
                        .map(|base| (base, (offset, marker.commits))),
                );
            }
        } else if batch.header.is_transactional() {
            open.entry(producer).or_default().push(offset);
        }
        Ok(())
    })?;
    Ok(found)
}

/// Sends the committed records from offset `from` to `queue`. Returns the number of records skipped as
/// aborted or still open.
fn read(
    files: &[PathBuf],
    from: Offset,
    target: &Record,
    queue: &mpsc::Sender<(Offset, Record)>,
) -> Result<usize, Failure> {
    let (endings, mut left_out, owned) =
        (endings(files)?, 0, |it: Option<&[u8]>| it.map(Bytes::copy_from_slice));
    walk(files, |batch| {
        let ending = endings.get(&batch.header.base_offset);
        // A cut-over has aborted the first part of a transaction that spans it.
        let from = if ending.is_some_and(|(end, _)| *end >= from) { 0 } else { from };
        if batch.header.is_control() || batch.header.next_offset() <= from {
            return Ok(());
        }
        for it in records(batch, DECOMPRESSED_SIZE_MAX).map_err(unreadable)?.iter() {
            let it = it.map_err(unreadable)?;
            if batch.header.is_transactional() && !matches!(ending, Some((_, true))) {
                left_out += usize::from(it.offset >= from);
            } else if it.offset >= from {
                if it.headers.iter().any(|(name, _)| str::from_utf8(name).is_err()) {
                    warn([format!(
                        "offset {}: a header name is not UTF-8; U+FFFD replaces its invalid bytes",
                        it.offset
                    )]);
                }
                let headers = it
                    .headers
                    .iter()
                    .map(|(name, value)| {
                        (String::from_utf8_lossy(name).into_owned(), owned(*value))
                    })
                    .collect();
                let record = Record {
                    key: owned(it.key),
                    value: owned(it.value),
                    headers,
                    timestamp_ms: Some(it.timestamp_ms),
                    ..target.clone()
                };
                queue
                    .blocking_send((it.offset, record))
                    .map_err(|_| Failure::refused("the replay has stopped"))?;
            }
        }
        Ok(())
    })?;
    Ok(left_out)
}

async fn write(producer: &Producer, records: Vec<(Offset, Record)>) -> Result<(), Failure> {
    let mut sent = Vec::new();
    for (offset, record) in records {
        sent.push((offset, producer.send(record).await));
        if sent.last().is_some_and(|it| it.1.is_err()) {
            break;
        }
    }
    for (offset, delivery) in sent {
        async { delivery?.await }.await.map_err(|error| {
            Failure::refused(format!(
                "the record at offset {offset} was not replayed: {error}; --from {offset} \
                 continues there, and may repeat some records"
            ))
        })?;
    }
    Ok(())
}

pub(super) async fn run(connect: Connect, args: ReplayArgs) -> Result<(), Failure> {
    let (dir, topic, partition, seen) =
        super::import::open(&args.dir, args.topic, args.partition, true)?;
    let client = connect.client().await?;
    if !client.offsets(&topic, OffsetQuery::Latest).await?.contains_key(&partition) {
        return Err(Failure::refused(format!("topic {topic} has no partition {partition}")));
    }
    let files =
        Vec::from_iter(seen.files.segments.iter().map(|base| dir.join(format!("{base:020}.log"))));
    // Only the records of a truncation are saved without this file.
    if args.from.is_none() && dir.join("partition.metadata").exists() {
        return Err(Failure::usage(
            "this is a whole log; pass --from with its cut-over offset, or --from 0 for all of it",
        ));
    }
    if !args.accept_loss {
        let oldest_ms = super::expiry::oldest_batch_ms(&files, args.from.unwrap_or(0))?;
        // The size of what is replayed is unknown.
        super::expiry::check(&client.admin(), &topic, oldest_ms, 0).await?;
    }
    let ((queue, mut queued), target) =
        (mpsc::channel(WINDOW), Record::to(&topic).partition(partition));
    let reader =
        tokio::task::spawn_blocking(move || read(&files, args.from.unwrap_or(0), &target, &queue));
    let (producer, progress) =
        (client.producer(ProducerConfig::default()), Progress::start(None, "records"));
    let (mut replayed, mut window) = (0, Vec::new());
    while let number @ 1.. = queued.recv_many(&mut window, WINDOW).await {
        let records = std::mem::take(&mut window);
        if !args.dry_run {
            write(&producer, records).await?;
        }
        progress.advance(number as u64);
        replayed += number;
    }
    drop(progress);
    let left_out = reader.await.map_err(|error| Failure::refused(error.to_string()))??;
    let json = json!({ "topic": topic, "partition": partition, "records": replayed, "uncommitted_records": left_out, "dry_run": args.dry_run });
    connect.output.print(&json, || {
        let verb = if args.dry_run { "Would replay" } else { "Replayed" };
        let rest = (left_out > 0).then(|| {
            format!(", without {} of aborted or open transactions", count(left_out, "record"))
        });
        format!(
            "{verb} {} into {topic}-{partition}{}.",
            count(replayed, "record"),
            rest.unwrap_or_default()
        )
    })
}
