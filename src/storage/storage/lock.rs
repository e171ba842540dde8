//! The lock on a log directory. Kontiki uses `flock` and Kafka a POSIX record lock; on Linux neither sees the other, so
//! both are taken.
//!
//! Invariant: the holder never opens `.lock` a second time, because closing any descriptor releases a record lock.

use std::fs::File;
use std::path::Path;

use rustix::fs::{FlockOperation, fcntl_lock, flock};
use rustix::io::Errno;

use super::log_dir::LOCK;
use super::{Error, Result};

/// Locks `dir` until `file`, its lock file, is closed.
pub(super) fn acquire(dir: &Path, file: &File) -> Result<()> {
    let exclusive = FlockOperation::NonBlockingLockExclusive;
    let record = match fcntl_lock(file, exclusive) {
        // The file is open read-only. A shared lock conflicts with Kafka's too.
        Err(Errno::BADF) => fcntl_lock(file, FlockOperation::NonBlockingLockShared),
        record => record,
    };
    let locked = match record {
        Err(Errno::AGAIN | Errno::ACCESS) => Err(Errno::AGAIN),
        _ => flock(file, exclusive).or_else(|_| {
            // On NFS and BSD the two kinds conflict, even within one process, and one is enough.
            let _ = fcntl_lock(file, FlockOperation::NonBlockingUnlock);
            flock(file, exclusive)
        }),
    };
    locked.map_err(|errno| match errno {
        Errno::AGAIN => Error::Locked { dir: dir.to_path_buf() },
        errno => Error::io("lock", &dir.join(LOCK))(errno.into()),
    })
}
