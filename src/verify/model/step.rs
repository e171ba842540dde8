//! The steps of a randomized cluster test: operations, faults and waits. A generator draws them, and a driver carries
//! them out against a real or simulated cluster.

use std::fmt;

use crate::types::{NodeId, Offset, TopicId};

/// The record header that holds [`Record::id`] in decimal. A tombstone has no value to hold it.
pub const ID_HEADER: &str = "id";
/// How far back the timestamps of an old [`Write`] lie: three days.
pub const OLD_AGE_MS: i64 = 3 * DAY_MS;
const DAY_MS: i64 = 86_400_000;

/// One step of a run. Steps are carried out one after the other, each with a bounded wait.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    Do(Op),
    /// Injects a fault, which lasts until its `Heal` step.
    Break(Fault),
    Heal(Fault),
    WaitMs(u64),
    /// Waits a few seconds at most for reassignments to end and replicas to catch up.
    Settle,
}

/// How a step ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    Ok,
    /// No attempt took effect, and none can take effect later.
    Refused,
    Unknown,
}

/// A partition, identified by topic name and partition number.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Partition {
    pub topic: String,
    pub index: i32,
}

impl fmt::Display for Partition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}

/// What a client or an operator does.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Op {
    /// Produces one batch with `acks=all`. The driver reports its offset with `Model::acknowledge`.
    Write(Write),
    EndTransaction {
        transaction: Transaction,
        ending: Ending,
    },
    /// Commits an offset without joining the group. `offset` is unique in the run, and need not be in the log.
    CommitOffset {
        group: String,
        partition: Partition,
        offset: Offset,
        within: Option<Transaction>,
    },
    /// A consumer joins the group, reads committed records from the group's offsets, commits and leaves.
    Consume {
        group: String,
        topic: String,
    },
    /// A member of a share group fetches records and accepts them.
    ShareConsume {
        group: String,
        partition: Partition,
    },
    /// Deletes a partition's records except for its last `keep` offsets, as DeleteRecords does. The test driver reports
    /// the offset that it trims to with `Model::trim`.
    Trim {
        partition: Partition,
        keep: i64,
    },
    /// Changes a topic's cleanup policy and retention, by setting [`Policy::config`] and [`Retention::configs`].
    AlterTopic {
        topic: String,
        policy: Policy,
        retention: Retention,
    },
    /// Sets `log.retention.ms` for all brokers to [`Retention::ms`].
    AlterDefaultRetention(Retention),
    /// Sets `log.sync.replicas` for all brokers to this value.
    AlterSyncReplicas(&'static str),
    /// Creates a topic. The outcome is also `Ok` if the topic exists, because an earlier attempt created it.
    CreateTopic(TopicSpec),
    /// Raises the partition count. The outcome is also `Ok` if the topic already has that many partitions.
    GrowTopic {
        topic: String,
        partitions: i32,
    },
    /// Deletes a topic by its id, so that a late request spares the next topic of that name. The outcome is also `Ok`
    /// if the topic is already gone.
    DeleteTopic {
        topic: String,
    },
    /// The outcome is also `Ok` if an earlier attempt succeeded, or if the topic is purged. The driver reports the latter
    /// with `Model::on_purged`.
    UndeleteTopic(Undelete),
    /// Removes a deleted topic for good. The outcome is also `Ok` if it is already purged.
    PurgeTopic {
        id: TopicId,
        former_name: String,
    },
    /// Reassigns a partition. Throttles, here and in the following variants, are in bytes per second.
    Move {
        partition: Partition,
        to: Vec<NodeId>,
        throttle: Option<u64>,
    },
    SetFactor {
        topic: String,
        factor: usize,
        throttle: Option<u64>,
    },
    Balance {
        throttle: Option<u64>,
    },
    Decommission {
        brokers: Vec<NodeId>,
        throttle: Option<u64>,
    },
    /// Lifts the replication throttles of the running cluster operation (such as a balance) and of all reassignments.
    /// The outcome is also `Ok` if there are none.
    Unthrottle,
    /// Cancels the running cluster operation, such as a balance or a decommission. The outcome is also `Ok` if there is
    /// none.
    CancelOperation,
    CancelMove(Partition),
    Drain(NodeId),
    /// Ends a broker's drain. The outcome is also `Ok` if the broker is not drained, or no longer registered.
    Undrain(NodeId),
    ElectPreferred,
    /// Makes a node a voter. The outcome is also `Ok` if it already is one.
    AddVoter(NodeId),
    RemoveVoter(NodeId),
    TransferController(NodeId),
    Backup,
    /// Restores the last backup into another cluster: a fresh one if `used` is `None`, otherwise one that is already in
    /// use and has `used` as its default retention.
    Restore {
        used: Option<Retention>,
    },
    /// Moves the replicas of one log directory of the broker to its other one.
    MoveLogs {
        broker: NodeId,
        from: usize,
    },
    /// Empties a log directory, and restarts the broker without it.
    RetireLogDir(NodeId),
}

