//! Prepares sled's files at startup: removes the leftovers of an interrupted start, checks access, and compacts the
//! data file, which would otherwise never shrink.
//!
//! Invariant: after a crash at any point, [`prepare`] leaves an ordinary sled database with the same content.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use super::open_sled;
use super::segments::{drop_torn_tail, write_buffer, written_end};
use crate::types::log::{info, warn};

pub(super) const DATA_FILE: &str = "db";
const CONFIG_FILE: &str = "conf";
/// The subdirectory in which the compacted copy of the database is built.
const COPY_DIRECTORY: &str = "compacting";
/// The name that the compacted copy's data file gets in [`COPY_DIRECTORY`] once it is complete and synced.
const COMPLETE_COPY: &str = "complete";
/// The data file is compacted when its size exceeds its live bytes times this factor, plus `SLACK_SIZE`.
const GROWTH_MAX: u64 = 4;
const SLACK_SIZE: u64 = 8 << 20;

/// Makes the directory safe for sled to open.
pub(super) fn prepare(path: &Path) -> io::Result<()> {
    fs::create_dir_all(path)?;
    // sled would take the unfinished file for its newest snapshot.
    for unfinished in snapshots(path, ".generating")? {
        fs::remove_file(&unfinished).map_err(naming(&unfinished))?;
        info!(path = %unfinished.display(), "removed a file left by an interrupted start");
    }
    if path.join(COPY_DIRECTORY).join(COMPLETE_COPY).exists() {
        install_copy(path)?;
    }
    unless_missing(fs::remove_dir_all(path.join(COPY_DIRECTORY)))?;
    let data = path.join(DATA_FILE);
    let checked = File::options().read(true).write(true).open(&data).and_then(|mut file| {
        // sled takes a failed read for the end of its log, and erases what follows.
        io::copy(&mut file, &mut io::sink())?;
        let newest = snapshots(path, "")?.iter().filter_map(|it| snapshot_end(it, "")).max();
        drop_torn_tail(&file, newest.unwrap_or(0))?;
        // The snapshot that sled is about to write must not refer to unsynced data.
        file.sync_data()
    });
    match checked {
        // sled writes its config first, and not atomically.
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            unless_missing(fs::remove_file(path.join(CONFIG_FILE)))
        }
        checked => checked.map_err(naming(&data)),
    }
}

/// Makes a new database durable, and compacts an old one that is mostly dead space.
pub(super) fn finish(database: sled::Db, path: &Path) -> io::Result<sled::Db> {
    let (data, mut live_size) = (File::open(path.join(DATA_FILE))?, 0);
    let mut synced = write_buffer(&database)?;
    data.sync_data()?;
    for name in database.tree_names() {
        for item in &database.open_tree(name)? {
            let (key, value) = item?;
            live_size += (key.len() + value.len()) as u64;
            // Reading may have split or merged a node.
            if write_buffer(&database)? != synced {
                data.sync_data()?;
                synced = written_end(&database);
            }
        }
    }
    if live_size == 0 {
        for new in [path.join(CONFIG_FILE), path.to_owned(), path.join("..")] {
            File::open(new)?.sync_all()?;
        }
    }
    let size = data.metadata()?.len();
    if size <= GROWTH_MAX * live_size + SLACK_SIZE {
        return Ok(database);
    }
    let copy = path.join(COPY_DIRECTORY);
    if let Err(error) = write_copy(&database, &copy) {
        warn!(path = %path.display(), %error, "cannot compact the metadata log; using it as it is");
        unless_missing(fs::remove_dir_all(copy))?;
        return Ok(database);
    }
    drop(database);
    fs::rename(copy.join(DATA_FILE), copy.join(COMPLETE_COPY))?;
    for directory in [&copy, path] {
        File::open(directory)?.sync_all()?;
    }
    install_copy(path)?;
    fs::remove_dir_all(copy)?;
    info!(path = %path.display(), size, live_size, "compacted the metadata log");
    open_sled(path)
}

/// Replaces the data file with the complete compacted copy. The next start repeats this after a crash, because the old
/// file may be unreadable without its snapshot.
fn install_copy(path: &Path) -> io::Result<()> {
    // A snapshot of sled indexes one data file. Without one, sled scans the file.
    snapshots(path, "")?.into_iter().try_for_each(fs::remove_file)?;
    File::open(path)?.sync_all()?;
    fs::rename(path.join(COPY_DIRECTORY).join(COMPLETE_COPY), path.join(DATA_FILE))?;
    File::open(path)?.sync_all()
}

fn write_copy(database: &sled::Db, path: &Path) -> io::Result<()> {
    let copy = open_sled(path)?;
    for name in database.tree_names() {
        let tree = copy.open_tree(&name)?;
        for item in &database.open_tree(name)? {
            let (key, value) = item?;
            tree.insert(key, value)?;
        }
    }
    copy.flush()?;
    drop(copy);
    let is_one_file = fs::read_dir(path.join("blobs"))?.next().is_none();
    if !is_one_file || open_sled(path)?.checksum()? != database.checksum()? {
        return Err(io::Error::other("the copy differs from the original"));
    }
    File::open(path.join(DATA_FILE))?.sync_all()
}

/// Files named as sled names its snapshots: `snap.`, 16 hexadecimal digits, and the suffix.
fn snapshots(path: &Path, suffix: &str) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(path)? {
        found.extend(Some(entry?.path()).filter(|it| snapshot_end(it, suffix).is_some()));
    }
    Ok(found)
}

/// Parses the name of a sled snapshot file. Its digits are the position in sled's log up to which the snapshot reaches.
fn snapshot_end(path: &Path, suffix: &str) -> Option<u64> {
    let digits = path.file_name()?.to_str()?.strip_prefix("snap.")?.strip_suffix(suffix)?;
    u64::from_str_radix(digits, 16).ok().filter(|_| digits.len() == 16)
}

fn unless_missing(removed: io::Result<()>) -> io::Result<()> {
    removed
        .or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

fn naming(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}
