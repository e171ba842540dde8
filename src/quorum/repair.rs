//! Repairs a damaged metadata directory by starting afresh: its files are moved aside, and the node rejoins the quorum
//! with a new directory id, like a node with a new disk.
//!
//! The node joins as a learner, and votes only after the quorum has made it a voter in place of the old directory. So
//! losing the old votes and acknowledged entries breaks no guarantee of Raft. Partition logs are not touched.
//!
//! Invariant: a node does this by itself only after the other voters have elected a controller without it.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use super::admission::survey::{self, Found, Query};
use super::store::directory::{
    Error, IDENTITY_FILE, LOG_DIRECTORY, SNAPSHOT_DIRECTORY, read_identity,
};
use super::store::marker::Marker;
use super::transport::Transport;
use super::{check, losses, set_aside};
use crate::codec;
use crate::metadata::MetadataImage;
use crate::net::{Identity, Peers};
use crate::protocol::native::FormRequest;
use crate::types::log::warn;
use crate::types::{FileLock, HostPort, NodeId, random, tasks};

/// How long a node with damaged metadata waits for the other nodes to have an active controller.
/// They may be starting too.
const QUORUM_WAIT: Duration = Duration::from_secs(60);
const CALL_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY: Duration = Duration::from_millis(200);

/// Whether the error is damage to this node's own files, as opposed to a wrong directory, mount or release.
pub fn is_repairable(error: &Error) -> bool {
    match error {
        Error::Damaged { .. } => true,
        Error::Identity { source, .. } => !matches!(source, codec::Error::NewerVersion { .. }),
        // Only the identity file is missing.
        Error::Foreign { path, .. } => has_log_store(path),
        // A missing or empty `log` may be a volume that is not mounted.
        Error::Emptied { path, .. } => path.join(LOG_DIRECTORY).join("conf").exists(),
        Error::Io { .. } | Error::Locked { .. } | Error::OtherNode { .. } | Error::Full { .. } => {
            false
        }
    }
}

fn has_log_store(path: &Path) -> bool {
    ["db", "conf"].iter().all(|name| path.join(LOG_DIRECTORY).join(name).is_file())
}

/// The node that is to be repaired.
#[derive(Debug)]
pub struct DamagedNode<'a> {
    pub path: &'a Path,
    pub node_id: NodeId,
    pub peer: &'a HostPort,
    pub seeds: &'a [(NodeId, HostPort)],
}

impl DamagedNode<'_> {
    /// Moves the damaged metadata directory's files aside, once the other nodes have an active controller from which
    /// this node can copy the metadata again. Returns the original error `damage` if they have none.
    pub async fn repair(
        &self,
        damage: Error,
        connect: impl FnOnce(Arc<Identity>) -> Peers,
    ) -> Result<(), Error> {
        let others = self.seeds.iter().filter(|(node_id, _)| *node_id != self.node_id);
        let others: Vec<_> = others.map(|(_, address)| address.clone()).collect();
        // A reset would let a known copy join as a new disk.
        if others.is_empty() || Marker::Copy.is_set(self.path) {
            return Err(damage);
        }
        warn!(error = %damage, wait = ?QUORUM_WAIT, "metadata is damaged; looking for a quorum to repair it from");
        let cluster = read_identity(self.path).ok().flatten().and_then(|stored| stored.cluster);
        let cluster_id = cluster.map(|cluster| cluster.cluster_id);
        let identity = Arc::new(Identity::new(self.node_id, random::uuid(), cluster_id));
        let transport = Transport::Sockets(connect(identity.clone()));
        let finding = self.find_controller(&transport, &identity, others);
        if !tasks::timeout(QUORUM_WAIT, finding).await.unwrap_or(false) {
            return Err(damage);
        }
        if let Some(aside) = reset(self.path, false)? {
            warn!(kept_in = %aside.display(), "damaged metadata set aside; rejoining the quorum as a new disk");
        }
        Ok(())
    }

    /// Surveys `addresses` until an active controller answers, and returns true. Returns false if another
    /// process runs with this node id.
    async fn find_controller(
        &self,
        transport: &Transport,
        identity: &Identity,
        mut addresses: Vec<HostPort>,
    ) -> bool {
        let (node_id, directory_id) = (self.node_id, identity.directory_id);
        let asker = FormRequest { node_id, directory_id, peer: self.peer.clone(), decided: None };
        let query = Query::new(identity.incarnation, &MetadataImage::default());
        loop {
            for address in addresses.clone() {
                match survey::ask(transport, &address, &asker, query, CALL_TIMEOUT).await {
                    Found::Peer(peer) if peer.report.has_lease => return true,
                    Found::Peer(peer) => addresses.extend(peer.report.member_addresses()),
                    Found::Rival => return false,
                    Found::Vacant | Found::Silent => {}
                }
            }
            addresses.sort();
            addresses.dedup();
            tasks::sleep(RETRY).await;
        }
    }
}

/// Moves the identity, the snapshot and the log of a stopped node into a `set-aside-N` directory, and returns its path.
/// `None` for a dry run, or if they were already moved.
pub fn reset(path: &Path, dry_run: bool) -> Result<Option<PathBuf>, Error> {
    let io_error = |source| Error::Io { path: path.to_owned(), source };
    let _lock = check::lock(path)?.map(FileLock);
    // In this order, a crash leaves a directory that the next start repairs.
    let parts = [IDENTITY_FILE, SNAPSHOT_DIRECTORY, LOG_DIRECTORY];
    if !(path.join(IDENTITY_FILE).exists() || has_log_store(path) || set_aside::exists(path)) {
        let reason = "not the metadata directory of a Kontiki node";
        return Err(io_error(std::io::Error::other(reason)));
    }
    if dry_run || parts.iter().all(|part| !path.join(part).exists()) {
        return Ok(None);
    }
    Marker::Copy.clear(path).map_err(io_error)?;
    if Marker::Diverged.is_set(path) {
        losses::note_rewind(path).map_err(io_error)?;
    }
    let aside = set_aside::move_aside(path, &parts).map_err(io_error)?;
    Marker::Diverged.clear(path).map_err(io_error)?;
    Ok(Some(aside))
}
