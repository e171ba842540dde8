//! Shares of the open-file limit, for nodes with more active partitions than descriptors.

use std::sync::LazyLock;

use rustix::process::{Resource, getrlimit};

/// First read after the log directories have raised it.
static LIMIT: LazyLock<usize> = LazyLock::new(|| {
    getrlimit(Resource::Nofile).current.and_then(|it| it.try_into().ok()).unwrap_or(usize::MAX)
});

/// With more logs open in one directory, idle files are closed at once.
pub(super) fn warm_logs_max() -> usize {
    *LIMIT / 2
}

/// Partitions with records in one fetch response. Each holds its file open until the response is sent.
pub fn slices_per_fetch_max() -> usize {
    (*LIMIT / 8).max(1)
}
