//! Enforces Kafka's client quotas on one node.
//!
//! `rules` finds the quota of a client, `buckets` holds the token bucket that it shares with other clients, and a
//! [`Meter`] charges the requests of one connection to those buckets.
//!
//! Invariant: a request waits for its bucket, not only for its connection, so more connections get no more throughput.
//!
//! Invariant: a changed quota starts with new buckets, and ends the waits for the old ones.

mod bucket;
mod buckets;
mod clock;
mod meter;
mod metrics;
#[cfg(test)]
mod quota_test;
mod rules;
#[cfg(any(test, feature = "testing"))]
pub mod testing;

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;

use self::bucket::Bucket;
use self::buckets::Buckets;
use self::clock::{Clock, SystemClock};
pub use self::meter::{ConnectionMeter, Meter, timed, timed_polls};
use self::metrics::Metrics;
pub use self::rules::{Rules, Subject};
use crate::metadata::security::{QuotaEntity, QuotaKey, QuotaValues};
use crate::protocol::native::{ChargeMutationsReply, ChargeMutationsRequest};
use crate::types::gather::Gather;

/// The client id used for the quotas of native and HTTP requests, which carry no client id.
pub const OWN_CLIENT_ID: &str = "kontiki";

/// The maximum delay of a new connection under the connection rate quota. A connection that would have to wait longer
/// is closed after this time (KIP-612).
const CONNECTION_DELAY_MAX: Duration = Duration::from_secs(1);

/// A pair of `*.window.num` and `*.window.size.seconds` settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Windows {
    pub count: u32,
    pub size: Duration,
}

impl Windows {
    fn span(self) -> Duration {
        self.size * self.count
    }
}

impl Default for Windows {
    fn default() -> Self {
        Self { count: 11, size: Duration::from_secs(1) }
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct QuotaSettings {
    /// The `quota.window.*` settings, for client quotas.
    pub clients: Windows,
    /// The `controller.quota.window.*` settings, for the controller mutation quota.
    pub mutations: Windows,
}

/// The client quotas in force on a node, with the token buckets that track their usage.
#[derive(Debug)]
pub struct ClientQuotas {
    settings: QuotaSettings,
    clock: Arc<dyn Clock>,
    /// True if any quota exists. If false, requests skip all other quota state.
    is_active: AtomicBool,
    state: Mutex<State>,
    changed: watch::Sender<()>,
    pub metrics: Metrics,
}

#[derive(Debug, Default)]
struct State {
    rules: Rules,
    buckets: Buckets,
}

impl Default for ClientQuotas {
    fn default() -> Self {
        Self::new(QuotaSettings::default())
    }
}

impl ClientQuotas {
    pub fn new(settings: QuotaSettings) -> Self {
        let (is_active, state, changed, metrics) = Default::default();
        Self { settings, clock: Arc::new(SystemClock), is_active, state, changed, metrics }
    }

    pub fn is_active(&self) -> bool {
        self.is_active.load(Relaxed)
    }

    /// Replaces the quotas of each entity in `changes`. An entity with no values is removed.
    pub fn update(&self, changes: Vec<(QuotaEntity, QuotaValues)>) {
        let State { rules, buckets } = &mut *self.state.lock();
        let replaced = changes.iter().flat_map(|(entity, values)| rules.set(entity, values));
        buckets.remove_rules(&replaced.gather());
        self.is_active.store(!rules.is_empty(), Relaxed);
        self.changed.send_replace(());
    }

    /// Charges a new connection, and waits as long as the quota of its address requires. The error names the quota.
    pub async fn admit_connection(&self, address: IpAddr) -> Result<(), String> {
        let key = QuotaKey::ConnectionCreationRate;
        let Some(bucket) = self.bucket(key, Subject::Address(address)) else { return Ok(()) };
        let now = self.clock.now();
        let reserved = bucket.reserve_one(CONNECTION_DELAY_MAX, now);
        let delay = reserved.unwrap_or(CONNECTION_DELAY_MAX);
        if !delay.is_zero() {
            self.metrics.count_throttle(key, delay);
            self.clock.sleep_until(now + delay).await;
        }
        reserved.map(drop).ok_or_else(|| format!("{}={}", key.name(), bucket.rule.value))
    }

    /// Charges the partition count of each topic, in order, until the mutation quota is exhausted (KIP-599). Returns
    /// how many topics were admitted, and the throttle time.
    pub fn charge_mutations(&self, request: &ChargeMutationsRequest) -> ChargeMutationsReply {
        let subject = Subject::Client { user: &request.user, client_id: &request.client_id };
        let Some(bucket) = self.bucket(QuotaKey::ControllerMutationRate, subject) else {
            return ChargeMutationsReply { admitted: u32::MAX, throttle_ms: 0 };
        };
        let now = self.clock.now();
        let fits = |count: &&u32| bucket.try_charge(f64::from(**count), now);
        let admitted = request.partitions.iter().take_while(fits).count();
        ChargeMutationsReply {
            admitted: u32::try_from(admitted).unwrap_or(u32::MAX),
            throttle_ms: whole_ms(bucket.debt(now)).unsigned_abs(),
        }
    }

    fn bucket(&self, key: QuotaKey, subject: Subject<'_>) -> Option<Arc<Bucket>> {
        if !self.is_active() {
            return None;
        }
        let State { rules, buckets } = &mut *self.state.lock();
        let (rule, now) = (rules.find(key, subject)?, self.clock.now());
        let burst = match key {
            QuotaKey::ControllerMutationRate => self.settings.mutations.span(),
            _ => self.settings.clients.size,
        };
        Some(buckets.get(rule, subject, burst, now))
    }
}

/// Converts to milliseconds, rounding up so that a client that waits this long does not return early.
fn whole_ms(duration: Duration) -> i32 {
    i32::try_from(duration.as_micros().div_ceil(1000)).unwrap_or(i32::MAX)
}
