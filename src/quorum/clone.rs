//! `kontiki cluster clone`: turns a copied node into a member of a new, independent cluster.
//!
//! The new cluster id is derived from the original's id and the new peers, and every membership in the log and the
//! snapshot is rewritten in place by the same rule. So nodes are converted one by one, on any machine, and their logs still
//! match.
//!
//! Invariant: nothing is written before every directory is locked and checked. A marker keeps the node from starting until
//! the last step is done, and every step can be repeated.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use openraft::storage::RaftLogReader;
use openraft::{EntryPayload, Membership};
use xxhash_rust::xxh3::xxh3_64;

use super::raft::{Member, StoredMembership};
use super::store::directory::{
    self, LOG_DIRECTORY, SNAPSHOT_DIRECTORY, Stored, read_identity, write_durably,
};
use super::store::log_store::LogStore;
use super::store::marker::Marker;
use super::store::snapshot_store::SnapshotStore;
use super::{check, recover};
use crate::storage::{self, CopiedLogDir};
use crate::types::gather::Gather;
use crate::types::random::Seeded;
use crate::types::{ClusterId, FileLock, HostPort, NodeId, RaftNodeId};

/// The cluster ids that this directory has had, one per line, the original's first.
const LINEAGE_FILE: &str = "cluster-ids";

