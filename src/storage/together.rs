//! Wakes the flusher once for all appends of a request, so that they share a round.
//!
//! Woken by the first append, it would sync that one alone while the others wait for the next round.

use std::cell::RefCell;
use std::sync::Arc;

use super::log_dir::LogDir;

thread_local! {
    /// `Some` inside [`append_together`]: the directories whose flusher is still to be woken.
    static HELD: RefCell<Option<Vec<Arc<LogDir>>>> = const { RefCell::new(None) };
}

/// Runs `append`, which must not wait for a flush. Appends of other threads wake the flusher as usual.
pub(crate) fn append_together<R>(append: impl FnOnce() -> R) -> R {
    let _scope = Scope { outer: HELD.replace(Some(Vec::new())) };
    append()
}

/// Wakes the flusher of `dir` now, or at the end of this thread's appends.
pub(super) fn wake_flusher(dir: Arc<LogDir>) {
    HELD.with_borrow_mut(|held| match held {
        Some(held) if held.iter().any(|it| Arc::ptr_eq(it, &dir)) => {}
        Some(held) => held.push(dir),
        None => _ = dir.flush.wake.notify_one(),
    });
}

struct Scope {
    outer: Option<Vec<Arc<LogDir>>>,
}

impl Drop for Scope {
    fn drop(&mut self) {
        HELD.replace(self.outer.take()).into_iter().flatten().for_each(wake_flusher);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::config::{Durability, TopicConfig};
    use crate::record::Compression;
    use crate::storage::tests::test_support::{Disk, append, batch, wait_until};

    #[test]
    fn the_appends_of_a_request_wake_the_flusher_once_after_the_last() {
        let disk = Disk::new(Durability::Fsync);
        let logs = ["a", "b", "c"].map(|topic| disk.create(topic, &TopicConfig::default()));
        for end in 1..=3 {
            append_together(|| {
                for log in &logs {
                    append(log, 0, batch(Compression::None, &[(1, 1)])).unwrap();
                }
                assert_eq!(HELD.with_borrow(|held| held.as_ref().map(Vec::len)), Some(1));
            });
            assert!(HELD.with_borrow(Option::is_none));
            wait_until("all are durable", || logs.iter().all(|it| it.durable_end_offset() == end));
        }
    }
}
