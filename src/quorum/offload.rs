//! Keeps long computations off the control thread, where they would delay Raft and heartbeats.

use std::io;

use crate::types::tasks;

/// Encoded metadata above this size is decoded on another thread.
pub(super) const INLINE_SIZE_MAX: usize = 2 << 20;
/// A metadata batch with more records than this is applied to the metadata image on another thread, so that it does not
/// delay Raft.
pub(super) const INLINE_RECORDS_MAX: usize = 20_000;

/// Runs `work` on the blocking pool if it is long, and otherwise in place.
pub(super) async fn offload_if<T: Send + 'static>(
    is_long: bool,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    if is_long { tasks::spawn_blocking(work).await.map_err(io::Error::other) } else { Ok(work()) }
}

#[cfg(all(test, not(feature = "simulation")))]
mod tests {
    use std::thread;

    use super::*;

    #[tokio::test]
    async fn only_long_work_leaves_the_thread() {
        let here = || thread::current().id();
        assert_eq!(offload_if(false, here).await.unwrap(), here());
        assert_ne!(offload_if(true, here).await.unwrap(), here());
    }
}
