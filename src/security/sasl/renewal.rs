//! Caches a value from an external service and renews it: signing keys, an access token or Kerberos tickets.
//!
//! Invariant: at most one renewal attempt runs at a time, on a dedicated thread. A failed attempt
//! keeps the current value.

use std::sync::{Arc, Once};
use std::thread;
use std::time::{Duration, Instant};

use tokio::sync::watch;
use tokio::time::{sleep_until, timeout_at};

use super::{Failure, Settings};
use crate::types::log::{info, warn};
use crate::types::{Backoff, random, time};

/// How long a login waits for a renewal in progress before it uses the cached, still valid credential or keys.
const RENEWAL_WAIT_MAX: Duration = Duration::from_secs(1);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The cap on all time periods (100 years), so that adding one to an `Instant` cannot overflow.
pub(super) const FOREVER: Duration = Duration::from_secs(100 * 365 * 86_400);

/// A fetched value with its renewal delay and lifetime, both measured from the start of the fetch.
pub(super) struct Lease<T> {
    pub(super) value: T,
    pub(super) renew_after: Duration,
    pub(super) lifetime: Duration,
}

/// Builds the retry backoff from the settings `PREFIX.retry.backoff.ms` and `PREFIX.retry.backoff.max.ms`.
pub(super) fn retry_backoff(settings: &Settings, prefix: &str) -> Result<Backoff, String> {
    let first = millis(settings, &format!("{prefix}.retry.backoff.ms"), 100)?;
    let max = millis(settings, &format!("{prefix}.retry.backoff.max.ms"), 10_000)?;
    Ok(Backoff::new(first, max))
}

pub(super) fn millis(settings: &Settings, key: &str, default: u64) -> Result<Duration, String> {
    Ok(Duration::from_millis(settings.parsed(key, default)?).min(FOREVER))
}

/// The settings that decide at which point in its lifetime a credential is renewed.
#[derive(Debug, Clone, Copy)]
pub(super) struct Schedule {
    pub(super) factor: f64,
    pub(super) jitter: f64,
    pub(super) period_min: Duration,
    /// The minimum lifetime that should remain when the credential is renewed.
    pub(super) buffer: Duration,
}

impl Schedule {
    pub(super) fn lease<T>(&self, value: T, lifetime: Duration) -> Lease<T> {
        let lifetime = lifetime.min(FOREVER);
        let draw = (random::seed() % 1000) as f64 / 1000.0;
        let mut renew_after = lifetime.mul_f64((self.factor + self.jitter * draw).min(1.0));
        // As in Kafka, bounds that do not fit into the lifetime are ignored.
        if self.period_min + self.buffer <= lifetime {
            renew_after = renew_after.clamp(self.period_min, lifetime - self.buffer);
        }
        Lease { value, renew_after, lifetime }
    }
}

pub(super) fn fraction(settings: &Settings, key: &str, default: f64) -> Result<f64, String> {
    let value = Some(settings.parsed(key, default)?).filter(|value| (0.0..=1.0).contains(value));
    value.ok_or_else(|| settings.problem(key, "must be between 0 and 1"))
}

type Obtain<T> = dyn Fn() -> Result<Lease<T>, Failure> + Send + Sync;

pub(super) struct Renewal<T> {
    /// The name of the cached value in log messages.
    name: &'static str,
    obtain: Box<Obtain<T>>,
    state: watch::Sender<State<T>>,
    timer: Once,
}

struct State<T> {
    /// The cached value and its expiry time.
    current: Option<(Arc<T>, Instant)>,
    due_at: Instant,
    /// When the latest renewal attempt started.
    began_at: Instant,
    is_running: bool,
    /// The error of the latest finished attempt, if it failed.
    failure: Option<Failure>,
    backoff: Backoff,
}

impl<T> State<T> {
    fn valid(&self) -> Option<Arc<T>> {
        let (value, expires_at) = self.current.as_ref()?;
        (time::now() < *expires_at).then(|| value.clone())
    }
}

