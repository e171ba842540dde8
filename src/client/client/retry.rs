//! When to try again, and when somebody else.

use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::time::{Instant, sleep, sleep_until};

use crate::protocol::ErrorCode;
use crate::types::tasks::boxed;
use crate::types::{Backoff, random};

const PAUSE_FIRST: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(200);
/// The next node is asked as well when one has not answered within this.
const HEDGE_AFTER: Duration = Duration::from_millis(150);

/// The pauses between a client's attempts, before [`jittered`].
pub(super) const BACKOFF: Backoff = Backoff::new(PAUSE_FIRST, PAUSE_MAX);

/// Between half of the pause and all of it, so that clients do not come back in step.
pub(super) fn jittered(pause: Duration) -> Duration {
    let share = 50 + u32::try_from(random::seed() % 51).expect("at most 50");
    pause * share / 100
}

/// Attempts with growing pauses until a deadline.
#[derive(Debug)]
pub(super) struct Retry {
    deadline: Instant,
    backoff: Backoff,
}

impl Retry {
    pub(super) fn until(deadline: Instant) -> Self {
        Self { deadline, backoff: BACKOFF }
    }

    /// Waits before the next attempt. False, at once, when the deadline would come first.
    pub(super) async fn pause(&mut self) -> bool {
        let next = Instant::now() + jittered(self.backoff.next_pause());
        if next >= self.deadline {
            return false;
        }
        sleep_until(next).await;
        true
    }
}

/// Asks one after the other, without waiting long for one that is silent. The first answer, or what went wrong with each.
pub(super) async fn first_answer<R, E, A>(
    mut left: impl ExactSizeIterator<Item = A>,
) -> Result<R, Vec<E>>
where
    R: Send + 'static,
    E: Send + 'static,
    A: Future<Output = Result<R, E>> + Send + 'static,
{
    let (mut asked, mut errors) = (FuturesUnordered::new(), Vec::new());
    loop {
        if let Some(next) = left.next() {
            asked.push(boxed(next));
        }
        let answered = tokio::select! {
            answered = asked.next() => answered,
            () = sleep(HEDGE_AFTER), if left.len() > 0 => continue,
        };
        match answered {
            Some(Ok(answer)) => return Ok(answer),
            Some(Err(error)) => errors.push(error),
            None => return Err(errors),
        }
    }
}

/// The same request may succeed later, perhaps elsewhere.
pub(super) fn is_retriable(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::UnknownTopicOrPartition
            | ErrorCode::UnknownTopicId
            | ErrorCode::LeaderNotAvailable
            | ErrorCode::NotLeaderOrFollower
            | ErrorCode::FencedLeaderEpoch
            | ErrorCode::UnknownLeaderEpoch
            | ErrorCode::RequestTimedOut
            | ErrorCode::NetworkException
            | ErrorCode::NotEnoughReplicas
            | ErrorCode::NotEnoughReplicasAfterAppend
            | ErrorCode::NotController
            | ErrorCode::KafkaStorageError
            | ErrorCode::OffsetNotAvailable
            | ErrorCode::CorruptMessage
            | ErrorCode::CoordinatorLoadInProgress
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::ThrottlingQuotaExceeded
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_grow_to_their_bound() {
        let (mut backoff, mut whole) = (BACKOFF, PAUSE_FIRST);
        for _ in 0..20 {
            let pause = jittered(backoff.next_pause());
            assert!(whole / 2 <= pause && pause <= whole, "{pause:?} of {whole:?}");
            whole = (whole * 2).min(PAUSE_MAX);
        }
        assert_eq!(whole, PAUSE_MAX);
    }

    #[tokio::test]
    async fn no_attempt_is_made_after_the_deadline() {
        assert!(Retry::until(Instant::now() + Duration::from_secs(3600)).pause().await);
        assert!(!Retry::until(Instant::now()).pause().await);
    }
}
