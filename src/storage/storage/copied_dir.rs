//! Hands a copied log directory to another cluster, for `kontiki cluster clone`.

use std::path::{Path, PathBuf};

use super::fs::{self, Durable, read_if_exists};
use super::identity::{self, IDENTITY, Owner};
use super::{Error, Result, repair};
use crate::types::{ClusterId, DirectoryId, FileLock, NodeId};

/// A locked copy of a log directory. No node can open the directory while this value exists.
#[derive(Debug)]
pub struct CopiedLogDir {
    identity_file: PathBuf,
    node_id: NodeId,
    directory_id: DirectoryId,
    _lock: Option<FileLock>,
}

impl CopiedLogDir {
    /// Locks the log directory at `path`. Fails if it is in use, or if it does not belong to `node_id` in one of
    /// `cluster_ids`.
    pub fn lock(path: &Path, node_id: NodeId, cluster_ids: &[ClusterId]) -> Result<Self> {
        let identity_file = path.join(IDENTITY);
        let mut found = Err("missing; name the node's log directories with --log-dirs".to_owned());
        if let Some(content) = read_if_exists(&identity_file)? {
            for &cluster_id in cluster_ids.iter().rev() {
                found = found.or_else(|_| identity::parse(&content, Owner { cluster_id, node_id }));
            }
        }
        let directory_id = found.map_err(|reason| Error::malformed(&identity_file, reason))?;
        Ok(Self { identity_file, node_id, directory_id, _lock: repair::lock(path)?.map(FileLock) })
    }

    /// Rewrites the directory's identity file for the cluster `cluster_id`. The directory id stays, because the copied
    /// metadata refers to it.
    pub fn assign_to(&self, cluster_id: ClusterId) -> Result<()> {
        let text = identity::format(Owner { cluster_id, node_id: self.node_id }, self.directory_id);
        let dir = self.identity_file.parent().unwrap_or(Path::new(""));
        let text = identity::with_journal_id(&text, identity::read_journal_id(dir)?);
        fs::replace(&self.identity_file, text.as_bytes(), Durable::Now)
    }
}
