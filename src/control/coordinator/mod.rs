//! Coordinators: state machines whose durable state is one partition of an internal topic (replication.md 4.1).
//!
//! A *shard* is such a machine over one partition. The runtime, `broker::coordinator`, loads it from the log, runs one
//! operation after the other on it, appends what they decide, and answers once that is committed. What is here decides.
//!
//! ```text
//! request -> operation(&mut machine, context) -> Changes { records, .. }, reply
//!                                                   | replay, at once     | kept back
//!                                                   v                     v
//!                                                memory, then the log --> committed: reply sent
//! ```
//! State is of two kinds. *Durable* state is what the log says, and only [`StateMachine::replay`] changes it. *Soft*
//! state stands beside it (sessions, joins that wait) and dies with the leadership. A reply leaves when everything the
//! machine held at its decision is committed, so none tells of what may be lost; and if an append fails, the machine is
//! dropped and loaded again.
//!
//! A deposed shard may not know it yet. So a reply that must be current, and has no record, waits for a *barrier*: a
//! tombstone of a key that cannot exist. Only the current leader can commit it.
//!
//! To add a machine: implement [`StateMachine`] in a module here, its operations as methods that take a [`Context`] and
//! return [`Changes`] and a reply; give it its topic in [`InternalTopic`]; and let `broker::coordinator::Coordinators`
//! hold a `Shards` of it. Front ends then call `Shards::run(key, |machine, context| ..)`.
//!
//! Invariant: no runtime, clock, randomness or I/O. Operations do not fail half-way: they change soft state only as they
//! would if their records were committed already.

pub mod group;
pub mod transaction;

use crate::metadata::MetadataImage;
pub use crate::metadata::{InternalTopic, partition_of};
use crate::protocol::kafka;
use crate::types::{LeaderEpoch, ProducerId, TimestampMs};

/// A suspended expiry is tried again after this.
const EXPIRY_RETRY_MS: TimestampMs = 1_000;

