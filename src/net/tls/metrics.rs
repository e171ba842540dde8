//! TLS metrics, labelled by listener.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::Tls;

type ByListener<M> = Family<[(&'static str, String); 1], M>;

/// The TLS metrics of all listeners. Clones are cheap and share the same counters.
#[derive(Debug, Clone, Default)]
pub struct Metrics {
    pub(super) expiry: ByListener<Gauge>,
    pub(super) failed_handshakes: ByListener<Counter>,
    pub(super) reloads: ByListener<Counter>,
    pub(super) reload_failing: ByListener<Gauge>,
}

impl Metrics {
    pub fn register(&self, registry: &mut Registry) {
        let Self { expiry, failed_handshakes, reloads, reload_failing } = self.clone();
        let registry = registry.sub_registry_with_prefix("kontiki_tls");
        let help = "Unix time at which the first certificate of the key store's chain expires";
        registry.register("certificate_expiry_timestamp_seconds", help, expiry);
        registry.register("handshake_failures", "Failed incoming handshakes", failed_handshakes);
        registry.register("reloads", "Times that changed stores were loaded", reloads);
        let help = "1 while the stores on disk are invalid and older ones are in use";
        registry.register("reload_failing", help, reload_failing);
    }
}

impl Tls {
    /// Returns this listener's metric from the given metric family.
    pub(super) fn metric<M: Clone>(&self, family: impl Fn(&Metrics) -> &ByListener<M>) -> M {
        family(&self.metrics).get_or_create_owned(&[("listener", self.settings.name.clone())])
    }

    /// Updates the metrics after the stores were loaded, and creates the counters so that they are
    /// exported as 0.
    pub(super) fn report_loaded(&self) {
        if let Some(expires_at) = self.context.load().expires_at {
            self.metric(|all| &all.expiry).set(expires_at);
        }
        self.metric(|all| &all.reload_failing).set(0);
        self.metric(|all| &all.reloads);
        self.metric(|all| &all.failed_handshakes);
    }
}
