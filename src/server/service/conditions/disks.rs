//! Observes whether this node's log directories and its metadata disk are full.
//!
//! Invariant: a file system that hangs holds one blocking thread per [`DiskReader`], and no async worker.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;

use super::{DEMOTED, Monitor, Observation, kinds};
use crate::metadata::MetadataImage;
use crate::types::NodeId;
use crate::types::tasks::{spawn_blocking, timeout};

const READ_TIMEOUT: Duration = Duration::from_secs(1);

/// Asks a file system on a blocking thread, one question at a time.
#[derive(Debug, Default)]
pub(super) struct DiskReader(Arc<Mutex<()>>);

impl DiskReader {
    /// Returns `None` if `read` has not ended within [`READ_TIMEOUT`].
    async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let reading = async {
            let turn = self.0.clone().lock_owned().await;
            spawn_blocking(move || {
                let _turn = turn;
                read()
            })
            .await
        };
        timeout(READ_TIMEOUT, reading).await.ok()?.ok()
    }
}

/// A log directory that refuses the writes of clients. `bridge_8` sends it.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct FullDirectory {
    path: String,
    free_bytes: u64,
    /// The effective `log.dirs.min.free`.
    min_free_bytes: u64,
}

impl Monitor {
    /// Fails with the reason if the free space is unknown.
    pub(super) async fn full_directories(&self) -> Result<Vec<FullDirectory>, String> {
        let Some(logs) = self.broker().map(|it| it.logs().clone()) else { return Ok(Vec::new()) };
        let found = self.log_disks.read(move || logs.full()).await;
        let found = found.ok_or_else(|| self.unread("its log directories"))?;
        let full = found.into_iter().map(|(path, shortage)| FullDirectory {
            path: path.display().to_string(),
            free_bytes: shortage.free,
            min_free_bytes: shortage.floor,
        });
        Ok(full.collect())
    }

    pub(super) async fn observe_log_directories(&self) -> Option<Observation> {
        let full = self.full_directories().await;
        out_of_space(&self.quorum.image(), self.node_id, full)
    }

    pub(super) async fn observe_metadata_disk(&self) -> Option<Observation> {
        let (node, quorum) = (self.node_id, self.quorum.clone());
        let found = match self.metadata_disk.read(move || quorum.is_disk_full()).await {
            Some(false) => return None,
            Some(true) => Observation::new(
                &kinds::METADATA_DISK_FULL,
                format!(
                    "node {node}: its metadata disk is full, so it writes to preallocated space"
                ),
            ),
            None => Observation::new(&kinds::NOT_CHECKED, self.unread("its metadata disk")),
        };
        Some(found.on(node))
    }

    fn unread(&self, disk: &str) -> String {
        format!("node {} could not read the free space of {disk} in time", self.node_id)
    }
}

/// Reports that broker `node` has `full` log directories, or why that is unknown.
pub(super) fn out_of_space(
    image: &MetadataImage,
    node: NodeId,
    full: Result<Vec<FullDirectory>, String>,
) -> Option<Observation> {
    let full = match full {
        Ok(full) => full,
        Err(unknown) => return Some(Observation::new(&kinds::NOT_CHECKED, unknown).on(node)),
    };
    let min_free = full.iter().map(|it| it.min_free_bytes).max()?;
    let paths = full.iter().map(|it| format!("{} ({} bytes free)", it.path, it.free_bytes));
    let suffix = if image.demotions().contains_key(&node) { DEMOTED } else { "" };
    let cause = format!(
        "broker {node} is out of disk space: it refuses writes to {} that would leave less than \
         log.dirs.min.free ({min_free}); add space, or delete topics or old segments{suffix}",
        Vec::from_iter(paths).join(", ")
    );
    Some(Observation::new(&kinds::DISK_FULL, cause).on(node))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;

    #[tokio::test]
    async fn a_read_that_hangs_times_out_and_keeps_further_reads_off_the_disk() {
        static HAS_RUN: AtomicBool = AtomicBool::new(false);
        let (reader, (release, hang)) =
            (DiskReader::default(), std::sync::mpsc::sync_channel::<()>(0));
        assert_eq!(reader.read(move || hang.recv()).await, None);
        assert_eq!(reader.read(|| HAS_RUN.store(true, Ordering::Relaxed)).await, None);
        drop(release);
        drop(reader.0.lock().await);
        assert_eq!(reader.read(|| HAS_RUN.load(Ordering::Relaxed)).await, Some(false));
    }
}
