//! Objects under one prefix of a bucket in S3, a compatible store, GCS or Azure (`docs/buckets.md`).
//!
//! ```text
//! settings --> providers (object_store: signatures, retries) --> http (connections, TLS, failures)
//! node: the settings of a broker --> store: a bucket or a directory, for tiered storage
//! ```
//! Invariants: every request is idempotent, credentials come only from where the settings say, and no error has a key.

#![cfg_attr(not(feature = "simulation"), allow(unreachable_pub))]

mod directory;
mod http;
mod node;
mod providers;
mod settings;
#[cfg(test)]
mod settings_test;
#[cfg(feature = "simulation")]
pub mod simulated;
mod store;

use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use object_store::path::Path;
use object_store::{GetOptions, ObjectMeta, ObjectStore, PutOptions};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::JoinHandle;

use self::http::Problem;
pub(crate) use self::node::file_path;
pub(crate) use self::settings::{BucketSettings, BucketUrl, CREDENTIALS};
#[cfg(feature = "simulation")]
pub use self::store::Answer;
pub(crate) use self::store::Location;
pub use self::store::Store;
use super::BoxFuture;
use crate::types::TimestampMs;
use crate::types::tasks::boxed;

/// Between two looks at an [`Interrupt`].
const INTERRUPT_POLL: Duration = Duration::from_millis(50);

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("the object does not exist")]
    Missing,
    /// Says nothing about the objects.
    #[error("{0}")]
    Failed(String),
}

type Result<T> = std::result::Result<T, Error>;

impl From<object_store::Error> for Error {
    fn from(error: object_store::Error) -> Self {
        match (Problem::cause_of(&error), &error) {
            (Some(problem), _) => Self::Failed(problem.to_string()),
            (None, object_store::Error::NotFound { .. }) => Self::Missing,
            (None, _) => Self::Failed(format!(
                "{:.400}; check the URL and {}",
                error.to_string(),
                settings::ENDPOINT
            )),
        }
    }
}

#[derive(Debug)]
pub struct Entry {
    /// Relative to the listed folder.
    pub name: String,
    pub size: u64,
    /// By the store's clock.
    pub modified_ms: TimestampMs,
}

/// The requests. Names are relative to the prefix, with `/` between folders.
#[derive(Clone)]
pub(crate) struct Objects {
    store: Arc<dyn ObjectStore>,
    prefix: Path,
}

impl Objects {
    /// Reads key files and trust stores, and sends nothing.
    fn open(settings: &BucketSettings) -> std::result::Result<Self, String> {
        let store = providers::connect(settings, &|name| std::env::var(name).ok())?;
        Ok(Self { store, prefix: settings.url.prefix.clone() })
    }

    fn path(&self, name: &str) -> Path {
        self.prefix.parts().chain(Path::from(name).parts()).collect()
    }

    /// Replaces the whole object, or nothing.
    pub(crate) async fn put(&self, name: &str, bytes: Bytes) -> Result<()> {
        self.store.put_opts(&self.path(name), bytes.into(), PutOptions::default()).await?;
        Ok(())
    }

    pub(crate) async fn get(&self, name: &str, range: Option<Range<u64>>) -> Result<Bytes> {
        let options = GetOptions { range: range.map(Into::into), ..GetOptions::default() };
        Ok(self.store.get_opts(&self.path(name), options).await?.bytes().await?)
    }

    /// All objects below `folder`.
    pub(crate) async fn list(&self, folder: &str) -> Result<Vec<Entry>> {
        let folder = self.path(folder);
        let found: Vec<ObjectMeta> = self.store.list(Some(&folder)).try_collect().await?;
        let entry = |it: ObjectMeta| {
            let (size, modified_ms) = (it.size, it.last_modified.timestamp_millis());
            Some(Entry { name: relative(&it.location, &folder)?, size, modified_ms })
        };
        Ok(found.into_iter().filter_map(entry).collect())
    }

    /// The objects and folders directly in `folder`.
    pub(crate) async fn children(&self, folder: &str) -> Result<Vec<String>> {
        let folder = self.path(folder);
        let found = self.store.list_with_delimiter(Some(&folder)).await?;
        let paths = found.objects.iter().map(|it| &it.location).chain(&found.common_prefixes);
        Ok(paths.filter_map(|it| relative(it, &folder)).collect())
    }

