//! A locked file that is unlocked when it is dropped.
//!
//! Closing the file is not enough: an `flock` lasts while any copy of the descriptor is open, and a child process that
//! another thread is starting has a copy until its `exec`.

use std::fs::File;
use std::ops::Deref;

/// Wraps a file that the caller has locked.
#[derive(Debug)]
pub struct FileLock(pub File);

impl Deref for FileLock {
    type Target = File;

    fn deref(&self) -> &File {
        &self.0
    }
}

impl Drop for FileLock {
    fn drop(&mut self) {
        // If it fails, closing the file unlocks it a moment later.
        let _ = self.0.unlock();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_of_the_descriptor_does_not_keep_the_lock() {
        let named = tempfile::NamedTempFile::new().unwrap();
        let (lock, other) = (FileLock(named.reopen().unwrap()), named.reopen().unwrap());
        lock.try_lock().unwrap();
        let _in_a_child = lock.try_clone().unwrap();
        assert!(other.try_lock().is_err());
        drop(lock);
        other.try_lock().unwrap();
    }
}
