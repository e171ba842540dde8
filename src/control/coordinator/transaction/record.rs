//! Transactions as records of `__transaction_state` hold them.

use std::sync::Arc;

use super::{Producer, State, Transaction};
use crate::coordinator::by_topic;
use crate::protocol::kafka::{
    Error, TopicPartitions, TransactionLogKey, TransactionLogValue, TransactionTopicId, decode_stored, encode_stored,
};
use crate::types::TopicPartition;

const KEY_VERSION: i16 = 0;
/// With tagged fields. Version 0 is read, too.
const VALUE_VERSION: i16 = 1;

/// The key of the record of this transactional id.
pub(super) fn encode_key(id: &Arc<str>) -> Vec<u8> {
    let key = TransactionLogKey { transactional_id: id.clone().into() };
    encode_stored(KEY_VERSION, false, &key).expect("an id that a request had fits a record")
}

pub(super) fn decode_key(bytes: &[u8]) -> Result<Arc<str>, Error> {
    let key: TransactionLogKey =
        decode_stored(bytes, |version| (version == KEY_VERSION).then_some(false))?;
    Ok(key.transactional_id.as_str().into())
}

impl Transaction {
    /// Its partitions, as messages have them.
    pub fn topics(&self) -> Vec<TopicPartitions> {
        by_topic(self.partitions.iter().map(|it| (&it.topic, it.partition)), |topic, partitions| {
            Some(TopicPartitions { topic: topic.clone().into(), partitions })
        })
    }
}

pub(super) fn encode_value(transaction: &Transaction) -> Vec<u8> {
    let ids = transaction.topic_ids.iter();
    let value = TransactionLogValue {
        producer_id: transaction.producer.id,
        previous_producer_id: transaction.previous_producer_id,
        next_producer_id: transaction.next_producer_id,
        producer_epoch: transaction.producer.epoch,
        transaction_timeout_ms: transaction.timeout_ms,
        transaction_status: transaction.state.number(),
        transaction_partitions: (transaction.state != State::Empty).then(|| transaction.topics()),
        transaction_last_update_timestamp_ms: transaction.updated_ms,
        transaction_start_timestamp_ms: transaction.started_ms,
        client_transaction_version: transaction.client_version,
        last_producer_epoch: transaction.last_epoch,
        topic_ids: ids.map(|(name, id)| TransactionTopicId { topic: name.clone().into(), topic_id: *id }).collect(),
    };
    encode_stored(VALUE_VERSION, true, &value).expect("names of topics fit a record")
}

pub(super) fn decode_value(bytes: &[u8]) -> Result<Transaction, Error> {
    let value: TransactionLogValue = decode_stored(bytes, |version| match version {
        0 => Some(false),
        VALUE_VERSION => Some(true),
        _ => None,
    })?;
    let topics = value.transaction_partitions.unwrap_or_default();
    let partitions = topics.iter().flat_map(|topic| {
        let name: Arc<str> = topic.topic.as_str().into();
        let partition = move |&partition| TopicPartition { topic: name.clone(), partition };
        topic.partitions.iter().map(partition)
    });
    let status = value.transaction_status;
    Ok(Transaction {
        producer: Producer { id: value.producer_id, epoch: value.producer_epoch },
        previous_producer_id: value.previous_producer_id,
        next_producer_id: value.next_producer_id,
        last_epoch: value.last_producer_epoch,
        timeout_ms: value.transaction_timeout_ms,
        state: State::from_number(status).ok_or(Error::Value(status.into()))?,
        partitions: partitions.collect(),
        topic_ids: value.topic_ids.iter().map(|it| (it.topic.as_str().into(), it.topic_id)).collect(),
        started_ms: value.transaction_start_timestamp_ms,
        updated_ms: value.transaction_last_update_timestamp_ms,
        client_version: value.client_transaction_version,
    })
}
