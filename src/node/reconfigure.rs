//! Watches the dynamic settings for TLS stores, the thread count, and Kerberos or OAuth credential renewal, and saves
//! them for the next start.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;
use std::{fs, io};

use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use crate::broker::Broker;
use crate::config::Config;
use crate::config::saved::{self, SAVED_SETTINGS, dynamic_threads};
use crate::metadata::config::{IO_THREADS, is_renewal_setting};
use crate::net::tls::Tls;
use crate::quorum::directory::write_durably;
use crate::types::log::warn;
use crate::types::settings::is_listener_store;

const CATCH_UP_POLL: Duration = Duration::from_millis(20);
const SAVE_RETRY: Duration = Duration::from_secs(10);

type Dynamic = BTreeMap<String, String>;

#[derive(Debug)]
pub(super) struct Reconfigurer {
    tls: Vec<Arc<Tls>>,
    metadata_dir: PathBuf,
    /// The dynamic settings that are currently saved on disk for the next start.
    saved: Dynamic,
    static_threads: usize,
    pub(super) running_threads: usize,
}

impl Reconfigurer {
    pub(super) fn new(config: &Config) -> io::Result<Self> {
        let static_threads = config.sizing.data_threads;
        let saved = saved::read(&config.metadata_dir()).map_err(io::Error::other)?;
        Ok(Self {
            tls: config.listeners.tls.all().cloned().collect(),
            metadata_dir: config.metadata_dir(),
            running_threads: dynamic_threads(&saved).unwrap_or(static_threads),
            static_threads,
            saved,
        })
    }

    /// Applies and saves the dynamic settings whenever they change. Runs until the broker stops.
    pub(super) async fn run(mut self, broker: Weak<Broker>) {
        // While metadata is replayed, it can name earlier stores, which other nodes no longer accept.
        let mut settings = loop {
            match broker.upgrade() {
                Some(broker) if broker.readiness().is_ok() => break broker.live_settings(),
                Some(_) => {}
                None => return,
            }
            sleep(CATCH_UP_POLL).await;
        };
        loop {
            let mut wanted = Dynamic::clone(&settings.borrow_and_update());
            wanted.retain(|key, _| {
                key == IO_THREADS || is_listener_store(key) || is_renewal_setting(key)
            });
            let apply = move || (self.apply(wanted), self);
            let Ok((is_saved, this)) = spawn_blocking(apply).await else { return };
            self = this;
            let changed = match is_saved {
                true => settings.changed().await,
                false => timeout(SAVE_RETRY, settings.changed()).await.unwrap_or(Ok(())),
            };
            if changed.is_err() {
                return;
            }
        }
    }

    /// Saves the `wanted` dynamic settings and rotates the TLS stores. Returns false if saving
    /// failed. Blocks on file I/O.
    fn apply(&mut self, wanted: Dynamic) -> bool {
        let saved = if wanted == self.saved { Ok(()) } else { self.save(&wanted) };
        self.tls.iter().for_each(|tls| tls.rotate(&wanted));
        let configured = dynamic_threads(&wanted).unwrap_or(self.static_threads);
        let running = self.running_threads;
        if configured != running && dynamic_threads(&wanted) != dynamic_threads(&self.saved) {
            warn!(running, configured, "{IO_THREADS} takes effect at the next start of this node");
        }
        let removed = self.saved.keys().filter(|key| !wanted.contains_key(*key));
        let changed = wanted.keys().filter(|key| wanted.get(*key) != self.saved.get(*key));
        for key in changed.chain(removed).filter(|key| is_renewal_setting(key)) {
            warn!("{} takes effect at the next start of this node", key.escape_debug());
        }
        match &saved {
            Ok(()) => self.saved = wanted,
            Err(error) => {
                warn!(%error, "cannot save dynamic settings for the next start; retrying")
            }
        }
        saved.is_ok()
    }

    fn save(&self, settings: &Dynamic) -> io::Result<()> {
        // Written even if empty, so that the removal need not be durable.
        write_durably(&self.metadata_dir, SAVED_SETTINGS, &serde_json::to_vec_pretty(settings)?)?;
        if settings.is_empty() {
            fs::remove_file(self.metadata_dir.join(SAVED_SETTINGS))?;
        }
        Ok(())
    }
}
