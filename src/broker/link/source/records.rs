//! Lists offsets, reads records and writes records at the source cluster, for tasks other than the
//! mirroring itself.

use std::collections::BTreeMap;

use bytes::BytesMut;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};

use super::{Layout, Result, Source, check, needing};
use crate::net::requests::produce_request;
use crate::protocol::kafka::{
    FetchPartition, FetchRequest, FetchTopic, InitProducerIdRequest, ListOffsetsPartition,
    ListOffsetsRequest, ListOffsetsTopic, Records, TIMESTAMP_EARLIEST, TIMESTAMP_LATEST,
};
use crate::protocol::{ErrorCode, Refusal};
use crate::record::ForeignBatches;
use crate::types::{LeaderEpoch, Offset, ProducerId, TopicPartition};

const READ_SIZE: i32 = 2 << 20;
/// The timeout in Produce requests to the source. Shorter than the client-side `REQUEST_TIMEOUT`.
const PRODUCE_TIMEOUT_MS: i32 = 25_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bound {
    Start,
    LastStable,
    HighWatermark,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct SourceRead {
    pub high_watermark: Offset,
    /// Complete record batches in format v2.
    #[serde(with = "crate::codec::byte_string")]
    pub batches: Vec<u8>,
}

fn unanswered(id: &TopicPartition) -> Refusal {
    Refusal::new(ErrorCode::LeaderNotAvailable, format!("the source did not answer for {id}"))
}

impl Bound {
    /// Builds a ListOffsets request for this bound. Each partition is paired with the leader epoch
    /// known to the caller.
    pub fn request(self, partitions: &[(&TopicPartition, LeaderEpoch)]) -> ListOffsetsRequest {
        let timestamp = if self == Self::Start { TIMESTAMP_EARLIEST } else { TIMESTAMP_LATEST };
        let topics = partitions.chunk_by(|a, b| a.0.topic == b.0.topic).map(|of_topic| {
            let partitions = of_topic.iter().map(|(id, epoch)| ListOffsetsPartition {
                partition_index: id.partition,
                current_leader_epoch: epoch.0,
                timestamp,
            });
            let name = of_topic[0].0.topic.clone().into();
            ListOffsetsTopic { name, partitions: partitions.collect() }
        });
        let isolation_level = i8::from(self == Self::LastStable);
        ListOffsetsRequest { isolation_level, topics: topics.collect(), ..Default::default() }
    }
}

impl Source {
    /// Looks up the offset at `bound` for each of `partitions`, which must be sorted.
    pub async fn offsets(
        &self,
        layout: &Layout,
        partitions: &[TopicPartition],
        bound: Bound,
    ) -> BTreeMap<TopicPartition, Result<Offset>> {
        let (mut found, mut by_leader) = (BTreeMap::new(), BTreeMap::<i32, Vec<_>>::new());
        for id in partitions {
            let leader = layout.leader(id).map(|(leader, _)| leader);
            if let Ok(leader) = leader {
                by_leader.entry(leader.broker).or_default().push((id, leader.epoch));
            }
            found.insert(id.clone(), leader.and_then(|_| Err(unanswered(id))));
        }
        let asked = by_leader
            .iter()
            .map(|(broker, ids)| self.ask(&layout.brokers[broker], |_| bound.request(ids)));
        for (ids, response) in by_leader.values().zip(join_all(asked).await) {
            let topics = match response {
                Ok(response) => response.topics,
                Err(refusal) => {
                    found.extend(ids.iter().map(|(id, _)| ((*id).clone(), Err(refusal.clone()))));
                    continue;
                }
            };
            for (topic, row) in
                topics.iter().flat_map(|it| it.partitions.iter().map(move |row| (it, row)))
            {
                let id = TopicPartition {
                    topic: topic.name.as_str().into(),
                    partition: row.partition_index,
                };
                let checked = check(row.error_code, || format!("list the offsets of {id}"));
                if let Some(slot) =
                    found.get_mut(&id).filter(|_| checked.is_err() || row.offset >= 0)
                {
                    *slot = checked.map(|()| row.offset);
                }
            }
        }
        found
    }

    /// Fetches batches starting with the one that contains `offset`, including those of open and
    /// aborted transactions.
    pub async fn read(&self, id: &TopicPartition, offset: Offset) -> Result<SourceRead> {
        let layout = self.layout(Some(&[id.topic.to_string()])).await?;
        let (leader, address) = layout.leader(id)?;
        let partitions = vec![FetchPartition {
            partition: id.partition,
            current_leader_epoch: leader.epoch.0,
            fetch_offset: offset,
            partition_max_bytes: READ_SIZE,
            ..Default::default()
        }];
        let topic_id = layout.topic(&id.topic)?.topic_id;
        let topics = vec![FetchTopic { topic: id.topic.clone().into(), topic_id, partitions }];
        let request = FetchRequest {
            max_wait_ms: 500,
            min_bytes: 1,
            max_bytes: READ_SIZE,
            topics,
            ..Default::default()
        };
        let response = self.ask(address, |_| request.clone()).await?;
        check(response.error_code, || format!("read {id}"))?;
        let row = response.responses.into_iter().flat_map(|it| it.partitions).next();
        let row = row.ok_or_else(|| unanswered(id))?;
        check(row.error_code, || format!("read {id} at offset {offset}"))?;
        let records = if let Records::Bytes(bytes) = row.records { bytes } else { BytesMut::new() };
        let batches = ForeignBatches::read(records).map_err(|refusal| {
            let message = format!("{id} at offset {offset} of the source: {refusal}");
            Refusal::new(ErrorCode::CorruptMessage, message)
        })?;
        Ok(SourceRead { high_watermark: row.high_watermark, batches: batches.bytes.into() })
    }

    pub async fn new_producer(&self) -> Result<(ProducerId, i16)> {
        let layout = self.layout(Some(&[])).await?;
        let response = self.ask(&layout.asked, |_| InitProducerIdRequest::default()).await?;
        check(response.error_code, || "hand out a producer id".to_owned())
            .map_err(|it| needing("Write on the topics", it))?;
        Ok((response.producer_id, response.producer_epoch))
    }

    /// Writes one batch of an idempotent producer, and returns its first offset.
    pub async fn write(
        &self,
        layout: &Layout,
        id: &TopicPartition,
        batch: &[u8],
    ) -> Result<Offset> {
        let request =
            |_| produce_request(None, &id.topic, [(id.partition, batch)], PRODUCE_TIMEOUT_MS);
        let response = self.ask(layout.leader(id)?.1, request).await?;
        let row = response.responses.iter().flat_map(|it| &it.partition_responses).next();
        let row = row.ok_or_else(|| unanswered(id))?;
        let checked = check(row.error_code, || format!("write to {id}"));
        checked.map(|()| row.base_offset).map_err(|it| needing("Write on the topic", it))
    }
}
