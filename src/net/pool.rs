//! A pool of memory that requests reserve before they use it.
//!
//! The size of a reply is known only once it is built, so a [`Grant`] can grow without waiting. The pool is then in debt, and
//! admits nothing until the debt is repaid.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::time::sleep;

/// The number of bytes that one semaphore permit represents.
const UNIT: usize = 1 << 10;
/// The minimum time that a client gets to read a reply. One second is added for each MiB.
const READ_TIME_MIN: Duration = Duration::from_secs(4);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub struct Pool {
    free: Semaphore,
    units: u32,
    held: AtomicUsize,
    /// The memory, in KiB, that is reserved in excess of the pool's size.
    debt: AtomicUsize,
    waiting: AtomicUsize,
    misses: AtomicU64,
}

/// Memory that is reserved until this is dropped.
#[derive(Debug)]
pub struct Grant {
    pool: Arc<Pool>,
    units: usize,
}

/// A guard that decrements the count of waiting requests when it is dropped.
struct Queued<'a>(&'a AtomicUsize);

impl Drop for Queued<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

impl Pool {
    pub fn new(bytes: usize) -> Arc<Self> {
        let units = u32::try_from((bytes / UNIT).clamp(1, Semaphore::MAX_PERMITS / 2));
        let units = units.unwrap_or(u32::MAX);
        let (held, debt, waiting, misses) = Default::default();
        Arc::new(Self { free: Semaphore::new(units as usize), units, held, debt, waiting, misses })
    }

    /// Reserves `size` bytes, waiting in order of arrival. A size larger than the pool reserves the whole pool.
    /// Dropping the future cancels the wait.
    pub async fn take(self: &Arc<Self>, size: usize) -> Grant {
        if let Some(grant) = self.try_take(size) {
            return grant;
        }
        self.waiting.fetch_add(1, Relaxed);
        let (_queued, units) = (Queued(&self.waiting), self.units_for(size));
        self.free.acquire_many(units).await.expect("never closed").forget();
        self.grant(units)
    }

    pub fn try_take(self: &Arc<Self>, size: usize) -> Option<Grant> {
        let units = self.units_for(size);
        let Ok(permit) = self.free.try_acquire_many(units) else {
            self.misses.fetch_add(1, Relaxed);
            return None;
        };
        permit.forget();
        Some(self.grant(units))
    }

    pub fn used(&self) -> usize {
        self.held.load(Relaxed) * UNIT
    }

    /// Returns how many reservations found too little free memory.
    pub fn misses(&self) -> u64 {
        self.misses.load(Relaxed)
    }

    pub fn is_scarce(&self) -> bool {
        self.free.available_permits() < self.units as usize / 2
    }

    fn units_for(&self, size: usize) -> u32 {
        u32::try_from(size.div_ceil(UNIT)).unwrap_or(u32::MAX).min(self.units)
    }

    fn grant(self: &Arc<Self>, units: u32) -> Grant {
        self.held.fetch_add(units as usize, Relaxed);
        Grant { pool: self.clone(), units: units as usize }
    }
}

impl Grant {
    /// Changes the reservation to `size` bytes without waiting. Growth beyond the free memory overdraws the pool.
    pub fn resize(&mut self, size: usize) {
        let (pool, units) = (&self.pool, size.div_ceil(UNIT));
        let before = std::mem::replace(&mut self.units, units);
        if units > before {
            let more = units - before;
            pool.held.fetch_add(more, Relaxed);
            pool.debt.fetch_add(more - pool.free.forget_permits(more), Relaxed);
        } else if units < before {
            let less = before - units;
            pool.held.fetch_sub(less, Relaxed);
            let repay = |debt: usize| (debt > 0).then(|| debt.saturating_sub(less));
            let debt = pool.debt.try_update(Relaxed, Relaxed, repay).unwrap_or(0);
            pool.free.add_permits(less.saturating_sub(debt));
        }
    }
}

impl Drop for Grant {
    fn drop(&mut self) {
        self.resize(0);
    }
}

/// Completes when a client that is slow to read a reply of `size` bytes should be disconnected: its time to read the
/// reply is over, and other requests lack memory in one of `pools`.
pub async fn overdue(size: usize, pools: &[Arc<Pool>]) {
    sleep(READ_TIME_MIN + Duration::from_secs((size >> 20) as u64)).await;
    let misses = || pools.iter().map(|pool| pool.misses()).sum::<u64>();
    loop {
        let before = misses();
        sleep(CHECK_INTERVAL).await;
        if misses() != before || pools.iter().any(|pool| pool.waiting.load(Relaxed) > 0) {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn a_pool_in_debt_admits_nothing_until_it_is_repaid() {
        let pool = Pool::new(10 * UNIT);
        let (mut reply, other) = (pool.try_take(UNIT).unwrap(), pool.try_take(4 * UNIT).unwrap());
        reply.resize(30 * UNIT);
        assert_eq!(pool.used(), 34 * UNIT);
        let mut next = pin!(pool.take(2 * UNIT));
        assert!(next.as_mut().now_or_never().is_none());
        drop(other);
        reply.resize(9 * UNIT);
        assert!(next.as_mut().now_or_never().is_none());
        reply.resize(8 * UNIT);
        let next = next.now_or_never().expect("two units are free");
        assert!(pool.try_take(1).is_none());
        drop((reply, next));
        let whole = pool.try_take(usize::MAX).expect("an oversized request runs alone");
        assert_eq!((pool.used(), pool.free.available_permits()), (10 * UNIT, 0));
        drop(whole);
    }
}
