//! Metrics for the space and sync latency of this node's disks.
//!
//! Invariant: a hung disk does not hang a scrape. Each directory is queried on its own thread, with at most one
//! query in flight, and keeps its last values while it does not answer.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;

use crate::storage::{DescribedDir, Space};
use crate::types::metrics::{LOG_SYNCS, METADATA_SYNCS, gauges, histograms};

/// How long a metrics scrape waits for all directories to report their disk space.
const PATIENCE: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(super) struct DiskMetrics(Vec<Arc<Directory>>);

#[derive(Debug)]
struct Directory {
    path: PathBuf,
    /// The value of the `kind` label: `metadata` or `data`.
    kind: &'static str,
    is_asked: AtomicBool,
    space: Mutex<Option<Space>>,
}

impl DiskMetrics {
    pub(super) fn new(metadata_dir: &Path, log_dirs: &[PathBuf]) -> Self {
        let data = log_dirs.iter().map(|path| (path.as_path(), "data"));
        let directories = data.chain([(metadata_dir, "metadata")]).map(|(path, kind)| {
            let path = DescribedDir::reported_path(path);
            Arc::new(Directory { path, kind, is_asked: false.into(), space: None.into() })
        });
        Self(directories.collect())
    }
}

impl Directory {
    /// Queries the directory's space on a new thread, and drops `busy` when done. If an earlier query is still
    /// running, it drops `busy` at once.
    fn ask(self: &Arc<Self>, busy: SyncSender<()>) {
        if self.is_asked.swap(true, Ordering::AcqRel) {
            return;
        }
        let directory = self.clone();
        let ask = move || {
            let space = Space::of(&directory.path);
            *directory.space.lock() = space;
            directory.is_asked.store(false, Ordering::Release);
            drop(busy);
        };
        let thread = std::thread::Builder::new().name("disk-space".to_owned());
        if thread.stack_size(128 << 10).spawn(ask).is_err() {
            self.is_asked.store(false, Ordering::Release);
        }
    }
}

impl Collector for DiskMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let (busy, done) = sync_channel(0);
        self.0.iter().for_each(|directory| directory.ask(busy.clone()));
        drop(busy);
        // Nothing is sent: this ends when the last sender is dropped.
        let _ = done.recv_timeout(PATIENCE);
        let mut gauge = |name, help, of: fn(Space) -> u64| {
            let series = self.0.iter().filter_map(|it| {
                let labels = [("path", it.path.to_string_lossy()), ("kind", it.kind.into())];
                Some((labels, of((*it.space.lock())?)))
            });
            gauges(&mut encoder, name, help, series)
        };
        gauge("kontiki_disk_free_bytes", "Space that the node can still use", |it| it.free)?;
        gauge("kontiki_disk_size_bytes", "Size of the directory's file system", |it| it.total)?;
        let syncs = [([("kind", "data")], &LOG_SYNCS), ([("kind", "metadata")], &METADATA_SYNCS)];
        histograms(&mut encoder, "kontiki_disk_sync_duration_seconds", "Duration of syncs", syncs)
    }
}
