//! `kontiki log import`: the batches of a directory, unchanged, into an empty partition.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use clap::Args;
use serde_json::json;
use tokio::sync::mpsc;

use super::super::connect::Connect;
use super::super::error::Failure;
use super::super::output::Progress;
use super::journal::Journals;
use crate::client::{Admin, OffsetQuery};
use crate::protocol::native::ListedOffset;
use crate::storage::inspect::{Fault, LogFile, Verified, partition_of, verify};
use crate::types::{ConfigResource, Offset};

/// Bytes of one request, unless a batch is larger.
const CHUNK_SIZE: usize = 1 << 20;
/// Chunks that are read ahead.
const CHUNKS_MAX: usize = 2;

#[derive(Debug, Args)]
pub(super) struct ImportArgs {
    /// The directory of one partition
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    /// The topic, which must exist [default: from the directory name]
    #[arg(long)]
    topic: Option<String>,
    /// The partition, which must be empty [default: from the directory name]
    #[arg(long, short)]
    partition: Option<i32>,
    /// Also import open transactions, which block read_committed consumers until they are aborted
    #[arg(long)]
    with_unfinished: bool,
    /// Load records although the retention of the topic will delete them
    #[arg(long)]
    accept_loss: bool,
    /// Check the directory and the partition, and import nothing
    #[arg(long)]
    dry_run: bool,
}

/// Verifies a directory. Returns its full path, the topic and partition to write to, and what it holds.
pub(super) fn open(
    given: &Path,
    topic: Option<String>,
    partition: Option<i32>,
    with_unfinished: bool,
) -> Result<(PathBuf, String, i32, Verified), Failure> {
    super::require_existing(given)?;
    let dir = given.canonicalize().map_err(|error| {
        Failure::refused(format!("cannot open {}: {error}", given.display()))
    })?;
    let named = partition_of(&dir);
    let unnamed =
        |say| Failure::usage(format!("the directory is not named TOPIC-PARTITION; pass {say}"));
    let topic = topic.or(named.as_ref().map(|it| it.topic.to_string()));
    let topic = topic.ok_or_else(|| unnamed("--topic"))?;
    let partition = partition.or(named.map(|it| it.partition));
    let partition = partition.ok_or_else(|| unnamed("--partition"))?;

    if let Some(problem) = Journals::default().find_problem(&dir)? {
        return Err(Failure::refused(format!(
            "{}: {problem}; nothing was imported",
            dir.display()
        )));
    }
    let seen = verify(&dir)?;
    check(&dir, &seen, with_unfinished)?;
    Ok((dir, topic, partition, seen))
}

pub(super) async fn run(connect: Connect, args: ImportArgs) -> Result<(), Failure> {
    let (dir, topic, partition, seen) =
        open(&args.dir, args.topic, args.partition, args.with_unfinished)?;
    let client = connect.client().await?;
    let end = client.offsets(&topic, OffsetQuery::Latest).await?;
    let start = client.offsets(&topic, OffsetQuery::Earliest).await?;
    let offset = |listed: &BTreeMap<i32, ListedOffset>| listed.get(&partition).map(|l| l.offset);
    let (Some(start), Some(end)) = (offset(&start), offset(&end)) else {
        return Err(Failure::refused(format!("topic {topic} has no partition {partition}")));
    };
    if (start, end) != (0, 0) {
        let problem = format!(
            "partition {partition} of {topic} is not empty: it has offsets {start} to {end}; import into a new topic"
        );
        return Err(Failure::refused(problem));
    }
    if seen.start_offset > 0 {
        let resource = ConfigResource::Topic(topic.as_str().into());
        let configs = client.admin().describe_configs(resource).await?;
        let policy = configs.into_iter().find(|config| config.name == "cleanup.policy");
        if policy.and_then(|policy| policy.value).as_deref() == Some("compact") {
            return Err(Failure::refused(format!(
                "the log begins at offset {}, but the log start offset of {topic} cannot move because it is compacted only; set cleanup.policy=compact,delete and retention.ms=-1 for the import",
                seen.start_offset
            )));
        }
    }
    if !args.accept_loss {
        let files = Vec::from_iter(seen.files.segments.iter().map(|base| dir.join(format!("{base:020}.log"))));
        let oldest_ms = super::expiry::oldest_batch_ms(&files, seen.start_offset)?;
        super::expiry::check(&client.admin(), &topic, oldest_ms, seen.size).await?;
    }
    if !args.dry_run {
        let progress = Progress::start(Some(seen.size), "bytes");
        import(&client.admin(), &dir, seen.files.segments.clone(), &topic, partition, &progress)
            .await?;
        if seen.start_offset > 0 {
            let start = BTreeMap::from([(partition, seen.start_offset)]);
            client.admin().delete_records(&topic, &start).await?;
        }
    }
    let json = json!({
        "dir": dir,
        "topic": topic,
        "partition": partition,
        "batches": seen.batches,
        "records": seen.records,
        "size": seen.size,
        "start_offset": seen.start_offset,
        "end_offset": seen.end_offset,
        "imported": !args.dry_run,
    });
    connect.output.print(&json, || {
        format!(
            "{} {} records in {} batches into partition {partition} of {topic}: offsets {} to {}",
            if args.dry_run { "would import" } else { "imported" },
            seen.records,
            seen.batches,
            seen.start_offset,
            seen.end_offset,
        )
    })
}

