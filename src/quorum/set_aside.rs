//! Keeps metadata that a node stops using in `meta/set-aside-N`. Nothing there is ever read or deleted.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

const PREFIX: &str = "set-aside-";

/// Moves the entries `names` of the metadata directory, if they exist, into a new `set-aside-N` subdirectory, durably
/// and in order. Returns that subdirectory.
pub(super) fn move_aside(directory: &Path, names: &[&str]) -> io::Result<PathBuf> {
    let mut number = 1;
    let aside = loop {
        let aside = directory.join(format!("{PREFIX}{number}"));
        match fs::create_dir(&aside) {
            Ok(()) => break aside,
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => number += 1,
            Err(error) => return Err(error),
        }
    };
    for name in names {
        match fs::rename(directory.join(name), aside.join(name)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            moved => moved?,
        }
        File::open(&aside)?.sync_all()?;
        File::open(directory)?.sync_all()?;
    }
    Ok(aside)
}

/// Whether metadata was set aside here. Such a node rejoins a cluster and never founds one.
pub(super) fn exists(directory: &Path) -> bool {
    let mut entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.any(|entry| entry.file_name().to_string_lossy().starts_with(PREFIX))
}
