//! Divides the process's open-file limit between segments and fetches, for nodes with more active partitions than file
//! descriptors.

use std::fs::File;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock};

use rustix::process::{Resource, getrlimit};

/// The process's open-file limit. It is first read after opening the log directories has raised it.
static LIMIT: LazyLock<usize> = LazyLock::new(|| {
    getrlimit(Resource::Nofile).current.and_then(|it| it.try_into().ok()).unwrap_or(usize::MAX)
});

/// The number of segment files that are kept open. Like the open-file limit, it covers the whole process.
static KEPT: AtomicUsize = AtomicUsize::new(0);

/// A segment's file that stays open between accesses.
#[derive(Debug)]
pub(super) struct KeptFile(Arc<File>);

impl KeptFile {
    /// Keeps `file` open even if segments have used up their share of descriptors. For a file that cannot be reopened
    /// by name.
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

/// Returns true if another segment file may be kept open. Segments get at most a third of the open-file limit, a share
/// that connections do not use. The cap is needed because a kept file is closed only after its sync, and a sync needs
/// descriptors too.
pub(super) fn has_room() -> bool {
    KEPT.load(Ordering::Relaxed) < *LIMIT / 3
}

/// The maximum number of partitions with records in one fetch response. Each holds a file open until the response is
/// sent.
pub fn slices_per_fetch_max() -> usize {
    (*LIMIT / 8).max(1)
}
