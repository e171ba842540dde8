//! Wakes the flusher once for all appends of a request, so that they share a round.
//!
//! Woken by the first append, it would sync that one alone while the others wait for the next round.

use std::cell::RefCell;
use std::sync::Arc;

use super::log_dir::LogDir;

/// The directory of the first append, whose flusher is still to be woken. Others are woken at once.
type Held = Option<Arc<LogDir>>;

thread_local! {
    /// `Some` inside [`append_together`].
    static HELD: RefCell<Option<Held>> = const { RefCell::new(None) };
}

/// Runs `append`, which must not wait for a flush. Appends of other threads wake the flusher as usual.
pub fn append_together<R>(append: impl FnOnce() -> R) -> R {
    let _scope = Scope { outer: HELD.replace(Some(None)) };
    append()
}

/// Wakes the flusher of `dir` now, or at the end of this thread's appends.
pub(super) fn wake_flusher(dir: Arc<LogDir>) {
    HELD.with_borrow_mut(|held| match held {
        Some(None) => *held = Some(Some(dir)),
        Some(Some(first)) if Arc::ptr_eq(first, &dir) => {}
        _ => _ = dir.flush.wake.notify_one(),
    });
}

struct Scope {
    outer: Option<Held>,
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
                assert!(HELD.with_borrow(|held| matches!(held, Some(Some(_)))));
            });
            assert!(HELD.with_borrow(Option::is_none));
            wait_until("all are durable", || logs.iter().all(|it| it.durable_end_offset() == end));
        }
    }
}
