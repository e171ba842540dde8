//! Memory for what is larger than the little room that every connection has, shared by all connections.
//!
//! A request waits in the kernel, and with it its client, until its size is free. The largest ones share three quarters
//! of the whole, so that some that trickle in from hostile or slow clients never keep ordinary batches out.

pub(super) mod work;

use std::sync::Arc;

use self::work::WorkMemory;
use crate::net::pool::{self, Grant, Pool};

/// Smaller things are free: the number of connections bounds them.
pub(super) const FREE_SIZE: usize = 16 << 10;

/// What is larger comes out of the part for large ones.
const LARGE_SIZE: usize = 1 << 20;

/// A connection keeps a buffer no larger than this for its next request: what it keeps, nobody counts.
const KEPT_SIZE: usize = 64 << 10;

/// The size of the work memory of a [`SharedMemory`] that is made without one, as that for replies is.
const WORK_SIZE_DEFAULT: usize = 1 << 30;

/// Cheap to clone: all clones share the memory.
#[derive(Debug, Clone)]
pub struct SharedMemory {
    ordinary: Arc<Pool>,
    large: Arc<Pool>,
    pub(super) work: Arc<WorkMemory>,
}

/// Memory that is taken until this is dropped. `None`: it was free.
pub(super) type Share = Option<Grant>;

impl SharedMemory {
    /// "queued.max.request.bytes"
    pub fn new(bytes: usize) -> Self {
        Self::with_work(bytes, WORK_SIZE_DEFAULT)
    }

    /// `work_bytes` is "requests.memory.bytes".
    pub fn with_work(bytes: usize, work_bytes: usize) -> Self {
        let work = Arc::new(WorkMemory::new(work_bytes));
        Self { ordinary: Pool::new(bytes / 4), large: Pool::new(bytes / 4 * 3), work }
    }

    /// Waits until `size` bytes are free, in the order of those who wait. Something larger than the whole gets all of
    /// it, alone. Dropping the future gives up the place in the queue.
    pub(super) async fn take(&self, size: usize) -> Share {
        if size <= FREE_SIZE {
            return None;
        }
        let part = if size > LARGE_SIZE { &self.large } else { &self.ordinary };
        Some(part.take(size).await)
    }

    /// Completes when a client has had its time to read `size` bytes, and others wait for this memory.
    pub(super) async fn overdue(&self, size: usize) {
        pool::overdue(size, &[self.ordinary.clone(), self.large.clone()]).await;
    }

    /// Whether a buffer that had room for something of this size may be kept for the next.
    #[inline]
    pub(super) fn may_keep(&self, size: usize) -> bool {
        size <= FREE_SIZE || size <= KEPT_SIZE && !self.is_scarce()
    }

    fn is_scarce(&self) -> bool {
        self.ordinary.is_scarce() || self.large.is_scarce()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    fn take(memory: &SharedMemory, size: usize) -> Option<Share> {
        memory.take(size).now_or_never()
    }

    #[test]
    fn large_things_wait_for_each_other_and_ordinary_ones_do_not() {
        let memory = SharedMemory::new(400 << 20);
        let first = take(&memory, 200 << 20).expect("most of the part for large ones");
        assert!(take(&memory, 200 << 20).is_none(), "more than there is");
        assert!(memory.is_scarce());
        let ordinary = take(&memory, 1 << 20).expect("it has a part of its own");
        assert!(ordinary.is_some());
        assert!(matches!(take(&memory, FREE_SIZE), Some(None)), "small ones are free");
        drop((first, ordinary));
        assert!(!memory.is_scarce());
        let whole = take(&memory, 1 << 30).expect("what is larger than the whole goes alone");
        assert!(take(&memory, 2 << 20).is_none());
        drop(whole);
        assert!(take(&memory, 2 << 20).is_some());
    }
}
