//! AddPartitionsToTxn: of clients, one transaction; of leaders from version 4 on, many, and questions about them.

use std::sync::Arc;

use super::dispatch::{Call, Reply};
use super::transactions::known_to;
use crate::coordinator::Producer;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse,
    AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult, AddPartitionsToTxnTransaction,
    NamedPartitions,
};
use crate::service::Enlistment;
use crate::types::TopicPartition;

/// From here on, clients know PRODUCER_FENCED.
const FENCED_FROM: i16 = 2;
/// From here on, a request has many transactions.
const MANY_FROM: i16 = 4;

pub(super) async fn handle(
    call: Call,
    request: AddPartitionsToTxnRequest,
) -> Reply<AddPartitionsToTxnResponse> {
    let mut response = AddPartitionsToTxnResponse::default();
    if call.version < MANY_FROM {
        let transaction = AddPartitionsToTxnTransaction {
            transactional_id: request.v3_and_below_transactional_id,
            producer_id: request.v3_and_below_producer_id,
            producer_epoch: request.v3_and_below_producer_epoch,
            verify_only: false,
            topics: request.v3_and_below_topics,
        };
        response.results_by_topic_v3_and_below = match add(&call, &transaction).await {
            Ok(codes) => results(&call, &transaction, codes),
            Err(code) => results(&call, &transaction, std::iter::repeat(code)),
        };
    } else {
        for transaction in request.transactions {
            let topic_results = match add(&call, &transaction).await {
                Ok(codes) => results(&call, &transaction, codes),
                Err(code) => {
                    response.error_code = code.code();
                    break;
                }
            };
            let transactional_id = transaction.transactional_id;
            let result = AddPartitionsToTxnResult { transactional_id, topic_results };
            response.results_by_transaction.push(result);
        }
    }
    response.into()
}

async fn add(
    call: &Call,
    transaction: &AddPartitionsToTxnTransaction,
) -> Result<Vec<ErrorCode>, ErrorCode> {
    let form = match (call.version, transaction.verify_only) {
        (..MANY_FROM, _) => Enlistment::ByProducer,
        (_, false) => Enlistment::ByLeader,
        (_, true) => Enlistment::VerifyOnly,
    };
    let partitions = transaction.topics.iter().flat_map(partitions_of).collect();
    let producer = Producer { id: transaction.producer_id, epoch: transaction.producer_epoch };
    let id = &transaction.transactional_id;
    call.service()
        .add_partitions_to_transaction(&call.context, id, producer, partitions, form)
        .await
}

fn results(
    call: &Call,
    transaction: &AddPartitionsToTxnTransaction,
    codes: impl IntoIterator<Item = ErrorCode>,
) -> Vec<AddPartitionsToTxnTopicResult> {
    let mut codes = codes.into_iter();
    let topic_result = |topic: &NamedPartitions| AddPartitionsToTxnTopicResult {
        name: topic.name.clone(),
        results_by_partition: topic
            .partitions
            .iter()
            .zip(&mut codes)
            .map(|(partition, code)| AddPartitionsToTxnPartitionResult {
                partition_index: *partition,
                partition_error_code: known_to(call.version, FENCED_FROM, code).code(),
            })
            .collect(),
    };
    transaction.topics.iter().map(topic_result).collect()
}

fn partitions_of(topic: &NamedPartitions) -> impl Iterator<Item = TopicPartition> {
    let name: Arc<str> = topic.name.as_str().into();
    let partition =
        move |partition: &i32| TopicPartition { topic: name.clone(), partition: *partition };
    topic.partitions.iter().map(partition)
}