/// Whether the directory may be imported.
fn check(dir: &Path, seen: &Verified, with_unfinished: bool) -> Result<(), Failure> {
    let lost = |fault| matches!(fault, Fault::Records | Fault::Tail);
    if let Some(finding) = seen.findings.iter().find(|finding| lost(finding.fault)) {
        let problem = format!(
            "{}: {}; nothing was imported. `kontiki log verify {}` lists all problems",
            finding.path.display(),
            finding.reason,
            dir.display()
        );
        return Err(Failure::refused(problem));
    }
    if seen.unfinished > 0 && !with_unfinished {
        let problem = format!(
            "the log has {} unfinished transactions, which would block read_committed consumers; pass --with-unfinished to import them anyway",
            seen.unfinished
        );
        return Err(Failure::refused(problem));
    }
    Ok(())
}

/// Some batches, and the offset before and after.
struct Chunk {
    bytes: Bytes,
    end_before: Offset,
}

async fn import(
    admin: &Admin,
    dir: &Path,
    segments: Vec<Offset>,
    topic: &str,
    partition: i32,
    progress: &Progress,
) -> Result<(), Failure> {
    let (chunks, mut waiting) = mpsc::channel(CHUNKS_MAX);
    let dir = dir.to_path_buf();
    let reading = tokio::task::spawn_blocking(move || read(&dir, &segments, &chunks));
    while let Some(Chunk { bytes, end_before }) = waiting.recv().await {
        let size = bytes.len() as u64;
        admin.import(topic, partition, bytes, end_before).await?;
        progress.advance(size);
    }
    reading.await.map_err(|error| Failure::refused(format!("reading ended early: {error}")))?
}

fn read(dir: &Path, segments: &[Offset], chunks: &mpsc::Sender<Chunk>) -> Result<(), Failure> {
    // Somebody who has stopped to take chunks has said why.
    let stopped = |_| Failure::refused("the import has stopped");
    let (mut bytes, mut end_before, mut end) = (Vec::new(), 0, 0);
    for base in segments {
        let log = LogFile::open(&dir.join(format!("{base:020}.log")))?;
        log.walk(|_, batch| {
            if !bytes.is_empty() && bytes.len() + batch.bytes.len() > CHUNK_SIZE {
                let full = Bytes::from(std::mem::take(&mut bytes));
                chunks.blocking_send(Chunk { bytes: full, end_before }).map_err(stopped)?;
                end_before = end;
            }
            bytes.extend_from_slice(batch.bytes);
            end = batch.header.next_offset();
            Ok::<(), Failure>(())
        })?;
    }
    if !bytes.is_empty() {
        chunks.blocking_send(Chunk { bytes: bytes.into(), end_before }).map_err(stopped)?;
    }
    Ok(())
}
