//! Wakes the flusher thread once for all appends of a request, so that they are synced together.
//!
//! If the first append woke the flusher, the flusher would sync that append alone while the others wait for the next
//! sync.

use std::cell::RefCell;
use std::sync::Arc;

use super::log_dir::LogDir;

/// The log directory of the first append, whose flusher is woken when the appends end. The flushers of other
/// directories are woken at once.
type Held = Option<Arc<LogDir>>;

thread_local! {
    /// The postponed flusher wake-up of this thread. `Some` only inside [`append_together`].
    static HELD: RefCell<Option<Held>> = const { RefCell::new(None) };
}

/// Runs `append`, and postpones waking the flusher until it returns, so `append` must not wait for a flush. Appends of
/// other threads wake the flusher as usual.
pub fn append_together<R>(append: impl FnOnce() -> R) -> R {
    let _scope = Scope { outer: HELD.replace(Some(None)) };
    append()
}

/// Wakes the flusher of `dir`, either at once or when the enclosing `append_together` call ends.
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
