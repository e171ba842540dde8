//! Opens sled, which holds the metadata log.

#[cfg(test)]
mod database_test;
mod files;
mod overflow;
#[cfg(test)]
mod overflow_test;
pub(crate) mod panics;
mod room;
mod segments;
#[cfg(test)]
mod segments_test;
mod staged;

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

pub(super) use self::room::is_full;
pub(super) use self::staged::{Batch, Db, Tree};

use crate::types::time;

/// sled's page cache. It serves only the nodes that are being changed.
const CACHE_SIZE: u64 = 2 << 20;

/// sled reports some damage by an error and some by a panic. Both come back as an error.
pub(crate) fn open_database(path: PathBuf) -> io::Result<Db> {
    files::prepare(&path)?;
    Db::new(panics::guard(&path, || files::finish(open_sled(&path)?, &path))?, &path)
}

fn open_sled(path: &Path) -> io::Result<sled::Db> {
    let config = sled::Config::new().path(path).cache_capacity(CACHE_SIZE).flush_every_ms(None);
    Ok(open_when_free(&config)?)
}

/// The directory's own lock is held, so whoever holds the store's is an earlier life in this process, which is about to
/// let go: the threads of sled end a moment after their last handle.
fn open_when_free(config: &sled::Config) -> sled::Result<sled::Db> {
    const PATIENCE: Duration = Duration::from_secs(10);
    const PAUSE: Duration = Duration::from_millis(5);
    let deadline = time::now() + PATIENCE;
    loop {
        match config.open() {
            // sled hides the kind of the error that it got in a text of its own.
            Err(sled::Error::Io(error)) if error.to_string().contains("could not acquire lock") => {
                if time::now() >= deadline {
                    return Err(io::Error::new(io::ErrorKind::WouldBlock, error).into());
                }
                std::thread::sleep(PAUSE);
            }
            opened => return opened,
        }
    }
}
