//! Makes this process's disk syncs slow, for `kontiki chaos`. A real slow disk would need root.
//!
//! Only the parent of a node that runs with `--exit-with-parent` can set the delay.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

static DELAY_MS: AtomicU64 = AtomicU64::new(0);

pub fn set(delay_ms: u64) {
    DELAY_MS.store(delay_ms, Ordering::Relaxed);
}

/// Sleeps for the injected delay, if any, and then runs `sync`.
pub fn before<T>(sync: impl FnOnce() -> T) -> T {
    let delay_ms = DELAY_MS.load(Ordering::Relaxed);
    if delay_ms > 0 {
        std::thread::sleep(Duration::from_millis(delay_ms));
    }
    sync()
}
