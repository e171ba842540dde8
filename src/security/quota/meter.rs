//! Charges one connection's requests to its quotas, and tracks how long the connection is muted (KIP-219).
//!
//! Throttle times are capped, because clients pause for the whole time even if the quota is lifted. The token buckets
//! enforce the rest of the delay.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::bucket::Bucket;
use super::{ClientQuotas, Subject, whole_ms};
use crate::metadata::security::QuotaKey::{
    self, ConsumerByteRate, ControllerMutationRate, ProducerByteRate, RequestPercentage,
};
use crate::protocol::native::ChargeMutationsRequest;

/// The maximum throttle time for `request_percentage`, so that heartbeats and the request that
/// lifts the quota still get through.
const REQUEST_THROTTLE_MAX: Duration = Duration::from_secs(1);

/// The minimum throttle time for byte-rate quotas, because Kafka's Java client logs a warning for each throttled
/// response. The token bucket keeps the credit earned during a longer pause.
const BYTE_THROTTLE_MIN: Duration = Duration::from_millis(200);

/// The maximum throttle time for `controller_mutation_rate`: half the default deadline of Kafka's admin client.
const MUTATION_THROTTLE_MAX: Duration = Duration::from_secs(30);

/// How long a fetch waits for its byte-rate quota before it is answered without records.
const FETCH_WAIT_MAX: Duration = Duration::from_secs(2);

/// Provides the quota [`Meter`] for each request on a connection. Each request may have a different client id.
#[derive(Debug)]
pub struct ConnectionMeter {
    quotas: Arc<ClientQuotas>,
    user: Arc<str>,
    current: Mutex<Option<Arc<Meter>>>,
}

impl ConnectionMeter {
    pub fn new(quotas: Arc<ClientQuotas>, user: &str) -> Self {
        Self { quotas, user: user.into(), current: Mutex::default() }
    }

    /// Whether the cluster has any quota.
    pub fn is_active(&self) -> bool {
        self.quotas.is_active()
    }

    /// Returns the meter for `client_id` on this connection, or `None` if no quota applies.
    pub fn of_client(&self, client_id: &str) -> Option<Arc<Meter>> {
        let subject = Subject::Client { user: &self.user, client_id };
        if !self.is_active() || !self.quotas.state.lock().rules.limits(subject) {
            return None;
        }
        let mut current = self.current.lock();
        if current.as_ref().is_none_or(|meter| *meter.client_id != *client_id) {
            let (quotas, user, mutes) = (self.quotas.clone(), self.user.clone(), Mutex::default());
            *current = Some(Arc::new(Meter { quotas, user, client_id: client_id.into(), mutes }));
        }
        current.clone()
    }
}

/// The quotas of one client id on one connection.
#[derive(Debug)]
pub struct Meter {
    quotas: Arc<ClientQuotas>,
    user: Arc<str>,
    client_id: Box<str>,
    /// For each kind of quota (`QuotaKey`), the throttling that its last charge imposed on the connection, if any.
    mutes: Mutex<[Option<Mute>; QuotaKey::VARIANTS.len()]>,
}

#[derive(Debug, Clone, Copy)]
struct Mute {
    key: QuotaKey,
    rule_id: u64,
    until: Instant,
}

impl Meter {
    /// `throttle_time_ms` for a response that is sent now.
    pub fn throttle_time_ms(&self) -> i32 {
        let (mutes, now) = (*self.mutes.lock(), self.quotas.clock.now());
        let is_current = |it: &Mute| it.until > now && self.rule_id(it.key) == Some(it.rule_id);
        let left = mutes.into_iter().flatten().filter(is_current).map(|it| it.until - now);
        left.max().map_or(0, whole_ms)
    }

    /// Waits until the throttle time of earlier requests has passed.
    pub async fn unmuted(&self) {
        for key in [ProducerByteRate, ConsumerByteRate, ControllerMutationRate] {
            self.unmuted_by(key).await;
        }
    }

    /// Waits until the quotas allow the next request to be read. `produced` is the request's size
    /// in bytes if it carries records.
    pub async fn admit(&self, produced: Option<usize>) {
        if self.mutes.lock()[RequestPercentage as usize].is_none() {
            // Other connections may have used up the time.
            self.charge_time(Duration::ZERO);
        }
        self.unmuted_by(RequestPercentage).await;
        if let Some(bytes) = produced {
            self.acquire(ProducerByteRate, bytes).await;
        }
    }

    /// Returns the size limit of a fetch response: the bytes that the consumer quota allows in one
    /// window. `None` without that quota.
    #[expect(clippy::cast_possible_truncation, reason = "the cast saturates")]
    pub fn fetch_size_max(&self) -> Option<usize> {
        let window = self.quotas.settings.clients.size.as_secs_f64();
        Some((self.bucket(ConsumerByteRate)?.rule.value * window) as usize)
    }

    /// Waits for the consumer quota and charges `bytes`. Returns false, without charging, if the wait times out; the
    /// response must then carry no records.
    pub async fn admit_fetched(&self, bytes: usize) -> bool {
        let clock = &self.quotas.clock;
        tokio::select! {
            biased; // A turn that has come is used.
            () = self.acquire(ConsumerByteRate, bytes) => return true,
            () = clock.sleep_until(clock.now() + FETCH_WAIT_MAX) => {}
        }
        if let Some(bucket) = self.bucket(ConsumerByteRate) {
            self.mute(&bucket, Bucket::debt);
        }
        false
    }

