//! What a test driver (the simulator or `kontiki chaos`) observes of the cluster and of single replicas.

use super::step::Partition;
use crate::types::{NodeId, Offset};

/// The state of the cluster according to its metadata. The generator chooses its targets from it, and the model checks
/// it once the faults have ended.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Facts {
    /// The registered brokers, running or not.
    pub brokers: Vec<NodeId>,
    pub voters: Vec<NodeId>,
    /// The active controller.
    pub controller: Option<NodeId>,
    /// The partitions of all topics, including internal topics.
    pub partitions: Vec<PartitionFacts>,
    /// A description of the running cluster operation, if any.
    pub operation: Option<String>,
    /// The result of `cluster status`, with its problems as the error. `None` if it was not requested.
    pub health: Option<Result<(), String>>,
    /// True if the cluster did not answer, so that the other fields are from an earlier observation.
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
    /// Looks up a partition. Returns `None` if it is not in the metadata.
    pub fn find_partition(&self, partition: &Partition) -> Option<&PartitionFacts> {
        self.partitions.iter().find(|it| it.partition == *partition)
    }

    /// Returns true if the facts are current, no operation or reassignment is running, and every partition has a leader
    /// and a full ISR.
    pub fn is_settled(&self) -> bool {
        let is_whole = |it: &PartitionFacts| {
            !it.is_moving && it.leader.is_some() && it.isr.len() == it.replicas.len()
        };
        !self.is_stale && self.operation.is_none() && self.partitions.iter().all(is_whole)
    }
}

/// Everything that one replica serves as the leader, read from its log start offset at both isolation levels.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Served {
    /// The log start offset after both reads, since retention may have moved it meanwhile.
    pub log_start: Offset,
    /// The last stable offset before both reads.
    pub last_stable_offset: Offset,
    /// The high watermark, from the same response as the last stable offset.
    pub high_watermark: Offset,
    /// What a `read_uncommitted` consumer gets.
    pub uncommitted: Vec<Seen>,
    /// What a `read_committed` consumer gets.
    pub committed: Vec<Seen>,
}

/// The offsets and record count that a topic's description reports for one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Contents {
    pub start_offset: Offset,
    pub end_offset: Offset,
    pub record_count: i64,
}

/// The decoded state in the last record of a transactional id in `__transaction_state`.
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
    /// Reconstructs a generated record from its key, its value and the header [`ID_HEADER`](super::ID_HEADER).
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
