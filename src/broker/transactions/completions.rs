//! Lets a producer's next transaction wait at its coordinator until the last one is complete.
//!
//! EndTxn is answered before the markers are written, so a busy producer nearly always comes back too early.
//!
//! Invariant: waiters are woken after the completion is in the shard's queue, so that their next attempt is decided after it.

use std::time::Duration;

use tokio::sync::Notify;
use tokio::sync::futures::Notified;

use crate::coordinator::partition_of;
use crate::protocol::ErrorCode;
#[cfg(feature = "simulation")]
use crate::types::simulation::tokio;
use crate::types::time;

/// After this long the producer gets `CONCURRENT_TRANSACTIONS`, and retries.
pub(super) const CONCURRENT_WAIT_MAX: Duration = Duration::from_millis(100);
/// Ids share these, so nothing is stored for each id. A waiter that another id wakes asks once more.
const SLOTS: u16 = 1024;

#[derive(Debug)]
pub(in crate::broker) struct Completions(Box<[Notify]>);

impl Default for Completions {
    fn default() -> Self {
        Self((0..SLOTS).map(|_| Notify::new()).collect())
    }
}

impl Completions {
    pub(super) fn on_queued(&self, id: &str) {
        self.slot(id).notify_waiters();
    }

    /// Ends with the first completion of `id` after this call.
    pub(super) fn next(&self, id: &str) -> Notified<'_> {
        self.slot(id).notified()
    }

    /// Asks the shard of `id`, and again after each completion while the answer is `CONCURRENT_TRANSACTIONS`.
    pub(super) async fn ask_after_last<F: Future<Output = Result<(), ErrorCode>>>(
        &self,
        id: &str,
        mut ask: impl FnMut() -> F,
    ) -> Result<(), ErrorCode> {
        let until = time::now() + CONCURRENT_WAIT_MAX;
        loop {
            let completed = self.next(id);
            let answer = ask().await;
            let left = until.saturating_duration_since(time::now());
            if answer != Err(ErrorCode::ConcurrentTransactions)
                || tokio::time::timeout(left, completed).await.is_err()
            {
                return answer;
            }
            if time::now() >= until {
                return ask().await;
            }
        }
    }

    fn slot(&self, id: &str) -> &Notify {
        &self.0[partition_of(id, SLOTS.into()).unsigned_abs() as usize]
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test]
    async fn without_a_completion_the_shard_is_asked_once_and_its_refusal_stands() {
        let (completions, asked) = (Completions::default(), Cell::new(0));
        let ask = || async {
            asked.set(asked.get() + 1);
            completions.on_queued("other");
            Err(ErrorCode::ConcurrentTransactions)
        };
        let answer = completions.ask_after_last("id", ask).await;
        assert_eq!((answer, asked.get()), (Err(ErrorCode::ConcurrentTransactions), 1));
    }

    #[tokio::test]
    async fn a_completion_before_the_refusal_arrives_is_not_missed() {
        let (completions, is_complete) = (Completions::default(), Cell::new(false));
        let ask = || async {
            if is_complete.replace(true) {
                return Ok(());
            }
            completions.on_queued("id");
            Err(ErrorCode::ConcurrentTransactions)
        };
        assert_eq!(completions.ask_after_last("id", ask).await, Ok(()));
    }
}
