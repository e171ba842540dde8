//! Keeps an [`AclIndex`] in step with the metadata.
//!
//! Invariant: a reader sees all ACLs of exactly one metadata image, never older than the image that the node has
//! applied. The first reader after a change updates the index, so no task sees ACLs older than a change that was
//! already acknowledged.

use std::sync::Arc;

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::AclIndex;
use crate::metadata::MetadataImage;
use crate::metadata::security::{AclBinding, Table};

#[derive(Debug)]
pub struct AclFollower {
    current: ArcSwap<Snapshot>,
    updating: Mutex<()>,
}

#[derive(Debug, Clone)]
struct Snapshot {
    /// The metadata image channel, with the image that `table` came from marked as seen.
    images: watch::Receiver<Arc<MetadataImage>>,
    table: Table<AclBinding, ()>,
    index: AclIndex,
}

impl Snapshot {
    /// Returns true if no newer metadata image exists. Returns false for a closed channel, which cannot tell whether
    /// its last image was seen.
    fn is_current(&self) -> bool {
        matches!(self.images.has_changed(), Ok(false))
    }
}

impl AclFollower {
    pub fn new(mut images: watch::Receiver<Arc<MetadataImage>>) -> Self {
        images.mark_changed();
        let empty = Snapshot { images, table: Table::default(), index: AclIndex::default() };
        Self { current: ArcSwap::from_pointee(empty), updating: Mutex::new(()) }
    }

    /// Calls `read` with the up-to-date ACL index. Takes no lock unless the metadata has changed.
    pub fn read<R>(&self, read: impl FnOnce(&AclIndex) -> R) -> R {
        let snapshot = self.current.load();
        if snapshot.is_current() { read(&snapshot.index) } else { read(&self.update().index) }
    }

    #[cold]
    fn update(&self) -> Arc<Snapshot> {
        let _updating = self.updating.lock();
        let old = self.current.load_full();
        if old.is_current() {
            return old;
        }
        let mut new = Snapshot::clone(&old);
        new.table = new.images.borrow_and_update().acls();
        if !new.table.is_same(&old.table) {
            for (acl, value) in new.table.changes_since(&old.table) {
                new.index.set(acl, value.is_some());
            }
        }
        let new = Arc::new(new);
        self.current.store(new.clone());
        new
    }
}
