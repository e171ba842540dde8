//! Memory for what is larger than the little room that every connection has, shared by all connections.
//!
//! A request waits in the kernel, and with it its client, until its size is free. The largest ones share three quarters
//! of the whole, so that some that trickle in from hostile or slow clients never keep ordinary batches out.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Smaller things are free: the number of connections bounds them.
pub(super) const FREE_SIZE: usize = 16 << 10;

/// What is larger comes out of the part for large ones.
const LARGE_SIZE: usize = 1 << 20;

/// A connection keeps a buffer no larger than this for its next request: what it keeps, nobody counts.
const KEPT_SIZE: usize = 64 << 10;

/// Bytes of one permit.
const UNIT: usize = 1 << 10;

/// Cheap to clone: all clones share the memory.
#[derive(Debug, Clone)]
pub struct SharedMemory {
    ordinary: Part,
    large: Part,
}

#[derive(Debug, Clone)]
struct Part {
    free: Arc<Semaphore>,
    units: u32,
}

/// Memory that is taken until this is dropped. `None`: it was free.
pub(super) type Share = Option<OwnedSemaphorePermit>;

impl SharedMemory {
    /// "queued.max.request.bytes"
    pub fn new(bytes: usize) -> Self {
        Self { ordinary: Part::new(bytes / 4), large: Part::new(bytes / 4 * 3) }
    }

    /// Waits until `size` bytes are free, in the order of those who wait. Something larger than the whole gets all of
    /// it, alone. Dropping the future gives up the place in the queue.
    pub(super) async fn take(&self, size: usize) -> Share {
        if size <= FREE_SIZE {
            return None;
        }
        let part = if size > LARGE_SIZE { &self.large } else { &self.ordinary };
        let units = u32::try_from(size.div_ceil(UNIT)).unwrap_or(u32::MAX).min(part.units);
        Some(part.free.clone().acquire_many_owned(units).await.expect("never closed"))
    }

    /// Whether a buffer that had room for something of this size may be kept for the next.
    #[inline]
    pub(super) fn may_keep(&self, size: usize) -> bool {
        size <= FREE_SIZE || size <= KEPT_SIZE && !self.is_scarce()
    }

    fn is_scarce(&self) -> bool {
        [&self.ordinary, &self.large].into_iter().any(Part::is_scarce)
    }
}

impl Part {
    fn new(bytes: usize) -> Self {
        let units = u32::try_from((bytes / UNIT).clamp(1, Semaphore::MAX_PERMITS / 2));
        let units = units.unwrap_or(u32::MAX);
        Self { free: Arc::new(Semaphore::new(units as usize)), units }
    }

    fn is_scarce(&self) -> bool {
        self.free.available_permits() < self.units as usize / 2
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
