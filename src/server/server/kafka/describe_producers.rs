//! DescribeProducers: who has written to a partition, and since when a transaction is open there.

use std::collections::HashSet;

use super::dispatch::{Call, Reply};
use super::view;
use crate::controller::check_topic_name;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    ActiveProducer, DescribeProducersPartition, DescribeProducersRequest,
    DescribeProducersResponse, DescribeProducersTopicResponse,
};
use crate::protocol::native::PartitionError;
use crate::service::AclOperation::Read;
use crate::storage::inspect::ProducerEntry;
use crate::types::TopicIdPartition;

pub(super) async fn handle(
    call: Call,
    mut request: DescribeProducersRequest,
) -> Reply<DescribeProducersResponse> {
    let image = call.service().view(&call.context);
    view::merge_topics(&mut request.topics, |it| (it.name.as_str(), &mut it.partition_indexes));
    let topics = request.topics.into_iter().map(|mut topic| {
        let mut seen = HashSet::new();
        topic.partition_indexes.retain(|partition| seen.insert(*partition));
        let valid = check_topic_name(&topic.name).map_err(|refusal| refusal.code);
        let found = valid.and_then(|()| image.topic(Read, &topic.name));
        let partitions = topic.partition_indexes.into_iter().map(|partition| match &found {
            Ok(topic) => {
                let id = TopicIdPartition { topic_id: topic.topic_id, partition };
                described(partition, call.service().describe_producers(&call.context, id))
            }
            Err(code) => DescribeProducersPartition {
                partition_index: partition,
                error_code: code.code(),
                ..Default::default()
            },
        });
        let partitions = partitions.collect();
        DescribeProducersTopicResponse { name: topic.name, partitions }
    });
    DescribeProducersResponse { topics: topics.collect(), ..Default::default() }.into()
}

fn described(
    partition_index: i32,
    producers: Result<Vec<ProducerEntry>, PartitionError>,
) -> DescribeProducersPartition {
    match producers {
        Ok(producers) => DescribeProducersPartition {
            partition_index,
            error_code: ErrorCode::None.code(),
            error_message: None,
            active_producers: producers.into_iter().map(active).collect(),
        },
        Err(error) => DescribeProducersPartition {
            partition_index,
            error_code: view::vanished(error.code, false).code(),
            error_message: Some(error.message.into()),
            active_producers: Vec::new(),
        },
    }
}

fn active(entry: ProducerEntry) -> ActiveProducer {
    ActiveProducer {
        producer_id: entry.producer_id,
        producer_epoch: entry.producer_epoch.into(),
        last_sequence: entry.last_sequence,
        last_timestamp: entry.timestamp_ms,
        coordinator_epoch: entry.coordinator_epoch,
        current_txn_start_offset: entry.transaction_first_offset,
    }
}
