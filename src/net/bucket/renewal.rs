//! Replaces a bucket's client when a file with its credentials or TLS stores changes.
//!
//! Invariant: while a changed file is invalid, the previous client stays in use, and its errors
//! name the file.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use object_store::ObjectStore;
use parking_lot::Mutex;
use tokio::task::spawn_blocking;
use xxhash_rust::xxh3::xxh3_64;

use super::{BucketSettings, Error, Result, providers};
use crate::BoxFuture;
use crate::types::log::{info, warn};
use crate::types::time;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

type Client = Arc<dyn ObjectStore>;
/// The content hash of each watched file. `None` if the file cannot be read.
type Hashes = Vec<Option<u64>>;

pub(super) struct Renewing {
    settings: BucketSettings,
    has_connected: Arc<AtomicBool>,
    files: Vec<String>,
    /// The content hashes of `files`. Locked throughout a reload, so that an earlier reload cannot
    /// overwrite a later one.
    hashes: Mutex<Hashes>,
    current: Mutex<Current>,
}

struct Current {
    client: Client,
    checked_at: Instant,
    /// The error of the last attempt to rebuild the bucket client from its credential and TLS files, if it failed.
    problem: Option<String>,
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok()
}

fn hash(files: &[String]) -> Hashes {
    files.iter().map(|path| Some(xxh3_64(&std::fs::read(path).ok()?))).collect()
}

impl Renewing {
    /// Creates the client from the credential and TLS files. Sends no request.
    pub(super) fn open(settings: &BucketSettings) -> std::result::Result<Arc<Self>, String> {
        let mut files = providers::files(settings, &variable);
        // A pipe can be read only once.
        files.retain(|path| std::path::Path::new(path).is_file());
        let (hashes, has_connected) = (Mutex::new(hash(&files)), Arc::default());
        let client = providers::connect(settings, &variable, &has_connected)?;
        let current = Mutex::new(Current { client, checked_at: time::now(), problem: None });
        Ok(Arc::new(Self { settings: settings.clone(), has_connected, files, hashes, current }))
    }

    /// Runs `requests` with the current client. If they fail and the credentials have since been
    /// replaced, runs them once more with the new client.
    pub(super) async fn run<'a, T>(
        self: &Arc<Self>,
        requests: impl Fn(Client) -> BoxFuture<'a, Result<T>>,
    ) -> Result<T> {
        let client = self.client(CHECK_INTERVAL).await;
        let reason = match requests(client.clone()).await {
            Err(Error::Failed(reason)) => reason,
            other => return other,
        };
        let latest = self.client(Duration::ZERO).await;
        if !Arc::ptr_eq(&client, &latest) {
            return requests(latest).await;
        }
        Err(Error::Failed(match &self.current.lock().problem {
            Some(problem) => format!("{reason}; a changed file was not loaded: {problem}"),
            None => reason,
        }))
    }

    async fn client(self: &Arc<Self>, age_max: Duration) -> Client {
        let checked_at = self.current.lock().checked_at;
        if !self.files.is_empty() && time::now() >= checked_at + age_max {
            self.current.lock().checked_at = time::now();
            let this = self.clone();
            // It fails only while the runtime shuts down.
            let _ = spawn_blocking(move || this.reload()).await;
        }
        self.current.lock().client.clone()
    }

    fn reload(&self) {
        let mut hashes = self.hashes.lock();
        let has_changed = std::mem::replace(&mut *hashes, hash(&self.files)) != *hashes;
        if !has_changed && self.current.lock().problem.is_none() {
            return;
        }
        let loaded = providers::connect(&self.settings, &variable, &self.has_connected);
        let mut current = self.current.lock();
        match loaded {
            Ok(client) => {
                info!("reloaded the bucket's credentials and TLS stores");
                (current.client, current.problem) = (client, None);
            }
            Err(error) => {
                if has_changed {
                    warn!(error, "cannot reload the bucket's credentials and TLS stores");
                }
                current.problem = Some(error);
            }
        }
    }
}
