//! Delays task wake-ups until a batch of notifications is complete.
//!
//! A task that is woken by the first notification of a batch may run before the others arrive, and is then woken again.

use std::cell::RefCell;
use std::task::Waker;

thread_local! {
    /// The wake-ups deferred on this thread, at most one per waiting task. `Some` only inside [`batched`].
    static DELAYED: RefCell<Option<Vec<Waker>>> = const { RefCell::new(None) };
}

/// Runs `notify`, then delivers the wake-ups that it made through [`wake`]. `notify` should not block.
pub fn batched<R>(notify: impl FnOnce() -> R) -> R {
    let _batch = Batch { outer: DELAYED.replace(Some(Vec::new())) };
    notify()
}

/// Wakes a task immediately or, inside [`batched`], when the batch ends.
pub fn wake(waker: Waker) {
    let due = DELAYED.with_borrow_mut(|delayed| match delayed {
        Some(delayed) => {
            delayed.push(waker);
            None
        }
        None => Some(waker),
    });
    if let Some(waker) = due {
        waker.wake();
    }
}

struct Batch {
    outer: Option<Vec<Waker>>,
}

impl Drop for Batch {
    fn drop(&mut self) {
        DELAYED.replace(self.outer.take()).into_iter().flatten().for_each(wake);
    }
}
