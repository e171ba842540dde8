//! The storage of a backup's files: a directory or a bucket.
//!
//! File names are relative to the backup, with `/` between folders. Every call blocks.

mod bucket;
mod directory;
mod lease;

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::io::{self, ErrorKind, Read};
use std::path::{Path, PathBuf};

use self::bucket::InBucket;
use self::directory::Directory;
use super::buffers::Buffers;
use super::{Error, Result};
use crate::net::bucket::{BucketSettings, Interrupt};
use crate::types::Uuid;

/// The folder of the data files.
pub(super) const DATA: &str = "data";
/// The names of the lock file and the lock folder in a backup's top folder.
pub(super) const LOCK_NAMES: [&str; 2] = [directory::LOCK, lease::FOLDER];

#[derive(Debug, Clone)]
pub enum Location {
    Directory(PathBuf),
    /// A directory inside a cluster's tiered storage folder. It can be opened only while that folder has the marker
    /// file `identity/ID` with this id.
    Marked(PathBuf, Uuid),
    Bucket(Box<BucketSettings>, Interrupt),
}

impl Location {
    /// Creates the backup's directory if it is missing. Does nothing for other kinds of location.
    pub(super) fn create(&self) -> Result<()> {
        if let Self::Directory(path) = self { directory::create(path) } else { Ok(()) }
    }

    /// Makes a directory location require the marker file `identity/{mark}` in its parent, so that nothing is written
    /// to the bare mount point of an unmounted volume.
    pub(super) fn beside(self, mark: Uuid) -> Self {
        match self {
            Self::Directory(path) => Self::Marked(path, mark),
            other => other,
        }
    }

    pub(super) fn child(&self, name: &str) -> Self {
        match self {
            Self::Directory(path) | Self::Marked(path, _) => Self::Directory(path.join(name)),
            Self::Bucket(settings, interrupt) => {
                let mut settings = settings.clone();
                settings.url = settings.url.child(name);
                Self::Bucket(settings, interrupt.clone())
            }
        }
    }

    /// The parent location, and this location's name within it.
    pub(super) fn parent(&self) -> Option<(Self, String)> {
        match self {
            Self::Directory(path) | Self::Marked(path, _) => {
                let path = path.canonicalize().unwrap_or_else(|_| path.clone());
                Some((
                    Self::Directory(path.parent()?.to_owned()),
                    path.file_name()?.to_str()?.to_owned(),
                ))
            }
            Self::Bucket(settings, interrupt) => {
                let mut settings = settings.clone();
                let (url, name) = settings.url.parent()?;
                settings.url = url;
                Some((Self::Bucket(settings, interrupt.clone()), name))
            }
        }
    }

    pub(super) fn open(&self) -> Result<Box<dyn Medium>> {
        Ok(match self {
            Self::Directory(path) => Box::new(Directory::open(path)?),
            Self::Marked(path, mark) => Box::new(Directory::beside(path, *mark)?),
            Self::Bucket(settings, interrupt) => Box::new(InBucket::open(settings, interrupt)?),
        })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    /// A shared lock, which can be taken without write permission.
    Read,
    Write,
}

pub(super) trait Medium: Debug {
    /// The directory or the URL, for messages.
    fn root(&self) -> &Path;
    /// Locks the backup until the medium is dropped.
    fn lock(&mut self, access: Access) -> Result<()>;
    /// Lists the entries of `folder`; `""` is the top folder. Any other folder that is missing counts as empty.
    fn names(&self, folder: &str) -> Result<BTreeSet<String>>;
    /// Reads a whole file. A missing file is reported as `Error::Damaged`.
    fn read(&self, name: &str) -> Result<Vec<u8>>;
    /// Replaces the file `name` atomically and durably. `draft` is the name of a temporary file, if one is needed.
    fn replace(&self, name: &str, draft: &str, bytes: Vec<u8>) -> Result<()>;
    /// Removes the files `names` from `folder`, and the folder itself if it is then empty.
    fn remove(&self, folder: &str, names: &[String]) -> Result<()>;

    /// The size of a data file in bytes, or `None` if the file is missing.
    fn size(&self, name: &str) -> Result<Option<u64>>;
    /// Opens a data file, and returns a reader and the file's size. Convert the reader's errors
    /// with [`read_error`].
    fn open(&self, name: &str) -> Result<(Box<dyn Read>, u64)>;
    /// The number at which the data files of a new generation (one backup run) start: 0 in a directory, random in a
    /// bucket.
    fn first_number(&self) -> u32;
    /// Appends to a data file. The first append creates the file.
    fn append(&self, name: &str, bytes: &[u8]) -> Result<()>;
    /// Returns true if more can be appended to the data file `name`, which has `size` bytes so far.
    fn takes_more(&self, name: &str, size: u64) -> bool;

    /// Sets the memory limits for appended data that is not yet stored.
    fn set_buffers(&mut self, _buffers: Buffers) {}
    /// Whether a write can still take effect after it has failed, or after its process has ended.
    fn has_late_writes(&self) -> bool {
        false
    }
    fn create_folder(&self, _folder: &str) -> Result<()> {
        Ok(())
    }
    /// Finishes all appends, and waits until the `needed` data files are written. Other data files may be lost.
    fn end_appends(&self, _needed: &[String]) -> Result<()> {
        Ok(())
    }
    /// Makes files and folders durable.
    fn sync(&self, _names: &[String]) -> Result<()> {
        Ok(())
    }
    /// Makes the directory entry of a new backup durable.
    fn sync_root(&self) {}
}

/// Classifies a read error. Denied access and an unreachable store are plain failures; anything else, such as a
/// missing file, means that the backup is damaged.
pub(super) fn read_error(path: &Path, error: io::Error) -> Error {
    match error.kind() {
        ErrorKind::NotFound => Error::damaged(path, "it is missing"),
        ErrorKind::PermissionDenied | ErrorKind::NotConnected => Error::io("read", path)(error),
        _ => Error::damaged(path, error),
    }
}

/// The error message for a lock of kind `wanted` that conflicts with another command's lock.
fn in_use(root: &Path, wanted: Access) -> String {
    let root = root.display();
    match wanted {
        Access::Read => format!("a backup is writing to {root}; wait for it or stop it"),
        Access::Write => format!("{root} is in use by another backup, restore or verification"),
    }
}
