//! Where a backup's files are kept. Names are relative to the backup, with `/` between folders. Every call blocks.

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
/// What locks leave at the top.
pub(super) const LOCK_NAMES: [&str; 2] = [directory::LOCK, lease::FOLDER];

#[derive(Debug, Clone)]
pub enum Location {
    Directory(PathBuf),
    /// In a cluster's folder of tiered storage. It can be opened only while that folder has this mark.
    Marked(PathBuf, Uuid),
    Bucket(Box<BucketSettings>, Interrupt),
}

impl Location {
    /// Creates a directory that is missing.
    pub(super) fn create(&self) -> Result<()> {
        if let Self::Directory(path) = self { directory::create(path) } else { Ok(()) }
    }

    /// Keeps writes away from the bare mount point of a directory.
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

    /// With its own name there.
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
    /// Shared, and possible without permission to write.
    Read,
    Write,
}

pub(super) trait Medium: Debug {
    /// The directory or the URL, for messages.
    fn root(&self) -> &Path;
    /// Holds until the medium is dropped.
    fn lock(&mut self, access: Access) -> Result<()>;
    /// `""` is the top. Any other folder may be missing.
    fn names(&self, folder: &str) -> Result<BTreeSet<String>>;
    /// A missing file is damage.
    fn read(&self, name: &str) -> Result<Vec<u8>>;
    /// Atomic and durable. `draft` is the name of a temporary file, if one is needed.
    fn replace(&self, name: &str, draft: &str, bytes: Vec<u8>) -> Result<()>;
    /// Files of one folder, and the folder if that empties it.
    fn remove(&self, folder: &str, names: &[String]) -> Result<()>;

    /// Of a data file; `None` if it is missing.
    fn size(&self, name: &str) -> Result<Option<u64>>;
    /// A data file, with its size. Errors of the reader are for [`read_error`].
    fn open(&self, name: &str) -> Result<(Box<dyn Read>, u64)>;
    /// The number of a generation's first data file.
    fn first_number(&self) -> u32;
    /// The first append creates the data file.
    fn append(&self, name: &str, bytes: &[u8]) -> Result<()>;
    /// Whether a data file that has got `size` bytes may get more.
    fn takes_more(&self, name: &str, size: u64) -> bool;

    /// Limits the memory of appends.
    fn set_buffers(&mut self, _buffers: Buffers) {}
    /// Whether a write can still take effect after it has failed, or after its process has ended.
    fn has_late_writes(&self) -> bool {
        false
    }
    fn create_folder(&self, _folder: &str) -> Result<()> {
        Ok(())
    }
    /// Ends all appends. Data files that are not `needed` may be lost.
    fn end_appends(&self, _needed: &[String]) -> Result<()> {
        Ok(())
    }
    /// Makes files and folders durable.
    fn sync(&self, _names: &[String]) -> Result<()> {
        Ok(())
    }
    /// Makes the existence of a new backup durable.
    fn sync_root(&self) {}
}

/// A missing file is damage. One that may not be read, or cannot be reached, is not.
pub(super) fn read_error(path: &Path, error: io::Error) -> Error {
    match error.kind() {
        ErrorKind::NotFound => Error::damaged(path, "it is missing"),
        ErrorKind::PermissionDenied | ErrorKind::NotConnected => Error::io("read", path)(error),
        _ => Error::damaged(path, error),
    }
}

/// The refusal of `wanted`.
fn in_use(root: &Path, wanted: Access) -> String {
    let root = root.display();
    match wanted {
        Access::Read => format!("a backup is writing to {root}; wait for it or stop it"),
        Access::Write => format!("{root} is in use by another backup, restore or verification"),
    }
}
