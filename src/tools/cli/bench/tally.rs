//! The state that the producers and consumers of a run share: clock, counters and the stop flag.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::meter::Meter;
use crate::client::Error;
use crate::types::time;

#[derive(Debug)]
pub(super) struct Tally {
    start: Instant,
    is_stopped: AtomicBool,
    /// Records handed to a producer.
    pub(super) sent: AtomicU64,
    /// Records that were due before the end of the run but never sent.
    pub(super) unsent: AtomicU64,
    pub(super) produced: Mutex<Meter>,
    /// The rate and latency of committed transactions. The meter counts each transaction as one record.
    pub(super) committed: Mutex<Meter>,
    pub(super) consumed: Mutex<Meter>,
    pub(super) errors: Mutex<Errors>,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Errors {
    /// The number of records that failed to be produced, plus the number of failed consumer
    /// requests.
    pub(super) count: u64,
    pub(super) first: Option<Error>,
}

impl Tally {
    /// Creates the tally and starts the run's clock.
    pub(super) fn start(warmup: Duration) -> Self {
        Self {
            produced: Mutex::new(Meter::new(warmup)),
            committed: Mutex::new(Meter::new(warmup)),
            consumed: Mutex::new(Meter::new(warmup)),
            is_stopped: AtomicBool::new(false),
            sent: AtomicU64::new(0),
            unsent: AtomicU64::new(0),
            errors: Mutex::default(),
            start: time::now(),
        }
    }

    /// The time since the start of the run.
    pub(super) fn now(&self) -> Duration {
        time::now().saturating_duration_since(self.start)
    }

    pub(super) fn stop(&self) {
        self.is_stopped.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::Relaxed)
    }

    /// Counts errors and stops the run: the client has already retried whatever can be retried.
    pub(super) fn fail(&self, count: u64, error: Error) {
        let mut errors = self.errors.lock();
        errors.count += count;
        errors.first.get_or_insert(error);
        self.stop();
    }

    pub(super) fn has_failed(&self) -> bool {
        self.errors.lock().first.is_some()
    }
}