    /// Waits until the consumer byte-rate quota lets a read of records start, when its size is not known in advance.
    /// Call [`Meter::charge_read`] after the read.
    pub async fn admit_read(&self) {
        self.acquire(ConsumerByteRate, 0).await;
    }

    pub fn charge_read(&self, bytes: usize) {
        if let Some(bucket) = self.bucket(ConsumerByteRate) {
            bucket.charge(bytes as f64, Duration::MAX, self.quotas.clock.now());
        }
    }

    /// Returns the client's `controller_mutation_rate` quota, if it has one.
    pub fn mutation_rate(&self) -> Option<f64> {
        Some(self.bucket(ControllerMutationRate)?.rule.value)
    }

    pub fn mutation_charge(&self, partitions: Vec<u32>) -> ChargeMutationsRequest {
        let (user, client_id) = (self.user.to_string(), self.client_id.to_string());
        ChargeMutationsRequest { user, client_id, partitions }
    }

    /// Applies the throttle time that the active controller computed.
    pub fn throttle_mutations(&self, time: Duration) {
        if let Some(bucket) = self.bucket(ControllerMutationRate) {
            self.mute(&bucket, |_, _| time);
        }
    }

    fn charge_time(&self, time: Duration) {
        if let Some(bucket) = self.bucket(RequestPercentage) {
            let debt_max = self.quotas.settings.clients.span();
            bucket.charge(time.as_secs_f64() * 100.0, debt_max, self.quotas.clock.now());
            self.mute(&bucket, Bucket::debt);
        }
    }

    async fn acquire(&self, key: QuotaKey, bytes: usize) {
        while let Some(bucket) = self.bucket(key) {
            tokio::select! {
                biased; // Without a wait, there is no need to watch for changes.
                () = bucket.acquire(bytes, &*self.quotas.clock) => {
                    // Clients do not count throttle time towards their timeouts, unlike time in the queue.
                    return self.mute(&bucket, |bucket, now| match bucket.backlog(now) {
                        Duration::ZERO => Duration::ZERO,
                        backlog => backlog.max(BYTE_THROTTLE_MIN),
                    });
                }
                () = self.superseded(key, bucket.rule.id) => {}
            }
        }
    }

    fn mute(&self, bucket: &Bucket, time: impl FnOnce(&Bucket, Instant) -> Duration) {
        let (key, now) = (bucket.rule.key, self.quotas.clock.now());
        let time = time(bucket, now).min(match key {
            RequestPercentage => REQUEST_THROTTLE_MAX,
            ControllerMutationRate => MUTATION_THROTTLE_MAX,
            _ => self.quotas.settings.clients.span(),
        });
        let mute =
            (!time.is_zero()).then(|| Mute { key, rule_id: bucket.rule.id, until: now + time });
        let previous = std::mem::replace(&mut self.mutes.lock()[key as usize], mute);
        if mute.is_some() {
            let counted = previous.map_or(Duration::ZERO, |it| it.until.duration_since(now));
            self.quotas.metrics.add(key, counted.is_zero().into(), time.saturating_sub(counted));
        }
    }

    async fn unmuted_by(&self, key: QuotaKey) {
        let (mute, clock) = (self.mutes.lock()[key as usize], &self.quotas.clock);
        if let Some(mute) = mute.filter(|it| it.until > clock.now()) {
            tokio::select! {
                () = clock.sleep_until(mute.until) => {}
                () = self.superseded(key, mute.rule_id) => {}
            }
        }
    }

    /// Completes when the quota rule `rule_id` no longer applies to this client.
    async fn superseded(&self, key: QuotaKey, rule_id: u64) {
        let mut changes = self.quotas.changed.subscribe();
        while self.rule_id(key) == Some(rule_id) && changes.changed().await.is_ok() {}
    }

    fn rule_id(&self, key: QuotaKey) -> Option<u64> {
        self.quotas.state.lock().rules.find(key, self.subject()).map(|rule| rule.id)
    }

    fn bucket(&self, key: QuotaKey) -> Option<Arc<Bucket>> {
        self.quotas.bucket(key, self.subject())
    }

    fn subject(&self) -> Subject<'_> {
        Subject::Client { user: &self.user, client_id: &self.client_id }
    }
}

/// Runs `work` and charges the time that it takes to the client's `request_percentage` quota.
#[inline]
pub fn timed<T>(meter: Option<&Meter>, work: impl FnOnce() -> T) -> T {
    let started = meter.map(|meter| (meter, meter.quotas.clock.now()));
    let result = work();
    if let Some((meter, started)) = started {
        meter.charge_time(meter.quotas.clock.now() - started);
    }
    result
}

/// Like [`timed`], for a future. Only the time spent polling is charged, not the time spent waiting.
pub async fn timed_polls<F: Future>(meter: Option<&Meter>, mut work: Pin<&mut F>) -> F::Output {
    poll_fn(|context| timed(meter, || work.as_mut().poll(context))).await
}
