//! Tasks and timers of the control plane: tokio's, or those of the simulator in its builds.

use std::future::Future;
use std::pin::Pin;
use std::time::{Duration, Instant};

use super::time;

#[cfg(not(feature = "simulation"))]
pub use tokio::{
    task::{JoinHandle, spawn, spawn_blocking},
    time::{Sleep, Timeout, error::Elapsed, sleep, timeout},
};

#[cfg(feature = "simulation")]
pub use super::simulation::{
    Elapsed, JoinHandle, Sleep, Timeout, sleep, sleep_until, spawn, spawn_blocking, timeout,
};

/// Erases the type of a future that is about to be spawned.
///
/// tokio compiles its task machinery four times for each type that it is given, each time with a copy of every `async fn`
/// that the future awaits. With this, all tasks of one output type share one copy.
#[inline]
pub fn boxed<F: Future + Send + 'static>(
    future: F,
) -> Pin<Box<dyn Future<Output = F::Output> + Send>> {
    Box::pin(future)
}

/// Spawns a task on `runtime`.
#[cfg(not(feature = "simulation"))]
#[inline]
pub fn spawn_on<T: Send + 'static>(
    runtime: &tokio::runtime::Handle,
    task: Pin<Box<dyn Future<Output = T> + Send>>,
) -> JoinHandle<T> {
    runtime.spawn(task)
}

/// Spawns a task in the group of the caller: the simulator runs no runtime.
#[cfg(feature = "simulation")]
pub fn spawn_on<T: Send + 'static>(
    _runtime: &tokio::runtime::Handle,
    task: Pin<Box<dyn Future<Output = T> + Send>>,
) -> JoinHandle<T> {
    spawn(task)
}

/// As [`boxed`], for a future that a runtime blocks on.
#[inline]
pub fn boxed_local<'a, F: Future + 'a>(
    future: F,
) -> Pin<Box<dyn Future<Output = F::Output> + 'a>> {
    Box::pin(future)
}

/// Ends at `deadline`.
#[cfg(not(feature = "simulation"))]
pub fn sleep_until(deadline: Instant) -> Sleep {
    tokio::time::sleep_until(deadline.into())
}

/// Ends with the future, or at `deadline` with an error.
pub fn timeout_at<F: Future>(deadline: Instant, future: F) -> Timeout<F> {
    timeout(deadline.saturating_duration_since(time::now()), future)
}

/// Fires at `first` and every `period` after it. What was missed is not made up for.
#[derive(Debug)]
pub struct Ticks {
    next: Instant,
    period: Duration,
}

impl Ticks {
    pub fn new(first: Instant, period: Duration) -> Self {
        Self { next: first, period }
    }

    /// Fires together with all other aligned ticks of this period.
    pub fn aligned(period: Duration) -> Self {
        Self::new(time::round_up(time::now(), period), period)
    }

    /// The next tick. Cancel safe.
    pub async fn tick(&mut self) {
        sleep_until(self.next).await;
        let now = time::now();
        let late = now.saturating_duration_since(self.next).as_nanos();
        let since_last = u64::try_from(late % self.period.as_nanos()).expect("periods are short");
        self.next = now + self.period - Duration::from_nanos(since_last);
    }
}

#[cfg(all(test, not(feature = "simulation")))]
mod tests {
    use super::*;

    /// Its owner may have had other things to do for as long as the process runs.
    #[tokio::test]
    async fn what_was_missed_takes_no_time() {
        let (begin, period) = (time::now(), Duration::from_micros(7));
        let first = begin - Duration::from_secs(1000 * 24 * 3600);
        let mut ticks = Ticks::new(first, period);
        ticks.tick().await;
        assert!(ticks.next > begin && ticks.next <= time::now() + period);
        assert_eq!((ticks.next - first).as_nanos() % period.as_nanos(), 0);
    }
}
