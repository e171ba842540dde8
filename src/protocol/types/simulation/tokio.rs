//! The parts of tokio that a broker uses, in virtual time.
//!
//! In simulator builds, each file of `broker` that sleeps, spawns or selects imports this module
//! under the name `tokio`. A file without that import makes the simulator fail at its first timer
//! or task, because no tokio runtime is running.

pub use ::tokio::{pin, sync};

pub use super::spawn;

/// `tokio::select!`, but always biased, because tokio's random choice of branch does not follow the simulator's seed.
#[macro_export]
macro_rules! select {
    (biased; $($branches:tt)*) => { ::tokio::select! { biased; $($branches)* } };
    ($($branches:tt)*) => { ::tokio::select! { biased; $($branches)* } };
}
pub use select;

pub mod task {
    use std::future::poll_fn;
    use std::pin::Pin;
    use std::task::Poll;

    pub use ::tokio::task::coop;

    pub use crate::types::simulation::{JoinError, spawn_blocking};
    use crate::types::simulation::{JoinHandle, spawn};

    pub async fn yield_now() {
        let _ = spawn(async {}).await;
    }

    /// A set of tasks that are aborted when the set is dropped.
    pub struct JoinSet<T>(Vec<JoinHandle<T>>);

    impl<T> Default for JoinSet<T> {
        fn default() -> Self {
            Self(Vec::new())
        }
    }

    impl<T: Send + 'static> JoinSet<T> {
        pub fn spawn(&mut self, task: impl Future<Output = T> + Send + 'static) {
            self.0.push(spawn(task));
        }

        pub async fn join_next(&mut self) -> Option<Result<T, JoinError>> {
            poll_fn(|context| {
                for index in 0..self.0.len() {
                    if let Poll::Ready(output) = Pin::new(&mut self.0[index]).poll(context) {
                        self.0.remove(index);
                        return Poll::Ready(Some(output));
                    }
                }
                if self.0.is_empty() { Poll::Ready(None) } else { Poll::Pending }
            })
            .await
        }
    }

    impl<T> Drop for JoinSet<T> {
        fn drop(&mut self) {
            self.0.iter().for_each(JoinHandle::abort);
        }
    }
}

pub mod time {
    use std::ops::Add;
    use std::time::Duration;

    use crate::types::simulation::{Sleep, Timeout};
    pub use crate::types::simulation::{sleep, timeout};
    use crate::types::{tasks, time};

    /// A moment of virtual time.
    #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
    pub struct Instant(std::time::Instant);

    impl Instant {
        pub fn now() -> Self {
            Self(time::now())
        }
    }

    impl From<std::time::Instant> for Instant {
        fn from(moment: std::time::Instant) -> Self {
            Self(moment)
        }
    }

    impl Add<Duration> for Instant {
        type Output = Self;

        fn add(self, duration: Duration) -> Self {
            Self(self.0 + duration)
        }
    }

    pub fn sleep_until(deadline: Instant) -> Sleep {
        tasks::sleep_until(deadline.0)
    }

    pub fn timeout_at<F: Future>(deadline: Instant, future: F) -> Timeout<F> {
        tasks::timeout_at(deadline.0, future)
    }
}
