//! Hands a copied log directory to another cluster, for `kontiki cluster clone`.

use std::path::{Path, PathBuf};

use super::fs::{self, Durable, read_if_exists};
use super::identity::{self, IDENTITY, Owner};
use super::{Error, Result, repair};
use crate::types::{ClusterId, DirectoryId, FileLock, NodeId};

/// A log directory that no node can open while this value lives.
#[derive(Debug)]
pub struct CopiedLogDir {
    identity_file: PathBuf,
    node_id: NodeId,
    directory_id: DirectoryId,
    _lock: Option<FileLock>,
}

impl CopiedLogDir {
    /// Fails unless the directory is unused and belongs to this node in one of these clusters.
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

    /// Keeps the directory id, which the copied metadata refers to.
    pub fn assign_to(&self, cluster_id: ClusterId) -> Result<()> {
        let text = identity::format(Owner { cluster_id, node_id: self.node_id }, self.directory_id);
        let dir = self.identity_file.parent().unwrap_or(Path::new(""));
        let text = identity::with_journal_id(&text, identity::read_journal_id(dir)?);
        fs::replace(&self.identity_file, text.as_bytes(), Durable::Now)
    }
}
