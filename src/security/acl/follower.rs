//! Keeps an [`AclIndex`] and the members of roles in step with the metadata.
//!
//! Invariant: a reader sees all ACLs and roles of exactly one metadata image, never older than the image that the node has
//! applied. The first reader after a change updates the index, so no task sees ACLs older than a change that was
//! already acknowledged.

use std::sync::Arc;

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::{AclIndex, Groups, Members};
use crate::metadata::MetadataImage;
use crate::metadata::roles::RoleMember;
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
    member_rows: Table<(String, String), RoleMember>,
    members: Arc<Members>,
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
        let (table, index, member_rows, members) = Default::default();
        let empty = Snapshot { images, table, index, member_rows, members };
        Self { current: ArcSwap::from_pointee(empty), updating: Mutex::new(()) }
    }

    /// Calls `read` with the up-to-date ACL index. Takes no lock unless the metadata has changed.
    pub fn read<R>(&self, read: impl FnOnce(&AclIndex) -> R) -> R {
        self.with_snapshot(|it| read(&it.index))
    }

    /// As [`Self::read`], and also passes the groups and roles whose ACLs apply to `principal`.
    pub fn read_for<R>(
        &self,
        principal: &str,
        groups: Option<&Groups>,
        read: impl FnOnce(&AclIndex, &[Arc<str>]) -> R,
    ) -> R {
        self.with_snapshot(|it| match groups {
            None => read(&it.index, it.members.roles_of(principal)),
            Some(groups) => {
                groups.with_inherited(&it.members, principal, |all| read(&it.index, all))
            }
        })
    }

    pub fn members(&self) -> Arc<Members> {
        self.with_snapshot(|it| it.members.clone())
    }

    fn with_snapshot<R>(&self, read: impl FnOnce(&Snapshot) -> R) -> R {
        let snapshot = self.current.load();
        if snapshot.is_current() { read(&snapshot) } else { read(&self.update()) }
    }

    #[cold]
    fn update(&self) -> Arc<Snapshot> {
        let _updating = self.updating.lock();
        let old = self.current.load_full();
        if old.is_current() {
            return old;
        }
        let mut new = Snapshot::clone(&old);
        let image = new.images.borrow_and_update().clone();
        (new.table, new.member_rows) = (image.acls(), image.rows());
        if !new.member_rows.is_same(&old.member_rows) {
            let mut members = Members::clone(&old.members);
            for ((role, member), row) in new.member_rows.changes_since(&old.member_rows) {
                members.set(&role, &member, row.is_some());
            }
            new.members = Arc::new(members);
        }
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
