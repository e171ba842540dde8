//! The read-only client of a schema registry with Confluent's REST API: an outside one, or the cluster's own.
//!
//! One schema at a time is downloaded and compiled, on a thread that exists only for that long.

mod cache;
mod download;
#[cfg(test)]
mod registry_test;
mod rest;
mod selector;
mod settings;

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kontiki_schemas::registry::{Call, Failure};
use parking_lot::Mutex;
use tokio::sync::oneshot;

pub(super) use self::cache::Asker;
use self::cache::{Cache, Outcome};
pub(super) use self::download::{Downloaded, id_path};
use self::download::{download, subject_path};
pub use self::rest::RestReader;
pub use self::selector::Selector;
pub use self::settings::RegistrySettings;
use super::compiled::Compiled;
use super::limits::Budget;
use super::wire::SchemaId;
use super::{Error, Result, STACK_SIZE};
use crate::types::time;

/// How long a registry outage is still reported if no further lookup takes place.
const OUTAGE_LIFETIME: Duration = Duration::from_mins(5);

/// The timeout for loading one schema and its references from the built-in registry. It is long enough to outlast a
/// failover.
const BUILT_IN_TIMEOUT: Duration = Duration::from_secs(10);

/// A function that sends a request to the built-in registry. It blocks, and is called on a thread without an async
/// runtime.
type Ask = Box<dyn Fn(Call) -> Result<String, Failure> + Send + Sync>;

enum Origin {
    Outside(Box<RegistrySettings>),
    BuiltIn(Ask),
}

impl Origin {
    fn timeout(&self) -> Duration {
        match self {
            Self::Outside(settings) => settings.timeout,
            Self::BuiltIn(_) => BUILT_IN_TIMEOUT,
        }
    }

    fn timed_out(&self) -> Error {
        let ms = self.timeout().as_millis();
        Error::unavailable(format!("the schema registry timed out after {ms} ms"))
    }
}

impl fmt::Debug for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Outside(settings) => settings.fmt(f),
            Self::BuiltIn(_) => f.write_str("BuiltIn"),
        }
    }
}

#[derive(Debug)]
pub struct Registry {
    origin: Origin,
    cache: Mutex<Cache>,
    outage: Mutex<Option<(Error, Instant)>>,
    /// The index of the registry server to try first. The download thread holds this lock, so a second download
    /// cannot start even if the first caller is cancelled.
    server: Arc<tokio::sync::Mutex<usize>>,
}

impl Registry {
    pub fn new(settings: RegistrySettings) -> Arc<Self> {
        Self::of(Origin::Outside(settings.into()))
    }

    pub fn built_in(ask: Ask) -> Arc<Self> {
        Self::of(Origin::BuiltIn(ask))
    }

    fn of(origin: Origin) -> Arc<Self> {
        Arc::new(Self {
            origin,
            cache: Mutex::default(),
            outage: Mutex::default(),
            server: Arc::default(),
        })
    }

    /// The error of the last lookup, if that lookup was recent and found the registry unavailable.
    pub fn outage(&self) -> Option<Error> {
        let (error, at) = self.outage.lock().clone()?;
        (time::now() < at + OUTAGE_LIFETIME).then_some(error)
    }

    pub(super) async fn schema(self: &Arc<Self>, id: SchemaId, asker: Asker) -> Outcome {
        if let Some(outcome) = self.cached(id, asker) {
            return outcome;
        }
        let load = move |this: &Self, server: &mut usize| {
            this.cached(id, asker).unwrap_or_else(|| this.load(id, asker, server))
        };
        Box::pin(self.in_turn(load)).await
    }

    /// Downloads the schema that `selector` names, bypassing the cache. Returns its id and its text.
    pub(super) async fn select(self: &Arc<Self>, selector: &Selector) -> Result<(u32, Downloaded)> {
        let (id, path) = match selector {
            Selector::Id(id) => (Some(*id), id_path(SchemaId::Number(*id))),
            Selector::Subject { name, version } => (None, subject_path(name, *version)?),
        };
        let found = self.in_turn(move |this, server| download(&this.origin, server, &path)).await?;
        Ok((id.or(found.id).ok_or_else(|| Error::invalid("the response has no id"))?, found))
    }

    fn cached(&self, id: SchemaId, asker: Asker) -> Option<Outcome> {
        self.cache.lock().find(id, asker, time::now())
    }

    fn load(&self, id: SchemaId, asker: Asker, server: &mut usize) -> Outcome {
        let (started, mut budget) = (time::now(), Budget::default());
        let outcome = download(&self.origin, server, &id_path(id))
            .and_then(|found| Compiled::new(found.format, &found.sources, &mut budget))
            .map(Arc::new);
        let (mut cache, now) = (self.cache.lock(), time::now());
        if let Err(error) = &outcome {
            cache.on_failure(asker, error, started, now, self.origin.timeout());
        }
        cache.insert(id, outcome.clone(), budget.spent, now);
        outcome
    }

    async fn in_turn<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self, &mut usize) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let this = self.clone();
        let outcome = async move {
            let mut server = this.server.clone().lock_owned().await;
            let (sender, receiver) = oneshot::channel();
            let thread = std::thread::Builder::new().name("schema-registry".to_owned());
            let run = move || _ = sender.send(work(&this, &mut server));
            thread.stack_size(STACK_SIZE).spawn(run).map_err(Error::unavailable)?;
            receiver.await.map_err(Error::unavailable)?
        };
        let outcome = tokio::time::timeout(self.origin.timeout(), outcome).await;
        let outcome = outcome.unwrap_or_else(|_| Err(self.origin.timed_out()));
        let outage = outcome.as_ref().err().filter(|it| it.is_unavailable());
        *self.outage.lock() = outage.map(|it| (it.clone(), time::now()));
        outcome
    }
}
