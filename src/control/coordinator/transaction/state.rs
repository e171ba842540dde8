//! One transactional id: its producer, and where its transaction is.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{EPOCH_BUMP_FROM, Ending, Given, Producer};
use crate::protocol::ErrorCode;
use crate::types::{ProducerId, TimestampMs, TopicId, TopicPartition};

macro_rules! states {
    ($($number:literal $name:ident,)*) => {
        /// Under Kafka's names and numbers.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum State { $($name = $number,)* }

        impl State {
            pub const ALL: &[Self] = &[$(Self::$name),*];

            pub fn from_number(number: i8) -> Option<Self> {
                match number { $($number => Some(Self::$name),)* _ => None }
            }

            pub fn number(self) -> i8 {
                match self { $(Self::$name => $number,)* }
            }

            pub fn name(self) -> &'static str {
                match self { $(Self::$name => stringify!($name),)* }
            }
        }
    };
}

states! {
    0 Empty,
    1 Ongoing,
    2 PrepareCommit,
    3 PrepareAbort,
    4 CompleteCommit,
    5 CompleteAbort,
}

impl State {
    /// The outcome is decided, and partitions are being told.
    pub fn is_ending(self) -> bool {
        matches!(self, Self::PrepareCommit | Self::PrepareAbort)
    }

    pub fn is_open(self) -> bool {
        self == Self::Ongoing || self.is_ending()
    }

    /// Whether the outcome is, or will be, a commit; `None` before it is decided.
    pub fn outcome(self) -> Option<bool> {
        match self {
            Self::PrepareCommit | Self::CompleteCommit => Some(true),
            Self::PrepareAbort | Self::CompleteAbort => Some(false),
            Self::Empty | Self::Ongoing => None,
        }
    }
}

/// The last epoch of a producer id, kept for its last marker.
const EPOCH_LAST: i16 = i16::MAX;

/// A transactional id as its record says it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transaction {
    pub producer: Producer,
    /// Of the state before this one; -1 when there was none.
    pub previous_producer_id: ProducerId,
    /// Takes over when this transaction is complete, because the epochs of the current one are used up; -1 otherwise.
    pub next_producer_id: ProducerId,
    /// The epoch that the owner of the current one had before; -1 when nobody may continue from there.
    pub last_epoch: i16,
    pub timeout_ms: i32,
    pub state: State,
    pub partitions: BTreeSet<TopicPartition>,
    /// The topics that the names in `partitions` have stood for.
    pub topic_ids: BTreeSet<(Arc<str>, TopicId)>,
    /// Of the first partition; -1 before.
    pub started_ms: TimestampMs,
    pub updated_ms: TimestampMs,
    /// The protocol of the client that made the last change.
    pub client_version: i16,
}

impl Transaction {
    /// No client gets the last epoch: whoever has the one before can still be fenced.
    pub(super) fn is_exhausted(&self) -> bool {
        self.producer.epoch >= EPOCH_LAST - 1
    }

    /// The next state, in which only what every transition sets is set.
    pub(super) fn to(&self, state: State, now_ms: TimestampMs) -> Self {
        Self { state, previous_producer_id: self.producer.id, updated_ms: now_ms, ..self.clone() }
    }

    /// The outcome is decided by a client of this protocol.
    pub(super) fn prepared(&self, commit: bool, version: i16, now_ms: TimestampMs) -> Self {
        let state = if commit { State::PrepareCommit } else { State::PrepareAbort };
        let mut next = self.to(state, now_ms);
        next.client_version = version;
        if version >= EPOCH_BUMP_FROM {
            next.last_epoch = self.producer.epoch;
            next.producer.epoch = self.producer.epoch.saturating_add(1);
        }
        if self.state != State::Ongoing {
            next.started_ms = now_ms;
        }
        next
    }

    /// The outcome is an abort, and the producer is fenced by an epoch that nobody gets.
    pub(super) fn fenced(&self, now_ms: TimestampMs) -> Self {
        let mut next = self.prepared(false, EPOCH_BUMP_FROM, now_ms);
        next.last_epoch = next.producer.epoch;
        next
    }

    /// The outcome is an abort. As in Kafka, the producer gets the next epoch when it aborts too, unless none is left.
    pub(super) fn timed_out(&self, now_ms: TimestampMs) -> Self {
        if self.is_exhausted() { self.fenced(now_ms) } else { self.prepared(false, EPOCH_BUMP_FROM, now_ms) }
    }

    /// The outcome is decided by the producer, which goes on with the next epoch, or with a new id after its last one.
    pub(super) fn bumped(&self, commit: bool, version: i16, given: &Given<'_>) -> Result<Self, ErrorCode> {
        let mut next = self.prepared(commit, version, given.now_ms);
        if self.is_exhausted() {
            next.next_producer_id = given.fresh()?;
        }
        Ok(next)
    }

    /// Every partition knows the outcome.
    pub(super) fn completed(&self, now_ms: TimestampMs) -> Self {
        let commit = self.state == State::PrepareCommit;
        let state = if commit { State::CompleteCommit } else { State::CompleteAbort };
        Self {
            producer: self.producer_when_complete(),
            next_producer_id: -1,
            partitions: BTreeSet::new(),
            topic_ids: BTreeSet::new(),
            ..self.to(state, now_ms)
        }
    }

    /// Who begins the next transaction.
    pub(super) fn producer_when_complete(&self) -> Producer {
        if self.next_producer_id >= 0 {
            Producer { id: self.next_producer_id, epoch: 0 }
        } else {
            self.producer
        }
    }

    /// The markers that are due; `id` is that of this transaction.
    pub(super) fn ending(&self, id: &Arc<str>) -> Option<Ending> {
        self.state.is_ending().then(|| Ending {
            id: id.clone(),
            producer: self.producer,
            commit: self.state == State::PrepareCommit,
            version: self.client_version,
            partitions: self.partitions_by_id().collect(),
            named: self.partitions_by_name().cloned().collect(),
            started_ms: self.started_ms,
            loading: 0,
        })
    }
}
