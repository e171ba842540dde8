//! The object store interface of tiered storage, implemented by buckets and directories.

use std::fmt;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;

use super::directory::Directory;
use super::{BucketSettings, Entry, Error, Objects};
use crate::BoxFuture;

/// The future result of a store request. The request may still take effect after it fails or the future is dropped.
pub type Answer<'a, T> = BoxFuture<'a, Result<T, Error>>;

/// An object store. Object names use `/` between folders.
pub trait Store: Send + Sync {
    /// Stores the object atomically and durably.
    fn put<'a>(&'a self, name: &'a str, bytes: Bytes) -> Answer<'a, ()>;
    /// Like `put`, but guards against storage that was replaced under the same URL, such as a directory that was
    /// unmounted. A store to which that can happen writes only if it contains the marker object `_mark`.
    fn put_beside<'a>(&'a self, _mark: &'a str, name: &'a str, bytes: Bytes) -> Answer<'a, ()> {
        self.put(name, bytes)
    }
    /// Reads an object, or a byte range of it. A range that extends past the end either fails or returns fewer bytes.
    fn get<'a>(&'a self, name: &'a str, range: Option<Range<u64>>) -> Answer<'a, Bytes>;
    /// Lists all objects under `folder`, recursively.
    fn list<'a>(&'a self, folder: &'a str) -> Answer<'a, Vec<Entry>>;
    /// Like `list`, but guards against storage that was replaced under the same URL, such as a directory that was
    /// unmounted. A store to which that can happen fails unless it contains the marker object `_mark`.
    fn list_beside<'a>(&'a self, _mark: &'a str, folder: &'a str) -> Answer<'a, Vec<Entry>> {
        self.list(folder)
    }

    /// Deletes the named objects, ignoring any that do not exist.
    fn delete<'a>(&'a self, names: &'a [String]) -> Answer<'a, ()>;
}

#[derive(Debug, Clone)]
pub enum Location {
    Bucket(Box<BucketSettings>),
    Directory(PathBuf),
}

impl Location {
    /// Opens the store. Reads key files and trust stores, but sends no request.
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