type Members = Membership<RaftNodeId, Member>;
pub type NewPeers = BTreeMap<NodeId, HostPort>;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Directory(#[from] directory::Error),
    #[error(transparent)]
    Storage(#[from] storage::Error),
    #[error("{path}: {reason}")]
    Refused { path: PathBuf, reason: String },
}

/// A locked and checked copy of one node's directories, and the identity that it gets in the new cluster.
#[derive(Debug)]
pub struct ClonePlan {
    pub node_id: NodeId,
    pub source_id: ClusterId,
    pub cluster_id: ClusterId,
    /// The members of the original cluster that the new peers do not include.
    pub dropped: BTreeSet<NodeId>,
    path: PathBuf,
    peers: NewPeers,
    identity: Stored,
    lineage: Vec<ClusterId>,
    log_dirs: Vec<CopiedLogDir>,
    _lock: Option<FileLock>,
}

impl ClonePlan {
    /// Locks and checks the copied node, and plans its conversion. Changes nothing in `path`: the log is read from a copy
    /// in `scratch`, an empty directory.
    pub async fn prepare(
        path: &Path,
        log_dirs: &[PathBuf],
        peers: &NewPeers,
        scratch: &Path,
    ) -> Result<Self, Error> {
        let refuse =
            |reason: &str| Error::Refused { path: path.to_owned(), reason: reason.to_owned() };
        let io_error = |source| directory::Error::Io { path: path.to_owned(), source };
        let lock = check::lock(path)?.map(FileLock);
        let identity = read_identity(path)?
            .ok_or_else(|| refuse("not the metadata directory of a Kontiki node"))?;
        let (node_id, present_id) = (identity.node_id, check::check(path, scratch)?.cluster_id);
        let present_id = present_id.ok_or_else(|| refuse("the node never joined a cluster"))?;
        if !peers.contains_key(&node_id) {
            return Err(refuse(&format!("this is node {node_id}, which --peers does not list")));
        }
        let mut store = LogStore::open(&scratch.join(LOG_DIRECTORY))?;
        let snapshot = SnapshotStore::open(&scratch.join(SNAPSHOT_DIRECTORY))?.latest();
        let members = (recover::last_membership(&mut store).await.map_err(io_error)?)
            .or(snapshot.map(|(meta, _)| meta.last_membership.membership().clone()))
            .ok_or_else(|| refuse("the metadata log is empty"))?;
        let known: BTreeSet<_> = members.nodes().map(|(_, member)| member.node_id).gather();
        if let Some(unknown) = peers.keys().find(|node_id| !known.contains(node_id)) {
            return Err(refuse(&format!("--peers lists node {unknown}, which is not a member")));
        }
        if readdress(&members, peers).is_none() {
            return Err(refuse("--peers must list at least one voter"));
        }
        let mut lineage = read_lineage(path).map_err(io_error)?;
        let source_id = lineage.first().copied().unwrap_or(present_id);
        let cluster_id = derive_id(source_id, peers);
        for id in [present_id, cluster_id] {
            if !lineage.contains(&id) {
                lineage.push(id);
            }
        }
        let log_dirs = log_dirs.iter().map(|dir| CopiedLogDir::lock(dir, node_id, &lineage));
        Ok(Self {
            node_id,
            source_id,
            cluster_id,
            dropped: known.into_iter().filter(|node_id| !peers.contains_key(node_id)).gather(),
            path: path.to_owned(),
            peers: peers.clone(),
            identity,
            log_dirs: log_dirs.collect::<Result<_, _>>()?,
            lineage,
            _lock: lock,
        })
    }

    pub async fn execute(&self) -> Result<(), Error> {
        let path = &self.path;
        let io_error = |source| directory::Error::Io { path: path.clone(), source };
        Marker::Cloning.set(path).map_err(io_error)?;
        write_durably(path, LINEAGE_FILE, lineage_text(&self.lineage).as_bytes())
            .map_err(io_error)?;
        // The id first: from then on the original refuses this node, whichever release starts it.
        let mut identity = self.identity.clone();
        if let Some(cluster) = &mut identity.cluster {
            cluster.cluster_id = self.cluster_id;
            for voter in &mut cluster.voters {
                if let Some(address) = self.peers.get(&voter.node_id) {
                    voter.peer = address.clone();
                }
            }
        }
        directory::write(path, &identity)?;
        let store = LogStore::open(&path.join(LOG_DIRECTORY))?;
        let snapshots = SnapshotStore::open(&path.join(SNAPSHOT_DIRECTORY))?;
        self.rewrite_memberships(store, &snapshots).await.map_err(io_error)?;
        for log_dir in &self.log_dirs {
            log_dir.assign_to(self.cluster_id)?;
        }
        Marker::Copy.clear(path).map_err(io_error)?;
        Ok(Marker::Cloning.clear(path).map_err(io_error)?)
    }

    async fn rewrite_memberships(
        &self,
        mut store: LogStore,
        snapshots: &SnapshotStore,
    ) -> io::Result<()> {
        for mut entry in store.try_get_log_entries(..).await? {
            if let EntryPayload::Membership(members) = &mut entry.payload
                && let Some(readdressed) = readdress(members, &self.peers)
            {
                *members = readdressed;
                store.overwrite(&entry).await?;
            }
        }
        if let Some((mut meta, image)) = snapshots.latest()
            && let Some(members) = readdress(meta.last_membership.membership(), &self.peers)
        {
            meta.last_membership = StoredMembership::new(*meta.last_membership.log_id(), members);
            snapshots.overwrite(&meta, &image)?;
        }
        Ok(())
    }
}

/// Returns the membership reduced to the nodes in `peers`, at their new addresses. `None` if no voter would be left.
fn readdress(members: &Members, peers: &NewPeers) -> Option<Members> {
    let nodes = members.nodes().filter_map(|(disk, Member { node_id, .. })| {
        Some((*disk, Member { node_id: *node_id, peer: peers.get(node_id)?.clone() }))
    });
    let nodes: BTreeMap<_, _> = nodes.gather();
    let configs = members.get_joint_config().iter().map(|voters| {
        let kept: BTreeSet<_> = voters.iter().copied().filter(|it| nodes.contains_key(it)).gather();
        (!kept.is_empty()).then_some(kept)
    });
    Membership::new(configs.collect::<Option<_>>()?, nodes).ok()
}

fn derive_id(source_id: ClusterId, peers: &NewPeers) -> ClusterId {
    let peers: Vec<_> = peers.iter().map(|(id, address)| format!("{id}@{address}")).collect();
    let mut ids = Seeded(xxh3_64(format!("{source_id} {}", peers.join(",")).as_bytes()));
    loop {
        let id = ids.uuid();
        // Command lines would take it for an option.
        if !id.to_string().starts_with('-') {
            return id;
        }
    }
}

fn lineage_text(lineage: &[ClusterId]) -> String {
    lineage.iter().map(|id| id.to_string() + "\n").collect()
}

fn read_lineage(path: &Path) -> io::Result<Vec<ClusterId>> {
    let text = match fs::read_to_string(path.join(LINEAGE_FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        text => text?,
    };
    let ids: Result<_, _> = text.lines().map(str::parse::<ClusterId>).collect();
    ids.map_err(|error| io::Error::other(format!("{LINEAGE_FILE} is damaged: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;
    use crate::types::Uuid;

    /// The clone's cluster id must not depend on the release, because its nodes may be converted by different ones.
    #[test]
    fn the_derived_id_matches_its_golden_bytes() {
        let peers = |address: &str| NewPeers::from([(NodeId(1), address.parse().unwrap())]);
        let source_id = Uuid([7; 16]);
        let cluster_id = derive_id(source_id, &peers("a:1"));
        assert_ne!(cluster_id, derive_id(source_id, &peers("a:2")));
        let text = lineage_text(&[source_id, cluster_id]);
        Golden::new("clone").with_bytes(LINEAGE_FILE, "cloned to 1@a:1", text.as_bytes()).check();
    }
}
