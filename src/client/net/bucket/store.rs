//! What tiered storage needs of a bucket or a directory.

use std::fmt;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;

use super::directory::Directory;
use super::{BucketSettings, Entry, Error, Objects};
use crate::net::BoxFuture;

/// The answer to a request. After a failure or a drop, the request may still take effect.
pub type Answer<'a, T> = BoxFuture<'a, Result<T, Error>>;

/// Names have `/` between folders.
pub trait Store: Send + Sync {
    /// Stores the whole object durably, or nothing.
    fn put<'a>(&'a self, name: &'a str, bytes: Bytes) -> Answer<'a, ()>;
    /// As `put`. A store that can be replaced under its URL, as a mount can, writes only to the one that has `_mark`.
    fn put_beside<'a>(&'a self, _mark: &'a str, name: &'a str, bytes: Bytes) -> Answer<'a, ()> {
        self.put(name, bytes)
    }
    /// A range beyond the end of the object fails, or gives fewer bytes.
    fn get<'a>(&'a self, name: &'a str, range: Option<Range<u64>>) -> Answer<'a, Bytes>;
    /// All objects below the folder.
    fn list<'a>(&'a self, folder: &'a str) -> Answer<'a, Vec<Entry>>;
    /// As `list`, but it fails where `put_beside` would.
    fn list_beside<'a>(&'a self, _mark: &'a str, folder: &'a str) -> Answer<'a, Vec<Entry>> {
        self.list(folder)
    }

    /// An object that does not exist is no error.
    fn delete<'a>(&'a self, names: &'a [String]) -> Answer<'a, ()>;
}

#[derive(Debug, Clone)]
pub enum Location {
    Bucket(Box<BucketSettings>),
    Directory(PathBuf),
}

impl Location {
    /// Reads key files and trust stores, and sends nothing.
    pub fn open(&self) -> Result<Arc<dyn Store>, String> {
        #[cfg(feature = "simulation")]
        if let Some(store) = super::simulated::installed() {
            return Ok(store);
        }
        Ok(match self {
            Self::Bucket(settings) => Arc::new(Objects::open(settings)?),
            Self::Directory(path) => Arc::new(Directory::new(path)),
        })
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Bucket(settings) => settings.url.fmt(f),
            Self::Directory(path) => write!(f, "file://{}", path.display()),
        }
    }
}

impl Store for Objects {
    fn put<'a>(&'a self, name: &'a str, bytes: Bytes) -> Answer<'a, ()> {
        Box::pin(Self::put(self, name, bytes))
    }

    fn get<'a>(&'a self, name: &'a str, range: Option<Range<u64>>) -> Answer<'a, Bytes> {
        Box::pin(Self::get(self, name, range))
    }

    fn list<'a>(&'a self, folder: &'a str) -> Answer<'a, Vec<Entry>> {
        Box::pin(Self::list(self, folder))
    }

    fn delete<'a>(&'a self, names: &'a [String]) -> Answer<'a, ()> {
        Box::pin(Self::delete(self, names))
    }
}
