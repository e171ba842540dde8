//! A token bucket that may go into debt, so that a request larger than the burst size is still admitted.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};

use super::clock::Clock;
use super::rules::Rule;

/// The cap on the cost of one charge, which keeps the arithmetic finite for extremely small quotas.
const DEBT_MAX: Duration = Duration::from_secs(365 * 24 * 3600);

/// A token bucket for one quota. Its balance is measured in seconds of use at the quota's rate.
#[derive(Debug)]
pub(super) struct Bucket {
    pub(super) rule: Arc<Rule>,
    burst: f64,
    balance: Mutex<Balance>,
    /// A fair (FIFO) lock that orders waiting requests. The request at the head of the queue holds it.
    turn: tokio::sync::Mutex<()>,
    queued_bytes: AtomicUsize,
}

#[derive(Debug)]
struct Balance {
    seconds: f64,
    at: Instant,
}

impl Bucket {
    pub(super) fn full(rule: Arc<Rule>, burst: Duration, now: Instant) -> Self {
        let (burst, (turn, queued_bytes)) = (burst.as_secs_f64(), Default::default());
        let balance = Mutex::new(Balance { seconds: burst, at: now });
        Self { rule, burst, balance, turn, queued_bytes }
    }

    pub(super) fn is_full(&self, now: Instant) -> bool {
        self.balance(now).seconds >= self.burst
    }

    /// Returns the time until a negative balance has recovered to zero.
    pub(super) fn debt(&self, now: Instant) -> Duration {
        debt_of(self.balance(now).seconds)
    }

    /// Like [`Bucket::debt`], but also counts the cost of the requests that are waiting.
    pub(super) fn backlog(&self, now: Instant) -> Duration {
        debt_of(self.balance(now).seconds - self.cost(self.queued_bytes.load(Relaxed) as f64))
    }

    /// Charges `amount` for work that was already done. The resulting debt is capped at `debt_max`.
    pub(super) fn charge(&self, amount: f64, debt_max: Duration, now: Instant) {
        let mut balance = self.balance(now);
        balance.seconds = (balance.seconds - self.cost(amount)).max(-debt_max.as_secs_f64());
    }

    /// Charges `amount` and returns true, unless the bucket is already in debt.
    pub(super) fn try_charge(&self, amount: f64, now: Instant) -> bool {
        let mut balance = self.balance(now);
        let has_credit = debt_of(balance.seconds).is_zero();
        if has_credit {
            balance.seconds -= self.cost(amount);
        }
        has_credit
    }

    /// Charges one unit and returns the resulting debt. If the debt would exceed `debt_max`,
    /// charges nothing and returns `None`.
    pub(super) fn reserve_one(&self, debt_max: Duration, now: Instant) -> Option<Duration> {
        let mut balance = self.balance(now);
        let left = balance.seconds - self.cost(1.0);
        let debt = Some(debt_of(left)).filter(|debt| *debt <= debt_max)?;
        balance.seconds = left;
        Some(debt)
    }

    /// Waits, in order of arrival, until the bucket is out of debt, then charges `bytes`. If the future is
    /// dropped, nothing is charged.
    pub(super) async fn acquire(&self, bytes: usize, clock: &dyn Clock) {
        let _queued = Queued::new(&self.queued_bytes, bytes);
        let _turn = self.turn.lock().await;
        let mut now = clock.now();
        while let Some(debt) = Some(self.debt(now)).filter(|debt| !debt.is_zero()) {
            clock.sleep_until(now + debt).await;
            now = clock.now();
        }
        let (mut balance, cost) = (self.balance(now), self.cost(bytes as f64));
        // A burst ends with one request on debt. Less credit for large requests keeps the total near one window.
        let credit_max = (self.burst - cost).max(self.burst / 4.0);
        balance.seconds = balance.seconds.min(credit_max) - cost;
    }

    fn cost(&self, amount: f64) -> f64 {
        (amount / self.rule.value).min(DEBT_MAX.as_secs_f64())
    }

    fn balance(&self, now: Instant) -> MutexGuard<'_, Balance> {
        let mut balance = self.balance.lock();
        let earned = now.saturating_duration_since(balance.at).as_secs_f64();
        balance.seconds = (balance.seconds + earned).min(self.burst);
        balance.at = balance.at.max(now);
        balance
    }
}

fn debt_of(balance: f64) -> Duration {
    Duration::try_from_secs_f64(-balance).unwrap_or_default()
}

/// A guard that adds a request's size to the bucket's queued bytes while the request waits.
struct Queued<'a>(&'a AtomicUsize, usize);

impl<'a> Queued<'a> {
    fn new(total: &'a AtomicUsize, bytes: usize) -> Self {
        total.fetch_add(bytes, Relaxed);
        Self(total, bytes)
    }
}

impl Drop for Queued<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(self.1, Relaxed);
    }
}