/// A deleted topic to bring back, and the name that it gets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Undelete {
    pub id: TopicId,
    pub former_name: String,
    pub name: String,
    /// The topic that has the name now. The same request deletes it.
    pub replaces: Option<TopicId>,
}

/// One batch of records to produce.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Write {
    pub partition: Partition,
    pub producer: Producer,
    pub records: Vec<Record>,
    /// If true, the records' timestamps are [`OLD_AGE_MS`] in the past.
    pub is_old: bool,
    /// If true, the batch is sent once, and the test driver waits only milliseconds for the response before its next
    /// step. A fault can then interrupt the write, and a deposed leader can collect several batches.
    pub is_in_flight: bool,
}

/// The producer that writes a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Producer {
    /// One of a few long-lived idempotent producers. It gets a new producer id after a write that was not `Ok`.
    Idempotent(u32),
    /// An idempotent producer that writes only this batch.
    ShortLived,
    Transactional(Transaction),
}

/// A transaction begins with its first step. Its producer calls InitProducerId before that, unless its last transaction
/// was committed or aborted with `Ok`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Transaction {
    /// The number that stands for the producer's transactional id.
    pub producer: u32,
    /// The transaction's number, which is unique in the run.
    pub number: u64,
}

/// How a transaction ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ending {
    Commit,
    Abort,
    /// InitProducerId aborts the transaction. The test's generator picks this ending for every transaction with a step
    /// that was not `Ok`.
    Fence,
    /// No request is sent: the transaction times out, or the producer's next InitProducerId aborts it.
    Abandon,
}

/// A record to write, with the header [`ID_HEADER`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Record {
    /// The record's id, which is unique in the run.
    pub id: u64,
    pub key: u32,
    /// The length of the value; `None` for a tombstone.
    pub size: Option<usize>,
}

impl Record {
    /// The key as it is written.
    pub fn key_bytes(&self) -> Vec<u8> {
        self.key.to_string().into_bytes()
    }

    /// The value as it is written.
    pub fn value_bytes(&self) -> Option<Vec<u8>> {
        self.size.map(|size| vec![self.id.to_le_bytes()[0]; size])
    }
}

/// A topic's `cleanup.policy`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Policy {
    Delete,
    Compact,
    CompactAndDelete,
}

impl Policy {
    /// The topic config that sets this policy, as a name and a value.
    pub fn config(self) -> (&'static str, String) {
        let value = match self {
            Self::Delete => "delete",
            Self::Compact => "compact",
            Self::CompactAndDelete => "compact,delete",
        };
        ("cleanup.policy", value.to_owned())
    }
}

/// How long records are kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Retention {
    /// The topic uses the brokers' default retention.
    Inherited,
    Forever,
    /// A retention of one day, so that only records written with backdated timestamps expire.
    Day,
    /// A retention so short that records expire during the run.
    Ms(i64),
    Bytes(i64),
}

impl Retention {
    /// The value of `retention.ms`; `None` leaves it to the default.
    pub fn ms(self) -> Option<i64> {
        match self {
            Self::Inherited => None,
            Self::Forever | Self::Bytes(_) => Some(-1),
            Self::Day => Some(DAY_MS),
            Self::Ms(ms) => Some(ms),
        }
    }

    /// Topic configs to set, or to delete where the value is `None`.
    pub fn configs(self) -> [(&'static str, Option<String>); 2] {
        let bytes = if let Self::Bytes(bytes) = self { Some(bytes.to_string()) } else { None };
        [("retention.ms", self.ms().map(|ms| ms.to_string())), ("retention.bytes", bytes)]
    }
}

/// A topic to create.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicSpec {
    pub name: String,
    pub partitions: i32,
    /// The replication factor, or `None` for the cluster's default.
    pub factor: Option<usize>,
    pub policy: Policy,
    pub retention: Retention,
    pub segment_ms: i64,
    pub delete_retention_ms: i64,
    /// If true, the topic has `log.durability=page-cache`. It then gets no transactions, because a power loss may lose
    /// their markers.
    pub is_page_cache: bool,
}

