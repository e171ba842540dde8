//! A value that is too slow to compute during a scrape. A task refreshes it while metrics are being scraped.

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

    /// Keeps the value up to date by calling `sample` while metrics are being scraped, and otherwise every
    /// `idle_interval`, if there is one. Ends when `sample` returns `None`.
    pub(in crate::broker) async fn refresh<F: Future<Output = Option<T>>>(
        &self,
        idle_interval: Option<Duration>,
        sample: impl Fn() -> F,
    ) {
        let (mut last_scrape, mut took) = (None::<Instant>, Duration::ZERO);
        loop {
            let is_watched = last_scrape.is_some_and(|at| time::now() < at + IDLE_AFTER);
            // Unwatched, a large broker spends at most a hundredth of the time on this.
            let idle_pause = idle_interval.map_or(Duration::MAX, |it| it.max(took * 100));
            let pause = if is_watched { idle_pause.min(INTERVAL - PAUSE_MIN) } else { idle_pause };
            if timeout(pause, self.scraped.notified()).await.is_ok() {
                last_scrape = Some(time::now());
            }
            let start = time::now();
            let Some(value) = sample().await else { return };
            *self.latest.lock() = Some((time::now(), Arc::new(value)));
            took = start.elapsed();
            // Watched, it spends at most a tenth.
            sleep((took * 9).clamp(PAUSE_MIN, 3 * INTERVAL)).await;
        }
    }
}
