//! Looks at a metadata directory without locking or changing it.

use std::path::Path;

use super::set_aside;
use super::store::directory::{IDENTITY_FILE, LOG_DIRECTORY, read_identity};
use super::store::marker::Marker;
use crate::types::{ClusterId, NodeId};

/// Whether a node has ever stored its Raft metadata in `path`, even if that is damaged or has since been moved aside.
pub fn was_used(path: &Path) -> bool {
    path.join(IDENTITY_FILE).exists()
        || path.join(LOG_DIRECTORY).join("db").exists()
        || set_aside::exists(path)
}

pub fn is_controller_only(path: &Path) -> bool {
    Marker::ControllerOnly.is_set(path)
}

/// Reads the node id, and the cluster id if the node has joined a cluster. `None` if the identity file
/// is missing or unreadable.
pub fn identity(path: &Path) -> Option<(NodeId, Option<ClusterId>)> {
    let stored = read_identity(path).ok()??;
    Some((stored.node_id, stored.cluster.map(|cluster| cluster.cluster_id)))
}