    /// An object that does not exist is no error.
    pub(crate) async fn delete(&self, names: &[String]) -> Result<()> {
        let paths: Vec<_> = names.iter().map(|name| Ok(self.path(name))).collect();
        let mut results = self.store.delete_stream(stream::iter(paths).boxed());
        while let Some(result) = results.next().await {
            match result.map_err(Error::from) {
                Ok(_) | Err(Error::Missing) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

/// `None` for the empty object with which consoles mark a folder.
fn relative(path: &Path, folder: &Path) -> Option<String> {
    let rest: Path = path.prefix_match(folder)?.collect();
    Some(String::from(rest)).filter(|it| !it.is_empty())
}

/// Once it is raised, requests are no longer sent or waited for.
#[derive(Debug, Clone, Default)]
pub(crate) struct Interrupt(Arc<AtomicBool>);

impl Interrupt {
    pub(crate) fn raise(&self) {
        self.0.store(true, Ordering::SeqCst);
    }

    fn check(&self) -> Result<()> {
        match self.0.load(Ordering::SeqCst) {
            true => Err(Error::Failed("interrupted".to_owned())),
            false => Ok(()),
        }
    }
}

/// Runs requests on a thread of its own, for callers that block.
pub(crate) struct Bucket {
    objects: Objects,
    interrupt: Interrupt,
    handle: Handle,
    runtime: Option<Runtime>,
}

impl Bucket {
    /// Reads key files and trust stores, and sends nothing.
    pub(crate) fn open(
        settings: &BucketSettings,
        interrupt: Interrupt,
    ) -> std::result::Result<Self, String> {
        let objects = Objects::open(settings)?;
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("bucket")
            .enable_all()
            .build();
        let runtime = runtime.map_err(|error| format!("cannot start a thread: {error}"))?;
        Ok(Self { objects, interrupt, handle: runtime.handle().clone(), runtime: Some(runtime) })
    }

    pub(crate) fn start<T, F>(&self, requests: impl FnOnce(Objects) -> F) -> Pending<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T>> + Send + 'static,
    {
        self.spawn(Box::pin(requests(self.objects.clone())), self.interrupt.clone())
    }

    /// Runs requests to their end, even after an interrupt. Blocks.
    pub(crate) fn clean_up<F>(&self, requests: impl FnOnce(Objects) -> F) -> Result<()>
    where
        F: Future<Output = Result<()>> + Send + 'static,
    {
        self.spawn(Box::pin(requests(self.objects.clone())), Interrupt::default()).wait()
    }

    fn spawn<T: Send + 'static>(
        &self,
        requests: BoxFuture<'static, Result<T>>,
        interrupt: Interrupt,
    ) -> Pending<T> {
        let ((sender, result), may_begin) = (mpsc::sync_channel(1), interrupt.check());
        let task = self.handle.spawn(boxed(async move {
            let _ = sender.send(match may_begin {
                Ok(()) => requests.await,
                Err(error) => Err(error),
            });
        }));
        Pending { result, task, interrupt }
    }
}

impl Drop for Bucket {
    fn drop(&mut self) {
        // The caller may be a task of another runtime, which must not wait for this one.
        self.runtime.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

impl fmt::Debug for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Bucket").field("prefix", &self.objects.prefix).finish_non_exhaustive()
    }
}

/// Requests in flight. Dropping it abandons them.
#[derive(Debug)]
pub(crate) struct Pending<T> {
    result: mpsc::Receiver<Result<T>>,
    task: JoinHandle<()>,
    interrupt: Interrupt,
}

impl<T> Pending<T> {
    /// Blocks.
    pub(crate) fn wait(self) -> Result<T> {
        loop {
            match self.result.recv_timeout(INTERRUPT_POLL) {
                Ok(result) => return result,
                Err(RecvTimeoutError::Timeout) => self.interrupt.check()?,
                Err(RecvTimeoutError::Disconnected) => {
                    return Err(Error::Failed("the bucket is closed".to_owned()));
                }
            }
        }
    }
}

impl<T> Drop for Pending<T> {
    fn drop(&mut self) {
        self.task.abort();
    }
}
