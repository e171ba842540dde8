//! Lets a producer's next transaction wait at its coordinator until the previous one is complete.
//!
//! EndTxn is answered before the markers are written, so a busy producer nearly always sends its next request too early.
//!
//! Invariant: requests to add partitions are parked and resumed only inside operations of their shard. So none misses
//! the completion, and the shard can append the completion and the new partitions as one batch.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::broker::coordinator::{Pending, Shards};
use crate::coordinator::transaction::{TopicIds, TransactionShard};
use crate::coordinator::{Producer, partition_of};
use crate::protocol::ErrorCode;
use crate::types::tasks::timeout_at;
use crate::types::{TopicPartition, time};

/// How long a request waits for the producer's previous transaction. The producer then gets
/// `CONCURRENT_TRANSACTIONS`, and retries.
pub(super) const CONCURRENT_WAIT_MAX: Duration = Duration::from_millis(100);
/// The number of lists of parked requests; transactional ids are hashed onto them. Parking drops a list's abandoned
/// entries, so they do not accumulate.
const SLOTS: u16 = 256;

/// A request to add partitions to a transaction.
#[derive(Debug)]
pub(super) struct Addition {
    pub(super) id: Arc<str>,
    pub(super) producer: Producer,
    pub(super) partitions: Vec<TopicPartition>,
    pub(super) topic_ids: TopicIds,
    pub(super) version: i16,
}

#[derive(Debug)]
pub(super) enum Attempt {
    Decided(Result<(), ErrorCode>),
    /// The request waits for the previous transaction. The receiver yields its next attempt; dropping the
    /// receiver abandons the request.
    Parked(oneshot::Receiver<Pending<Attempt>>),
}

#[derive(Debug)]
struct Waiter {
    addition: Addition,
    caller: oneshot::Sender<Pending<Attempt>>,
}

#[derive(Debug, Clone)]
pub(in crate::broker) struct Completions(Arc<[Mutex<Vec<Waiter>>]>);

impl Default for Completions {
    fn default() -> Self {
        Self((0..SLOTS).map(|_| Mutex::default()).collect())
    }
}

impl Completions {
    pub(super) async fn add_after_last(
        &self,
        shards: &Shards<TransactionShard>,
        addition: Addition,
    ) -> Result<(), ErrorCode> {
        let until = time::now() + CONCURRENT_WAIT_MAX;
        let mut attempt = self.attempt(shards, addition);
        loop {
            match attempt.await? {
                Attempt::Decided(result) => return result,
                Attempt::Parked(resumed) => match timeout_at(until, resumed).await {
                    Ok(Ok(next)) => attempt = next,
                    _ => return Err(ErrorCode::ConcurrentTransactions),
                },
            }
        }
    }

    pub(super) fn attempt(
        &self,
        shards: &Shards<TransactionShard>,
        addition: Addition,
    ) -> Pending<Attempt> {
        let (completions, key) = (self.clone(), addition.id.clone());
        shards.run(&key, move |shard, context| {
            let Addition { id, producer, partitions, topic_ids, version } = &addition;
            let (changes, result) =
                shard.add_partitions(id, *producer, partitions, topic_ids, *version, context);
            match result {
                Err(ErrorCode::ConcurrentTransactions) => (changes, completions.park(addition)),
                _ => (changes, Attempt::Decided(result)),
            }
        })
    }

    fn park(&self, addition: Addition) -> Attempt {
        let (caller, resumed) = oneshot::channel();
        let mut slot = self.slot(&addition.id).lock();
        slot.retain(|it| !it.caller.is_closed());
        slot.push(Waiter { addition, caller });
        Attempt::Parked(resumed)
    }

    /// Retries the parked requests of transactional id `id`. Called by the operation that completes its transaction.
    pub(super) fn resume(&self, shards: &Shards<TransactionShard>, id: &str) {
        let due: Vec<_> =
            self.slot(id).lock().extract_if(.., |it| &*it.addition.id == id).collect();
        for Waiter { addition, caller } in due {
            if !caller.is_closed() {
                // A caller that gives up just now retries, and adding a partition twice changes nothing.
                drop(caller.send(self.attempt(shards, addition)));
            }
        }
    }

    fn slot(&self, id: &str) -> &Mutex<Vec<Waiter>> {
        &self.0[partition_of(id, SLOTS.into()).unsigned_abs() as usize]
    }
}
