//! Room in the metadata directory for a start on a full disk: a file that takes space and is given up when there is none.
//!
//! Brokers refuse clients long before a disk is full (`log.dirs.min.free`), but others may write there too. The log store
//! cannot be opened without some space, and nobody could free any by deleting topics without it. A running node does
//! not need the reserve: see `store::database::overflow`.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::fs::{FallocateFlags, fallocate, statvfs};

use crate::types::log::{info, warn};
use crate::types::tasks;

const FILE: &str = "reserve";
const SIZE: u64 = 16 << 20;
/// A disk with less free space than this keeps it for better things.
const FREE_MIN: u64 = 4 * SIZE;
const INODES_MIN: u64 = 16;
const RETRY: Duration = Duration::from_secs(30);

/// Bytes that this process may still use. A file system that reports no size has room for anything.
pub(super) fn free(directory: &Path) -> io::Result<u64> {
    let space = statvfs(directory)?;
    Ok(if space.f_blocks == 0 { u64::MAX } else { space.f_bavail.saturating_mul(space.f_frsize) })
}

/// Whether a start may fail to create its files, whatever their size.
pub(super) fn lacks_inodes(directory: &Path) -> bool {
    statvfs(directory).is_ok_and(|space| space.f_files > 0 && space.f_favail < INODES_MIN)
}

/// Whether the disk or the quota had no room.
pub(super) fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Gives the reserve up. False when there is none.
pub(super) fn release(directory: &Path) -> io::Result<bool> {
    // XFS frees the blocks of a removed file in the background, but those of a truncated file at once.
    let path = directory.join(FILE);
    match File::options().write(true).truncate(true).open(&path).and_then(|_| fs::remove_file(&path)) {
        Ok(()) => {
            let path = directory.display();
            warn!(%path, "metadata disk is full; starting on reserved space");
            Ok(true)
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

/// Makes the reserve as soon as there is plenty of space, and ends then. At once in almost every start.
pub(super) async fn keep(directory: PathBuf) {
    loop {
        let path = directory.clone();
        match tasks::spawn_blocking(move || make(&path)).await {
            Ok(Ok(true)) => return,
            Ok(Ok(false)) => {}
            Ok(Err(error)) => {
                info!(%error, "cannot reserve space on the metadata disk");
                return;
            }
            Err(_) => return,
        }
        tasks::sleep(RETRY).await;
    }
}

/// False where there is too little space for now.
fn make(directory: &Path) -> io::Result<bool> {
    let path = directory.join(FILE);
    if fs::metadata(&path).is_ok_and(|reserve| reserve.len() == SIZE) {
        return Ok(true);
    }
    if free(directory)? < FREE_MIN || lacks_inodes(directory) {
        return Ok(false);
    }
    let file = File::create(&path)?;
    if let Err(error) = fallocate(&file, FallocateFlags::empty(), 0, SIZE) {
        fs::remove_file(&path)?;
        return Err(error.into());
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(target_os = "linux")]
    fn a_file_system_without_a_size_has_room() {
        assert_eq!(free(Path::new("/proc")).expect("it exists"), u64::MAX);
    }

    #[test]
    fn the_reserve_takes_space_until_it_is_given_up() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path();
        assert!(!release(path).expect("nothing to remove"));
        assert!(make(path).expect("there is space"));
        assert!(make(path).expect("it is there"));
        let blocks = std::os::unix::fs::MetadataExt::blocks(
            &fs::metadata(path.join(FILE)).expect("it is there"),
        );
        assert!(blocks * 512 >= SIZE, "not a sparse file: {blocks} blocks");
        assert!(release(path).expect("removed"));
        assert!(!path.join(FILE).exists());
    }
}
