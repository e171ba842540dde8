//! InitProducerId: a producer takes over a transactional id, and fences whoever had it.

use std::collections::BTreeSet;

use super::{Decision, EPOCH_BUMP_FROM, Given, Producer, State, Transaction, Transactions, settle};
use crate::protocol::ErrorCode;

impl Transactions {
    /// `expected` is the identity that the caller had, where it wants to go on after an error.
    ///
    /// An open transaction is aborted first: the reply is CONCURRENT_TRANSACTIONS until that is complete.
    pub fn init_producer(
        &self,
        id: &str,
        timeout_ms: i32,
        expected: Option<Producer>,
        given: &Given<'_>,
    ) -> Decision<Producer> {
        settle(self.decide_init(id, timeout_ms, expected, given))
    }

    fn decide_init(
        &self,
        id: &str,
        timeout_ms: i32,
        expected: Option<Producer>,
        given: &Given<'_>,
    ) -> Result<Decision<Producer>, ErrorCode> {
        if id.is_empty() {
            return Err(ErrorCode::InvalidRequest);
        }
        if !(1..=given.timeout_ms_max).contains(&timeout_ms) {
            return Err(ErrorCode::InvalidTransactionTimeout);
        }
        let Some(current) = self.find(id) else {
            let producer = Producer { id: given.fresh()?, epoch: 0 };
            let transaction = Transaction::new(producer, timeout_ms, given);
            return Ok(Decision::write(transaction, Ok(producer)));
        };
        if expected.is_some_and(|expected| !current.may_be_continued_by(expected)) {
            return Err(ErrorCode::ProducerFenced);
        }
        match current.state {
            State::PrepareCommit | State::PrepareAbort => Err(ErrorCode::ConcurrentTransactions),
            // Somebody else's by now: a late request must not abort it.
            State::Ongoing if expected.is_some_and(|expected| expected != current.producer) => {
                Err(ErrorCode::ProducerFenced)
            }
            // The producer aborts its own transaction (KIP-360), and its retry gets the epoch that follows.
            State::Ongoing if expected.is_some() => {
                let next = current.bumped(false, EPOCH_BUMP_FROM, given)?;
                Ok(Decision::write(next, Err(ErrorCode::ConcurrentTransactions)))
            }
            State::Ongoing => Ok(Decision::write(
                current.fenced(given.now_ms),
                Err(ErrorCode::ConcurrentTransactions),
            )),
            State::Empty | State::CompleteCommit | State::CompleteAbort => {
                let next = current.taken_over(timeout_ms, expected, given)?;
                let producer = next.producer;
                Ok(Decision::write(next, Ok(producer)))
            }
        }
    }
}

impl Transaction {
    fn new(producer: Producer, timeout_ms: i32, given: &Given<'_>) -> Self {
        Self {
            producer,
            previous_producer_id: -1,
            next_producer_id: -1,
            last_epoch: -1,
            timeout_ms,
            state: State::Empty,
            partitions: BTreeSet::new(),
            topic_ids: BTreeSet::new(),
            started_ms: -1,
            updated_ms: given.now_ms,
            client_version: 0,
        }
    }

    /// The current producer, or the one before if its last epoch was answered with another id and it never heard.
    fn may_be_continued_by(&self, expected: Producer) -> bool {
        expected.id == self.producer.id
            || expected.id == self.previous_producer_id && expected.epoch >= i16::MAX - 1
    }

    fn taken_over(
        &self,
        timeout_ms: i32,
        expected: Option<Producer>,
        given: &Given<'_>,
    ) -> Result<Self, ErrorCode> {
        let mut next = Self {
            timeout_ms,
            partitions: BTreeSet::new(),
            topic_ids: BTreeSet::new(),
            started_ms: -1,
            ..self.to(State::Empty, given.now_ms)
        };
        match expected {
            Some(expected) if expected.epoch == self.producer.epoch => {
                next.last_epoch = expected.epoch;
            }
            // An earlier attempt was not answered. Whoever else takes over in between sets `last_epoch` to -1.
            Some(expected) if expected.epoch == self.last_epoch => {
                next.previous_producer_id = self.previous_producer_id;
                return Ok(next);
            }
            Some(_) => return Err(ErrorCode::ProducerFenced),
            None => next.last_epoch = -1,
        }
        next.producer = if self.is_exhausted() {
            Producer { id: given.fresh()?, epoch: 0 }
        } else {
            Producer { epoch: self.producer.epoch + 1, ..self.producer }
        };
        Ok(next)
    }
}

impl Given<'_> {
    pub(super) fn fresh(&self) -> Result<i64, ErrorCode> {
        (self.fresh_id)().ok_or(ErrorCode::CoordinatorLoadInProgress)
    }
}
