//! An exact copy of the queue: members of a group write what they read, with their offsets, in transactions.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::reader::read_all;
use super::value::decode;
use super::{Plan, Tools, Workload};
use crate::checker::Event;
use crate::chaos::recorder::Recorder;
use crate::client::{Client, ConsumerConfig, Error, FetchedChunk, OffsetQuery, StartAt};
use crate::types::{random, time};

/// A member that is not heard of for so long is thrown out.
const SESSION: Duration = Duration::from_secs(6);
const HEARTBEAT: Duration = Duration::from_secs(1);
const TRANSACTION_MAX: Duration = Duration::from_secs(10);
/// Between an error and the next attempt, and between two looks at how far the copy is.
const PAUSE: Duration = Duration::from_millis(200);
/// One of so many transactions is aborted.
const ABORTS: u64 = 10;
/// Parts of a transaction, at most, and how long it waits for the next one.
const PARTS_MAX: u64 = 3;
const PART_WAIT: Duration = Duration::from_millis(50);
/// Below what a batch may have.
const PART_BYTES_MAX: u32 = 256 << 10;

fn committed(partition_bytes_max: u32) -> ConsumerConfig {
    ConsumerConfig { committed_only: true, partition_bytes_max, ..ConsumerConfig::default() }
}

/// Until it is dropped.
pub(super) async fn run(tools: Tools) {
    loop {
        // Whatever is open then is ended by the next owner of the id, and what the group has committed says how.
        let _ = copy(&tools).await;
        sleep(PAUSE).await;
    }
}

async fn copy(tools: &Tools) -> Result<(), Error> {
    let (source, copy) = (tools.plan.topic(Workload::Queue), tools.plan.topic(Workload::Copy));
    let id = format!("{copy}-{}", tools.process);
    let mut producer = tools.client.transactional(&id, TRANSACTION_MAX).await?;
    let mut member = tools.client.member(&copy, &source, SESSION).await?;
    loop {
        let mut positions = member.committed().await?;
        let mut consumer = tools.client.consumer(committed(PART_BYTES_MAX));
        for partition in member.partitions() {
            let start = StartAt::Offset(*positions.entry(*partition).or_default());
            consumer.assign(&source, *partition, start).await?;
        }
        let mut last_beat = time::now();
        loop {
            if last_beat.elapsed() > HEARTBEAT {
                if !member.heartbeat().await? {
                    break;
                }
                last_beat = time::now();
            }
            let mut next = BTreeMap::new();
            for _ in 0..=random::seed() % PARTS_MAX {
                let Ok(chunk) = timeout(PART_WAIT, consumer.next()).await else { break };
                let chunk = chunk?;
                let records = chunk.records.iter();
                let records: Vec<_> =
                    records.map(|it| (it.key.as_deref(), it.value.as_deref())).collect();
                if !records.is_empty() {
                    producer.send(&copy, chunk.partition, &records).await?;
                }
                next.insert(chunk.partition, chunk.next_offset);
            }
            if next.is_empty() {
                continue;
            }
            producer.commit_offsets(&member, &next).await?;
            if random::seed().is_multiple_of(ABORTS) {
                producer.abort().await?;
                for partition in next.keys() {
                    let start = StartAt::Offset(positions[partition]);
                    consumer.assign(&source, *partition, start).await?;
                }
            } else {
                producer.commit().await?;
                positions.extend(next);
            }
        }
        member.join().await?;
    }
}

/// Waits until the group has read what is in the queue, and stays there.
pub(super) async fn catch_up(client: &Client, plan: &Plan) -> Result<(), Error> {
    let ends = client.offsets(&plan.topic(Workload::Queue), OffsetQuery::Latest).await?;
    loop {
        let committed = client.admin().group_offsets(&plan.topic(Workload::Copy)).await?;
        let committed: BTreeMap<i32, i64> =
            committed.into_iter().map(|(id, offset)| (id.partition, offset)).collect();
        if ends.iter().all(|(id, end)| committed.get(id).copied().unwrap_or(0) >= end.offset) {
            return Ok(());
        }
        sleep(PAUSE).await;
    }
}

/// Reads the copy to its end.
pub(super) async fn read(client: &Client, plan: &Plan, recorder: &Recorder) -> Result<(), Error> {
    for key in 0..plan.partitions {
        // One that holds nothing is compared too.
        recorder.record(&Event::Copied { key, values: Vec::new() });
    }
    let config = committed(ConsumerConfig::default().partition_bytes_max);
    let each = |chunk: FetchedChunk| {
        let values = chunk.records.iter().map(|it| it.value.as_deref().and_then(decode));
        let key = u32::try_from(chunk.partition).unwrap_or_default();
        recorder.record(&Event::Copied { key, values: values.collect() });
    };
    read_all(client, &plan.topic(Workload::Copy), config, each).await
}
