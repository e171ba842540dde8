//! Reads a partition as a consumer does, from the broker that leads it.

use super::trial::{Done, Miss, Trial};
use super::wire::{BROKER_WAIT_MS, Whom, text};
use crate::client::{ConsumedRecord, decode_fetched};
use crate::model::{ID_HEADER, Partition, Seen, Served};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    FetchPartition, FetchPartitionResponse, FetchRequest, FetchResponse, FetchTopic,
    ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsResponse,
    ListOffsetsTopic, Records, TIMESTAMP_EARLIEST,
};
use crate::types::{NodeId, Offset};

const FETCH_BYTES_MAX: i32 = 1 << 20;

/// The result of reading a partition once.
#[derive(Debug, Default)]
pub(super) struct Pass {
    pub(super) records: Vec<Seen>,
    pub(super) next_offset: Offset,
    /// The last stable offset in the first fetch response.
    last_stable_offset: Offset,
    high_watermark: Offset,
}

pub(super) fn seen(record: &ConsumedRecord) -> Seen {
    let id =
        record.headers.iter().find(|(name, _)| name == ID_HEADER).and_then(|(_, id)| id.as_deref());
    Seen::parse(record.offset, record.key.as_deref(), record.value.as_deref(), id)
}

fn fetched(response: &FetchResponse) -> Option<&FetchPartitionResponse> {
    response.responses.first()?.partitions.first()
}

fn listed(response: &ListOffsetsResponse) -> Option<&ListOffsetsPartitionResponse> {
    response.topics.first()?.partitions.first()
}

impl Trial {
    /// Reads the whole partition from `node` at both isolation levels. The node must be the leader,
    /// which alone answers ListOffsets.
    pub(super) async fn read_replica(
        &mut self,
        partition: &Partition,
        node: NodeId,
    ) -> Done<Served> {
        loop {
            match self.read_both_levels(partition, Whom::Node(node)).await {
                // Retention has overtaken the read.
                Err(miss)
                    if miss.code == Some(ErrorCode::OffsetOutOfRange) && self.may_retry().await => {
                }
                done => return done,
            }
        }
    }

    async fn read_both_levels(&mut self, partition: &Partition, whom: Whom<'_>) -> Done<Served> {
        let from = self.list_offset(whom, partition, TIMESTAMP_EARLIEST).await?;
        let uncommitted = self.read(whom, partition, from, false).await?;
        let committed = self.read(whom, partition, from, true).await?;
        Ok(Served {
            log_start: self.list_offset(whom, partition, TIMESTAMP_EARLIEST).await?,
            last_stable_offset: uncommitted.last_stable_offset,
            high_watermark: uncommitted.high_watermark,
            uncommitted: uncommitted.records,
            committed: committed.records,
        })
    }

    pub(super) async fn list_offset(
        &mut self,
        whom: Whom<'_>,
        partition: &Partition,
        timestamp: i64,
    ) -> Done<Offset> {
        let row = ListOffsetsPartition {
            partition_index: partition.index,
            timestamp,
            ..Default::default()
        };
        let topics = vec![ListOffsetsTopic { name: text(&partition.topic), partitions: vec![row] }];
        let request =
            ListOffsetsRequest { topics, timeout_ms: BROKER_WAIT_MS, ..Default::default() };
        let response =
            self.ask(whom, &request, |it| listed(it).map_or(-1, |row| row.error_code)).await?;
        Ok(listed(&response).map_or(-1, |row| row.offset))
    }

    /// Reads from `from` to the high watermark of the first response, or to its last stable offset
    /// if `is_committed`.
    pub(super) async fn read(
        &mut self,
        whom: Whom<'_>,
        partition: &Partition,
        from: Offset,
        is_committed: bool,
    ) -> Done<Pass> {
        let topic_id = self.topic_id(&partition.topic)?;
        let mut pass = Pass { next_offset: from, ..Pass::default() };
        loop {
            let row = FetchPartition {
                partition: partition.index,
                fetch_offset: pass.next_offset,
                partition_max_bytes: FETCH_BYTES_MAX,
                ..Default::default()
            };
            let topics =
                vec![FetchTopic { topic: text(&partition.topic), topic_id, partitions: vec![row] }];
            let request =
                FetchRequest { isolation_level: is_committed.into(), topics, ..Default::default() };
            let response =
                self.ask(whom, &request, |it| fetched(it).map_or(-1, |row| row.error_code)).await?;
            let Some(row) = fetched(&response) else { return Ok(pass) };
            if pass.next_offset == from {
                (pass.last_stable_offset, pass.high_watermark) =
                    (row.last_stable_offset, row.high_watermark);
            }
            let Records::Bytes(bytes) = &row.records else { return Ok(pass) };
            let aborted = row.aborted_transactions.iter().flatten().filter(|_| is_committed);
            let aborted = aborted.map(|it| (it.producer_id, it.first_offset)).collect();
            let decoded = decode_fetched(bytes, pass.next_offset, aborted);
            let (records, next_offset) =
                decoded.map_err(|error| Miss::unknown(error.to_string()))?;
            pass.records.extend(records.iter().map(seen));
            let has_advanced = std::mem::replace(&mut pass.next_offset, next_offset) < next_offset;
            let end = if is_committed { pass.last_stable_offset } else { pass.high_watermark };
            // A broker answers at once with what it has, which is nothing while it loads from the bucket.
            let is_loading = !has_advanced && self.options.has_bucket();
            if next_offset >= end || !(has_advanced || is_loading) {
                return Ok(pass);
            }
            if is_loading && !self.may_retry().await {
                return Err(Miss::unknown(format!("a fetch at {next_offset} brings no records")));
            }
        }
    }
}
