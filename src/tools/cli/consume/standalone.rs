//! Prints the records of partitions without joining a group.

use std::io::{self, Write};

use super::ConsumeArgs;
use super::printer::{Printer, stdout};
use crate::cli::error::Failure;
use crate::cli::output::Progress;
use crate::client::group_consumer::Bounds;
use crate::client::{Client, FetchedChunk, StartAt};
use crate::types::Offset;

/// The number of bytes of output lines that are buffered before a write.
const WRITE_SIZE: usize = 64 << 10;

pub(super) async fn run(
    client: &Client,
    args: &ConsumeArgs,
    bounds: &Bounds,
    printer: &mut Printer,
) -> Result<(), Failure> {
    let (admin, mut consumer) = (client.admin(), client.consumer(args.config()));
    // The positions in the partitions that have more to read.
    let mut unread = bounds.starts.clone();
    unread.retain(|partition, start| *start < bounds.end(*partition));
    for (partition, start) in &unread {
        consumer.assign(&args.topic, *partition, StartAt::Offset(*start)).await?;
    }
    let progress = (args.search.is_set() && bounds.ends.is_some()).then(|| {
        let sizes = unread.iter().map(|(partition, start)| start.abs_diff(bounds.end(*partition)));
        Progress::start(Some(sizes.sum()), "offsets")
    });
    let mut out = stdout(printer.output);
    let mut write = |lines: &[u8]| {
        let mut write = || out.write_all(lines).and_then(|()| out.flush());
        match &progress {
            Some(progress) => progress.suspend(write),
            None => write(),
        }
    };
    let follows_growth = args.partitions.is_empty() && bounds.ends.is_none();
    let mut growth = Box::pin(admin.added_partitions(&args.topic, unread.len()));
    while printer.left > 0 && !unread.is_empty() {
        let chunk = tokio::select! {
            biased; // Records that never pause must not hide new partitions.
            added = &mut growth, if follows_growth => {
                for partition in added {
                    let start = consumer.assign(&args.topic, partition, StartAt::Earliest).await?;
                    unread.insert(partition, start);
                }
                growth = Box::pin(admin.added_partitions(&args.topic, unread.len()));
                continue;
            }
            failure = printer.overdue() => return Err(failure),
            chunk = consumer.next() => chunk?,
        };
        let end = bounds.end(chunk.partition);
        print(printer, &chunk, end, &mut write).await?;
        let position = chunk.next_offset.min(end);
        let previous = unread.insert(chunk.partition, position).unwrap_or(position);
        if let Some(progress) = &progress {
            progress.advance(position.abs_diff(previous));
        }
        if position == end {
            unread.remove(&chunk.partition);
            consumer.unassign(&args.topic, chunk.partition);
        }
    }
    Ok(())
}

/// Prints the records of `chunk` whose offsets are below `end`.
pub(super) async fn print(
    printer: &mut Printer,
    chunk: &FetchedChunk,
    end: Offset,
    mut write: impl FnMut(&[u8]) -> io::Result<()>,
) -> io::Result<()> {
    let mut lines = Vec::new();
    for record in &chunk.records {
        if printer.left == 0 || record.offset >= end {
            break;
        }
        // Nothing is committed, so reading goes on while the registry is away.
        printer.render(chunk.partition, record, &mut lines).await;
        if lines.len() >= WRITE_SIZE {
            write(&lines)?;
            lines.clear();
        }
    }
    if lines.is_empty() { Ok(()) } else { write(&lines) }
}
