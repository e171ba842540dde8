//! Bounds the metadata log in bytes. Raft's own snapshot and purge policies count entries only.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::errors::Fatal;
use tokio::sync::watch;

use super::log_store::LogStore;
use crate::metadata::MetadataImage;
use crate::raft::{Raft, TypeConfig};
use crate::types::tasks;

/// Bytes of entries after which a snapshot replaces the log.
const LOG_SIZE_MAX: u64 = 16 << 20;
/// Bytes of the newest entries that stay, so that a follower that lags a little needs no snapshot.
const TAIL_SIZE: u64 = 2 << 20;
const SNAPSHOT_POLL: Duration = Duration::from_millis(100);

/// Takes a snapshot and purges the metadata log whenever it has grown by [`LOG_SIZE_MAX`]. Runs until Raft stops.
pub(crate) async fn snapshot_by_size(
    raft: Raft,
    store: LogStore,
    mut images: watch::Receiver<Arc<MetadataImage>>,
) {
    let mut purged_size = 0;
    loop {
        let mut applied_at_size = async |size: u64| {
            let image = images.wait_for(|_| store.appended_size() >= purged_size + size).await;
            image.ok().map(|image| (image.index, store.appended_size()))
        };
        let Some((index, size)) = applied_at_size(LOG_SIZE_MAX - TAIL_SIZE).await else { return };
        if applied_at_size(LOG_SIZE_MAX).await.is_none() || purge(&raft, index).await.is_err() {
            return;
        }
        purged_size = size;
    }
}

async fn purge(raft: &Raft, last_index: u64) -> Result<(), Fatal<TypeConfig>> {
    let snapshot_index = || raft.metrics().borrow_watched().snapshot.map(|last| last.index);
    while snapshot_index() < Some(last_index) {
        // Ignored while another snapshot is being built.
        raft.trigger().snapshot().await?;
        tasks::sleep(SNAPSHOT_POLL).await;
    }
    raft.trigger().purge_log(last_index).await
}
