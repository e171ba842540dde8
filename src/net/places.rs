//! Limits the number of connections. At the limit, the connection that has been idle longest is
//! evicted to admit a new one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

/// The fixed number of connection slots of one listener.
#[derive(Debug)]
pub struct Places {
    count: usize,
    free: Arc<Semaphore>,
    /// The eviction signals of the idle connections, in the order in which the connections became idle.
    idle: Mutex<BTreeMap<u64, Arc<Notify>>>,
    next_rank: AtomicU64,
}

/// The slot held by one connection. The connection must close when [`Place::evicted`] completes.
#[derive(Debug)]
pub struct Place {
    places: Arc<Places>,
    rank: AtomicU64,
    eviction: Arc<Notify>,
    _permit: OwnedSemaphorePermit,
}

impl Places {
    pub fn new(count: usize) -> Arc<Self> {
        let free = Arc::new(Semaphore::new(count));
        Arc::new(Self { count, free, idle: Mutex::default(), next_rank: AtomicU64::new(1) })
    }

    /// Returns a slot for a new connection, which starts as idle, evicting an idle connection if
    /// necessary. `None` if all connections are busy.
    pub async fn admit(self: &Arc<Self>) -> Option<Place> {
        if self.is_full() {
            // Connections that were just accepted get to read their request first.
            tokio::task::yield_now().await;
        }
        if self.is_full() {
            self.idle.lock().pop_first()?.1.notify_one();
        }
        let place = Place {
            _permit: self.free.clone().acquire_owned().await.ok()?,
            places: self.clone(),
            rank: AtomicU64::new(0),
            eviction: Arc::default(),
        };
        place.set_idle();
        Some(place)
    }

    pub fn is_full(&self) -> bool {
        self.free.available_permits() == 0
    }

    /// Completes when all connections have ended.
    pub async fn emptied(&self) {
        let _ = self.free.acquire_many(u32::try_from(self.count).unwrap_or(u32::MAX)).await;
    }
}

impl Place {
    /// Marks the connection as waiting for its client, which makes it eligible for eviction.
    pub fn set_idle(&self) {
        let rank = self.places.next_rank.fetch_add(1, Ordering::Relaxed);
        let mut idle = self.places.idle.lock();
        idle.remove(&self.rank.swap(rank, Ordering::Relaxed));
        idle.insert(rank, self.eviction.clone());
    }

    /// Gives this idle connection priority: it is evicted only after all idle connections without priority.
    pub(super) fn favour(&self) {
        const FAVOURED: u64 = 1 << 63;
        let mut idle = self.places.idle.lock();
        let rank = self.rank.fetch_or(FAVOURED, Ordering::Relaxed);
        if let Some(eviction) = idle.remove(&rank) {
            idle.insert(rank | FAVOURED, eviction);
        }
    }

    pub fn set_busy(&self) {
        self.places.idle.lock().remove(&self.rank.load(Ordering::Relaxed));
    }

    pub async fn evicted(&self) {
        self.eviction.notified().await;
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.set_busy();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn a_favoured_connection_outlasts_newer_ones() {
        let places = Places::new(2);
        let (first, second) = (places.admit().await.unwrap(), places.admit().await.unwrap());
        first.favour();
        let _third = tokio::join!(places.admit(), async move { second.evicted().await });
        assert_eq!(first.evicted().now_or_never(), None);
    }

    #[tokio::test]
    async fn the_longest_idle_connection_is_evicted_and_busy_ones_never() {
        let places = Places::new(2);
        let (first, second) = (places.admit().await.unwrap(), places.admit().await.unwrap());
        first.set_idle();
        let (third, ()) = tokio::join!(places.admit(), async move { second.evicted().await });
        let third = third.unwrap();
        first.set_busy();
        third.set_busy();
        assert!(places.admit().await.is_none());
        assert_eq!(first.evicted().now_or_never(), None);
    }
}
