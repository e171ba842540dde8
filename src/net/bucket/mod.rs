//! A client for the objects under one prefix of a bucket in S3, a compatible store, GCS or Azure (`docs/buckets.md`).
//!
//! ```text
//! settings --> renewal (changed files) --> providers (object_store: signatures, retries) --> http --> refusal
//! node: the settings of a broker --> store: a bucket or a directory, for tiered storage
//! ```
//! Invariants: every request is idempotent, credentials come only from where the settings say, and no error has a key.

#![cfg_attr(not(feature = "simulation"), allow(unreachable_pub))]

mod blocking;
mod directory;
mod http;
mod node;
mod providers;
mod refusal;
mod renewal;
mod settings;
#[cfg(test)]
mod settings_test;
#[cfg(feature = "simulation")]
pub mod simulated;
mod store;

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use object_store::path::Path;
use object_store::{GetOptions, ObjectMeta, ObjectStore, PutOptions};

pub use self::blocking::{Bucket, Interrupt, Pending, Runner};
use self::http::Problem;
pub use self::node::file_path;
use self::renewal::Renewing;
pub use self::settings::{BucketSettings, BucketUrl, CREDENTIALS};
#[cfg(feature = "simulation")]
pub use self::store::Answer;
pub use self::store::Location;
pub use self::store::Store;
use crate::types::TimestampMs;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("the object does not exist")]
    Missing,
    /// Any other failure. It does not tell whether the objects exist or were changed.
    #[error("{0}")]
    Failed(String),
}

type Result<T> = std::result::Result<T, Error>;

impl From<object_store::Error> for Error {
    fn from(error: object_store::Error) -> Self {
        match (Problem::cause_of(&error), &error) {
            (Some(problem), _) => Self::Failed(problem.to_string()),
            (None, object_store::Error::NotFound { .. }) => Self::Missing,
            (None, _) => {
                let text = refusal::printable(&error.to_string());
                // The library's type for one refused object of a deletion is private.
                Self::Failed(if text.contains("request failed for key") {
                    format!("{text}; check the permission to delete, and the bucket's retention")
                } else if text.to_ascii_lowercase().contains("token") {
                    format!("{text}; check the credentials")
                } else {
                    format!("{text}; check the URL and {}", settings::ENDPOINT)
                })
            }
        }
    }
}

#[derive(Debug)]
pub struct Entry {
    /// The object's name, relative to the listed folder.
    pub name: String,
    pub size: u64,
    /// The time of the last modification, by the store's clock.
    pub modified_ms: TimestampMs,
}

/// An async client for the objects under one bucket prefix. Names are relative to the prefix, with
/// `/` between folders.
#[derive(Clone)]
pub struct Objects {
    store: Arc<Renewing>,
    prefix: Path,
}

impl Objects {
    /// Creates the bucket client. Reads key files and trust stores, but sends no request.
    fn open(settings: &BucketSettings) -> std::result::Result<Self, String> {
        let store = Renewing::open(settings)?;
        Ok(Self { store, prefix: settings.url.prefix.clone() })
    }

    fn path(&self, name: &str) -> Path {
        self.prefix.parts().chain(Path::from(name).parts()).collect()
    }

    /// Creates or replaces the object atomically.
    pub async fn put(&self, name: &str, bytes: Bytes) -> Result<()> {
        let (path, bytes) = (&self.path(name), &bytes);
        let put = self.store.run(|store| {
            Box::pin(async move {
                Ok(store.put_opts(path, bytes.clone().into(), PutOptions::default()).await?)
            })
        });
        put.await.map(drop)
    }

    pub async fn get(&self, name: &str, range: Option<Range<u64>>) -> Result<Bytes> {
        let options = GetOptions { range: range.map(Into::into), ..GetOptions::default() };
        let (path, options) = (&self.path(name), &options);
        let get = self.store.run(|store| {
            Box::pin(async move { Ok(store.get_opts(path, options.clone()).await?.bytes().await?) })
        });
        get.await
    }

    /// Lists all objects under `folder`, recursively.
    pub async fn list(&self, folder: &str) -> Result<Vec<Entry>> {
        let folder = &self.path(folder);
        let list = self.store.run(|store| {
            Box::pin(async move { Ok(store.list(Some(folder)).try_collect::<Vec<_>>().await?) })
        });
        let found = list.await?;
        let entry = |it: ObjectMeta| {
            let (size, modified_ms) = (it.size, it.last_modified.timestamp_millis());
            Some(Entry { name: relative(&it.location, folder)?, size, modified_ms })
        };
        Ok(found.into_iter().filter_map(entry).collect())
    }

    /// The objects and folders directly in `folder`.
    pub async fn children(&self, folder: &str) -> Result<Vec<String>> {
        let folder = &self.path(folder);
        let list = self.store.run(|store| {
            Box::pin(async move { Ok(store.list_with_delimiter(Some(folder)).await?) })
        });
        let found = list.await?;
        let paths = found.objects.iter().map(|it| &it.location).chain(&found.common_prefixes);
        Ok(paths.filter_map(|it| relative(it, folder)).collect())
    }

    /// Deletes the named objects, ignoring any that do not exist.
    pub async fn delete(&self, names: &[String]) -> Result<()> {
        self.store.run(|store| Box::pin(self.delete_in(store, names))).await
    }

    async fn delete_in(&self, store: Arc<dyn ObjectStore>, names: &[String]) -> Result<()> {
        let paths: Vec<_> = names.iter().map(|name| Ok(self.path(name))).collect();
        let mut results = store.delete_stream(stream::iter(paths).boxed());
        while let Some(result) = results.next().await {
            match result.map_err(Error::from) {
                Ok(_) | Err(Error::Missing) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

/// Returns `path` relative to `folder`. `None` for the empty placeholder object with which cloud
/// consoles mark the folder itself.
fn relative(path: &Path, folder: &Path) -> Option<String> {
    let rest: Path = path.prefix_match(folder)?.collect();
    Some(String::from(rest)).filter(|it| !it.is_empty())
}
