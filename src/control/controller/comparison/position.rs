//! The position of a replica's log as its broker reports it, and how two positions relate.

use serde::{Deserialize, Serialize};

use crate::types::{BrokerEpoch, LeaderEpoch, NodeId, Offset, TopicIdPartition};

/// An election that could not compare every replica advances the leader epoch by this much. The gap keeps new epochs
/// apart from any that only an absent replica knows, and tells that replica that its log was not compared.
pub(crate) const EPOCH_GAP: i32 = 1000;

/// Whether an election that did not compare every replica may lie between two leader epochs.
pub fn spans_epoch_gap(earlier: LeaderEpoch, later: LeaderEpoch) -> bool {
    later.0.saturating_sub(earlier.0) >= EPOCH_GAP
}

/// A broker's report of its log positions in leaderless partitions, repeated until each has a leader. The controller
/// compares the replicas' logs to elect one. A leader reports its own partition to request a new comparison.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportLogsRequest {
    pub node_id: NodeId,
    pub broker_epoch: BrokerEpoch,
    pub logs: Vec<LogPosition>,
}

/// The extent and history of one replica's log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogPosition {
    pub partition: TopicIdPartition,
    /// The partition's current leader epoch. A log does not grow during an epoch without a leader.
    pub leader_epoch: LeaderEpoch,
    pub start_offset: Offset,
    pub high_watermark: Offset,
    pub end_offset: Offset,
    /// The most recent leader epochs that have records, each with its first offset, ascending.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
    pub provenance: Provenance,
    /// True if the log is damaged. The position is then the one that the log had at the last clean shutdown.
    pub is_lost: bool,
}

/// The history of a replica as recorded on its broker's disks. An election uses it to tell how current the log is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Provenance {
    /// True if the replica was in the ISR or among the eligible leader replicas (ELR) when its broker last ran on its
    /// current disks.
    pub was_complete: bool,
    /// The epoch that the broker had when it last ran on its current disks.
    pub broker_epoch: Option<BrokerEpoch>,
    /// True if the broker's last run on these disks ended in a clean shutdown, so the log is not a snapshot of a
    /// running node.
    pub stopped_cleanly: bool,
    /// True if the log dates from the most recent period in which the partition had a leader.
    pub is_latest: bool,
}

impl LogPosition {
    /// The leader epoch of the last record.
    pub fn last_epoch(&self) -> LeaderEpoch {
        self.epochs.last().map_or(LeaderEpoch::NONE, |(epoch, _)| *epoch)
    }

    /// Orders logs as KIP-966 does. The later log start breaks a tie, so that deleted records stay deleted.
    pub(super) fn rank(&self) -> (LeaderEpoch, Offset, Offset) {
        (self.last_epoch(), self.end_offset, self.start_offset)
    }

    fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        let found = self.epochs.iter().rfind(|(_, first)| *first <= offset);
        found.filter(|_| offset < self.end_offset).map(|(epoch, _)| *epoch)
    }

    /// Whether this log has the last record of `other`, and so all before it (INV-13).
    pub(super) fn covers(&self, other: &Self) -> bool {
        other.end_offset <= self.start_offset
            || self.epoch_at(other.end_offset - 1) == Some(other.last_epoch())
    }

    /// Whether `other` is a proper prefix of this log, so that electing this log instead loses nothing. Log start
    /// offsets are ignored for a tiered log: they show only local eviction, and its record deletions are in the
    /// metadata.
    pub(super) fn extends(&self, other: &Self, is_tiered: bool) -> bool {
        self.covers(other)
            && self.end_offset > other.end_offset
            && (is_tiered || self.start_offset >= other.start_offset)
    }

    /// Whether this log has a committed record that `other` lacks, which proves that `other` is incomplete.
    pub(super) fn disproves(&self, other: &Self) -> bool {
        let last_committed = self.high_watermark - 1;
        let epochs = self.epoch_at(last_committed).zip(other.epoch_at(last_committed));
        self.high_watermark > other.high_watermark
            && (self.high_watermark > other.end_offset
                || epochs.is_some_and(|(ours, theirs)| ours != theirs))
    }
}