impl<T: Send + Sync + 'static> Renewal<T> {
    /// Creates an empty cache that fetches its value with `obtain`, which may block. Nothing is
    /// fetched before the first use.
    pub(super) fn new(
        name: &'static str,
        backoff: Backoff,
        obtain: impl Fn() -> Result<Lease<T>, Failure> + Send + Sync + 'static,
    ) -> Arc<Self> {
        let state = watch::Sender::new(State {
            current: None,
            due_at: time::now(),
            began_at: time::now(),
            is_running: false,
            failure: None,
            backoff,
        });
        Arc::new(Self { name, obtain: Box::new(obtain), state, timer: Once::new() })
    }

    /// Starts a timer thread that also renews the value between logins, until `self` is dropped.
    pub(super) fn activate(self: &Arc<Self>) {
        self.timer.call_once(|| {
            let renewal = Arc::downgrade(self);
            let timer = thread::Builder::new().name("sasl-timer".to_owned()).spawn(move || {
                while renewal.upgrade().map(|renewal| renewal.begin_if_due()).is_some() {
                    thread::sleep(CHECK_INTERVAL);
                }
            });
            if let Err(error) = timer {
                warn!(%error, "cannot start a thread; only logins will refresh the {}", self.name);
            }
        });
    }

    /// The unexpired value, without waiting for a fetch.
    pub(super) fn cached(&self) -> Option<Arc<T>> {
        self.state.borrow().valid()
    }

    /// The error of the latest fetch, if it failed.
    pub(super) fn failure(&self) -> Option<Failure> {
        self.state.borrow().failure.clone()
    }

    /// Returns an unexpired value, fetching one first if necessary. Cancel safe.
    pub(super) async fn get(self: &Arc<Self>) -> Result<Arc<T>, Failure> {
        self.activate();
        self.begin_if_due();
        let deadline = {
            let state = self.state.borrow();
            match state.valid() {
                Some(value) if !state.is_running || state.failure.is_some() => return Ok(value),
                valid => valid.map(|_| state.began_at + RENEWAL_WAIT_MAX),
            }
        };
        match deadline {
            Some(deadline) => timeout_at(deadline.into(), self.idle()).await.unwrap_or(()),
            None => self.idle().await,
        }
        let state = self.state.borrow();
        let expired = || Failure::temporary(format!("the {} expired", self.name));
        state.valid().ok_or_else(|| state.failure.clone().unwrap_or_else(expired))
    }

    /// Returns the value of a fetch that began at or after `since`, triggering one if necessary. Triggered fetches are
    /// at least `spacing` apart and are shared by concurrent callers. Cancel safe.
    pub(super) async fn newer_than(
        self: &Arc<Self>,
        since: Instant,
        spacing: Duration,
    ) -> Result<Arc<T>, Failure> {
        loop {
            self.idle().await;
            let (began_at, failure, value) = {
                let state = self.state.borrow();
                let value = state.valid().filter(|_| !state.is_running && state.began_at >= since);
                (state.began_at, state.failure.clone(), value)
            };
            if let Some(outcome) = failure.map(Err).or(value.map(Ok)) {
                return outcome;
            }
            if began_at < since {
                self.renew_early(spacing);
                sleep_until((began_at + spacing).into()).await;
            }
            self.begin_if_due();
        }
    }

    /// Moves the next renewal forward to when the cached credential or key set is `age` old. Called when it was
    /// rejected or is out of date.
    pub(super) fn renew_early(&self, age: Duration) {
        self.state.send_if_modified(|state| {
            if state.failure.is_none() {
                state.due_at = state.due_at.min(state.began_at + age);
            }
            false
        });
    }

    /// Waits until the renewal attempt in progress, if any, has finished.
    async fn idle(&self) {
        let mut state = self.state.subscribe();
        let began_at = state.borrow().began_at;
        let _ = state.wait_for(|state| !state.is_running || state.began_at != began_at).await;
    }

    fn begin_if_due(self: &Arc<Self>) {
        let begins = self.state.send_if_modified(|state| {
            let begins = !state.is_running && state.due_at <= time::now();
            if begins {
                (state.is_running, state.began_at) = (true, time::now());
            }
            begins
        });
        if begins {
            let (renewal, thread) =
                (self.clone(), thread::Builder::new().name("sasl-renew".into()));
            if let Err(error) = thread.spawn(move || renewal.finish((renewal.obtain)())) {
                self.finish(Err(Failure::temporary(format!("cannot start a thread: {error}"))));
            }
        }
    }

    fn finish(&self, outcome: Result<Lease<T>, Failure>) {
        let earlier = self.state.borrow().failure.clone();
        match (&outcome, &earlier) {
            (Ok(_), Some(_)) => info!("{} refreshed after earlier failures", self.name),
            (Err(error), _) if earlier.as_ref() != Some(error) => {
                warn!(%error, "cannot refresh the {}; retrying", self.name);
            }
            _ => {}
        }
        // Dropped outside the lock, because destroying Kerberos tickets reads files.
        let mut replaced = None;
        self.state.send_modify(|state| {
            state.is_running = false;
            match outcome {
                Ok(Lease { value, renew_after, lifetime }) => {
                    replaced = state.current.replace((Arc::new(value), state.began_at + lifetime));
                    state.due_at = state.began_at + renew_after;
                    state.failure = None;
                    state.backoff.reset();
                }
                Err(failure) => {
                    state.due_at = time::now() + state.backoff.next_pause();
                    state.failure = Some(failure);
                }
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    #[test]
    fn renewal_respects_the_buffer_and_minimum_period_where_they_fit() {
        let seconds = Duration::from_secs;
        let schedule =
            Schedule { factor: 0.75, jitter: 0.0, period_min: seconds(60), buffer: seconds(300) };
        for (lifetime, after) in [(3600, 2700), (600, 300), (360, 60), (100, 75), (0, 0)] {
            assert_eq!(schedule.lease((), seconds(lifetime)).renew_after, seconds(after));
        }
        assert_eq!(schedule.lease((), Duration::MAX).lifetime, FOREVER);
    }

    #[tokio::test]
    async fn a_failure_is_reused_until_its_backoff_ends() {
        let attempts = AtomicU32::new(1);
        let fail =
            move || Err(Failure::denied(attempts.fetch_add(1, Ordering::SeqCst).to_string()));
        let renewal = Renewal::<()>::new("value", Backoff::new(FOREVER, FOREVER), fail);
        for _ in 0..3 {
            assert_eq!(renewal.get().await.unwrap_err().reason, "1");
            renewal.renew_early(Duration::ZERO);
        }
    }
}
