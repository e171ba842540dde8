//! What a starting node's peers reported about their metadata logs in one round of queries (a survey), together with
//! the node's own state. From this the node decides whether it may take part in the quorum.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use super::survey::{Found, Peer, Report, Round, Seats};
use crate::types::gather::Gather;
use crate::types::{HostPort, MetadataIndex, NodeId, RaftNodeId};

#[derive(Debug)]
pub(super) struct View<'a> {
    pub(super) node_id: NodeId,
    pub(super) disk: RaftNodeId,
    pub(super) address: &'a HostPort,
    pub(super) seeds: &'a BTreeMap<NodeId, HostPort>,
    pub(super) own: &'a Report,
    pub(super) round: &'a Round,
    pub(super) asked_at: Instant,
}

impl View<'_> {
    /// The peers that answered the survey, except those that run on a copy of another node's data directory.
    pub(super) fn answers(&self) -> impl Iterator<Item = (&HostPort, &Peer)> {
        self.round.iter().filter_map(|(address, found)| match found {
            Found::Peer(peer) if !peer.report.is_copy => Some((address, &**peer)),
            _ => None,
        })
    }

    pub(super) fn peers(&self) -> impl Iterator<Item = &Peer> {
        self.answers().map(|(_, peer)| peer)
    }

    pub(super) fn leader(&self) -> Option<&Peer> {
        self.peers().filter(|peer| peer.report.has_lease).max_by_key(|peer| peer.report.term)
    }

    /// The quorum's members as the Raft leader reports them, or else as the most up-to-date metadata log has them.
    pub(super) fn seats(&self) -> &Seats {
        let reports = self.peers().map(|peer| &peer.report).filter(|it| !it.seats.is_empty());
        let newest = reports.chain([self.own]).max_by_key(|it| (it.has_lease, it.last));
        &newest.unwrap_or(self.own).seats
    }

    /// Returns the address at which the quorum lists this node's disk, if it differs from the node's current address.
    pub(super) fn former_address(&self) -> Option<&HostPort> {
        let seat = self.seats().get(&self.disk).or(self.own.seats.get(&self.disk))?;
        (seat.peer != *self.address).then_some(&seat.peer)
    }

    /// Returns true if a majority of the voters answered, counting this node. Counts node ids, because
    /// disks may have been replaced.
    pub(super) fn has_majority(&self) -> bool {
        let voters = self.seats().values().filter(|seat| seat.is_voter);
        let voters: BTreeSet<_> = voters.map(|seat| seat.node_id).gather();
        let present = self.peers().map(|peer| peer.node_id).chain([self.node_id]).gather();
        voters.intersection(&present).count() > voters.len() / 2
    }

    /// Returns the voters that run on another disk than the membership lists, if the remaining voters are
    /// too few to elect a leader.
    pub(super) fn wiped_majority(&self) -> Option<Vec<NodeId>> {
        let running =
            || self.peers().map(|it| (it.node_id, it.disk)).chain([(self.node_id, self.disk)]);
        let voters = || self.seats().iter().filter(|(_, seat)| seat.is_voter);
        let wiped = voters().filter(|(disk, seat)| {
            running().any(|(node_id, _)| node_id == seat.node_id)
                && running().all(|(_, found)| found != **disk)
        });
        let mut wiped: Vec<_> = wiped.map(|(_, seat)| seat.node_id).collect();
        wiped.sort_unstable();
        let is_stuck = !wiped.is_empty() && 2 * wiped.len() >= voters().count();
        (is_stuck && self.leader().is_none()).then_some(wiped)
    }

    /// Returns true if any other quorum member has a metadata log and runs at the address that the membership lists.
    pub(super) fn cluster_runs(&self) -> bool {
        self.peers().any(|peer| !peer.report.is_moving && peer.report.last.is_some())
    }

    /// Detects that this node's metadata log has lost entries: returns the highest index that peers know this node once
    /// stored, if its log no longer reaches that index.
    pub(super) fn lost_entry(&self) -> Option<MetadataIndex> {
        let stored = self.peers().filter_map(|peer| peer.report.asker_stored).max();
        stored.filter(|index| Some(*index) > self.own.last.map(|last| last.index))
    }
}
