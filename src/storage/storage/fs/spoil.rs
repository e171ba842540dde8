//! Files that the disk does not give back, for tests.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use rustix::io::Errno;

/// Nothing of the file can be read until this is dropped.
#[derive(Debug)]
pub(in super::super) struct Spoiled(Arc<File>);

/// Held open, so that none of their inodes becomes another file's.
static SPOILED: Mutex<Vec<Arc<File>>> = Mutex::new(Vec::new());

impl Spoiled {
    pub(in super::super) fn new(path: &Path) -> Self {
        let file = Arc::new(File::open(path).unwrap());
        SPOILED.lock().push(Arc::clone(&file));
        Self(file)
    }
}

impl Drop for Spoiled {
    fn drop(&mut self) {
        SPOILED.lock().retain(|other| !Arc::ptr_eq(other, &self.0));
    }
}

/// Reads `file` by `act`, if it can be read.
pub(super) fn reading<T>(file: &File, act: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    let inode = |file: &File| file.metadata().map(|metadata| (metadata.dev(), metadata.ino()));
    let spoiled = SPOILED.lock().clone();
    for spoiled in spoiled {
        if inode(&spoiled)? == inode(file)? {
            return Err(Errno::IO.into());
        }
    }
    act()
}
