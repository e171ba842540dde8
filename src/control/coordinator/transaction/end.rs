//! EndTxn: the outcome, decided once, however often it is asked for.

use super::{Decision, EPOCH_BUMP_FROM, Given, Producer, State, Transaction, Transactions, settle};
use crate::protocol::ErrorCode;

impl Transactions {
    /// Commits or aborts. The reply, once the record is committed, is the identity for the next transaction.
    pub fn end(
        &self,
        id: &str,
        producer: Producer,
        commit: bool,
        version: i16,
        given: &Given<'_>,
    ) -> Decision<Producer> {
        let decide = || {
            let current = self.required(id)?;
            if version >= EPOCH_BUMP_FROM {
                current.end_bumping(producer, commit, version, given)
            } else {
                current.end_keeping(producer, commit, version, given)
            }
        };
        settle(decide())
    }
}

impl Transaction {
    /// Version 1: a retry looks like the first attempt.
    fn end_keeping(
        &self,
        producer: Producer,
        commit: bool,
        version: i16,
        given: &Given<'_>,
    ) -> Result<Decision<Producer>, ErrorCode> {
        if producer.id != self.producer.id {
            return Err(ErrorCode::InvalidProducerIdMapping);
        }
        if producer.epoch != self.producer.epoch {
            return Err(ErrorCode::ProducerFenced);
        }
        match self.state {
            State::Ongoing => {
                let next = self.prepared(commit, version, given.now_ms);
                Ok(Decision::write(next, Ok(producer)))
            }
            _ => self.repeated(commit),
        }
    }

    /// Version 2: the transaction that an epoch ended is over, and the same request with the current epoch is about
    /// the next one, which has no writes yet. There is nothing to commit in that; to abort it is how a producer gets
    /// rid of writes that may still be on their way.
    fn end_bumping(
        &self,
        producer: Producer,
        commit: bool,
        version: i16,
        given: &Given<'_>,
    ) -> Result<Decision<Producer>, ErrorCode> {
        // Already told who it is from now on, and quicker than the markers of its last transaction. Some clients abort
        // what may have nothing in it.
        if self.state.is_ending() && producer == self.producer_when_complete() {
            return Err(ErrorCode::ConcurrentTransactions);
        }
        let Producer { id, epoch } = producer;
        let is_last_of_previous = id == self.previous_producer_id
            && epoch == i16::MAX - 1
            && self.producer.epoch == 0
            && self.state.outcome().is_some();
        if id != self.producer.id && !is_last_of_previous {
            return Err(ErrorCode::InvalidProducerIdMapping);
        }
        // Whoever was fenced has the epoch before that one, which a record of Kafka's does not say (-1); or the one before
        // the current one, where a client of version 1 has ended the transaction and kept its epoch.
        let is_bumped = self.client_version >= EPOCH_BUMP_FROM
            && epoch.checked_add(1) == Some(self.producer.epoch)
            && (epoch == self.last_epoch || self.last_epoch == -1);
        let is_retry = is_last_of_previous || is_bumped;
        let is_current = producer == self.producer;
        let is_known = match self.state {
            State::Empty | State::Ongoing => is_current,
            State::PrepareCommit | State::PrepareAbort => is_retry,
            State::CompleteCommit | State::CompleteAbort => is_retry || is_current,
        };
        if !is_known {
            return Err(ErrorCode::ProducerFenced);
        }
        if is_retry && self.state.outcome().is_some() {
            return self.repeated(commit);
        }
        if commit && self.state != State::Ongoing {
            return Err(ErrorCode::InvalidTxnState);
        }
        let next = self.bumped(commit, version, given)?;
        let reply = next.producer_when_complete();
        Ok(Decision::write(next, Ok(reply)))
    }

    /// The outcome is known already, or nothing was begun.
    fn repeated(&self, commit: bool) -> Result<Decision<Producer>, ErrorCode> {
        if self.state.outcome() != Some(commit) {
            Err(ErrorCode::InvalidTxnState)
        } else if self.state.is_ending() {
            Err(ErrorCode::ConcurrentTransactions)
        } else {
            Ok(Decision::reply(self.producer))
        }
    }
}
