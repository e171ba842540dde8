//! What a driver sees of the cluster, and of one replica.

use super::step::Partition;
use crate::types::{NodeId, Offset};

/// The cluster by its metadata. The generator aims with it, and the model judges it once the faults have ended.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Facts {
    /// The registered brokers, running or not.
    pub brokers: Vec<NodeId>,
    pub voters: Vec<NodeId>,
    /// The active controller.
    pub controller: Option<NodeId>,
    /// Of all topics, also the internal ones.
    pub partitions: Vec<PartitionFacts>,
    /// The running operation, in words.
    pub operation: Option<String>,
    /// The verdict of `cluster status`, with its problems; `None` if it was not asked.
    pub health: Option<Result<(), String>>,
    /// The cluster did not answer, and these are earlier facts.
    pub is_stale: bool,
}

/// One partition in [`Facts`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionFacts {
    pub partition: Partition,
    pub replicas: Vec<NodeId>,
    pub isr: Vec<NodeId>,
    /// The eligible leader replicas.
    pub elr: Vec<NodeId>,
    pub leader: Option<NodeId>,
    /// A reassignment is in progress.
    pub is_moving: bool,
}

impl Facts {
    /// `None` if the metadata does not have it.
    pub fn find_partition(&self, partition: &Partition) -> Option<&PartitionFacts> {
        self.partitions.iter().find(|it| it.partition == *partition)
    }

    /// Nothing moves, and every partition has a leader and all its replicas in sync.
    pub fn is_settled(&self) -> bool {
        let is_whole = |it: &PartitionFacts| {
            !it.is_moving && it.leader.is_some() && it.isr.len() == it.replicas.len()
        };
        !self.is_stale && self.operation.is_none() && self.partitions.iter().all(is_whole)
    }
}

/// All that one replica serves as the leader, from its log start.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Served {
    /// As it was after both reads, since retention may have moved it meanwhile.
    pub log_start: Offset,
    /// As it was before both reads.
    pub last_stable_offset: Offset,
    /// From the same answer as the last stable offset.
    pub high_watermark: Offset,
    /// What a `read_uncommitted` consumer gets.
    pub uncommitted: Vec<Seen>,
    /// What a `read_committed` consumer gets.
    pub committed: Vec<Seen>,
}

/// What a topic's description says of one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Contents {
    pub start_offset: Offset,
    pub end_offset: Offset,
    pub record_count: i64,
}

/// The last record of a transactional id in `__transaction_state`, as decoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoredTransaction {
    pub is_open: bool,
    pub timeout_ms: i64,
}

/// A record that was read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Seen {
    pub offset: Offset,
    /// `None` if the record is not one that the generator could have made.
    pub record: Option<super::Record>,
}

impl Seen {
    /// From the key, the value and the header [`ID_HEADER`](super::ID_HEADER).
    pub fn parse(
        offset: Offset,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        id: Option<&[u8]>,
    ) -> Self {
        let parse = || {
            let id = str::from_utf8(id?).ok()?.parse().ok()?;
            let key = str::from_utf8(key?).ok()?.parse().ok()?;
            let record = super::Record { id, key, size: value.map(<[u8]>::len) };
            (record.value_bytes().as_deref() == value).then_some(record)
        };
        Self { offset, record: parse() }
    }
}
