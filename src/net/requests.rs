//! Builders for the Kafka requests that both the client and a cluster link send.

use std::collections::BTreeMap;

use crate::protocol::kafka::{
    OffsetCommitPartition, OffsetCommitRequest, OffsetCommitTopic, OffsetFetchGroup,
    OffsetFetchRequest, ProducePartition, ProduceRequest, ProduceTopic, Records,
};
use crate::types::Offset;

/// One offset commit: the partition, the offset and the optional commit metadata.
pub type Commit<'a> = (i32, Offset, Option<&'a str>);

pub fn commit_request(
    group: &str,
    topics: &BTreeMap<&str, Vec<Commit<'_>>>,
) -> OffsetCommitRequest {
    let topics = topics.iter().map(|(&topic, offsets)| {
        let partitions =
            offsets.iter().map(|&(partition, offset, metadata)| OffsetCommitPartition {
                partition_index: partition,
                committed_offset: offset,
                committed_metadata: metadata.map(|it| it.to_owned().into()),
                ..Default::default()
            });
        OffsetCommitTopic {
            name: topic.to_owned().into(),
            partitions: partitions.collect(),
            ..Default::default()
        }
    });
    OffsetCommitRequest {
        group_id: group.to_owned().into(),
        topics: topics.collect(),
        ..Default::default()
    }
}

/// Builds an OffsetFetch request for all offsets of `groups`. Versions below 8 cover only the first
/// group.
pub fn offset_fetch_request(groups: &[&str], require_stable: bool) -> OffsetFetchRequest {
    let group = |name: &&str| OffsetFetchGroup {
        group_id: (*name).to_owned().into(),
        ..Default::default()
    };
    let groups = Vec::from_iter(groups.iter().map(group));
    let group_id = groups.first().map(|it| it.group_id.clone()).unwrap_or_default();
    OffsetFetchRequest { group_id, topics: None, groups, require_stable }
}

/// Builds a Produce request with `acks=all` and one batch for each partition.
pub fn produce_request<'a>(
    transactional_id: Option<&str>,
    topic: &str,
    batches: impl IntoIterator<Item = (i32, &'a [u8])>,
    timeout_ms: i32,
) -> ProduceRequest {
    let partitions = batches
        .into_iter()
        .map(|(index, batch)| ProducePartition { index, records: Records::Bytes(batch.into()) });
    let topic = ProduceTopic {
        name: topic.to_owned().into(),
        partition_data: partitions.collect(),
        ..Default::default()
    };
    ProduceRequest {
        transactional_id: transactional_id.map(|it| it.to_owned().into()),
        acks: -1,
        timeout_ms,
        topic_data: vec![topic],
    }
}
