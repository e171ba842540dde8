//! TLS for listeners and clients, configured by Kafka's `ssl.*` settings.
//!
//! ```text
//! settings -> stores (PEM, PKCS#12, JKS) -> context (rustls, signer, verifier) -> handshake -> session
//!               ^ reload watches their files, and rotation replaces them
//! ```
//! Invariant: an invalid setting or store is an error that names the key. It never results in plaintext, and no error or
//! `Debug` output contains a password or a key.

mod algorithms;
mod asn1;
#[cfg(test)]
mod authority_test;
mod certificate;
mod chain;
mod context;
mod expiry;
mod failure;
#[cfg(any(test, feature = "testing", fuzzing))]
pub mod fuzz;
mod handshake;
#[cfg(test)]
mod handshake_test;
mod host;
mod key_exchange;
#[cfg(test)]
mod matrix_test;
mod metrics;
mod presented;
mod principal;
mod read_ahead;
mod refusal;
mod reload;
mod rotation;
mod session;
mod settings;
mod signature;
mod signer;
mod stores;
mod system;
#[cfg(test)]
mod system_test;
mod verifier;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use arc_swap::ArcSwap;
use parking_lot::Mutex;

use self::context::Context;
pub use self::expiry::Expiry;
pub(super) use self::handshake::off_thread;
pub use self::metrics::Metrics;
pub use self::presented::Presented;
pub use self::reload::watch_stores;
pub(crate) use self::session::Session;
pub use self::settings::{Settings, Usage, asks_for_tls};
pub use self::stores::inline::inline_stores;
use super::LogLimit;

/// The TLS state of one listener or client. New connections use the stores that were loaded last.
pub struct Tls {
    /// The static TLS settings, without dynamic overrides.
    settings: Settings,
    /// The settings that should be in effect. Locked while stores are loaded, so that an earlier
    /// load cannot overwrite a later one.
    wanted: Mutex<Wanted>,
    context: ArcSwap<Context>,
    metrics: Metrics,
    warnings: LogLimit,
}

/// The TLS settings with dynamic store overrides applied, and whether those stores have been loaded.
struct Wanted {
    settings: Settings,
    is_loaded: bool,
}

impl Tls {
    /// Reads and validates the key and trust stores. Blocks.
    pub fn load(settings: Settings, metrics: Metrics) -> Result<Arc<Self>, String> {
        Self::load_rotated(settings, &BTreeMap::new(), metrics)
    }

    /// Like [`Tls::load`], but stores named in the broker's `dynamic` settings replace the static
    /// ones, which are then not read.
    pub fn load_rotated(
        settings: Settings,
        dynamic: &BTreeMap<String, String>,
        metrics: Metrics,
    ) -> Result<Arc<Self>, String> {
        let rotated = settings.with_stores(dynamic);
        let context = ArcSwap::from_pointee(Context::load(&rotated)?);
        let wanted = Mutex::new(Wanted { settings: rotated, is_loaded: true });
        let tls = Self { settings, wanted, context, metrics, warnings: LogLimit::default() };
        tls.report_loaded();
        Ok(Arc::new(tls))
    }

    /// Returns warnings about configured protocols and cipher suites that are unsupported and therefore not offered.
    pub fn notes(&self) -> Vec<String> {
        self.context.load().notes.clone()
    }
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls").field("name", &self.settings.name).finish_non_exhaustive()
    }
}
