//! What belongs to a transaction: AddPartitionsToTxn and AddOffsetsToTxn, from clients and from leaders.

use super::{Decision, Producer, State, TopicIds, Transaction, Transactions, settle};
use crate::protocol::ErrorCode;
use crate::types::{TimestampMs, TopicPartition};

impl Transactions {
    /// Adds the partitions to the open transaction of the producer, or opens one with them.
    pub fn add_partitions(
        &self,
        id: &str,
        producer: Producer,
        partitions: &[TopicPartition],
        topic_ids: &TopicIds,
        version: i16,
        now_ms: TimestampMs,
    ) -> Decision<()> {
        let decide = || {
            let current = self.required(id)?;
            current.check_writer(producer)?;
            if current.state == State::Ongoing && current.covers(partitions, topic_ids) {
                return Ok(Decision::reply(()));
            }
            let mut next = current.to(State::Ongoing, now_ms);
            if current.state != State::Ongoing {
                next.started_ms = now_ms;
            }
            next.add(partitions, topic_ids);
            next.client_version = version;
            Ok(Decision::write(next, Ok(())))
        };
        settle(decide())
    }

    /// Whether each partition is part of the open transaction. Changes nothing.
    pub fn verify_partitions(
        &self,
        id: &str,
        producer: Producer,
        partitions: &[TopicPartition],
    ) -> Result<Vec<ErrorCode>, ErrorCode> {
        let current = self.required(id)?;
        current.check_writer(producer)?;
        let verify = |partition| match current.partitions.contains(partition) {
            true => ErrorCode::None,
            false => ErrorCode::TransactionAbortable,
        };
        Ok(partitions.iter().map(verify).collect())
    }
}

impl Transaction {
    fn check_writer(&self, producer: Producer) -> Result<(), ErrorCode> {
        // A producer learns its next identity when the outcome is decided, which is before the markers are written.
        if self.state.is_ending() && producer == self.producer_when_complete() {
            return Err(ErrorCode::ConcurrentTransactions);
        }
        if producer.id != self.producer.id {
            return Err(ErrorCode::InvalidProducerIdMapping);
        }
        if producer.epoch != self.producer.epoch {
            return Err(ErrorCode::ProducerFenced);
        }
        if self.state.is_ending() { Err(ErrorCode::ConcurrentTransactions) } else { Ok(()) }
    }
}