impl TopicSpec {
    /// All configs with which the topic is created.
    pub fn configs(&self) -> Vec<(&'static str, String)> {
        let mut configs = vec![
            self.policy.config(),
            ("segment.ms", self.segment_ms.to_string()),
            ("delete.retention.ms", self.delete_retention_ms.to_string()),
            ("min.cleanable.dirty.ratio", "0".to_owned()),
        ];
        let retention = self.retention.configs().into_iter();
        configs.extend(retention.filter_map(|(name, value)| Some((name, value?))));
        configs.extend(self.is_page_cache.then(|| ("log.durability", "page-cache".to_owned())));
        configs
    }
}

/// A fault, and the nodes that it hits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fault {
    pub kind: FaultKind,
    pub nodes: Vec<NodeId>,
}

macro_rules! kinds {
    ($(#[$doc:meta])* $name:ident { $($(#[$variant_doc:meta])* $variant:ident,)+ }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum $name { $($(#[$variant_doc])* $variant,)+ }

        impl $name {
            /// Every kind, in the order of declaration.
            pub const ALL: &[Self] = &[$(Self::$variant),+];
        }
    };
}

kinds! {
    /// The kinds of injected fault. A node has at most one fault at a time.
    FaultKind {
        Kill,
        /// A controlled shutdown.
        Stop,
        Pause,
        /// The node is cut off from the other nodes, but not from clients.
        Isolate,
        /// Two nodes are cut off from each other.
        CutPair,
        Mute,
        Deaf,
        SlowLink,
        KillAll,
        /// A controlled shutdown of all nodes. The outcome is `Ok` only if every node synced its logs and exited cleanly.
        StopAll,
        PowerLoss,
        PowerLossAll,
        FreezeDisk,
        /// The node's fsync calls fail. When the fault ends, the node restarts with only the data that reached its
        /// disk.
        FailSync,
        FullDisk,
        /// The disk is filled until little more than `log.dirs.min.free` is left.
        SmallDisk,
        ClockAhead,
        ClockBehind,
        /// The node is killed, and restarted with empty disks.
        Wipe,
        /// The node is killed permanently. This fault has no `Heal` step: the broker is decommissioned instead.
        Lose,
        /// Rolls the cluster metadata back: the directory of the only controller is copied when the fault begins, and
        /// the copy is put back when it ends.
        OldMetadata,
        /// The other nodes cannot connect to this node.
        ClosePort,
        /// This node cannot connect to the other nodes.
        NoDialling,
        /// The node's followers cannot open replica streams to it.
        CutReplication,
        /// Large packets between this node and the other nodes are dropped.
        DropLarge,
        /// The active controller cannot connect to this node.
        NoMetadata,
        SlowSyncs,
        /// The node's process pauses briefly and repeatedly.
        Stalls,
    }
}

kinds! {
    /// The kinds of test operation. A test driver lists those that it supports, and coverage statistics count
    /// operations by kind.
    OpKind {
        Write,
        Tombstone,
        /// A batch with timestamps that are days old.
        OldWrite,
        /// A batch of several hundred kilobytes.
        BulkWrite,
        ShortLivedProducer,
        /// Transactional writes, and their endings.
        Transact,
        CommitOffset,
        CommitOffsetInTransaction,
        Consume,
        ShareConsume,
        Trim,
        AlterTopic,
        AlterDefaultRetention,
        AlterSyncReplicas,
        CreateTopic,
        GrowTopic,
        /// Deletes a topic, which is created again or undeleted afterwards.
        DeleteTopic,
        /// Undeletes a topic under its former name, under a new one, or in place of its successor.
        UndeleteTopic,
        PurgeTopic,
        Move,
        SetFactor,
        Balance,
        Decommission,
        Unthrottle,
        /// Cancels a cluster operation (such as a balance or a decommission) or a reassignment.
        Cancel,
        /// Drains or undrains a broker.
        Drain,
        ElectPreferred,
        /// Adds or removes a voter, or transfers the active controller.
        ChangeVoters,
        Backup,
        RestoreIntoFresh,
        RestoreIntoUsed,
        MoveLogs,
        RetireLogDir,
    }
}

/// The value size from which a write counts as an [`OpKind::BulkWrite`].
pub(super) const BULK_SIZE: usize = 60_000;

impl Op {
    /// The kind under which the test's coverage statistics count this operation.
    pub fn kind(&self) -> OpKind {
        match self {
            Self::Write(write) => write.kind(),
            Self::EndTransaction { .. } => OpKind::Transact,
            Self::CommitOffset { within: None, .. } => OpKind::CommitOffset,
            Self::CommitOffset { .. } => OpKind::CommitOffsetInTransaction,
            Self::Consume { .. } => OpKind::Consume,
            Self::ShareConsume { .. } => OpKind::ShareConsume,
            Self::Trim { .. } => OpKind::Trim,
            Self::AlterTopic { .. } => OpKind::AlterTopic,
            Self::AlterDefaultRetention(_) => OpKind::AlterDefaultRetention,
            Self::AlterSyncReplicas(_) => OpKind::AlterSyncReplicas,
            Self::CreateTopic(_) => OpKind::CreateTopic,
            Self::GrowTopic { .. } => OpKind::GrowTopic,
            Self::DeleteTopic { .. } => OpKind::DeleteTopic,
            Self::UndeleteTopic(_) => OpKind::UndeleteTopic,
            Self::PurgeTopic { .. } => OpKind::PurgeTopic,
            Self::Move { .. } => OpKind::Move,
            Self::SetFactor { .. } => OpKind::SetFactor,
            Self::Balance { .. } => OpKind::Balance,
            Self::Decommission { .. } => OpKind::Decommission,
            Self::Unthrottle => OpKind::Unthrottle,
            Self::CancelOperation | Self::CancelMove(_) => OpKind::Cancel,
            Self::Drain(_) | Self::Undrain(_) => OpKind::Drain,
            Self::ElectPreferred => OpKind::ElectPreferred,
            Self::AddVoter(_) | Self::RemoveVoter(_) | Self::TransferController(_) => {
                OpKind::ChangeVoters
            }
            Self::Backup => OpKind::Backup,
            Self::Restore { used: None } => OpKind::RestoreIntoFresh,
            Self::Restore { .. } => OpKind::RestoreIntoUsed,
            Self::MoveLogs { .. } => OpKind::MoveLogs,
            Self::RetireLogDir(_) => OpKind::RetireLogDir,
        }
    }
}

impl Write {
    /// The transaction that this write belongs to, if any.
    pub fn transaction(&self) -> Option<Transaction> {
        if let Producer::Transactional(it) = self.producer { Some(it) } else { None }
    }

    fn kind(&self) -> OpKind {
        let has = |test: fn(&Record) -> bool| self.records.iter().any(test);
        match self.producer {
            Producer::Transactional(_) => OpKind::Transact,
            Producer::ShortLived => OpKind::ShortLivedProducer,
            Producer::Idempotent(_) if self.is_old => OpKind::OldWrite,
            Producer::Idempotent(_) if has(|it| it.size.is_none()) => OpKind::Tombstone,
            Producer::Idempotent(_) if has(|it| it.size >= Some(BULK_SIZE)) => OpKind::BulkWrite,
            Producer::Idempotent(_) => OpKind::Write,
        }
    }
}

impl Step {
    /// The step that an operator takes first if this step keeps failing after all faults are healed: for a
    /// decommission, cancelling the running operation. An earlier decommission request with an unknown outcome can
    /// start after the last cancellation, and then wait for a permanently killed broker that it does not remove.
    pub fn unblocker(&self) -> Option<Self> {
        matches!(self, Self::Do(Op::Decommission { .. })).then_some(Self::Do(Op::CancelOperation))
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ids = |fault: &Fault| fault.nodes.iter().map(|node| node.0).collect::<Vec<_>>();
        match self {
            Self::Do(Op::Write(write)) => {
                write!(f, "{:?} to {}", write.kind(), write.partition)?;
                if let Some(transaction) = write.transaction() {
                    write!(f, " in transaction {}", transaction.number)?;
                }
                if write.is_in_flight {
                    f.write_str(", in flight:")?;
                }
                write.records.iter().try_for_each(|record| {
                    let verb = if record.size.is_some() { "" } else { "delete " };
                    write!(f, " #{}({verb}k{})", record.id, record.key)
                })
            }
            Self::Do(Op::EndTransaction { transaction, ending }) => {
                let Transaction { producer, number } = transaction;
                write!(f, "{ending:?} transaction {number} of producer {producer}")
            }
            Self::Do(Op::Trim { partition, keep }) => write!(f, "Trim {partition}, keeping {keep}"),
            Self::Do(Op::Move { partition, to, throttle }) => {
                let to: Vec<i32> = to.iter().map(|node| node.0).collect();
                write!(f, "Move {partition} to {to:?}, throttle {throttle:?}")
            }
            Self::Do(op) => write!(f, "{op:?}"),
            Self::Break(fault) => write!(f, "FAULT {:?} {:?}", fault.kind, ids(fault)),
            Self::Heal(fault) => write!(f, "HEAL {:?} {:?}", fault.kind, ids(fault)),
            Self::WaitMs(ms) => write!(f, "wait {ms} ms"),
            Self::Settle => f.write_str("wait for moves and replicas"),
        }
    }
}
