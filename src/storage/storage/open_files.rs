//! Shares of the open-file limit, for nodes with more active partitions than descriptors.

use std::fs::File;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock};

use rustix::process::{Resource, getrlimit};

/// First read after the log directories have raised it.
static LIMIT: LazyLock<usize> = LazyLock::new(|| {
    getrlimit(Resource::Nofile).current.and_then(|it| it.try_into().ok()).unwrap_or(usize::MAX)
});

/// Counts for the whole process, as the limit does.
static KEPT: AtomicUsize = AtomicUsize::new(0);

/// A segment's file that stays open between accesses.
#[derive(Debug)]
pub(super) struct KeptFile(Arc<File>);

impl KeptFile {
    /// Also beyond the share: for a file that cannot be opened again under its name.
    pub(super) fn pinned(file: Arc<File>) -> Self {
        KEPT.fetch_add(1, Ordering::Relaxed);
        Self(file)
    }

    pub(super) fn if_room(file: &Arc<File>) -> Option<Self> {
        has_room().then(|| Self::pinned(Arc::clone(file)))
    }

    #[inline]
    pub(super) fn share(&self) -> Arc<File> {
        Arc::clone(&self.0)
    }
}

impl Drop for KeptFile {
    fn drop(&mut self) {
        KEPT.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Segments keep at most the third of the limit that connections leave them. A kept file is closed only after its sync,
/// and a sync needs descriptors too.
pub(super) fn has_room() -> bool {
    KEPT.load(Ordering::Relaxed) < *LIMIT / 3
}

/// Partitions with records in one fetch response. Each holds its file open until the response is sent.
pub fn slices_per_fetch_max() -> usize {
    (*LIMIT / 8).max(1)
}
