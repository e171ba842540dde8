//! Keeps a listener's signing keys current. A fetched key set replaces the previous one, and a failed fetch keeps it.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use bytes::Bytes;
use hyper::{Request, StatusCode};
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::endpoint::{Endpoint, read_file};
use super::keys::Keys;
use crate::sasl::renewal::{FOREVER, Lease, Renewal, millis, retry_backoff};
use crate::sasl::{Failure, Settings};
use crate::types::log::warn;
use crate::types::time;

pub const JWKS_URL: &str = "sasl.oauthbearer.jwks.endpoint.url";
const REFRESH: &str = "sasl.oauthbearer.jwks.endpoint.refresh.ms";
pub(super) const NO_KEYS: &str =
    "the JWKS has no signing key of type RSA (2048 bits or more), P-256, P-384 or Ed25519";
/// The minimum interval between JWKS fetches that are triggered by unknown key ids.
const ON_DEMAND_SPACING: Duration = Duration::from_secs(2);

pub(super) struct KeyStore {
    keys: Arc<Renewal<Keys>>,
    metrics: Arc<OnceLock<KeyMetrics>>,
}

impl KeyStore {
    /// Creates the key store. A JWKS file is validated immediately; a JWKS server is not contacted, because its
    /// outage must not keep a node from starting.
    pub(super) fn of(settings: &Settings) -> Result<Self, String> {
        let endpoint = Endpoint::of(settings, JWKS_URL)?;
        if matches!(endpoint, Endpoint::File(_))
            && fetch(&endpoint).map_err(|reason| settings.problem(JWKS_URL, reason))?.count() == 0
        {
            return Err(settings.problem(JWKS_URL, NO_KEYS));
        }
        let renew_after = millis(settings, REFRESH, 3_600_000)?;
        if renew_after.is_zero() {
            return Err(settings.problem(REFRESH, "must be at least 1"));
        }
        let metrics = Arc::new(OnceLock::<KeyMetrics>::new());
        let (reported, listener) =
            (metrics.clone(), settings.listener().unwrap_or_default().to_owned());
        let backoff = retry_backoff(settings, "sasl.oauthbearer.jwks.endpoint")?;
        let keys = Renewal::new("JWKS", backoff, move || {
            let fetched = fetch(&endpoint);
            if let Some(metrics) = reported.get() {
                metrics.report(&listener, fetched.as_ref().ok());
            }
            let value =
                fetched.map_err(|reason| Failure::temporary(format!("{JWKS_URL}: {reason}")))?;
            if value.count() == 0 {
                warn!(listener, "{NO_KEYS}; all tokens are refused");
            }
            Ok(Lease { value, renew_after, lifetime: FOREVER })
        });
        Ok(Self { keys, metrics })
    }

    pub(super) fn activate(&self, metrics: &KeyMetrics) {
        self.metrics.get_or_init(|| metrics.clone());
        self.keys.activate();
    }

    pub(super) async fn current(&self) -> Result<Arc<Keys>, Failure> {
        self.keys.get().await
    }

    /// Returns a key set whose fetch started at or after `since`. Waits for the fetch rate limit instead of failing,
    /// because Kafka clients do not retry a rejected login.
    pub(super) async fn newer_than(&self, since: Instant) -> Result<Arc<Keys>, Failure> {
        self.keys.newer_than(since, ON_DEMAND_SPACING).await
    }
}

fn fetch(endpoint: &Endpoint) -> Result<Keys, String> {
    let http = match endpoint {
        Endpoint::File(path) => return Keys::parse(read_file(path)?.as_bytes()),
        Endpoint::Http(http) => http,
    };
    let keys = http.send(Request::builder(), Bytes::new()).and_then(|response| match response {
        (StatusCode::OK, body) => Keys::parse(&body),
        (status, _) => Err(format!("HTTP {status}")),
    });
    keys.map_err(|reason| format!("{}: {reason}", http.name()))
}

type ByListener<M> = Family<[(&'static str, String); 1], M>;

/// The JWKS fetch metrics of all listeners. Clones are cheap and share the same counters.
#[derive(Debug, Clone, Default)]
pub(crate) struct KeyMetrics {
    keys: ByListener<Gauge>,
    refreshed_at: ByListener<Gauge>,
    failures: ByListener<Counter>,
    problems: Arc<Mutex<BTreeMap<String, Option<&'static str>>>>,
}

impl KeyMetrics {
    pub(crate) fn register(&self, registry: &mut Registry) {
        let Self { keys, refreshed_at, failures, .. } = self.clone();
        let registry = registry.sub_registry_with_prefix("kontiki_oauth_jwks");
        registry.register("keys", "Signing keys in use", keys);
        let help = "Unix time of the last successful fetch of the JWKS";
        registry.register("refresh_timestamp_seconds", help, refreshed_at);
        registry.register("refresh_failures", "Failed fetches of the JWKS", failures);
    }

    fn report(&self, listener: &str, fetched: Option<&Keys>) {
        let label = [("listener", listener.to_owned())];
        let [keys, refreshed_at] =
            [&self.keys, &self.refreshed_at].map(|family| family.get_or_create_owned(&label));
        self.failures.get_or_create(&label).inc_by(u64::from(fetched.is_none()));
        if let Some(fetched) = fetched {
            keys.set(fetched.count() as i64);
            refreshed_at.set(time::wall_ms() / 1000);
        }
        let problem = match keys.get() {
            0 => Some("has no OAuth signing key, and refuses all tokens"),
            _ => fetched.is_none().then_some("cannot refresh its OAuth signing keys"),
        };
        self.problems.lock().insert(listener.to_owned(), problem);
    }

    pub(crate) fn problems(&self) -> Vec<String> {
        let all = self.problems.lock();
        all.iter().filter_map(|(name, it)| Some(format!("listener {name} {}", (*it)?))).collect()
    }
}
