//! What the coordinator of transactions decides (replication.md 5). Pure: a shard is the content of one partition of
//! `__transaction_state`, and a request against it comes out as a record to write and a reply to give once that record
//! is committed.
//!
//! ```text
//!            add                    end, fence, time-out                  all markers written
//! Empty ------------> Ongoing ---------------------------> Prepare{Commit,Abort} -------> Complete{Commit,Abort}
//!   ^                    ^  \_add                                                            |            |
//!   |                    +-------------------------------------------------------------------+            |
//!   +--------------------------------------- InitProducerId ----------------------------------------------+
//! ```
//! The record of a `Prepare` state is the commit point: once it is committed, nothing but its outcome is possible, and
//! its markers are written until every partition has one.
//!
//! Two protocols of clients, by the version of their requests. In version 1 a producer keeps its epoch, and retries of
//! EndTxn are told by the state alone. In version 2 (KIP-890) every end of a transaction takes the next epoch, so that
//! each transaction is one (producer id, epoch) and nothing late can become part of the next one.

mod end;
mod init;
mod partitions;
mod record;
mod shard;
mod state;
mod timers;
mod topics;

#[cfg(test)]
mod property_test;
#[cfg(test)]
mod table_test;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub use shard::{TransactionConfig, TransactionShard};
pub use state::{State, Transaction};
pub use topics::TopicIds;

use super::Producer;
use crate::protocol::ErrorCode;
use crate::types::{ProducerId, TimestampMs, TopicIdPartition, TopicPartition};

/// From here on, every end of a transaction takes the next epoch, and writes add their partition themselves.
pub const EPOCH_BUMP_FROM: i16 = 2;

/// What a decision depends on beside the state and the request.
#[derive(Clone, Copy)]
#[expect(missing_debug_implementations, reason = "it holds a function")]
pub struct Given<'a> {
    pub now_ms: TimestampMs,
    /// `transaction.max.timeout.ms`.
    pub timeout_ms_max: i32,
    /// Takes a producer id that nobody has used; `None` where there is none at the moment.
    pub fresh_id: &'a dyn Fn() -> Option<ProducerId>,
}

/// A record to write, if any, and the reply once it is committed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decision<R> {
    pub record: Option<Transaction>,
    pub reply: Result<R, ErrorCode>,
}

impl<R> Decision<R> {
    fn reply(reply: R) -> Self {
        Self { record: None, reply: Ok(reply) }
    }

    fn write(record: Transaction, reply: Result<R, ErrorCode>) -> Self {
        Self { record: Some(record), reply }
    }
}

/// A refusal leaves everything as it is.
fn settle<R>(decided: Result<Decision<R>, ErrorCode>) -> Decision<R> {
    decided.unwrap_or_else(|code| Decision { record: None, reply: Err(code) })
}

/// Markers that are due: what must be written to each of the partitions before the transaction is complete.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ending {
    pub id: Arc<str>,
    pub producer: Producer,
    pub commit: bool,
    /// 2 where the epoch of the markers is greater than any that the producer wrote with.
    pub version: i16,
    pub partitions: BTreeSet<TopicIdPartition>,
    /// The partitions whose topics the transaction knows only by name.
    pub named: Vec<TopicPartition>,
    pub started_ms: TimestampMs,
    /// Which loading of the shard wants them. The next one wants them anew.
    pub loading: u64,
}

/// The transactions of one shard.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Transactions {
    by_id: BTreeMap<Arc<str>, Transaction>,
    /// Those that are neither empty nor complete.
    open: BTreeSet<Arc<str>>,
}

impl Transactions {
    /// Takes over what a record says: the only way to change this. `None` forgets the id.
    fn replay(&mut self, id: &Arc<str>, transaction: Option<Transaction>) {
        if transaction.as_ref().is_some_and(|transaction| transaction.state.is_open()) {
            self.open.insert(id.clone());
        } else {
            self.open.remove(id);
        }
        match transaction {
            Some(transaction) => self.by_id.insert(id.clone(), transaction),
            None => self.by_id.remove(id),
        };
    }

    pub fn find(&self, id: &str) -> Option<&Transaction> {
        self.by_id.get(id)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&Arc<str>, &Transaction)> {
        self.by_id.iter()
    }

    fn open(&self) -> impl Iterator<Item = (&Arc<str>, &Transaction)> {
        self.open.iter().filter_map(|id| self.by_id.get_key_value(id))
    }

    /// Transactions whose outcome is decided but not known to all partitions.
    fn endings(&self) -> impl Iterator<Item = Ending> {
        self.open().filter_map(|(id, transaction)| transaction.ending(id))
    }

    /// All partitions of `ending` have their markers. `None` when that is the end of some other transaction of the id.
    fn complete(&self, ending: &Ending, now_ms: TimestampMs) -> Option<Transaction> {
        let transaction = self.find(&ending.id)?;
        let is_same = transaction.state.is_ending() && transaction.producer == ending.producer;
        is_same.then(|| transaction.completed(now_ms))
    }

    /// The transaction of a producer that exists already.
    fn required(&self, id: &str) -> Result<&Transaction, ErrorCode> {
        if id.is_empty() {
            return Err(ErrorCode::InvalidRequest);
        }
        self.find(id).ok_or(ErrorCode::InvalidProducerIdMapping)
    }
}
