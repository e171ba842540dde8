//! `kontiki log`: what lies in the files of partitions.
//!
//! All but `import` and `replay` read offline and change nothing. They work on Kafka's directories as well as on ours.

mod dump;
mod expiry;
mod import;
mod journal;
mod object;
mod replay;
mod stats;
mod verify;

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};

use super::block_on;
use super::connect::Connect;
use super::error::Failure;
use crate::storage::inspect::is_partition;
use crate::storage::origin::default_log_dir;

/// Inspect, verify and import partition files
#[derive(Debug, Args)]
pub(super) struct LogArgs {
    #[command(flatten)]
    connect: Connect,
    #[command(subcommand)]
    command: LogCommand,
}

#[derive(Debug, Subcommand)]
enum LogCommand {
    /// Print batches, index entries, snapshots, checkpoints, journal entries and tiered objects
    #[command(
        after_help = "Examples:\n  kontiki log dump kontiki-data/node-1/logs/orders-0\n  kontiki log dump kontiki-data/node-1/logs/orders-0/00000000000000000000.log --records --output json"
    )]
    Dump(dump::DumpArgs),
    /// Verify batches, indexes, snapshots and leader epochs
    #[command(
        after_help = "Example:\n  kontiki log verify kontiki-data/node-1/logs\n\nExits with 10 if it finds a problem. Read-only; `kontiki fsck --repair` makes repairs. On a running node, a write in progress can look like a torn batch."
    )]
    Verify(verify::VerifyArgs),
    /// Count records, bytes, codecs, producers and epochs
    #[command(after_help = "Example:\n  kontiki log stats kontiki-data/node-1/logs/orders-0")]
    Stats(stats::StatsArgs),
    /// Copy a partition directory that Kafka or Kontiki wrote into an empty partition of a cluster
    #[command(
        after_help = "Examples:\n  kontiki topic create orders --partitions 1\n  kontiki log import /var/kafka/orders-0\n  kontiki log import /var/kafka/orders-0 --topic archive --partition 3 --dry-run\n\nOffsets, keys, values, headers, timestamps and compression are preserved. Stop the broker that owns the directory first."
    )]
    Import(import::ImportArgs),
    /// Append the committed records of a -stray directory to a partition, at new offsets
    #[command(
        after_help = "Example:\n  kontiki log replay kontiki-data/node-1/logs/orders-0.5f3a-stray --dry-run\n\nKeys, values, headers and timestamps are preserved. Each run appends the records again, so replay only one replica's copy."
    )]
    Replay(replay::ReplayArgs),
}

pub(super) fn run(args: LogArgs) -> Result<(), Failure> {
    match args.command {
        LogCommand::Dump(dump) => dump::run(args.connect.output, &dump),
        LogCommand::Verify(verify) => verify::run(args.connect.output, &verify),
        LogCommand::Stats(stats) => stats::run(args.connect.output, &stats),
        LogCommand::Import(import) => block_on(import::run(args.connect, import)),
        LogCommand::Replay(replay) => block_on(replay::run(args.connect, replay)),
    }
}

/// Refuses a directory that holds those of nodes, as `kontiki dev` makes it: one of them is meant.
pub(super) fn refuse_many_nodes(dir: &Path) -> Result<(), Failure> {
    let entries = dir.read_dir().into_iter().flatten().flatten().map(|entry| entry.path());
    let mut nodes: Vec<String> = entries
        .filter(|path| path.join("meta").is_dir())
        .map(|path| path.display().to_string())
        .collect();
    if nodes.is_empty() {
        return Ok(());
    }
    nodes.sort_unstable();
    let (dir, nodes) = (dir.display(), nodes.join(", "));
    Err(Failure::refused(format!("{dir} holds the data of several nodes: name one of {nodes}")))
}

/// Refuses a path that does not exist. An empty partition has no directory, so that case gets a hint.
fn require_existing(path: &Path) -> Result<(), Failure> {
    // Other errors are reported by the read that follows.
    if path.try_exists().unwrap_or(true) {
        return Ok(());
    }
    let hint = if is_partition(path) {
        "; a partition has a directory only on its replicas, and only after its first record"
    } else {
        ""
    };
    Err(Failure::refused(format!("{} does not exist{hint}", path.display())))
}

/// The partition directories that a path means: itself, or those in it.
fn partitions(path: &Path) -> Result<Vec<PathBuf>, Failure> {
    require_existing(path)?;
    let unreadable = |error| Failure::refused(format!("cannot list {}: {error}", path.display()));
    // So that `.` has a name.
    let path = path.canonicalize().map_err(unreadable)?;
    refuse_many_nodes(&path)?;
    // `node-1` looks like a partition of the topic `node`.
    let is_home = path.join("meta").is_dir();
    if is_home && default_log_dir(&path) != path {
        let problem = "is the data directory of a node: name its log directory, by default";
        let logs = path.join("logs");
        return Err(Failure::refused(format!("{} {problem} {}", path.display(), logs.display())));
    }
    if !is_home && is_partition(&path) {
        return Ok(vec![path]);
    }
    let entries = path.read_dir().map_err(unreadable)?;
    let entries: Result<Vec<PathBuf>, _> =
        entries.map(|entry| entry.map(|entry| entry.path())).collect();
    let mut found = entries.map_err(unreadable)?;
    found.retain(|path| path.is_dir() && is_partition(path));
    found.sort_unstable();
    if found.is_empty() {
        let problem = format!("{} is not a partition directory and contains none", path.display());
        return Err(Failure::refused(problem));
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn directories_of_nodes_are_no_partitions() {
        let root = tempfile::tempdir().unwrap();
        let node = root.path().join("node-1");
        fs::create_dir_all(node.join("meta")).unwrap();
        fs::create_dir_all(node.join("logs/orders-0")).unwrap();
        let refused = |dir: &Path| format!("{:?}", partitions(dir).unwrap_err());
        assert!(refused(root.path()).contains("name one of"), "{}", refused(root.path()));
        assert!(refused(&node).contains("node-1/logs"), "{}", refused(&node));
        assert_eq!(partitions(&node.join("logs")).unwrap().len(), 1);
        assert!(refuse_many_nodes(&node).is_ok());
    }
}
