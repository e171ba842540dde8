//! `kontiki quorum recover`: the majority is lost for good, and one survivor becomes a quorum of its own.
//!
//! Two entries are added to its log, under a new term. The first skips the producer ids that the lost voters can have handed
//! out. The second is a membership in which it is the only voter, and all others learn. So it elects itself when it starts,
//! whatever was in its log counts as committed, and survivors follow it.
//!
//! Invariant: nothing is removed, and nothing is written before the directory is locked and all of it was read.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use openraft::entry::{EntryPayload, RaftEntry};
use openraft::storage::{RaftLogReader, RaftLogStorage};
use openraft::{LogId, Membership};

use super::MetaDirectory;
use super::raft::{Entry, Member, Proposal, Vote};
use super::store::directory::{Error, read_identity};
use super::store::log_store::LogStore;
use super::store::snapshot_store::SnapshotStore;
use crate::controller::next_producer_id_era;
use crate::metadata::{Cause, MetadataBatch, MetadataImage, batch_version};
use crate::types::gather::Gather;
use crate::types::{ClusterId, NodeId, RaftNodeId};

/// What a survivor knows, and what becomes of the others.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Survivor {
    pub node_id: NodeId,
    pub cluster_id: ClusterId,
    /// Of the last entry: the survivor with the largest pair knows most.
    pub last: (u64, u64),
    /// Up to where it knows that the quorum had agreed.
    pub committed_index: Option<u64>,
    /// Voters until now, this one included.
    pub voters: Vec<NodeId>,
    pub learners: Vec<NodeId>,
}

/// Ends the messages about voters that have lost their metadata.
pub(super) const RECOVERY_ADVICE: &str = "restore the voters' directories, or if a majority is lost for good, run \
    `kontiki quorum recover` on a node that still has its metadata (steps in docs/recovery.md)";

/// Says what there is, and unless it is a `dry_run` makes the node the only voter.
pub async fn recover(path: &Path, dry_run: bool) -> Result<Survivor, Error> {
    let refuse = |reason: &str| Error::damaged(path, reason);
    let identity = read_identity(path)?.ok_or_else(|| refuse("there is no identity file"))?;
    let directory = MetaDirectory::open_or_format(path, identity.node_id)?;
    let cluster_id = directory.cluster_id().ok_or_else(|| refuse("it belongs to no cluster"))?;
    let (log, snapshots) = directory.parts();
    let mut store = LogStore::open(&log)?;
    let snapshots = SnapshotStore::open(&snapshots)?;
    let io_error = |source| Error::Io { path: path.to_owned(), source };
    store.check().map_err(io_error)?;
    let last = store.get_log_state().await.map_err(io_error)?.last_log_id;
    let last = last.ok_or_else(|| refuse("its log is empty"))?;
    let committed = store.read_committed().await.map_err(io_error)?;
    let members = match last_membership(&mut store).await.map_err(io_error)? {
        Some(members) => members,
        None => {
            let (meta, _) =
                snapshots.latest().ok_or_else(|| refuse("it has no quorum membership"))?;
            meta.last_membership.membership().clone()
        }
    };
    let me = directory.directory_id().raft_node_id();
    if members.get_node(&me).is_none() {
        return Err(refuse("this disk is not a member of the cluster"));
    }
    let voters: BTreeSet<RaftNodeId> = members.voter_ids().gather();
    let names = |votes: bool| {
        let those = members.nodes().filter(|(id, _)| voters.contains(id) == votes);
        those.map(|(_, member)| member.node_id).collect()
    };
    let survivor = Survivor {
        node_id: identity.node_id,
        cluster_id,
        last: (last.committed_leader_id().term, last.index()),
        committed_index: committed.map(|committed| committed.index()),
        voters: names(true),
        learners: names(false),
    };
    if !dry_run {
        let vote = store.read_vote().await.map_err(io_error)?;
        let term = survivor.last.0.max(vote.map_or(0, |vote| vote.leader_id.term)) + 1;
        let nodes = members.nodes().map(|(id, member)| (*id, member.clone()));
        let nodes: std::collections::BTreeMap<RaftNodeId, Member> = nodes.collect();
        let alone = Membership::new(vec![BTreeSet::from([me])], nodes)
            .map_err(|error| refuse(&error.to_string()))?;
        let image = last_image(&mut store, &snapshots).await.map_err(io_error)?;
        let log_id = |step: u64| LogId::new(term.into(), last.index() + step);
        let payload =
            skip_producer_ids(&image, term).map_or(EntryPayload::Blank, EntryPayload::Normal);
        let skip = Entry { log_id: log_id(1), payload };
        let entry = Entry::new_membership(log_id(2), alone);
        // The vote first: an entry of a term that was never voted on is no log.
        store.save_vote(&Vote::new(term, me)).await.map_err(io_error)?;
        store.add(&skip).await.map_err(io_error)?;
        store.add(&entry).await.map_err(io_error)?;
    }
    Ok(survivor)
}

/// The metadata after the last entry of the log.
async fn last_image(
    store: &mut LogStore,
    snapshots: &SnapshotStore,
) -> std::io::Result<MetadataImage> {
    let mut image =
        snapshots.latest().map(|(_, image)| MetadataImage::clone(&image)).unwrap_or_default();
    for entry in store.try_get_log_entries(..).await? {
        if let EntryPayload::Normal(Proposal(batch)) = &entry.payload
            && entry.log_id.index > image.index
        {
            image.replay(entry.log_id.index, batch).map_err(std::io::Error::other)?;
        }
    }
    Ok(image)
}

fn skip_producer_ids(image: &MetadataImage, term: u64) -> Option<Proposal> {
    let records = vec![next_producer_id_era(image)?];
    let (principal, request) = ("operator".to_owned(), "recover the quorum".to_owned());
    Some(Proposal(Arc::new(MetadataBatch {
        version: batch_version(image, &records),
        basis: image.batch_index,
        controller_epoch: term,
        time_ms: image.time_ms,
        causes: vec![Cause { principal, request, record_count: 1 }],
        records,
    })))
}

type Members = Membership<RaftNodeId, Member>;

pub(super) async fn last_membership(store: &mut LogStore) -> std::io::Result<Option<Members>> {
    let mut found = None;
    for entry in store.try_get_log_entries(..).await? {
        if let EntryPayload::Membership(members) = entry.payload {
            found = Some(members);
        }
    }
    Ok(found)
}