/// A machine over one partition. See the module's documentation.
pub trait StateMachine: Send + Sized + 'static {
    /// Replies to those who were told to wait, see [`Ticket`].
    type Late: Send + 'static;
    /// What is to be done elsewhere once the records that were decided with it are committed.
    type Effect: Send + 'static;
    /// Whether it goes on when its broker leads the partition on under the next epoch. Otherwise it is loaded anew, and
    /// who waits for it is told to come again.
    const OUTLIVES_EPOCHS: bool;

    /// Takes over a record, decided here or read from the log. A record of a transaction comes with its producer, and
    /// is pending until [`StateMachine::replay_end`].
    fn replay(&mut self, record: &RecordView<'_>) -> Result<(), Malformed>;

    /// The transaction of a producer has ended in this partition.
    fn replay_end(&mut self, producer: Producer, commit: bool);

    /// The log has been replayed to its end: soft state begins.
    fn on_loaded(&mut self, context: &Context<'_>) -> Changes<Self>;

    /// Topics or partitions have come or gone. Also called once after [`StateMachine::on_loaded`].
    fn on_image(&mut self, context: &Context<'_>) -> Changes<Self>;

    /// Topic names have changed. Called before any other operation sees that image, and again until it returns nothing.
    fn on_names(&mut self, _context: &Context<'_>) -> Vec<Changes<Self>> {
        Vec::new()
    }

    /// When [`StateMachine::on_time`] is due, on the clock of [`Context::now_ms`].
    fn next_deadline_ms(&self) -> Option<TimestampMs>;

    fn on_time(&mut self, context: &Context<'_>) -> Changes<Self>;

    /// The latest time by which [`StateMachine::on_time`] may delete something because of its age; with `None` it deletes
    /// nothing. That time can be far too early, so nothing is stamped or timed out by it.
    fn set_expiry_limit(&mut self, _limit_ms: Option<TimestampMs>) {}
}

/// Everything an operation may depend on beside the machine and the request.
#[derive(Debug, Clone, Copy)]
pub struct Context<'a> {
    /// Monotonic, from some start: for time-outs.
    pub now_ms: TimestampMs,
    /// For what is written down.
    pub wall_ms: TimestampMs,
    /// The published image.
    pub image: &'a MetadataImage,
    pub seed: u64,
    /// Under which this shard leads its partition.
    pub leader_epoch: LeaderEpoch,
    /// Bytes of the largest batch that the partition takes.
    pub batch_size_max: usize,
}

/// Names a request that is answered later, by another operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticket(pub u64);

/// A producer and one of its epochs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Producer {
    pub id: ProducerId,
    pub epoch: i16,
}

/// What an operation does beside its own reply.
#[derive(Debug)]
pub struct Changes<M: StateMachine> {
    /// Appended together or not at all, as long as one batch can hold them.
    pub records: Vec<CoordinatorRecord>,
    /// The records are part of this producer's transaction.
    pub transaction: Option<Producer>,
    /// Answers to earlier requests.
    pub late: Vec<(Ticket, M::Late)>,
    pub effects: Vec<M::Effect>,
}

impl<M: StateMachine> Default for Changes<M> {
    fn default() -> Self {
        Self { records: Vec::new(), transaction: None, late: Vec::new(), effects: Vec::new() }
    }
}

impl<M: StateMachine> Changes<M> {
    pub fn none() -> Self {
        Self::default()
    }

    pub fn of(records: Vec<CoordinatorRecord>) -> Self {
        Self { records, ..Self::default() }
    }

    /// Both, as one.
    pub fn and(mut self, other: Self) -> Self {
        self.records.extend(other.records);
        self.transaction = self.transaction.or(other.transaction);
        self.late.extend(other.late);
        self.effects.extend(other.effects);
        self
    }
}

/// What a message says of each topic. Partitions come in their order.
fn by_topic<K: Copy + PartialEq, T>(
    partitions: impl Iterator<Item = (K, i32)>,
    of_topic: impl Fn(K, Vec<i32>) -> Option<T>,
) -> Vec<T> {
    let partitions: Vec<(K, i32)> = partitions.collect();
    let topics = partitions.chunk_by(|(a, _), (b, _)| a == b);
    let numbers = |of: &[(K, i32)]| of.iter().map(|(_, partition)| *partition).collect();
    topics.filter_map(|of| of_topic(of[0].0, numbers(of))).collect()
}

/// Bytes of the largest batch, where segments are not smaller.
pub const BATCH_SIZE_MAX: usize = 10 << 20;
/// Bytes of a batch that are kept free of the parts of a record.
const BATCH_OVERHEAD: usize = 1024;

/// A record to be written. No value: the key is forgotten.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CoordinatorRecord {
    pub key: Vec<u8>,
    pub value: Option<Vec<u8>>,
}

/// A record that was written.
#[derive(Debug, Clone, Copy)]
pub struct RecordView<'a> {
    pub key: &'a [u8],
    pub value: Option<&'a [u8]>,
    /// Whose open transaction it is part of.
    pub transaction: Option<Producer>,
}

impl CoordinatorRecord {
    pub fn view(&self, transaction: Option<Producer>) -> RecordView<'_> {
        RecordView { key: &self.key, value: self.value.as_deref(), transaction }
    }

    /// Bytes of its parts.
    pub fn size(&self) -> usize {
        self.key.len() + self.value.as_ref().map_or(0, Vec::len)
    }

    /// Whether a batch can hold it, headers and all. Otherwise it must not be decided on.
    pub fn fits(&self, context: &Context<'_>) -> bool {
        self.size() + BATCH_OVERHEAD < context.batch_size_max
    }
}

/// A record that the log should not hold.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("malformed coordinator record: {0}")]
pub struct Malformed(#[from] pub kafka::Error);
