//! Login metrics.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;

use super::oauth::KeyMetrics;

type Counters<const LABELS: usize> = Family<[(&'static str, String); LABELS], Counter>;

/// The SASL login metrics of a node. Clones are cheap and share the same counters.
#[derive(Debug, Clone, Default)]
pub struct Metrics {
    logins: Counters<3>,
    reauthentications: Counters<3>,
    expired: Counters<1>,
    pub(super) keys: KeyMetrics,
}

impl Metrics {
    pub fn register(&self, registry: &mut Registry) {
        let Self { logins, reauthentications, expired, keys } = self.clone();
        keys.register(registry);
        let registry = registry.sub_registry_with_prefix("kontiki_sasl");
        registry.register("logins", "Logins of clients and nodes", logins);
        registry.register("reauthentications", "Logins that renew a session", reauthentications);
        registry.register(
            "sessions_expired",
            "Connections closed after their session expired",
            expired,
        );
    }

    /// Returns the login or re-authentication counter. `labels` holds the listener, the mechanism
    /// and the result.
    pub(super) fn logins(&self, is_renewal: bool, labels: [&str; 3]) -> Counter {
        let [listener, mechanism, result] = labels.map(str::to_owned);
        let family = if is_renewal { &self.reauthentications } else { &self.logins };
        family.get_or_create_owned(&[
            ("listener", listener),
            ("mechanism", mechanism),
            ("result", result),
        ])
    }

    pub(super) fn expired(&self, listener: &str) -> Counter {
        self.expired.get_or_create_owned(&[("listener", listener.to_owned())])
    }
}
