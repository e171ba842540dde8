//! A value that is too slow to compute during a scrape. A task refreshes it, but only while metrics are being scraped.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use crate::types::time;

/// The interval between refreshes of a sampled value. A scrape triggers a refresh sooner.
const INTERVAL: Duration = Duration::from_secs(10);
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// Refreshing stops this long after the last scrape.
const IDLE_AFTER: Duration = Duration::from_secs(600);
/// A sampled value that is older than this is not reported.
const AGE_MAX: Duration = Duration::from_secs(120);

#[derive(Debug, Default)]
pub(in crate::broker) struct Sampled<T> {
    latest: Mutex<Option<(Instant, Arc<T>)>>,
    scraped: Notify,
}

impl<T> Sampled<T> {
    /// Returns the latest value unless it is older than [`AGE_MAX`], and triggers a refresh.
    pub(in crate::broker) fn scrape(&self) -> Option<Arc<T>> {
        self.scraped.notify_one();
        let latest = self.latest.lock().clone();
        latest.filter(|(at, _)| time::now() < *at + AGE_MAX).map(|(_, value)| value)
    }

    /// Keeps the value up to date by calling `sample` while metrics are being scraped. Ends
    /// when `sample` returns `None`.
    pub(in crate::broker) async fn refresh<F: Future<Output = Option<T>>>(
        &self,
        sample: impl Fn() -> F,
    ) {
        loop {
            self.scraped.notified().await;
            let mut last_scrape = time::now();
            while time::now() < last_scrape + IDLE_AFTER {
                let start = time::now();
                let Some(value) = sample().await else { return };
                *self.latest.lock() = Some((time::now(), Arc::new(value)));
                // A large broker spends at most a tenth of the time on this.
                sleep((start.elapsed() * 9).clamp(PAUSE_MIN, 3 * INTERVAL)).await;
                if timeout(INTERVAL - PAUSE_MIN, self.scraped.notified()).await.is_ok() {
                    last_scrape = time::now();
                }
            }
        }
    }
}
