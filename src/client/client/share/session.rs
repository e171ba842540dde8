//! The share session of one member with one leader.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{Identity, omitted, succeeded};
use crate::client::{Error, KafkaConnection};
use crate::protocol::kafka::{
    ACKNOWLEDGE_RENEW, AcknowledgementBatch, SHARE_SESSION_OPEN, ShareAcknowledgeRequest,
    ShareAcknowledgeResponse, ShareFetchRequest, ShareFetchResponse,
    SharePartitionAcknowledgements, ShareTopic,
};
use crate::types::TopicId;
use crate::types::gather::Gather;

/// Share acknowledgements by partition: `(offset, acknowledge type)` pairs in ascending offset order.
pub type Acknowledgements = BTreeMap<i32, Vec<(i64, i8)>>;

#[derive(Debug, Clone, Copy)]
pub struct FetchLimits {
    pub wait_ms: i32,
    pub records_max: i32,
    /// If true, `records_max` is a hard limit. If false, the leader rounds it up to whole batches.
    pub is_strict: bool,
}

/// A share session with one leader. Drop the session after an error or a cancelled call: closing the
/// connection releases the acquired records.
#[derive(Debug)]
pub struct ShareSession {
    pub(super) connection: KafkaConnection,
    identity: Identity,
    topic_id: TopicId,
    pub partitions: BTreeSet<i32>,
    /// The share session epoch of the next request.
    epoch: i32,
}

impl ShareSession {
    /// Creates the client side of a session. The first fetch opens the session on the broker.
    pub fn new(
        connection: KafkaConnection,
        identity: Identity,
        topic_id: TopicId,
        partitions: BTreeSet<i32>,
    ) -> Self {
        Self { connection, identity, topic_id, partitions, epoch: SHARE_SESSION_OPEN }
    }

    /// Sends a ShareFetch request that carries the acknowledgements in `sent` and acquires more
    /// records.
    pub async fn fetch(
        &mut self,
        sent: &Acknowledgements,
        limits: FetchLimits,
        within: Duration,
    ) -> Result<ShareFetchResponse, Error> {
        let request = ShareFetchRequest {
            group_id: Some(self.identity.group.clone()),
            member_id: Some(self.identity.member.clone()),
            share_session_epoch: self.next_epoch(),
            max_wait_ms: limits.wait_ms,
            min_bytes: 1,
            max_records: limits.records_max,
            batch_size: limits.records_max,
            share_acquire_mode: limits.is_strict.into(),
            topics: topics(self.topic_id, &self.partitions, sent),
            ..Default::default()
        };
        let response = self.connection.call(&request, within).await?;
        succeeded(response.error_code, response.error_message.as_ref()).map(|()| response)
    }

    /// Sends the acknowledgements in `sent`. Use [`acknowledged`] to get the result of each
    /// partition from the response.
    pub async fn acknowledge(
        &mut self,
        sent: &Acknowledgements,
        within: Duration,
    ) -> Result<ShareAcknowledgeResponse, Error> {
        let request = ShareAcknowledgeRequest {
            group_id: Some(self.identity.group.clone()),
            member_id: Some(self.identity.member.clone()),
            share_session_epoch: self.next_epoch(),
            is_renew_ack: sent.values().flatten().any(|it| it.1 == ACKNOWLEDGE_RENEW),
            topics: topics(self.topic_id, &sent.keys().copied().gather(), sent),
        };
        let response = self.connection.call(&request, within).await?;
        succeeded(response.error_code, response.error_message.as_ref()).map(|()| response)
    }

    fn next_epoch(&mut self) -> i32 {
        let next = self.epoch.checked_add(1).unwrap_or(1);
        std::mem::replace(&mut self.epoch, next)
    }
}

pub fn acknowledged(response: &ShareAcknowledgeResponse, partition: i32) -> Result<(), Error> {
    let mut rows = response.responses.iter().flat_map(|topic| &topic.partitions);
    let row = rows.find(|row| row.partition_index == partition);
    let row = row.ok_or_else(|| omitted("the partition"))?;
    succeeded(row.error_code, row.error_message.as_ref())
}

fn topics(
    topic_id: TopicId,
    partitions: &BTreeSet<i32>,
    sent: &Acknowledgements,
) -> Vec<ShareTopic> {
    let partitions = partitions.iter().map(|&partition_index| {
        let offsets = sent.get(&partition_index).map(Vec::as_slice).unwrap_or_default();
        let runs = offsets.chunk_by(|a, b| (a.0 + 1, a.1) == (b.0, b.1));
        let batches = runs.map(|run| AcknowledgementBatch {
            first_offset: run[0].0,
            last_offset: run[run.len() - 1].0,
            acknowledge_types: vec![run[0].1],
        });
        SharePartitionAcknowledgements {
            partition_index,
            acknowledgement_batches: batches.collect(),
        }
    });
    vec![ShareTopic { topic_id, partitions: partitions.collect() }]
}
